#!/bin/bash
# Linux 6.1.176 (Debian's user-mode-linux 6.1um4+b13): an NFSv4.1 mount that has migrated to another
# server connects from a port above 1023, although it has the option `resvport`.
#
# Expected: all calls of the mount come from reserved ports, before and after the migration.
# Observed: the client creates its session at the new server from a reserved port, but sends the
# mount's calls in that session over a second connection from an ordinary port. A server that
# requires reserved ports refuses them. nfs4_update_server() passes a new transport to
# rpc_switch_client_transport(), and only rpc_create() sets a transport's `resvport`.
#
# Output:
#   old server, CREATE_SESSION: reserved
#   old server, GETATTR: reserved
#   new server, CREATE_SESSION: reserved
#   new server, GETATTR: unreserved
#
# The kernel runs as a process, and both servers are a small responder inside it. This needs
# Debian 12 on x86-64 with python3.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download user-mode-linux=6.1um4+b13 busybox-static=1:1.35.0-4+deb12u1+b1
for package in *.deb; do dpkg-deb -x "$package" root; done

cat > servers.py <<'PYTHON'
"""Two NFSv4.1 servers with one empty directory. At the old one, statfs gets NFS4ERR_MOVED."""
import socket, struct, subprocess, sys, threading

OLD, NEW = '127.0.0.1', '127.0.0.2'
FS_LOCATIONS, SPACE_TOTAL, MOVED, NOTSUPP = 24, 44, 10019, 10004
seen = {}

def words(*values): return struct.pack(f'>{len(values)}I', *values)
def opaque(data): return words(len(data)) + data + bytes(-len(data) % 4)
def bitmap(bits):
    mask = sum(1 << bit for bit in bits)
    return words(2, mask & 0xffffffff, mask >> 32)

ATTRIBUTES = {
    1: words(2), 2: words(0), 3: words(0, 1), 4: words(0, 0), 8: words(0, 1, 0, 1), 10: words(90),
    20: words(0, 1), FS_LOCATIONS: words(0, 1, 1) + opaque(NEW.encode()) + words(0),
    33: words(0o755), 35: words(2), SPACE_TOTAL: words(0, 4096)}
ATTRIBUTES[0] = bitmap([0, *ATTRIBUTES])

class Call:
    def __init__(self, data): self.data = data
    def take(self, count):
        taken, self.data = self.data[:count], self.data[count:]
        return taken
    def word(self): return int.from_bytes(self.take(4), 'big')
    def opaque(self):
        count = self.word()
        return self.take(count + -count % 4)[:count]

def perform(operation, call, server, port):
    """Returns the status and the results. Arguments that end a COMPOUND are not read."""
    def note(name):
        key = f"{'old' if server == OLD else 'new'} server, {name}"
        seen.setdefault(key, set()).add('reserved' if port < 1024 else 'unreserved')
    if operation == 42:  # EXCHANGE_ID
        name = opaque(server.encode())
        return 0, words(0, int(server[-1]), 1, 0x10002, 0, 0, 0) + name + name + words(0)
    if operation == 43:  # CREATE_SESSION
        note('CREATE_SESSION')
        head = call.take(16)
        return 0, server.encode().ljust(16) + head[8:12] + words(0) + call.take(56)
    if operation == 53:  # SEQUENCE
        head = call.take(32)
        return 0, head[:24] + words(0, 0, 0)
    if operation == 22:  # PUTFH
        call.opaque()
        return 0, b''
    if operation == 10: return 0, opaque(b'root')  # GETFH
    if operation == 52: return 0, words(1, 1)  # SECINFO_NO_NAME
    if operation == 3: return 0, call.take(4) * 2  # ACCESS
    if operation == 9:  # GETATTR
        note('GETATTR')
        mask = sum(call.word() << 32 * index for index in range(call.word()))
        if server == OLD and mask >> SPACE_TOTAL & 1: return MOVED, b''
        bits = [bit for bit in sorted(ATTRIBUTES) if mask >> bit & 1]
        return 0, bitmap(bits) + opaque(b''.join(ATTRIBUTES[bit] for bit in bits))
    # PUTROOTFH, DESTROY_SESSION, DESTROY_CLIENTID and RECLAIM_COMPLETE have no results.
    return (0 if operation in (24, 44, 57, 58) else NOTSUPP), b''

def serve(connection, server, port):
    stream = connection.makefile('rb')
    while mark := stream.read(4):
        call = Call(stream.read(int.from_bytes(mark, 'big') & 0x7fffffff))
        reply = call.take(4) + words(1, 0, 0, 0, 0)
        procedure = call.take(20)[-1]
        for _ in 'credential', 'verifier': call.word(), call.opaque()
        if procedure == 1:
            tag, _, status, results = call.opaque(), call.word(), 0, []
            for _ in range(call.word()):
                operation = call.word()
                status, result = perform(operation, call, server, port)
                results.append(words(operation, status) + result)
                if status: break
            reply += words(status) + opaque(tag) + words(len(results)) + b''.join(results)
        connection.sendall(words(0x80000000 | len(reply)) + reply)

def accept(listener, server):
    while True:
        connection, (_, port) = listener.accept()
        threading.Thread(target=serve, args=(connection, server, port), daemon=True).start()

for server in OLD, NEW:
    listener = socket.create_server((server, 2049))
    threading.Thread(target=accept, args=(listener, server), daemon=True).start()
busybox, options = sys.argv[1], f'vers=4.1,resvport,addr={OLD},clientaddr={OLD}'
subprocess.check_call([busybox, 'mount', '-i', '-t', 'nfs4', '-o', options, OLD + ':/', '/mnt'])
subprocess.run([busybox, 'stat', '-f', '/mnt'], check=True, stdout=subprocess.DEVNULL)
for key, kinds in seen.items(): print(f"{key}: {' and '.join(sorted(kinds))}")
PYTHON

cat > init <<INIT
#!/bin/sh
cd "$folder"
busybox=\$PWD/root/bin/busybox
\$busybox ip link set lo up
for module in netfs fscache sunrpc grace lockd nfs dns_resolver nfsv4; do
  \$busybox insmod \$(\$busybox find root/usr/lib/uml/modules -name \$module.ko)
done
/usr/bin/python3 servers.py \$busybox > seen
\$busybox sync
\$busybox poweroff -f
INIT
chmod +x init

TMPDIR=$folder timeout 120 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root \
  rootfstype=hostfs rootflags=/ rw init="$folder/init" uml_dir="$folder" con=null con0=null,fd:1 \
  quiet < /dev/null > console 2>&1 || true

cat seen || true
diff - seen <<'EXPECTED' || { cat console >&2; exit 1; }
old server, CREATE_SESSION: reserved
old server, GETATTR: reserved
new server, CREATE_SESSION: reserved
new server, GETATTR: unreserved
EXPECTED
