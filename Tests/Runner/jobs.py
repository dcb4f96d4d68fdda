"""Runs test programs side by side, and reads their results from xUnit files."""

import contextlib
import os
import re
import signal
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

# A test marks a bound on cost by starting the comment of its #expect with "[cost]". In the message,
# the comment follows the expectation, or a source comment that was above it.
COST_BOUND = re.compile(r"\AExpectation failed: (?:.*\(error\): |.*\(error\): //.*(?:\n//.*)*\n)\[cost\]")
ISSUE_COUNT = re.compile(r"^✘ Test run with .* with (\d+) issue", re.M)


@dataclass
class Result:
    """One test's outcome: "passed", "failed", "flaky" or "skipped"."""

    suite: str
    test: str
    outcome: str
    seconds: float = 0
    # Why it failed or was skipped.
    reasons: list = field(default_factory=list)


def read_xunit(path):
    """Returns the results in an xUnit file, or None if the file is missing or incomplete."""
    try:
        # Swift Testing copies control characters into its messages, although XML forbids them.
        text = re.sub(r"[\0-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]", "?", path.read_text("utf-8", "replace"))
        root = ElementTree.fromstring(text)
    except (OSError, ElementTree.ParseError):
        return None
    results = []
    for case in root.iter("testcase"):
        failures = case.findall("failure") + case.findall("error")
        skips = case.findall("skipped")
        outcome = "failed" if failures else "skipped" if skips else "passed"
        reasons = [e.get("message") or e.text or "no reason was given" for e in failures or skips]
        seconds = float(case.get("time", 0))
        results.append(Result(case.get("classname"), case.get("name"), outcome, seconds, reasons))
    return results


@dataclass(eq=False)
class Job:
    """One process that runs tests one after another."""

    stage: str
    name: str
    # "{xunit}" in an argument stands for the file of results. Without it, the job is one test.
    command: list
    # The command that a developer types to repeat the job.
    repeat: str
    environment: dict = field(default_factory=dict)
    # The number of tests that it must report, if that is known.
    test_count: int = None

    log: Path = None
    results: list = field(default_factory=list)
    # What went wrong apart from the results, such as a crash.
    fault: str = None
    seconds: float = 0
    cpu_seconds: float = 0

    def start(self, logs, attempt=""):
        stem = re.sub(r"[^\w.]+", "-", f"{self.stage} {self.name} {attempt}".strip())
        self.log, self._xunit = logs / f"{stem}.log", logs / f"{stem}.xml"
        self.fault, self._interrupted = None, None
        with self.log.open("wb") as log:
            self._process = subprocess.Popen(
                [word.replace("{xunit}", str(self._xunit)) for word in self.command],
                env={**os.environ, **self.environment}, start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._started = time.monotonic()

    def interrupt(self, why):
        """Asks the job to clean up and end. `has_ended` kills it if that takes ten seconds."""
        if self._interrupted is None:
            self.fault, self._interrupted = why, time.monotonic()
            self._signal(signal.SIGINT)

    def _signal(self, number):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, number)

    def has_ended(self, limit):
        """Collects the results if the job has ended. Interrupts it after `limit` seconds, if any."""
        pid, status, usage = os.wait4(self._process.pid, os.WNOHANG)
        self.seconds = time.monotonic() - self._started
        if not pid:
            if limit and self.seconds > limit:
                self.interrupt(f"it did not end within {limit} s")
            if self._interrupted and time.monotonic() > self._interrupted + 10:
                self._signal(signal.SIGKILL)
            return False
        self._process.returncode = code = os.waitstatus_to_exitcode(status)
        self.cpu_seconds = usage.ru_utime + usage.ru_stime
        if any("{xunit}" in word for word in self.command):
            self.results = read_xunit(self._xunit) or []
        else:
            self.results = [] if code else [Result(self.name, "", "passed", self.seconds)]
        if self.fault:
            pass
        elif code < 0 or code > 0 and not self.failures:
            self.fault = f"it ended with {'signal' if code < 0 else 'status'} {abs(code)}"
        elif not self.results or self.test_count not in (None, len(self.results)):
            self.fault = f"it reported {len(self.results)} tests instead of {self.test_count or 'some'}"
        return True

    @property
    def failures(self):
        return [result for result in self.results if result.outcome == "failed"]

    @property
    def has_failed(self):
        return bool(self.fault or self.failures)

    @property
    def failed_only_on_cost(self):
        """A wrong result, an error or a hang anywhere in the job makes this false."""
        reasons = [reason for failure in self.failures for reason in failure.reasons]
        if self.fault or not reasons or not all(map(COST_BOUND.match, reasons)):
            return False
        # xUnit has no place for an issue of a suite or of a thread, but the log's last line counts it.
        return ISSUE_COUNT.findall(self.log.read_text("utf-8", "replace")) == [str(len(reasons))]


