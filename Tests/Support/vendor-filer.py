"""vendor-filer.py PROFILE ADDRESS... [--numeric-owners]: makes Linux's NFS server act as a vendor's.

Run it as root on a machine whose NFS server is running. It restarts that server on the loopback
address with the profile's settings, and relays port 2049 of each ADDRESS to it. The relay adds what
no setting of Linux offers. Stock clients can therefore mount it, as the control of a comparison.
It creates /run/vendor-filer when it is ready, and resets all connections at SIGUSR1.

Each trait comes from the vendor's documents or source. None was seen on the vendor's own server.
"""

import argparse
import contextlib
import grp
import pwd
import signal
import socket
import struct
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Profile:
    """No profile grants delegations, as none of these servers does by default."""

    # The options of rpc.nfsd that switch versions off.
    versions: str = "-N 4.2"
    lease_seconds: int = 90
    # It enforces ACLs, but shows none.
    hides_acls: bool = False
    # NFSv4 owners are names in this domain.
    domain: str = ""
    # Each address is a node with its own clients, sessions and write verifier.
    has_nodes: bool = False
    # The anonymous user gets no attributes, listings or contents.
    refuses_anonymous: bool = False


PROFILES = {
    # Amazon EFS User Guide, "Unsupported NFSv4 features": no ACLs, no delegations, and neither
    # NFSv3 nor NFSv4.2.
    "efs": Profile(versions="-N 3 -N 4.2", hides_acls=True),
    # ONTAP command reference, "vserver nfs create": -v4.1-acl and the delegations are disabled,
    # -v4-id-domain is defaultv4iddomain.com, and -v4-lease-seconds is 30.
    "ontap": Profile("-V 4.2", lease_seconds=30, hides_acls=True, domain="defaultv4iddomain.com"),
    # Dell, "PowerScale OneFS NFS Design Considerations and Best Practices": SmartConnect gives out
    # the nodes' addresses in turn, each node has its own sessions, and owners are names in the
    # NFSv4 domain of the access zone.
    "powerscale": Profile("-V 4.2", domain="zone.example", has_nodes=True),
    # FreeBSD's sys/fs/nfsserver/nfs_nfsdserv.c: nfsrvd_getattr checks VREAD_ATTRIBUTES. TrueNAS's
    # ACL preset NFS4_RESTRICTED has no entry for everyone@.
    "truenas": Profile("-V 4.2", refuses_anonymous=True),
}

NFS, NFSACL, ANONYMOUS = 100003, 100227, 65534
ACCESS, COMMIT, GETATTR, GETFH, LOOKUP, LOOKUPP, PUTFH, PUTROOTFH = 3, 5, 9, 10, 15, 16, 22, 24
READ, READDIR, WRITE, BIND_CONN_TO_SESSION, EXCHANGE_ID, DESTROY_SESSION = 25, 26, 38, 41, 42, 44
SEQUENCE = 53
# The sizes of the results that can precede one that a trait changes.
RESULT_BYTES = {SEQUENCE: 36, PUTFH: 0, PUTROOTFH: 0, LOOKUP: 0, LOOKUPP: 0, ACCESS: 8}
ERR_ACCESS, PROG_UNAVAIL = 13, 1
ACL_ATTRIBUTES = 1 << 12 | 1 << 13


def word(record, at):
    return struct.unpack_from(">I", record, at)[0]


def after_opaque(record, at):
    return at + 4 + (word(record, at) + 3) // 4 * 4


def records(connection):
    """Yields the RPC messages that arrive, until the connection ends."""
    with connection.makefile("rb") as stream:
        record = bytearray()
        while len(mark := stream.read(4)) == 4:
            record += stream.read(word(mark, 0) & 0x7FFFFFFF)
            if mark[0] & 0x80:
                yield record
                record = bytearray()


