"""Hosts with a kernel of their own, and therefore with an NFS client, an NFS server and autofs.

To try something by hand, run `python3 -B Tests/Deployment/guests.py DIRECTORY NAME...` as root. It
boots one guest per name and keeps them until it is interrupted. `DIRECTORY/NAME [COMMAND]` then
runs a command or a shell in that guest. A name that starts with "pc" gets a `PC`.
"""

import fcntl
import hashlib
import os
import select
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from support import REPOSITORY, Host, Network, argv, debian_root, need_packages, run, wait_until

# Adds what the kernel needs and a control channel to the Debian root, and writes a disk image.
# The channel is a second sshd without a password, which only the private network can reach.
_MAKE_IMAGE = """
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
if [ -n "$4" ]; then
  cp -a "$4/boot" root/
  cp -a "$4/lib/modules" root/usr/lib/
  chroot root depmod "$2"
fi
if [ -e "root/boot/vmlinuz-$2" ]; then
  modules=virtio_blk,virtio_net,crc32c_generic,ext4
  chroot root mktirfs -m no -M no --include-modules=$modules -o /initrd "$2"
  mv root/initrd "$3.initrd"
else
  mkdir -p root/usr/lib/modules
  cp -a "$5/usr/lib/uml/modules/$2" root/usr/lib/modules/
fi
sed -i 's/^root:[^:]*:/root::/' root/etc/shadow
: >root/etc/machine-id
cat >root/usr/local/sbin/guest-init <<'END'
#!/bin/sh
export PATH=/usr/sbin:/usr/bin
echo "$GUEST_NAME" >/etc/hostname
[ -s /etc/machine-id ] || echo "127.0.0.1 localhost\\n$GUEST_ADDRESS $GUEST_NAME" >/etc/hosts
ip link set eth0 name vec0 2>/dev/null
ip link set vec0 address "$GUEST_MAC" up
ip address add "$GUEST_ADDRESS/24" dev vec0
ip route add default via "$GUEST_GATEWAY"
exec /sbin/init
END
chmod +x root/usr/local/sbin/guest-init
if [ ! -e "$3.initrd" ]; then
  # User-Mode Linux has no nftables for IP.
  mkdir -p root/etc/systemd/system.conf.d
  printf '[Manager]\\nDefaultEnvironment=P2PNFSD_PORT_PROTECTED=1\\n' \\
    >root/etc/systemd/system.conf.d/unprotected.conf
fi
echo 'd /run/sshd' >root/etc/tmpfiles.d/control.conf
cat >root/etc/systemd/system/control.service <<'END'
[Service]
ExecStart=/usr/sbin/sshd -D -f /dev/null -p 2222 -oPermitRootLogin=yes -oPermitEmptyPasswords=yes
[Install]
WantedBy=multi-user.target
END
chroot root systemctl enable control
# Probing devices and starting terminals would take most of the time of a boot.
chroot root systemctl mask getty.target systemd-udev-trigger timers.target e2scrub_reap
mkfs.ext4 -q -d root -E assume_storage_prezeroed=1 image 16G
mv image "$3"
"""


