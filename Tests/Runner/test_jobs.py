"""Checks which jobs the test runner repeats, and that no failure looks like a pass.

The messages have the form that Swift Testing 6.3 writes.
"""

import tempfile
import unittest
from pathlib import Path
from unittest.mock import Mock
from xml.sax.saxutils import quoteattr

import jobs

COST = "Expectation failed: (sent → 9) <= 5 (error): [cost] 9 bytes\n--- mds on 10.77.0.1:"
COMMENTED_COST = "Expectation failed: (sent → 9) <= 5 (error): // Why.\n// More.\n[cost]"
WRONG = 'Expectation failed: (seen → "\033old") == "new" (error)'
ERROR = "Caught error: timed out (error)\n--- end of its log:\n[cost]"


def attempt(*messages, then=None, other_issues=0):
    """Returns a shell command that reports one test with these failures."""
    failures = "".join(f"<failure message={quoteattr(message)} />" for message in messages)
    xunit = f'<testsuites><testcase classname="T.S" name="t()" time="1.5">{failures}</testcase></testsuites>'
    summary = f"✘ Test run with 1 test in 1 suite failed after 2 seconds with {len(messages) + other_issues} issues."
    return f"echo '{summary}'; cat >\"$0\" <<'END'\n{xunit}\nEND\n{then or f'exit {int(bool(messages))}'}"


class JobTests(unittest.TestCase):
    def run_job(self, first, second=attempt(), test_count=1, limit=60):
        """Returns the job after its run, and how often it was started."""
        with tempfile.TemporaryDirectory() as folder:
            script = f"echo >>{folder}/starts; if mkdir {folder}/once; then {first}\nelse {second}\nfi"
            job = jobs.Job("stage", "name", ["sh", "-c", script, "{xunit}"], "", test_count=test_count)
            jobs.run([job], Path(folder), limit, Mock())
            return job, len(Path(folder, "starts").read_text())

    def test_a_pass_is_recorded_with_its_time(self):
        job, starts = self.run_job(attempt())
        self.assertEqual((job.results, job.has_failed, starts), ([jobs.Result("T.S", "t()", "passed", 1.5)], False, 1))

    def test_a_bound_on_cost_that_holds_alone_is_flaky(self):
        job, starts = self.run_job(attempt(COST, COMMENTED_COST))
        self.assertEqual((job.results[0].outcome, job.has_failed, starts), ("flaky", False, 2))

    def test_a_bound_on_cost_is_repeated_only_once(self):
        job, starts = self.run_job(attempt(COST), attempt(COST))
        self.assertEqual((job.results[0].outcome, job.has_failed, starts), ("failed", True, 2))

    def test_nothing_else_is_repeated_or_passes(self):
        for name, command, options in [
            ("a wrong result", attempt(WRONG), {}),
            ("a wrong result after a cost", attempt(COST, WRONG), {}),
            ("a wrong result outside the test", attempt(COST, other_issues=1), {}),
            ("an error", attempt(ERROR), {}),
            ("a crash", attempt(COST, then="kill -KILL $$"), {}),
            ("a failure at the exit", attempt(then="exit 1"), {}),
            ("a hang", attempt(COST, then="exec sleep 600"), {"limit": 0.5}),
            ("no results", "true", {}),
            ("a missing test", attempt(), {"test_count": 2}),
        ]:
            with self.subTest(name):
                job, starts = self.run_job(command, **options)
                self.assertEqual((job.has_failed, starts), (True, 1))


if __name__ == "__main__":
    unittest.main()
