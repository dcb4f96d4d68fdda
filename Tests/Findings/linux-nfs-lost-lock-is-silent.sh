#!/bin/bash
# Linux 7.2.7 (Debian's user-mode-linux 7.2um1): a program is not told that its lock on an NFSv4
# mount was lost, unless it reads or writes the locked file at the server.
#
# Expected: the holder of a lock file gets a signal, or an error from fstat, read or unlock, after
# another program has held its lock.
# Observed: if the server has revoked the lock, the kernel logs "lost 1 locks", and only a direct
# read and a flushed write fail. If a program on the server takes and releases the lock while the NFS
# server restarts, nothing is logged and nothing fails.
#
# Output:
#   result: revoked: intruder ok, signals 0, logged 1, fstat ok, read ok, direct read EIO, write ok, fsync EIO, unlock ok
#   result: restarted: intruder ok, signals 0, logged 0, fstat ok, read ok, direct read ok, write ok, fsync ok, unlock ok
#
# The kernel runs as a process and mounts its own NFS server. This needs Debian 12 on x86-64,
# with e2fsprogs, nfs-kernel-server and python3.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get -qq download busybox-static=1:1.35.0-4+deb12u1+b1 patchelf
# shellcheck disable=SC2016 # apt expands this.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$')
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror sid main" > sources.list
mkdir -p lists/partial
apt=(apt-get -qq -o Acquire::Check-Valid-Until=false -o APT::Sandbox::User=root
  -o Dir::State="$folder" -o Dir::State::status=/dev/null -o Dir::Cache="$folder"
  -o Dir::Etc::SourceList="$folder/sources.list" -o Dir::Etc::SourceParts=-)
"${apt[@]}" update
"${apt[@]}" download user-mode-linux=7.2um1 libc6=2.43-7
for package in *.deb; do dpkg-deb -x "$package" root; done
libraries=$folder/root/usr/lib/x86_64-linux-gnu
root/usr/bin/patchelf --set-interpreter "$libraries/ld-linux-x86-64.so.2" --force-rpath \
  --set-rpath "$libraries" root/usr/bin/linux.uml
grep -hE '/(loop|nfsd|nfsv4).ko:' root/usr/lib/uml/modules/*/modules.dep | tr -d : | tr ' ' '\n' | tac |
  awk '!seen[$0]++' > modules

cat > init <<'GUEST'
#!/bin/sh
export PATH=/usr/bin:/bin
B=$FOLDER/root/bin/busybox
$B mount -t proc none /proc
$B mount -t tmpfs none /run
while read -r module; do $B insmod "$FOLDER"/root/usr/lib/uml/modules/*/"$module"; done \
  < "$FOLDER/modules"
/sbin/mkfs.ext4 -q -I 256 /run/disk 16M
$B mount -t ext4 -o loop /run/disk /srv
$B ip link set lo up
$B mount -t nfsd none /proc/fs/nfsd
# The server records its clients here, so that they can reclaim.
$B mount -t tmpfs none /var/lib
mkdir -p /var/lib/nfs/nfsdcld /run/rpc_pipefs
$B mount -t rpc_pipefs none /run/rpc_pipefs
/usr/sbin/nfsdcld --pipefsdir /run/rpc_pipefs
cat > /run/serve <<'SERVE'
cd /proc/fs/nfsd
echo 10 > nfsv4leasetime; echo 10 > nfsv4gracetime
echo -3 > versions; echo tcp 2049 > portlist; echo 4 > threads
# These entries replace rpc.mountd.
cd /proc/net/rpc; end=$(($(date +%s) + 86400))
echo nfsd 127.0.0.1 $end all > auth.unix.ip/channel
echo all /srv $end 9216 65534 65534 0 > nfsd.export/channel
printf '%s\n' 'all 1 \x00000000 '$end' /srv' > nfsd.fh/channel
SERVE
. /run/serve
# Each minor version is a client of its own.
$B mount -t tmpfs none /mnt
for v in 4.1 4.2; do
  mkdir /mnt/$v
  $B mount -i -t nfs4 -o vers=$v,addr=127.0.0.1,clientaddr=127.0.0.1,actimeo=0 127.0.0.1:/ /mnt/$v
done
# This waits for the end of the grace period.
touch /mnt/4.2/first
python3 - <<'PYTHON'
import errno, fcntl, glob, mmap, os, signal, subprocess, time

def shell(command): return subprocess.run(command, shell=True, stdout=-1, text=True).stdout
def attempt(call):
  try: call()
  except OSError as error: return errno.errorcode[error.errno]
  return 'ok'
def lock(path):
  file = os.open(path, os.O_RDWR | os.O_CREAT)
  fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
  return file
def direct_read(file):
  fcntl.fcntl(file, fcntl.F_SETFL, os.O_DIRECT)
  try: os.preadv(file, [mmap.mmap(-1, 4096)], 0)
  finally: fcntl.fcntl(file, fcntl.F_SETFL, 0)

def revoked():
  for info in glob.glob('/proc/fs/nfsd/clients/*/info'):
    if 'minor version: 2' in open(info).read(): shell(f'echo expire > {info[:-4]}ctl')
  return attempt(lambda: os.close(lock('/mnt/4.1/revoked')))
def restarted():
  shell('echo 0 > /proc/fs/nfsd/threads')
  # On a local file system, only fcntl(2) conflicts with an NFS client's flock(2).
  with open('/srv/restarted', 'r+') as file:
    result = attempt(lambda: fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB))
  shell('. /run/serve')
  return result

for event in revoked, restarted:
  file = lock('/mnt/4.2/' + event.__name__)
  shell('$FOLDER/root/bin/busybox dmesg -c')
  signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals() - {signal.SIGCHLD})
  intruder = event()
  time.sleep(25)
  print(f'result: {event.__name__}: intruder {intruder}, signals {len(signal.sigpending())},',
    'logged', shell('$FOLDER/root/bin/busybox dmesg').count('lost 1 locks'), end='')
  for name, call in [
    ('fstat', lambda: os.fstat(file)), ('read', lambda: os.read(file, 1)),
    ('direct read', lambda: direct_read(file)), ('write', lambda: os.write(file, b'x')),
    ('fsync', lambda: os.fsync(file)), ('unlock', lambda: fcntl.flock(file, fcntl.LOCK_UN)),
  ]: print(f', {name} {attempt(call)}', end='')
  print(flush=True)
PYTHON
$B poweroff -f
GUEST
chmod +x init
timeout 240 setsid -w root/usr/bin/linux.uml mem=128M root=/dev/root rootfstype=hostfs rootflags=/ \
  ro quiet con=null con0=null,fd:1 uml_dir="$folder" FOLDER="$folder" init="$folder/init" \
  </dev/null 2>&1 | tr -d '\r' > console || true
grep result: console || cat console
grep -q 'revoked: intruder ok, signals 0, logged 1, fstat ok, read ok, direct read EIO, write ok, fsync EIO, unlock ok$' console
grep -q 'restarted: intruder ok, signals 0, logged 0, fstat ok, read ok, direct read ok, write ok, fsync ok, unlock ok$' console
