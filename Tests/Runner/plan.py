"""Decides which tests run in which stage, and divides them into jobs.

The patterns match a test's ID, which is Target.Suite/Suite/test(labels:).
"""

import os
import re
import shlex
import subprocess

from jobs import Job

# The first stage that matches a test has it. All but the last need a private network.
STAGES = {
    "Linux clients": r"StockClientTests\.",
    "Daemons": r"(Lab|Process)Tests\.",
    "One real cluster": r"SmokeTests\.",
    "Unit tests": r"",
}
# Tests that run only with --long, or if --filter selects them.
LONG = (r"StockClientTests\.(LongWritingTests/(Plain|Memory)/|LongFilerTests/|LongDistanceTests/"
        r"|OtherFilerTests/(?!ganesha)|FilerDifferentialTests/(Long/|roundRobin)"
        r"|StockClients/(FilerLockTests/|FilerRightsTests/exportOptions|FilerFailoverTests/(version3|lateWrite)))"
        r"|.*[./](ExportsComparisonTests/histories|GuestFileSystemTests/otherDrivers|AssessTests/prediction"
        r"|SoakTests/shortRun|SerialTimeTests/stages|CacheSimulationTests/thousand|DissectionTests/)")
# The main read, write and failure tests.
MAIN_CLIENT_TESTS = r"StockClients/(TreeTests/sameTree|WritingTests/|PeerLossTests/|MetadataServerRestartTests/)"
# For each further kernel of a complete run: the tests that run only there, and those that run there too.
KERNELS = {
    "6.12": (r"StockClientTests\.FailoverTests/", r"StockClientTests\." + MAIN_CLIENT_TESTS),
    "newest": (r".*[./](TLSMountTests/|KerberosMountTests/withTLS|OtherFilerTests/mutualTLS)",
               r".*/(KerberosMountTests/|CachedNameTests/requests|PeerDelegationTests/)"),
}
# Tests that run on a further kernel too only with --long.
LONG_REPEATS = (r".*/(KerberosMountTests/(?!flavors|faults|owners)|WritingTests/|PeerLossTests/"
                r"|PeerDelegationTests/repeatedReads)")
# The suites that only hold the traits of other suites.
GROUPS = r"(StockClients|ProcessTests|Laboratory|LongWritingTests)/"
# The tests of a job share the first of these prefixes that matches: one very long test, a suite that
# starts daemons, or else a whole target.
JOB = re.compile(
    r"PeerServerTests\.DifferentialTests/\w+"
    rf"|\w+\.{GROUPS}\w+/"
    r"|(StockClient|Process|Lab|Smoke|PeerServer)Tests\.\w+/"
    r"|\w+\.")
# Jobs that take minutes start first, so that none of them ends long after all others.
SLOWEST = (r"Packages|LocalDiskTests|SimulationTests"
           r"|.*\.((Filer)?Differential|Failover|FilerRights|KerberosMount|OtherFiler|SharedCache|SharedFiler)Tests")

LEFT_OUT_WITHOUT_LONG = {
    "a larger tree and repository, and an upgrade of the peers alone":
        "Tools/test --all --long --filter '/TreeTests/|/WorkTests/git|Tests.FailoverTests'",
    "the other Kerberos tests on the newest Linux":
        "Tools/test --all --kernel newest --filter KerberosMountTests",
    "the other variants and episodes of MountHistoryTests, and the rest of LongWritingTests":
        "Tools/test --all --long --filter 'MountHistoryTests|LongWritingTests'",
    "the load on a filer, and a reboot of the MDS's host":
        "Tools/test --all --long --filter LongFilerTests",
    "outages, slow links, many locks and layouts, compared with a direct mount of a filer":
        "Tools/test --all --long --filter FilerDifferentialTests",
    "long outages of a far filer, and 16 nodes behind one link":
        "Tools/test --all --long --filter LongDistanceTests",
    "the tests of writing and of lost peers on Linux 6.12, and repeated reads on the newest Linux":
        "Tools/test --all --long",
    "further file systems, Wireshark's view of the protocol, a short soak test, and the tools' predictions":
        "Tools/test --all --filter 'otherDrivers|DissectionTests|SoakTests|AssessTests|SerialTimeTests|CacheSimulation'",
    "rclone as a filer, nfs-ganesha with NFSv3 and NFSv4.1, and TLS to a filer":
        "Tools/test --all --long --kernel newest --filter OtherFilerTests",
    "ten more exports files and 500 random changes, compared with the kernel's server":
        "Tools/test --all --long --filter ExportsComparisonTests",
    "lost locks and further changes of rights at a filer":
        "Tools/test --all --long --filter 'FilerLockTests|FilerRightsTests|FilerFailoverTests'",
    "1,000 clients and 8,550 opened files, and the whole history with tiny tables":
        "Tools/test --all --long --filter 'ManyOpensTests|DifferentialTests'",
}
LEFT_OUT = {
    "the differential test against the profiles of four vendors' filers":
        "P2PNFS_TEST_FILERS=efs,ontap,powerscale,truenas Tools/test --all --filter 'FilerDifferentialTests/[a-z]'",
    "random histories and calls with new seeds":
        "P2PNFS_TEST_SECONDS=600 Tools/test --all --filter 'DifferentialTests|IntruderTests|MountHistoryTests'",
    "simulated coherence histories with new seeds":
        "P2PNFS_TEST_SECONDS=600 Tools/test --all --filter CoherenceTests/search",
    "the descriptor limit with a tree of the size of a Python environment":
        "LAB_TREE_FILES=20000 Tools/test --all --filter DescriptorLimitTests",
    "the other stock-client tests on Linux 6.12": "Tools/test --target StockClient --kernel 6.12",
    "the other stock-client tests on the newest Linux": "Tools/test --target StockClient --kernel newest",
    "the main stock-client tests on Linux 5.10":
        f"Tools/test --target StockClient --kernel 5.10 --filter '{MAIN_CLIENT_TESTS}'",
    "the longer deployment tests": "Tools/test-deployment -m 'not quick'",
    "fuzzing beyond the stored corpus": "Tools/fuzz",
    "the soak test at full size, the simulator's calibration, and the benchmarks":
        "Tools/bench soak; Tools/bench calibration; Tools/bench --help",
}


