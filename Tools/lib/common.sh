# Shared by the scripts in Tools: package installation, the build, and a user namespace for users
# other than root. All messages go to standard error.

repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# Seeded simulations are reproducible only if dictionaries have the same order in every run.
export SWIFT_DETERMINISTIC_HASHING=1

build_packages=(liblz4-dev libxxhash-dev libsqlite3-dev pkg-config)
network_packages=(user-mode-linux busybox-static iproute2 nftables util-linux procps)
work_packages=(attr btrfs-progs e2fsprogs erofs-utils fio gcc genisoimage git libc6-dev make rsync
  sqlite3 squashfs-tools squashfuse xfsprogs)
script_packages=(curl openssl perl python3 python3-pip systemd)
capture_packages=(tshark)
failover_packages=(etcd-client etcd-server keepalived)
browser_packages=(chromium)

if [ -t 2 ]; then bold=$'\e[1m' red=$'\e[31m' green=$'\e[32m' plain=$'\e[0m'
else bold='' red='' green='' plain=''; fi

say() { printf '%s\n' "${bold}==> $*${plain}" >&2; }
die() { printf '%s\n' "${red}$*${plain}" >&2; exit 1; }

# need_packages NAME...: installs the missing packages, or prints the command that does.
need_packages() {
  local missing=() name
  for name in "$@"; do
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$name" 2>/dev/null)" = installed ] ||
      missing+=("$name")
  done
  [ ${#missing[@]} -eq 0 ] && return
  command -v apt-get >/dev/null ||
    die "This needs a Debian or Ubuntu machine with the packages: ${missing[*]}"
  [ "$(id -u)" -eq 0 ] || die "Packages are missing. Install them with:
  sudo apt-get install -y ${missing[*]}"
  say "Installing ${missing[*]}"
  local log; log=$(mktemp)
  {
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${missing[@]}" ||
      { apt-get update &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${missing[@]}"; }
  } >"$log" 2>&1 || { tail -n 20 "$log" >&2; die "apt-get could not install ${missing[*]}."; }
  rm -f "$log"
}

need_swift() {
  command -v swift >/dev/null ||
    die "swift is not in PATH: install Swift 6.3 from https://swift.org/install"
}

# use_build KIND: selects the build that swift_build makes, and sets $programs to its folder.
#
#   debug     unoptimized, with assertions: Tools/demo and Tools/test
#   checked   optimized, with assertions: Tools/test --all
#   release   optimized: packages and benchmarks
#
# Each uses SwiftPM's release configuration, which compiles a module in one process. Its debug
# configuration starts many processes for each module and takes more than twice the CPU time.
use_build() {
  export P2PNFS_BUILD=$1
  build_directory=$repository/.build-$1 build_flags=()
  case $1 in
    release) build_directory=$repository/.build ;;
    debug)
      build_flags=(-Xswiftc -Onone -Xswiftc -no-emit-module-separately-wmo -Xcc -O0
        -Xswiftc -use-ld=lld)
      ;;
  esac
  programs=$build_directory/release
}
use_build release

# swift_build OPTION...: runs `swift build` with the same flags and environment for every caller.
#
# SwiftPM plans the build again whenever an environment variable differs from the last run, and a
# new plan can recompile everything. It therefore gets only the variables that a build needs.
# Debug information is omitted; backtraces and profiles still name the functions.
swift_build() {
  local name environment=()
  for name in PATH HOME CC CXX PKG_CONFIG_PATH SWIFT_DETERMINISTIC_HASHING \
    P2PNFS_{BUILD,FUZZ,TARGETS} \
    {http,https,no}_proxy {HTTP,HTTPS,NO}_PROXY SSL_CERT_{FILE,DIR} GIT_SSL_CAINFO; do
    [ -z "${!name:-}" ] || environment+=("$name=${!name}")
  done
  env -i "${environment[@]}" swift build --package-path "$repository" -c release \
    --scratch-path "$build_directory" -debug-info-format none "${build_flags[@]}" "$@"
}

# need_network: exits unless network namespaces and tap devices can be created.
need_network() {
  [ -c /dev/net/tun ] || die "/dev/net/tun is missing: load it with 'modprobe tun'."
  [ -r /dev/net/tun ] && [ -w /dev/net/tun ] ||
    die "/dev/net/tun cannot be opened by $(id -un): run this as root."
  [ "$(id -u)" -eq 0 ] || unshare --user --map-root-user --net true 2>/dev/null ||
    die "User namespaces are disabled on this machine: run this as root."
}

# with_network COMMAND...: runs COMMAND as root, in a user namespace if necessary.
with_network() {
  if [ "$(id -u)" -eq 0 ]; then "$@"; return; fi
  unshare --user --map-root-user --net --mount --pid --fork --kill-child --mount-proc -- \
    bash -c 'mount -t tmpfs tmpfs /run && mkdir /run/netns && exec "$@"' with_network "$@"
}
