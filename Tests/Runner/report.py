"""Prints the progress of a run, its failures and its summary."""

import re
import sys
import time
from collections import Counter

BOLD, RED, GREEN, PLAIN = ("\033[1m", "\033[31m", "\033[32m", "\033[0m") if sys.stdout.isatty() else [""] * 4
# The lines in which Swift Testing announces tests, and reports those that passed or were skipped.
ROUTINE = re.compile(r"[◇✔➜] |↳ (Testing Library Version|Target Platform)")
# The most lines of one job's log that are printed.
EXCERPT_LINES = 200


def duration(seconds):
    seconds = round(seconds)
    return f"{seconds} s" if seconds < 60 else f"{seconds // 60} min {seconds % 60:02} s"


def heading(text):
    print(f"\n{BOLD}{text}{PLAIN}")


class Progress:
    """Prints a line for each job that ends, and the reasons for a failure."""

    def __init__(self, job_count, shows_output):
        self._job_count, self._ended, self._shows_output = job_count, set(), shows_output
        self._printed = time.monotonic()

    def waiting_for(self, jobs):
        if time.monotonic() > self._printed + 60:
            self._printed = time.monotonic()
            print("    Running:", ", ".join(job.name for job in jobs))

    def repeating(self, job):
        heading(f"{job.name} has only exceeded a bound on cost, so it runs once more, alone")

    def ended(self, job):
        self._printed = time.monotonic()
        self._ended.add(job)
        mark = f"{RED}✘{PLAIN}" if job.has_failed else "✔"
        count = f"{len(self._ended)}/{self._job_count}"
        print(f"{mark} {count:>7}  {job.stage:<20}  {job.name:<48} {duration(job.seconds):>11}")
        if not (job.has_failed or self._shows_output):
            return
        lines = job.log.read_text("utf-8", "replace").splitlines()
        announced = [line for line in lines if line.startswith("◇ Test ")]
        lines = [line for line in lines if not ROUTINE.match(line)]
        # The first failure usually explains the others, and a crash is at the end.
        first = next((index for index, line in enumerate(lines) if line.startswith("✘")), None)
        start = len(lines) - EXCERPT_LINES if job.fault or first is None else first - 10
        for line in lines[max(start, 0):][:EXCERPT_LINES]:
            print("   ", line[:2000])
        if job.fault:
            print(f"    {RED}{job.name} failed: {job.fault}.{PLAIN}")
        if job.fault and announced:
            print(f"    The last test to start: {announced[-1][2:]}")
        if job.has_failed:
            print(f"    The whole log is {job.log}. To repeat:\n      {job.repeat}")


def write_results(jobs, path):
    """Writes one line for each test."""
    with path.open("w") as file:
        print("seconds", "result", "stage", "suite", "test", sep="\t", file=file)
        for job in jobs:
            for result in job.results:
                print(f"{result.seconds:.3f}", result.outcome, job.stage, result.suite, result.test,
                      sep="\t", file=file)


def print_reasons(title, reasons):
    """Prints pairs of a reason and a name, grouped by reason."""
    if reasons:
        heading(title)
    for reason in sorted({reason for reason, _ in reasons}):
        print(" ", reason)
        for name in sorted(name for other, name in reasons if other == reason):
            print("   ", name)


def print_failures(jobs):
    """Repeats the first reasons of each failure, because a CI service may show only the last lines."""
    if jobs:
        heading("Failed")
    for job in jobs:
        print(f"  {job.name} ({job.stage})")
        reasons = [f"{failure.test}: {reason}" for failure in job.failures for reason in failure.reasons]
        for reason in list(filter(None, [job.fault, *reasons]))[:3]:
            for line in reason.splitlines()[:6]:
                print("     ", line[:300])
        print("   ", job.repeat)


def print_slowest_suites(jobs, count=15):
    times = Counter()
    for job in jobs:
        if len({result.suite for result in job.results}) == 1:
            # The tests' own times leave out the set-up of a cluster that they share.
            times[job.name, job.stage] += job.seconds
            continue
        for result in job.results:
            words = result.suite.split(".")
            times[".".join(words[:1] + words[1:][-1:]), job.stage] += result.seconds
    heading("Slowest suites")
    for (suite, stage), seconds in times.most_common(count):
        print(f"  {duration(seconds):>11}  {suite:<52}  {stage}")


def print_stages(earlier, jobs, skipped_stages, seconds):
    """Prints a row for each stage. `earlier` has a name, seconds and a status for those before the jobs."""
    def row(name, elapsed, cpu, result):
        print(f"  {name:<24} {elapsed:>12} {cpu:>12}  {result}")

    heading(f"{'Stages':<26} {'time':>12} {'CPU time':>12}")
    for name, elapsed, status in earlier:
        row(name, duration(int(elapsed)), "", "passed" if status == "0" else "failed")
    row("Tests", duration(seconds), duration(sum(job.cpu_seconds for job in jobs)),
        "side by side, so their times add up to more:")
    for stage in sorted({job.stage for job in jobs}):
        members = [job for job in jobs if job.stage == stage]
        outcomes = Counter(result.outcome for job in members for result in job.results)
        outcomes["jobs without results"] = sum(bool(job.fault) for job in members)
        row("  " + stage, duration(sum(job.seconds for job in members)),
            duration(sum(job.cpu_seconds for job in members)),
            ", ".join(f"{count} {outcome}" for outcome, count in outcomes.items() if count))
    for stage in skipped_stages:
        row("  " + stage, "", "", "skipped")