class Relay:
    """One client's connection to one node."""

    connections: set[socket.socket] = set()
    # The node on which each session was first used.
    sessions: dict[bytes, int] = {}

    def __init__(self, profile, node, client, source):
        self.profile, self.node, self.client = profile, node, client
        # The caller of each COMPOUND in flight, by XID.
        self.users = {}
        self.sending = threading.Lock()
        self.server = socket.socket()
        for end in client, self.server:
            end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # The server tells clients apart by their addresses, and repeated calls by their ports.
        self.server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.source = (f"127.{node + 1}.{source[0].split('.', 2)[2]}", source[1])

    def run(self):
        self.connections.add(self.client)
        with self.client, self.server, contextlib.suppress(OSError):
            self.server.bind(self.source)
            self.server.connect(("127.0.0.1", 2049))
            calls = threading.Thread(target=self.forward, args=(self.client, self.call))
            calls.start()
            self.forward(self.server, self.reply)
            calls.join()
        self.connections.discard(self.client)

    def forward(self, source, handle):
        with contextlib.suppress(OSError):
            for record in records(source):
                handle(record)
        for end in self.client, self.server:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RD)

    def send(self, target, record):
        with self.sending if target is self.client else contextlib.nullcontext():
            target.sendall(struct.pack(">I", 0x80000000 | len(record)) + record)

    def call(self, record):
        xid, is_reply, _, program, version, procedure = struct.unpack_from(">6I", record)
        if not is_reply and program == NFSACL and self.profile.hides_acls:
            self.send(self.client, struct.pack(">6I", xid, 1, 0, 0, 0, PROG_UNAVAIL))
            return
        if (is_reply, program, version, procedure) == (0, NFS, 4, 1):
            is_sys = word(record, 24) == 1
            self.users[xid] = word(record, after_opaque(record, 36)) if is_sys else ANONYMOUS
            if self.profile.has_nodes:
                tag = after_opaque(record, after_opaque(record, 28) + 4)
                self.separate_nodes(record, after_opaque(record, tag) + 8)
        self.send(self.server, record)

    def separate_nodes(self, record, at):
        """Changes the first operation, so that the server does not know another node's state."""
        operation = word(record, at)
        if operation == EXCHANGE_ID:
            record[at + 16] ^= self.node
        elif operation in (SEQUENCE, BIND_CONN_TO_SESSION, DESTROY_SESSION):
            session = bytes(record[at + 4 : at + 20])
            if self.sessions.setdefault(session, self.node) != self.node:
                record[at + 4] ^= 0x80

    def reply(self, record):
        user = self.users.pop(word(record, 0), None) if word(record, 4) == 1 else None
        # Only an accepted call with the null verifier has results at this offset.
        if user is not None and not any(record[8:24]):
            self.change_results(record, user)
        self.send(self.client, record)

    def change_results(self, record, user):
        count_at = after_opaque(record, 28)
        is_refused = self.profile.refuses_anonymous and user == ANONYMOUS
        at = count_at + 4
        for index in range(word(record, count_at)):
            operation, status = struct.unpack_from(">2I", record, at)
            at += 8
            if status:
                return
            if is_refused and operation in (GETATTR, READ, READDIR):
                del record[at:]
                for place, value in (24, ERR_ACCESS), (count_at, index + 1), (at - 4, ERR_ACCESS):
                    struct.pack_into(">I", record, place, value)
                return
            if is_refused and operation == ACCESS:
                struct.pack_into(">I", record, at + 4, 0)
            if operation in (WRITE, COMMIT):
                record[at + (8 if operation == WRITE else 0)] ^= self.node
            if operation == GETATTR:
                values = at + 4 + 4 * word(record, at)
                # The first of the attributes is the set of those that the server supports.
                if self.profile.hides_acls and word(record, at) and word(record, at + 4) & 1:
                    supported = word(record, values + 8) & ~ACL_ATTRIBUTES
                    struct.pack_into(">I", record, values + 8, supported)
                at = after_opaque(record, values)
            elif operation == GETFH:
                at = after_opaque(record, at)
            elif operation in RESULT_BYTES:
                at += RESULT_BYTES[operation]
            else:
                return


def restart_server(profile, has_names):
    script = f"""
        rpc.nfsd 0; echo 0 >/proc/sys/fs/leases-enable
        rpc.nfsd -H 127.0.0.1 {profile.versions} -G 10 -L {profile.lease_seconds} 8
        echo Y >/proc/fs/lockd/nlm_end_grace || true
    """
    if has_names:
        Path("/run/idmapd.conf").write_text(
            f"[General]\nDomain = {profile.domain}\n[Mapping]\n"
            f"Nobody-User = {pwd.getpwuid(ANONYMOUS).pw_name}\n"
            f"Nobody-Group = {grp.getgrgid(ANONYMOUS).gr_name}\n")
        script += """
            echo N >/sys/module/nfsd/parameters/nfs4_disable_idmapping
            pkill rpc.idmapd || true; rpc.idmapd -S -c /run/idmapd.conf
        """
    subprocess.run(["sh", "-ec", script], check=True)


def accept(profile, node, listener):
    while True:
        threading.Thread(target=Relay(profile, node, *listener.accept()).run).start()


def reset_connections(*_):
    for connection in list(Relay.connections):
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RD)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("profile", choices=PROFILES)
    parser.add_argument("addresses", nargs="+")
    parser.add_argument("--numeric-owners", action="store_true")
    options = parser.parse_args()
    profile = PROFILES[options.profile]
    restart_server(profile, bool(profile.domain) and not options.numeric_owners)
    for node, address in enumerate(options.addresses if profile.has_nodes else options.addresses[:1]):
        listener = socket.create_server((address, 2049))
        threading.Thread(target=accept, args=(profile, node, listener), daemon=True).start()
    signal.signal(signal.SIGUSR1, reset_connections)
    Path("/run/vendor-filer").touch()
    threading.Event().wait()


if __name__ == "__main__":
    main()
