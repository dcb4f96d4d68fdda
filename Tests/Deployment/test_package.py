"""Lints, installs and runs the artefacts of Tools/package.

P2PNFS_DIST names a directory with artefacts to test. By default, the tests build them with --fast.
"""

import gzip
import json
import os
import platform
import re
import tarfile
import tempfile
from pathlib import Path

import pytest
import yaml
from kube import HELM_3, tool
from support import REPOSITORY, Container, Network, conda, need_packages, run, wait_until

PACKAGE = REPOSITORY / "Tools/package"
PROGRAMS = ["p2pnfs", "p2pnfsd", "p2pnfs-tune"]
PATTERNS = {"deb": "*.deb", "rpm": "*.rpm", "tar": "*.tar.gz", "oci": "*.oci.tar", "chart": "*.tgz"}
DIST = os.environ.get("P2PNFS_DIST")
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


@pytest.fixture(scope="module")
def scratch():
    """Makes directories that are removed after the tests. pytest keeps its own."""
    with tempfile.TemporaryDirectory(prefix="p2pnfs-package-") as parent:
        yield lambda: Path(tempfile.mkdtemp(dir=parent))


@pytest.fixture(scope="module")
def build(programs, scratch):
    def build(*options):
        output = scratch()
        run([PACKAGE, "--binaries", programs, "--fast", "--output", output, *options])
        return output

    return build


@pytest.fixture(scope="module")
def dist(build):
    return Path(DIST).resolve() if DIST else build()


@pytest.fixture(scope="module")
def next_release(build):
    return build("--format", "deb,rpm,tar", "--version", "99.0.0-rc.1")


def artefact(directory, kind):
    (path,) = directory.glob(PATTERNS[kind])
    return path


@pytest.fixture(scope="module")
def usr(deb, scratch):
    """The files that the Debian package installs."""
    root = scratch()
    run(["dpkg-deb", "--extract", deb, root])
    return root / "usr"


def check_cluster(root, command):
    """Runs an MDS and a peer in the directory `root`, and has the peer cache a file.

    `command(arguments, is_peer)` returns the command that runs a program in that root.
    """
    for role in "mds", "peer":
        text = (REPOSITORY / f"Configs/cluster-local/{role}.yml").read_text()
        text = text.replace("/tmp/p2pnfs/key", f"/etc/{role}.key").replace("/usr/share", "/srv")
        text = text.replace("/tmp/p2pnfs/state", "/var/lib/p2pnfs")
        text = text.replace("/tmp/p2pnfs/cache", "/var/cache/p2pnfs")
        (root / f"etc/{role}.yml").write_text(text)
    with Network() as network:

        def p2pnfs(arguments, **options):
            return network.run(command(["/usr/bin/p2pnfs", *arguments.split()], False), **options)

        p2pnfs("key new --output /etc/mds.key")
        run("install -o 990 -m 600 etc/{mds,peer}.key; mkdir srv; seq 500000 >srv/a", cwd=root)
        for role in "mds", "peer":
            log = root / f"{role}.log"
            with log.open("w") as file:
                arguments = ["/usr/bin/p2pnfsd", "--config", f"/etc/{role}.yml"]
                daemon = network.spawn(command(arguments, role == "peer"), stdout=file)
            wait_until(lambda: "ready" in log.read_text() or daemon.poll() is not None, role)
            assert daemon.poll() is None
        wait_until(lambda: p2pnfs("warm /share/a", check=False).returncode == 0, "a warm cache")
        p2pnfs("verify /share/a")


# Ends all descendants of a command when it is killed.
ISOLATED = ["unshare", "--pid", "--mount-proc", "--kill-child"]


@pytest.mark.quick
@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_needs_nothing_newer_than_rhel_9(usr, program):
    headers = run(["objdump", "-p", usr / "bin" / program]).stdout
    for library, limit in ("GLIBC", (2, 34)), ("GLIBCXX", (3, 4, 29)), ("CXXABI", (1, 3, 13)):
        versions = re.findall(rf" {library}_([\d.]+)", headers)
        assert max(tuple(map(int, each.split("."))) for each in versions) <= limit, library
    assert "RUNPATH" not in headers


@pytest.mark.quick
@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_does_not_contain_the_icu_data(usr, program):
    # ICU would add 34 MB to this section. The size of the code depends on the kind of build.
    sections = run(["size", "-A", usr / "bin" / program]).stdout
    assert int(re.search(r"^\.rodata +(\d+)", sections, re.M)[1]) < 10e6


