"""Follows docs/start/existing-server.md to put an MDS in front of an nfsd that has a job running."""

from guests import Guest
from support import wait_until
from test_quick_start import commands, join_command

# It holds a lock, and numbers the lines of its log until it is told to end.
JOB = """exec 3>/direct/lock 4>/direct/log; flock 3
    n=0; until [ -e /run/end ]; do echo $((n += 1)) >&4; sync /direct/log; sleep 0.2; done
    echo $n >/direct/done"""


def test_each_client_keeps_its_access_and_the_job_continues(network, deb):
    filer, server, writer, reader = (
        Guest(network, name, 768) for name in ("filer", "server", "writer", "reader"))
    filer.write("/etc/nfs.conf", "[nfsd]\ngrace-time=10\nlease-time=10\n")
    filer.write("/etc/exports", f"/data {writer.address}(rw,no_root_squash) {reader.address}(ro)\n")
    filer.run("mkdir -m 755 /data; systemctl start nfs-server")
    server.run(f"echo {filer.address} filer >>/etc/hosts")
    writer.write("/root/job", JOB)
    writer.run(f"mkdir /direct; mount {filer.address}:/data /direct; systemd-run sh -e /root/job")
    wait_until(lambda: filer.succeeds("test -s /data/log"), "the job")
    for host in server, writer, reader:
        host.install(deb)

    filer.run(commands("Admit the MDS", "start/existing-server.md").replace("10.42.0.10", server.address))
    server.write("/etc/p2pnfs/exports", filer.output("cat /etc/exports"))
    output = server.output(commands("Import its clients", "start/existing-server.md"))
    print(output)
    for node in writer, reader:
        # Doctor may fail, because this kernel cannot load the peer's nftables rules.
        assert "Mounted" in node.output(join_command(output), check=False)

    writer.run("echo new >/mnt/data/new")
    assert writer.output("cat /direct/new; stat -c %u /direct/new").split() == ["new", "0"]
    assert reader.output("cat /mnt/data/new") == "new"
    reader.run(f"umount /mnt/data; mount -o rw {server.address}:/data /media")
    assert "Read-only" in reader.run("touch /media/other", check=False).stderr
    assert not filer.succeeds(f"mount -t nfs4 -o retry=0 {server.address}:/data /media")
    assert writer.run("flock -n -E 7 /mnt/data/lock true", check=False).returncode == 7

    assert not filer.succeeds("test -e /data/done")
    writer.run("touch /run/end")
    wait_until(lambda: filer.succeeds("test -s /data/done"), "the end of the job")
    filer.run("seq $(cat /data/done) | cmp - /data/log")
    wait_until(lambda: writer.succeeds("flock -n /mnt/data/lock true"), "the lock")
    wait_until(lambda: reader.succeeds("seq $(cat /media/done) | cmp - /media/log"), "the log")
