# shellcheck shell=bash
# Installs the distribution's packages. Part of common.sh.

build_packages=(liblz4-dev libxxhash-dev libsqlite3-dev libkrb5-dev libnfsidmap-dev libmount-dev
  pkg-config)
network_packages=(user-mode-linux busybox-static iproute2 mount nftables util-linux procps)
file_system_packages=(attr bindfs btrfs-progs e2fsprogs erofs-utils genisoimage squashfs-tools
  squashfuse xfsprogs)
work_packages=(fio gcc git libc6-dev make rsync sqlite3)
script_packages=(curl openssl perl python3 python3-pip systemd)
capture_packages=(strace tshark)
cost_packages=(valgrind)
failover_packages=(etcd-client etcd-server keepalived)
filer_packages=(attr btrfs-progs cachefilesd e2fsprogs nfs-kernel-server python3)
other_filer_packages=(nfs-ganesha nfs-ganesha-vfs)
kerberos_packages=(krb5-admin-server krb5-kdc krb5-user nfs-common)
browser_packages=(chromium)
torrent_packages=(python3-libtorrent)

has_apt() { command -v apt-get >/dev/null && command -v dpkg-query >/dev/null; }

# missing_packages NAME...: prints those that are not installed, on one line. On a machine without
# APT it prints nothing, because the names are Debian's.
missing_packages() {
  local name missing=()
  has_apt || return 0
  for name in "$@"; do
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$name" 2>/dev/null)" = installed ] ||
      missing+=("$name")
  done
  echo "${missing[*]}"
}

# jemalloc only makes the compiler faster, so a user who has everything else is not asked for it.
if [ "$(id -u)" -eq 0 ] || [ -n "$(missing_packages "${build_packages[@]}")" ]; then
  build_packages+=(libjemalloc2)
fi

# can_install: succeeds for root and for a user of sudo. It asks for the password on a terminal.
can_install() {
  [ "$(id -u)" -ne 0 ] || return 0
  command -v sudo >/dev/null || return 1
  sudo -n true 2>/dev/null ||
    { [ -t 0 ] && sudo -v -p 'Password of %p, to install packages (Ctrl-D to go on without): '; }
}

# install_command NAME...: prints the command that an administrator has to run.
install_command() { echo "sudo sh -c 'apt-get update && apt-get install -y --no-install-recommends $*'"; }

apt_get() {
  local prefix=()
  [ "$(id -u)" -eq 0 ] || prefix=(sudo -n)
  "${prefix[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -y --no-install-recommends \
    -o DPkg::Lock::Timeout=300 "$@" </dev/null
}

# install_packages NAME...: installs those that are missing, or prints APT's error and fails.
install_packages() {
  local missing log
  read -ra missing <<<"$(missing_packages "$@")"
  [ ${#missing[@]} -gt 0 ] || return 0
  say "Installing ${missing[*]}"
  log=$(apt_get install "${missing[@]}" 2>&1) ||
    log=$(apt_get update 2>&1; apt_get install "${missing[@]}" 2>&1) ||
    { tail -n 10 <<<"$log" >&2; return 1; }
}

# need_packages NAME...: installs the missing ones. If it cannot, it prints the command and exits.
need_packages() {
  local missing
  missing=$(missing_packages "$@")
  [ -n "$missing" ] || return 0
  can_install || die "Packages are missing. Install them with:
  $(install_command "$missing")"
  install_packages "$@" || die "apt-get could not install $missing."
}

# need_headers: exits unless a machine without APT has the libraries of build_packages.
need_headers() {
  local header
  ! has_apt || return 0
  for header in lz4.h xxhash.h sqlite3.h krb5.h nfsidmap.h libmount/libmount.h; do
    [ -e "/usr/include/$header" ] || [ -e "/usr/local/include/$header" ] ||
      die "$header is missing. Install the development files of LZ4, xxHash, SQLite, MIT Kerberos,
libnfsidmap and libmount, for example with:
  sudo dnf install lz4-devel xxhash-devel sqlite-devel krb5-devel libnfsidmap-devel libmount-devel"
  done
}