class IdleMeter:
    """Measures how many of this process's CPUs are idle."""

    def __init__(self):
        self._names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        self._last = self._read()

    def _read(self):
        rows = [line.split() for line in Path("/proc/stat").read_text().splitlines()]
        ticks = sum(int(row[4]) + int(row[5]) for row in rows if row[0] in self._names)
        return time.monotonic(), ticks / os.sysconf("SC_CLK_TCK")

    def sample(self):
        """Returns the mean since the last sample, or None if that is less than a second old."""
        then, idle_then = self._last
        if time.monotonic() < then + 1:
            return None
        self._last = now, idle = self._read()
        return (idle - idle_then) / (now - then)


def run(jobs, logs, limit, report):
    """Runs the jobs, starting them in order. Then repeats each that failed only on cost, alone.

    Most jobs wait for part of their time, so further ones start while there is idle CPU time. That
    keeps the cores busy without delaying the daemons' replies more than necessary.
    """
    cpus = sorted(os.sched_getaffinity(0))
    for index, job in enumerate(jobs):
        first = index % len(cpus)
        job.environment["LAB_GUEST_CPUS"] = ",".join(map(str, cpus[first:] + cpus[:first]))
    _run_pool(jobs, *_pool_sizes(len(cpus)), logs, "", limit, report)

    for job in [job for job in jobs if job.failed_only_on_cost]:
        report.repeating(job)
        reasons = {(failure.suite, failure.test): failure.reasons for failure in job.failures}
        _run_pool([job], 1, 1, logs, "again", limit, report)
        for result in job.results:
            if result.outcome == "passed" and (result.suite, result.test) in reasons:
                result.outcome, result.reasons = "flaky", reasons[result.suite, result.test]


def _pool_sizes(cpu_count):
    """Returns how many jobs run at once on a busy machine, and on one with idle CPU time."""
    least, most = cpu_count + 1, 5 * cpu_count
    # The host's idle time is of no use to a container with a quota.
    with contextlib.suppress(OSError, ValueError):
        quota, period = map(int, Path("/sys/fs/cgroup/cpu.max").read_text().split())
        least = most = min(least, quota // period + 1)
    # A job with guests needs about 2 GiB.
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    most = min(most, max(memory >> 31, 2), 16)
    return min(least, most), most


def _run_pool(jobs, least, most, logs, attempt, limit, report):
    waiting, running, meter = list(jobs), [], IdleMeter()
    try:
        while waiting or running:
            has_idle_time = (meter.sample() or 0) > 0.3
            while waiting and len(running) < (most if has_idle_time else least):
                waiting[0].start(logs, attempt)
                running.append(waiting.pop(0))
                has_idle_time = False
            time.sleep(0.05)
            for job in list(running):
                if job.has_ended(limit):
                    running.remove(job)
                    report.ended(job)
            report.waiting_for(running)
    finally:
        for job in running:
            job.interrupt("it was interrupted")
        for job in running:
            while not job.has_ended(None):
                time.sleep(0.05)