@pytest.mark.quick
def test_the_manual_is_valid_and_covers_commands_and_settings(usr):
    need_packages("mandoc")
    pages = {}
    for path in usr.glob("share/man/*/*"):
        text = gzip.decompress(path.read_bytes()).decode()
        run(["mandoc", "-Tlint", "-Wwarning"], input=text)
        pages[path.stem] = text.replace(r"\-", "-")
    commands = run([usr / "bin/p2pnfs", "--help"]).stdout.split("SUBCOMMANDS:", 1)[1]
    for command in re.findall(r"(?m)^  ([a-z-]+) ", commands):
        assert f"p2pnfs-{command}.1" in pages
    for name, section in re.findall(r"\\fB(\S+)\\fR\((\d)\)", "".join(pages.values())):
        assert f"{name}.{section}" in pages
    assert "--output" in pages["p2pnfs-key-new.1"]
    assert "cache.bytes" in pages["p2pnfs-peer.yml.5"]
    assert "cache.bytes" not in pages["p2pnfs-mds.yml.5"]


@pytest.mark.quick
def test_bash_completes_a_subcommand(usr):
    script = """source "$0"; COMP_WORDS=(p2pnfs doc) COMP_CWORD=1 COMP_LINE='p2pnfs doc'
        COMP_POINT=10; _p2pnfs p2pnfs doc p2pnfs; echo "${COMPREPLY[@]}" """
    result = run(["bash", "-c", script, usr / "share/bash-completion/completions/p2pnfs"])
    assert result.stdout.split() == ["doctor"]


@pytest.mark.quick
@pytest.mark.parametrize("option", [["--format", "deb,zip"], ["--version", "1.0/x"]])
def test_a_bad_option_is_named_before_anything_is_built(option):
    result = run([PACKAGE, "--binaries", "/nonexistent", *option], check=False)
    assert result.returncode == 1 and option[1][-3:] in result.stderr


@pytest.mark.quick
@needs_root
def test_the_deb_installs_without_running_systemd_and_is_purged_completely(deb):
    need_packages("systemd")
    script = """
        # The machine may have p2pnfs installed; this changes only the copy.
        dpkg --purge p2pnfs
        ! getent passwd p2pnfs || userdel p2pnfs
        dpkg --install "$0"
        getent passwd p2pnfs
        p2pnfs config example mds >/etc/p2pnfs/mds.yml
        p2pnfs config check /etc/p2pnfs/mds.yml
        grep '^options nfs_layout_nfsv41_files dataserver_timeo' /usr/lib/modprobe.d/p2pnfs.conf
        systemd-analyze verify --man=no /usr/lib/systemd/system/p2pnfs-*.service
        link=/etc/systemd/system/multi-user.target.wants/p2pnfs-peer.service
        systemctl enable p2pnfs-peer
        install -D /dev/null /etc/systemd/system/p2pnfs-mds.service.d/50-setup.conf
        dpkg --install "$0"
        test -L $link
        dpkg --remove p2pnfs
        test ! -e /usr/bin/p2pnfsd
        test ! -L $link
        test -s /etc/p2pnfs/mds.yml
        dpkg --purge p2pnfs
        test ! -e /etc/p2pnfs
        test ! -e /etc/systemd/system/p2pnfs-mds.service.d
        ! dpkg-query --show p2pnfs"""
    was_installed = Path("/usr/bin/p2pnfsd").exists()
    # Indexing all of the machine's manual pages would take longer than the test.
    script = script.replace("dpkg --", "dpkg --no-triggers --")
    run([REPOSITORY / "Tools/lib/fresh-root", "sh", "-exc", script, deb])
    assert Path("/usr/bin/p2pnfsd").exists() == was_installed


def test_lintian_accepts_the_deb(dist):
    need_packages("lintian")
    fast = [f"--suppress-tags=uses-no-compression-for-{part}-tarball"
            for part in ("control", "data")]
    run(["lintian", "--fail-on=error,warning", *([] if DIST else fast), artefact(dist, "deb")])


def test_rpmlint_accepts_the_rpm(dist):
    need_packages("rpmlint")
    policy = REPOSITORY / "Tools/Developer/Packaging/rpmlint.toml"
    run(["rpmlint", "--strict", "--config", policy, artefact(dist, "rpm")])


@pytest.mark.quick
def test_actionlint_accepts_the_workflows():
    need_packages("shellcheck")
    actionlint = conda("actionlint=1.7.12") / "bin/actionlint"
    run([actionlint, *REPOSITORY.glob(".github/workflows/*.yml")])


def test_the_checksums_cover_every_artefact(dist):
    checked = run("sha256sum --check --strict SHA256SUMS", cwd=dist).stdout.splitlines()
    assert sorted(checked) == sorted(f"{path.name}: OK" for path in dist.glob("p2pnfs*"))
    assert len(checked) == 6


def test_packaging_is_reproducible(build, dist):
    first = build() if DIST else dist
    assert (build() / "SHA256SUMS").read_text() == (first / "SHA256SUMS").read_text()