def _image(root, version, kernel_root="", uml_root=""):
    """Returns the path of the disk image for a root and a kernel, and builds it if necessary."""
    need_packages("e2fsprogs", "openssh-client")
    image = Path(f"{root}-{version}-{hashlib.sha256(_MAKE_IMAGE.encode()).hexdigest()[:8]}.ext4")
    with open(f"{image}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not image.exists():
            with tempfile.TemporaryDirectory(dir=root.parent) as scratch:
                arguments = [root, version, image, kernel_root, uml_root]
                run(["unshare", "-m", *argv(_MAKE_IMAGE), "-", *arguments], cwd=scratch)
    return image


class Guest(Host):
    """A User-Mode Linux machine that boots systemd from a copy-on-write disk of 16 GiB.

    `kernel` is a value of `Tools/test --kernel`. The default is the installed user-mode-linux.
    """

    def __init__(self, network, name, memory_mib=1024, kernel=None):
        self._version = kernel
        self.name, self.address = name, network.new_address()
        self._network = network
        self._directory = Path(tempfile.mkdtemp(prefix=name, dir=network.directory))
        self.console = self._directory / "console"
        number = int(self.address.split(".")[-1])
        network.run(f"ip tuntap add tap{number} mode tap; ip link set tap{number} master br0 up")
        parameters = f"""
            rw init=/usr/local/sbin/guest-init
            systemd.mask=systemd-logind.service systemd.default_timeout_start_sec=600
            GUEST_NAME={name} GUEST_ADDRESS={self.address} GUEST_GATEWAY={network.address}
            GUEST_MAC=02:00:00:00:01:{number:02x}""".split()
        self._kernel = self._machine(number, memory_mib, parameters)
        self.boot()

    def _machine(self, number, memory_mib, parameters):
        """Returns the command that starts the kernel with `parameters`."""
        need_packages("user-mode-linux")
        script = f'source common.sh; source kernel.sh; use_kernel {self._version} >&2'
        script += '; echo "${LAB_KERNEL:-}"'
        root = run(script, cwd=REPOSITORY / "Tools/lib").stdout.strip() if self._version else ""
        program = f"{root}/usr/bin/linux.uml"
        image = _image(debian_root(), run([program, "--version"]).stdout.strip(), uml_root=root)
        # A system call in the guest switches between two processes, which is cheapest on one CPU.
        cpus = sorted(os.sched_getaffinity(0))
        return f"""
            taskset --cpu-list {cpus[(os.getpid() + number) % len(cpus)]}
            {program} mem={memory_mib}M ubd0=disk,{image} root=/dev/ubda rootflags=nobarrier
            uml_dir=. con=null ssl=null con0=null,fd:1
            vec0:transport=tap,ifname=tap{number},depth=128,gro=1""".split() + parameters

    def boot(self):
        """Starts the machine, and waits until systemd has finished all jobs of the boot."""
        with self.console.open("a") as log:
            # The kernel signals its whole process group when it halts.
            self._process = self._network.spawn(
                ["setpriv", "--pdeathsig", "TERM", *self._kernel], cwd=self._directory,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
            )
        self._network.callback(self._kill)
        self._wait(lambda: self._process.poll() is not None or self.succeeds("true"), "the boot")
        assert self._process.poll() is None, self.console.read_text()
        if any(word.endswith("linux.uml") for word in self._kernel):
            kernel = os.pidfd_open(self._process.pid)
            threading.Thread(target=_keep_timer_going, args=[kernel], daemon=True).start()
        self.run("systemctl is-system-running --wait", check=False)

    def power_off(self):
        """Shuts the machine down in order. Its disk is kept for the next `boot`."""
        # This signal starts poweroff.target; see systemd(1).
        self.run("kill -s RTMIN+4 1", check=False)
        self.disconnect()
        self._wait(lambda: self._process.poll() is not None, "the shutdown")

    def crash(self):
        """Writes the caches to the disk, and stops the machine without a shutdown."""
        self.run("sync")
        self._kill()
        self._process.wait()

    def reboot(self):
        self.power_off()
        self.boot()

    def read_ahead(self, directory):
        """Uses a mount, and returns its read-ahead in KiB."""
        setting = f"/sys/class/bdi/$(mountpoint -d {directory})/read_ahead_kb"
        return int(self.output(f"cd {directory}; udevadm settle; cat {setting}"))

    def command(self, command):
        return [*self.ssh(), shlex.join(argv(command))]

    def ssh(self, *options):
        """Returns the arguments that open a shell. All commands share one connection."""
        shared = f"""
            -F none -p 2222 -c aes128-gcm@openssh.com -oKexAlgorithms=curve25519-sha256
            -oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null -oLogLevel=error
            -oBatchMode=yes -oConnectTimeout=30 -oServerAliveInterval=60 -oControlMaster=auto
            -oControlPersist=120 -oControlPath={self._directory}/ssh""".split()
        return self._network.command(["ssh", *shared, *options, f"root@{self.address}"])

    def disconnect(self):
        run(self.ssh("-O", "exit"), check=False)

    def _kill(self):
        self.disconnect()
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGKILL)

    def _wait(self, condition, what):
        try:
            wait_until(condition, f"{what} of {self.name}", timeout=400)
        except AssertionError as error:
            raise AssertionError(f"{error}:\n{self.console.read_text()[-4000:]}") from None


class PC(Guest):
    """A machine with Debian's kernel for PCs, which QEMU emulates at about a tenth of the speed.

    Unlike User-Mode Linux, that kernel reads with READ_PLUS and has all of nftables.
    `has_old_kernel` selects Debian 11's Linux 5.10 instead of the suite's kernel.
    """

    def __init__(self, network, name, memory_mib=1024, packages=(), suite="trixie",
                 has_old_kernel=False):
        kernel, self._kernel_root = ["linux-image-amd64"], ""
        if has_old_kernel:
            script = "source common.sh; source kernel.sh; old_pc_kernel"
            kernel, self._kernel_root = [], run(script, cwd=REPOSITORY / "Tools/lib").stdout.strip()
        self._root = debian_root(suite, (*kernel, "tiny-initramfs", *packages))
        super().__init__(network, name, memory_mib)

    def _machine(self, number, memory_mib, parameters):
        need_packages("qemu-system-x86", "qemu-utils")
        kernel = next(Path(self._kernel_root or self._root).glob("boot/vmlinuz-*"))
        image = _image(self._root, kernel.name.removeprefix("vmlinuz-"), self._kernel_root)
        run(f"qemu-img create -f qcow2 -F raw -b {image} disk", cwd=self._directory)
        # This disk needs barriers: QEMU writes its tables on a flush, and `crash` would lose them.
        parameters += "root=/dev/vda console=ttyS0 panic=-1 mitigations=off no_timer_check".split()
        return f"""
            qemu-system-x86_64 -nodefaults -no-reboot -display none -serial stdio -m {memory_mib}
            -cpu Westmere,+rdrand -kernel {kernel} -initrd {image}.initrd
            -drive file=disk,if=virtio,cache=unsafe
            -nic tap,model=virtio-net-pci,ifname=tap{number},script=no,downscript=no
            -append""".split() + [" ".join(parameters)]


def _keep_timer_going(kernel):
    """Sends extra timer interrupts, because Linux 6.1 stops its timer if a busy host loses one."""
    try:
        while not select.select([kernel], [], [], 0.25)[0]:
            signal.pidfd_send_signal(kernel, signal.SIGALRM)
    except ProcessLookupError:
        pass
    os.close(kernel)


def main(directory, *names):
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: sys.exit())
    Path(directory).mkdir(parents=True, exist_ok=True)
    with Network() as network:
        for name in names:
            guest = (PC if name.startswith("pc") else Guest)(network, name)
            script = Path(directory, name)
            script.write_text(f'#!/bin/sh\nexec {shlex.join(guest.ssh())} "$@"\n')
            script.chmod(0o700)
            network.callback(script.unlink)
            print(f"{script} reaches {guest.address}", flush=True)
        print(f"Ready. To remove the guests: kill {os.getpid()}", flush=True)
        signal.pause()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