class Plan:
    """The jobs of one run, and the stages that cannot run with their reasons."""

    def __init__(self, options):
        self.jobs, self.skipped_stages = [], {}
        self._options = options
        self._bundle = [str(options.programs / "p2pnfsPackageTests.xctest"), "--testing-library", "swift-testing"]
        listing = subprocess.run([*self._bundle, "--list-tests"], check=True, text=True, stdout=subprocess.PIPE)
        self._all_tests = listing.stdout.split()

        tests = [test for test in self._all_tests if test.split(".")[0] in options.targets]
        if options.filter:
            tests = [test for test in tests if re.search(options.filter, test)]
        elif not options.long:
            tests, _ = _without(LONG, tests)
        if options.complete:
            self._add_programs()
            for version, (only, also) in KERNELS.items():
                tests, moved = _without(only, tests)
                _, repeated = _without(also, tests)
                if not options.long:
                    repeated, _ = _without(LONG_REPEATS, repeated)
                self._add_kernel(version, moved + repeated)
        for stage, pattern in STAGES.items():
            tests, matching = _without(pattern, tests)
            if matching and stage in ("Linux clients", "Daemons") and options.no_daemons:
                self.skipped_stages[stage] = options.no_daemons
            else:
                self._add_tests(stage, matching, options.kernel)
        self.jobs.sort(key=lambda job: not re.match(SLOWEST, job.name))

    def _add_programs(self):
        programs, results = str(self._options.programs), "--junit-xml={xunit}"
        for stage, obstacle, command, repeat in [
            ("Packages and chart", self._options.no_packages,
             ["Tools/test-deployment", "--binaries", programs, "-m", "quick", results],
             f"Tools/test-deployment --binaries {programs} -m quick"),
            ("Fuzz corpus", self._options.no_daemons,
             ["env", f"P2PNFS_PROGRAMS={programs}", "Tools/fuzz", "--replay"], None),
            ("Script checks", self._options.no_packages, ["Tools/lib/lint-scripts"], None),
            ("Test runner", None, ["python3", "-B", "Tests/Runner/test_jobs.py"], None),
        ]:
            if obstacle:
                self.skipped_stages[stage] = obstacle
            else:
                self.jobs.append(Job(stage, stage, command, repeat or shlex.join(command)))

    def _add_kernel(self, version, tests):
        stage = "Newest Linux clients" if version == "newest" else f"Linux {version} clients"
        folder = dict(self._options.kernel_folder).get(version)
        obstacle = self._options.no_daemons or os.environ.get("LAB_NO_GUESTS")
        if obstacle or folder is None:
            self.skipped_stages[stage] = obstacle or f"Linux {version} could not be downloaded"
        else:
            self._add_tests(stage, tests, version, {"LAB_KERNEL": folder} if folder else {})

    def _add_tests(self, stage, tests, kernel, environment=()):
        groups = {}
        for test in tests:
            groups.setdefault(JOB.match(test)[0], []).append(test)
        for prefix, members in groups.items():
            pattern = "^" + re.escape(prefix)
            if len(members) < sum(test.startswith(prefix) for test in self._all_tests):
                pattern += "(" + "|".join(re.escape(test[len(prefix):]) for test in members) + ")"
            command = [*self._bundle, "--no-parallel", "--filter", pattern, "--xunit-output", "{xunit}"]
            # Tools/test exports these functions.
            wrapper = "with_own_mounts" if stage == "Unit tests" else "with_network"
            command = ["bash", "-c", f'{wrapper} "$@"', wrapper, *command]
            target, suites = prefix.split(".")
            name = f"{target}.{re.sub(GROUPS, '', suites)}".strip("./")
            repeat = self._repeat(pattern, kernel)
            self.jobs.append(Job(stage, name, command, repeat, dict(environment, NO_COLOR="1"), len(members)))

    def _repeat(self, pattern, kernel):
        """Returns the command that runs some tests again with the same build and settings."""
        names = ["P2PNFS_TEST_SEED", "P2PNFS_TEST_SECONDS", "LAB_FILER_KERNEL", "LAB_TREE_FILES"]
        words = [f"{name}={shlex.quote(os.environ[name])}" for name in names if name in os.environ]
        words += ["Tools/test", *self._options.selection.split()]
        words += ["--long"] * self._options.long + [f"--kernel {kernel}"] * bool(kernel)
        return " ".join([*words, "--filter", shlex.quote(pattern)])


def _without(pattern, tests):
    """Returns the tests that do not match, and those that do."""
    matches = re.compile(pattern).match
    return [test for test in tests if not matches(test)], [test for test in tests if matches(test)]
