"""Runs the tests that Tools/test has built, and prints its summary. Call it through that script."""

import argparse
import os
import re
import signal
import sys
import time
from pathlib import Path

import jobs
import plan
import report

# How long one job may run, unless tests were asked to run for long.
JOB_SECONDS = 1800
STOP_SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="+")
    parser.add_argument("--programs", type=Path, required=True, help="the folder of the build's programs")
    parser.add_argument("--logs", type=Path, required=True)
    parser.add_argument("--elapsed", type=int, default=0, help="the seconds that Tools/test has used")
    parser.add_argument("--finished", nargs=3, action="append", default=[], metavar=("STAGE", "SECONDS", "STATUS"))
    parser.add_argument("--filter")
    parser.add_argument("--kernel", help="the version that LAB_KERNEL selects")
    parser.add_argument("--selection", required=True, help="the options of Tools/test that chose the build")
    parser.add_argument("--complete", action="store_true", help="add the other kernels and programs")
    parser.add_argument("--kernel-folder", nargs=2, action="append", default=[], metavar=("VERSION", "FOLDER"))
    parser.add_argument("--no-daemons", metavar="REASON")
    parser.add_argument("--no-packages", metavar="REASON")
    options = parser.parse_args()
    options.long = bool(os.environ.get("P2PNFS_TEST_LONG"))
    try:
        re.compile(options.filter or "")
    except re.error as error:
        sys.exit(f"--filter needs a regular expression: {error}")
    return options


def reasons_for(outcome, finished_jobs):
    return [(result.reasons[0].split("\n")[0], f"{result.suite}/{result.test}")
            for job in finished_jobs for result in job.results if result.outcome == outcome]


def main():
    options = parse_options()
    started = time.monotonic()
    run = plan.Plan(options)
    if not run.jobs and not run.skipped_stages:
        sys.exit(f"Tools/test: no test matches '{options.filter}'")
    limit = None if options.long or os.environ.get("P2PNFS_TEST_SECONDS") else JOB_SECONDS
    jobs.run(run.jobs, options.logs, limit, report.Progress(len(run.jobs), shows_output=bool(options.filter)))
    seconds = time.monotonic() - started
    report.write_results(run.jobs, options.logs / "results.tsv")

    if options.complete:
        left_out = plan.LEFT_OUT if options.long else {**plan.LEFT_OUT_WITHOUT_LONG, **plan.LEFT_OUT}
        report.print_reasons("Not part of this run", left_out.items())
    skipped = reasons_for("skipped", run.jobs)
    skipped += [(reason, f'the stage "{stage}"') for stage, reason in run.skipped_stages.items()]
    report.print_reasons("Skipped", skipped)
    flaky = reasons_for("flaky", run.jobs)
    report.print_reasons("Flaky: these exceeded a bound on cost, and then passed alone", flaky)
    report.print_slowest_suites(run.jobs)
    report.print_stages(options.finished, run.jobs, run.skipped_stages, seconds)
    failed_jobs = [job for job in run.jobs if job.has_failed]
    report.print_failures(failed_jobs)

    failed = [name for name, _, status in options.finished if status != "0"] + [job.name for job in failed_jobs]
    if skipped and os.environ.get("CI"):
        failed.append("CI must skip nothing")
    total = report.duration(options.elapsed + seconds)
    print(f"\nThe logs are in {options.logs}, and results.tsv there has each test's time and result.")
    if failed:
        print(f"{report.RED}Tools/test: FAILED after {total}: {', '.join(failed)}{report.PLAIN}")
        sys.exit(1)
    print(f"{report.GREEN}Tools/test: passed in {total}, with {len(skipped)} skipped and {len(flaky)} flaky{report.PLAIN}")


def stop(number, _):
    """Ends the jobs, which have sessions of their own. A second signal must not interrupt that."""
    for each in STOP_SIGNALS:
        signal.signal(each, signal.SIG_IGN)
    sys.exit(128 + number)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True, errors="replace")
    for each in STOP_SIGNALS:
        signal.signal(each, stop)
    main()
