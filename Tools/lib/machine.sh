# shellcheck shell=bash
# Finds out whether this machine can run private networks and Linux guests. Part of common.sh.

# Root in an unprivileged container cannot create namespaces.
is_privileged() { [ "$(id -u)" -eq 0 ] && unshare --net --mount true 2>/dev/null; }

# with_network COMMAND...: runs COMMAND with the right to create network namespaces, in a user
# namespace if necessary. If check_machine found that impossible, it just runs COMMAND.
with_network() {
  if [ -n "${LAB_NO_NAMESPACES:-}" ] || is_privileged; then "$@"; return; fi
  unshare --user --map-root-user --net --mount --pid --fork --kill-child --mount-proc -- \
    bash -ec 'mount -t tmpfs tmpfs /run; mkdir /run/netns
      ! command -v ip >/dev/null || ip link set lo up
      exec "$@"' with_network "$@"
}

# in_scratch_network SCRIPT: runs shell commands in namespaces that disappear afterwards.
in_scratch_network() {
  with_network unshare --net --mount sh -ec "mount -t tmpfs tmpfs /run; $1" &>/dev/null
}

# Each of these functions prints why something cannot be used, or nothing if it can.

namespace_obstacle() {
  if ! command -v mount >/dev/null; then
    [ "$1" = early ] || echo 'mount is not installed'
  elif ! in_scratch_network true; then
    echo "network namespaces cannot be created by $(id -un) on this machine"
  elif ! command -v ip >/dev/null; then
    [ "$1" = early ] || echo 'iproute2 is not installed'
  elif ! in_scratch_network 'ip netns add a; ip link add type bridge; ip link add type veth'; then
    echo 'the kernel cannot create bridges or veth pairs'
  fi
}

guest_obstacle() {
  if [ ! -c /dev/net/tun ] || ! (: <>/dev/net/tun) 2>/dev/null; then
    echo "/dev/net/tun cannot be opened by $(id -un)"
  elif [ "$1" = early ]; then
    return
  elif ! command -v linux.uml >/dev/null; then
    echo 'User-Mode Linux is not installed'
  elif ! command -v busybox >/dev/null || ldd "$(command -v busybox)" &>/dev/null; then
    echo 'busybox-static is not installed'
  elif ! in_scratch_network 'ip tuntap add tap0 mode tap; nft add table ip a
      nft add chain ip a b "{ type nat hook input priority 100; }"'; then
    echo 'tap devices or NAT with nftables cannot be used'
  elif ! in_scratch_network "timeout -s KILL 60 setsid -w linux.uml mem=64M uml_dir=/run con=null \
      root=/dev/root rootfstype=hostfs ro init=$(command -v busybox) -- poweroff -f" </dev/null; then
    echo 'User-Mode Linux does not boot on this machine; it needs ptrace and an executable /dev/shm'
  fi
}

# check_machine [early]: sets LAB_NO_NAMESPACES and LAB_NO_GUESTS to the reason why network
# namespaces or Linux guests cannot be used. The demo and the tests read these variables, and a user
# can set them to force the fallback. The early check assumes that packages will still be installed.
check_machine() {
  [ -n "${LAB_NO_NAMESPACES:-}" ] || LAB_NO_NAMESPACES=$(namespace_obstacle "${1:-}")
  [ -n "${LAB_NO_GUESTS:-}" ] || LAB_NO_GUESTS=${LAB_NO_NAMESPACES:-$(guest_obstacle "${1:-}")}
  if [ -n "$LAB_NO_NAMESPACES" ]; then export LAB_NO_NAMESPACES; else unset LAB_NO_NAMESPACES; fi
  if [ -n "$LAB_NO_GUESTS" ]; then export LAB_NO_GUESTS; else unset LAB_NO_GUESTS; fi
}

# need_network: exits unless Linux guests can run in network namespaces.
need_network() {
  check_machine
  [ -z "${LAB_NO_GUESTS:-}" ] || die "This needs Linux guests, but $LAB_NO_GUESTS."
}