def test_the_chart_has_the_version_of_the_programs_and_the_image(dist, programs):
    version = run([programs / "p2pnfs", "--version"]).stdout.split()[0]
    helm = tool(HELM_3, "helm")
    chart = yaml.safe_load(run([helm, "show", "chart", artefact(dist, "chart")]).stdout)
    assert chart["version"] == chart["appVersion"] == version
    with tarfile.open(artefact(dist, "chart")) as archive:
        assert json.load(archive.extractfile("p2pnfs/files/dashboard.json"))["panels"]
    need_packages("skopeo")
    image = f"localhost/p2pnfs:{version}"
    run(["skopeo", "inspect", f"docker-archive:{artefact(dist, 'oci')}:{image}"])


def test_the_sbom_is_valid_and_lists_what_is_linked(dist):
    need_packages("python3-venv")
    environment = REPOSITORY / ".build-deployment/cyclonedx"
    if not (environment / "bin/pip").exists():
        run(["/usr/bin/python3", "-m", "venv", environment])
    run([environment / "bin/pip", "install", "cyclonedx-python-lib[json-validation]==11.12.0"])
    validate = """
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
sys.exit(JsonStrictValidator(SchemaVersion.V1_5).validate_str(sys.stdin.read()))"""
    text = next(dist.glob("*.cdx.json")).read_text()
    run([environment / "bin/python", "-c", validate], input=text)
    listed = {each["name"]: each.get("version") for each in json.loads(text)["components"]}
    pinned = re.findall(r'/([\w.-]+)", exact: "(.*?)"', (REPOSITORY / "Package.swift").read_text())
    assert pinned and set(pinned) <= listed.items()
    assert {"swift", "swift-atomics", "BoringSSL", "libyaml", "llhttp", "ICU"} <= listed.keys()
    assert "async-http-client" not in listed


# How to install and remove /root/artefact. The hosts' libraries are not in rpm's database.
INSTALLERS = {
    "deb": ("dpkg --install /root/artefact", "dpkg --remove p2pnfs"),
    "rpm": ("rpm --upgrade --nodeps /root/artefact", "rpm --erase p2pnfs"),
    "tar": (
        "umask 077; cd $(mktemp -d); tar --no-same-permissions -xf /root/artefact; */install.sh",
        "/usr/local/share/p2pnfs/install.sh --uninstall"),
}


@pytest.mark.parametrize("kind", INSTALLERS)
def test_an_upgrade_restarts_the_daemons_and_removal_keeps_their_data(
    kind, network, dist, next_release, scratch
):
    host = Container(network, kind)
    if kind == "rpm":
        tools = scratch() / "rpm.tar"
        run(f"tar -chf {tools} /usr/bin/rpm /usr/lib/rpm $(ldd /usr/bin/rpm | grep -o '/[^ ]*')")
        host.copy(tools, "/root/rpm.tar")
        host.run("tar -xf /root/rpm.tar --skip-old-files -C /")
    install, remove = INSTALLERS[kind]
    host.copy(artefact(dist, kind), "/root/artefact")
    host.run(install)
    assert not host.succeeds("systemctl is-enabled p2pnfs-mds p2pnfs-peer")
    host.run("p2pnfs key new --output /etc/p2pnfs/key")
    host.write("/etc/p2pnfs/mds.yml", yaml.safe_dump({
        "role": "mds", "exports": [{"path": "/srv", "clients": [network.cidr]}],
        "state_dir": "/var/lib/p2pnfs", "gossip": {"key_file": "/etc/p2pnfs/key"}}))
    host.run("install -o p2pnfs -m 600 /etc/p2pnfs/key /etc/p2pnfs/peer.key")
    host.write("/etc/p2pnfs/peer.yml", yaml.safe_dump({
        "role": "peer", "mds": host.address, "admin": {"listen": "127.0.0.1:9702"},
        "cache": {"path": "/var/cache/p2pnfs", "bytes": "1GiB"},
        "gossip": {"listen": "0.0.0.0:7947", "key_file": "/etc/p2pnfs/peer.key"}}))
    host.run("systemctl enable --now p2pnfs-mds; systemctl enable --now p2pnfs-peer")

    host.copy(artefact(next_release, kind), "/root/artefact")
    host.run(install)
    programs = host.output("for p in $(pgrep -x p2pnfsd); do readlink /proc/$p/exe; done")
    assert len(programs.splitlines()) == 3 and "deleted" not in programs
    host.run("systemctl is-enabled p2pnfs-mds; systemctl is-enabled p2pnfs-peer")
    query = {"deb": "dpkg-query --show p2pnfs", "rpm": "rpm --query p2pnfs"}.get(kind)
    assert not query or "99.0.0~rc.1" in host.output(query)

    host.run(remove)
    assert not host.succeeds("pgrep p2pnfsd")
    assert host.output("find /usr /etc/systemd/system/*.wants -name '*p2pnfs*'") == ""
    host.run("test -s /etc/p2pnfs/key; test -s /etc/p2pnfs/mds.yml; ls /var/lib/p2pnfs/*")


