"""Commands, private networks, and hosts that boot systemd in namespaces."""

import contextlib
import functools
import re
import shlex
import subprocess
import tempfile
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


def argv(command):
    """Returns the arguments for `command`: a list, or a string for `bash -e`."""
    return ["bash", "-ec", command] if isinstance(command, str) else [str(a) for a in command]


def run(command, check=True, timeout=600, **options):
    """Runs `command` and returns its CompletedProcess. With `check`, a failure shows its output."""
    if options.get("input") is None:
        options.setdefault("stdin", subprocess.DEVNULL)
    result = subprocess.run(
        argv(command), capture_output=True, text=True, timeout=timeout, **options
    )
    if check and result.returncode != 0:
        raise AssertionError(
            f"{shlex.join(result.args)} exited with {result.returncode}:\n"
            f"{result.stdout}{result.stderr}"
        )
    return result


def wait_until(condition, what="the condition", timeout=180):
    """Polls `condition` and returns its first true value. `timeout` is in seconds."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.5)
    return value


def need_packages(*names):
    """Installs the missing Debian packages on the machine that runs the tests."""
    common = REPOSITORY / "Tools/lib/common.sh"
    run(["bash", "-c", 'source "$0" && need_packages "$@"', common, *names])


@functools.cache
def conda(package):
    """Installs a package from conda-forge and returns its prefix."""
    script = f'source common.sh; source conda.sh; need_conda {package}; echo "${{PATH%%:*}}"'
    return Path(run(script, cwd=REPOSITORY / "Tools/lib").stdout.strip()).parent


@functools.cache
def debian_root(suite=None, packages=()):
    """The directory of a Debian root that hosts share. Never write to it."""
    command = [REPOSITORY / "Tools/lib/debian-root", *([suite, *packages] if suite else [])]
    return Path(run(command, timeout=1800).stdout.strip())


def metric(host, name, address="127.0.0.1"):
    metrics = host.run(f"curl -fsS --noproxy '*' http://{address}:9700/metrics").stdout
    return sum(map(float, re.findall(rf"^p2pnfs_{name}\S* (\S+)", metrics, re.M)))


def self_signed(directory, address):
    """Creates a certificate for an IP address. Returns its path and that of its key."""
    certificate, key = directory / f"{address}.crt", directory / f"{address}.key"
    run(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test \
        -addext subjectAltName=IP:{address} -out {certificate} -keyout {key}""")
    return certificate, key


class Network(contextlib.ExitStack):
    """A network namespace with the bridge br0 and no route to the outside.

    It has no name, so any number of networks can exist at once.
    """

    cidr = "10.42.0.0/24"
    address = "10.42.0.1"

    def __init__(self):
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="p2pnfs-")))
        self._addresses = (f"10.42.0.{number}" for number in range(10, 200))
        self.pid = self.new_namespace()
        self.run(f"""
            ip link add name br0 address 02:00:00:00:00:01 type bridge
            ip address add {self.address}/24 dev br0
            ip link set br0 up""")

    def new_namespace(self):
        """Creates a network namespace and returns the ID of the process that keeps it alive."""
        command = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo && exec cat"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        holder = self.enter_context(subprocess.Popen(command, **pipes))
        assert holder.stdout.readline(), "cannot create a network namespace"
        return holder.pid

    def new_address(self):
        return next(self._addresses)

    def command(self, command):
        """Returns the arguments that run `command` in this network, with the machine's files."""
        return ["nsenter", f"--net=/proc/{self.pid}/ns/net", *argv(command)]

    def run(self, command, **options):
        return run(self.command(command), **options)

    def spawn(self, command, **options):
        """Starts `command` in this network and returns its Popen. It is killed with the network."""
        process = subprocess.Popen(self.command(command), **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process


class Host:
    """A machine with systemd. A subclass provides `name`, `address` and `command`."""

    def command(self, command):
        """Returns the arguments that run `command` as root on this host."""
        raise NotImplementedError

    def run(self, command, **options):
        return run(self.command(command), **options)

    def output(self, command, **options):
        return self.run(command, **options).stdout.strip()

    def succeeds(self, command):
        return self.run(command, check=False).returncode == 0

    def write(self, path, text, mode="644"):
        self.run(["install", "-D", "-m", mode, "/dev/stdin", path], input=text)

    def copy(self, source, path, mode="644"):
        with open(source, "rb") as file:
            self.run(f"cat | install -D -m {mode} /dev/stdin {shlex.quote(str(path))}", stdin=file)

    def install(self, deb):
        self.copy(deb, "/root/p2pnfs.deb")
        self.run("dpkg --install /root/p2pnfs.deb && rm /root/p2pnfs.deb")


class Container(Host):
    """A host that systemd-nspawn boots from an overlay of the Debian root.

    It shares the machine's kernel, so tests cannot rely on an NFS client or on autofs in it.
    """

    # The container gets its own control group, and ends when standard input is closed. It
    # therefore does not outlive a test run that was killed.
    _BOOT = """
        mkdir upper work root
        mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work,volatile" root
        echo "$2" >root/etc/hostname
        printf '127.0.0.1 localhost\\n%s %s\\n' "$3" "$2" >root/etc/hosts
        systemd-id128 new >root/etc/machine-id
        mount -t tmpfs tmpfs /run
        mount -t tmpfs tmpfs /sys/fs/cgroup
        mount -t cgroup2 cgroup2 /sys/fs/cgroup
        group=$(mktemp -d "/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/p2pnfs-XXXXXX")
        (
          echo 0 >"$group/cgroup.procs"
          exec setsid systemd-nspawn --boot --directory=root --machine="$2" --register=no \\
            --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=read-only \\
            --network-namespace-path="$4" --system-call-filter=open_by_handle_at "${@:5}"
        ) &
        echo $! >pid
        trap '' INT TERM HUP
        cat
        echo 1 >"$group/cgroup.kill"
        while grep -q 'populated 1' "$group/cgroup.events"; do sleep 0.1; done
        find "$group" -depth -type d -delete
    """

    def __init__(self, network, name, *nspawn_options, root=None):
        need_packages("systemd-container")
        self.name, self.address = name, network.new_address()
        self._directory = Path(tempfile.mkdtemp(prefix=name, dir=network.directory))
        namespace = network.new_namespace()
        network.run(f"""
            ip link add name v{namespace} type veth peer name eth0 netns {namespace}
            ip link set v{namespace} master br0 up
            nsenter -t {namespace} -n sh -ec 'ip address add {self.address}/24 dev eth0
              ip link set eth0 up; ip route add default via {network.address}'""")
        arguments = [root or debian_root(), name, self.address, f"/proc/{namespace}/ns/net"]
        arguments += nspawn_options
        console = self._directory / "console"
        with console.open("w") as log:
            boot = ["unshare", "--mount", "bash", "-ec", self._BOOT, "boot", *arguments]
            streams = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log}
            network.enter_context(subprocess.Popen(boot, cwd=self._directory, **streams))
        try:
            self.pid = wait_until(self._systemd, f"systemd on {name}")
            wait_until(lambda: self.succeeds("systemctl is-active multi-user.target"), "the boot")
        except AssertionError as error:
            raise AssertionError(f"{error}:\n{console.read_text()}") from None

    def _systemd(self):
        found = run('pgrep -x -P "$(cat pid)" systemd', check=False, cwd=self._directory)
        return found.stdout.strip()

    def command(self, command):
        path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
        environment = ["/usr/bin/env", "-i", path, "HOME=/root", "LANG=C.UTF-8"]
        return ["nsenter", "--all", "--target", self.pid, *environment, *argv(command)]