@needs_root
@pytest.mark.skipif(platform.machine() != "x86_64", reason="the libraries are pinned for x86-64")
def test_the_rpm_works_with_the_library_versions_of_rhel_9(dist, scratch):
    need_packages("rpm")
    root, rpm = scratch(), artefact(dist, "rpm")
    run("""chmod 755 .; mkdir -p lib64 etc dev proc tmp run var/lib/p2pnfs
        install -d -o 990 var/cache/p2pnfs""", cwd=root)
    for package, pattern in {
        "sysroot_linux-64=2.34": "*/sysroot/lib64/{ld-linux*,lib{c,m,dl,rt,pthread,resolv}.so.?}",
        "libstdcxx-ng=11.4.0": "lib/libstdc++.so.6", "libgcc-ng=11.4.0": "lib/libgcc_s.so.1",
        "sqlite=3.34.0": "lib/lib{sqlite3.so.0,z.so.1}", "lz4-c=1.9.3": "lib/liblz4.so.1",
        "xxhash=0.8.0": "lib/libxxhash.so.0", "util-linux=2.36": "lib/lib{mount,blkid}.so.1",
        "krb5=1.19.2": "lib/lib{gssapi_krb5,krb5,krb5support,k5crypto,com_err,keyutils,crypto}.so.?",
    }.items():
        run(f"install {pattern} {root}/lib64", cwd=conda(package))
    # conda-forge lacks this library, which has no symbol versions.
    run(f"install /lib/x86_64-linux-gnu/libnfsidmap.so.1 {root}/lib64")
    provided = run(["/usr/lib/rpm/elfdeps", "--provides", *root.glob("lib64/*")]).stdout.split()
    required = run(["rpm", "--dbpath", scratch(), "-qp", "--requires", rpm]).stdout.split()
    assert "libc.so.6(GLIBC_2.34)(64bit)" in required
    assert {each for each in required if ".so" in each} <= set(provided)
    run(["rpm", "--root", root, "--install", "--nodeps", "--noscripts", rpm])

    def command(arguments, is_peer):
        script = f"""mount -t proc proc $0/proc; mount --rbind /dev $0/dev
            chroot --userspec={'990:990' if is_peer else '0:0'} $0 "$@" & wait $!"""
        return [*ISOLATED, "sh", "-ec", script, root, *arguments]

    check_cluster(root, command)


@needs_root
def test_a_cluster_runs_from_the_image(dist, scratch):
    need_packages("skopeo", "umoci", "crun", "jq")
    bundle = scratch()
    run(f"""
        skopeo copy oci-archive:{artefact(dist, 'oci')} oci:layout:test
        mkdir rootfs
        for layer in $(skopeo inspect oci:layout:test | jq -r '.Layers[]' | tr : /); do
          tar --xattrs --xattrs-include=security.capability -xf layout/blobs/$layer -C rootfs
        done
        umoci raw runtime-config --image layout:test --rootfs rootfs config.json""", cwd=bundle)
    assert "cap_sys_resource=p" in run("/usr/sbin/getcap rootfs/usr/bin/p2pnfsd", cwd=bundle).stdout
    defaults = (bundle / "config.json").read_text()
    assert json.loads(defaults)["process"]["args"] == ["/usr/bin/p2pnfsd"]
    assert json.loads(defaults)["process"]["user"]["uid"] == 990

    def command(arguments, is_peer):
        """A peer has the image's user and no capabilities. All use the caller's network."""
        spec, directory = json.loads(defaults), scratch()
        spec["root"]["path"] = str(bundle / "rootfs")
        spec["linux"] = {"namespaces": [{"type": each} for each in ("pid", "ipc", "uts", "mount")]}
        spec["mounts"] = [each for each in spec["mounts"] if each["type"] != "cgroup"]
        spec["process"] |= {"args": arguments, "terminal": False, "capabilities": {}}
        if not is_peer:
            granted = ["CAP_SETUID", "CAP_SETGID", "CAP_DAC_READ_SEARCH", "CAP_LEASE"]
            spec["process"] |= {
                "user": {"uid": 0, "gid": 0},
                "capabilities": dict.fromkeys(["bounding", "effective", "permitted"], granted)}
        (directory / "config.json").write_text(json.dumps(spec))
        # crun refuses to start if it sees both versions of control groups.
        script = """mount -t tmpfs tmpfs /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup
            crun --root $0/state --cgroup-manager=disabled run --bundle $0 test"""
        return [*ISOLATED, "sh", "-ec", script, directory]

    run(command(["sh", "-ec", "curl --version; jq -n 1; tar -czf /tmp/a /etc/passwd"], True))
    check_cluster(bundle / "rootfs", command)
