# Selects the User-Mode Linux kernel that guests boot, and extracts programs from other Debian
# suites. Needs common.sh.

# use_kernel VERSION: points LAB_KERNEL at Linux 5.10, 6.1, 6.12, or the newest that Debian has.
#
# The kernel, tlshd and their libraries are extracted from Debian's packages into
# .build-kernels/VERSION, using this machine's Debian mirror. Nothing is installed.
# Remove that folder to update "newest".
use_kernel() {
  local suite packages=(user-mode-linux)
  case $1 in
    5.10) suite=bullseye ;;
    6.1) suite=bookworm ;;
    6.12) suite=trixie ;;
    newest) suite=sid ;;
    *) die "Unknown kernel '$1': choose 5.10, 6.1, 6.12 or newest." ;;
  esac
  if [[ $(linux.uml --version) == "$1".* ]]; then unset LAB_KERNEL; return; fi
  export LAB_KERNEL=$repository/.build-kernels/$1
  # RPC-with-TLS needs Linux 6.5.
  [[ $1 =~ ^(5\.10|6\.1)$ ]] || packages+=(ktls-utils)
  # The kernel contains the absolute path of its loader, so it stops working if the folder is moved.
  [ -e "$LAB_KERNEL/extracted" ] && "$LAB_KERNEL/usr/bin/linux.uml" --version &>/dev/null ||
    fetch_program "$suite" "$LAB_KERNEL" usr/bin/linux.uml "${packages[@]}"
}

# old_pc_kernel: prints a folder with Debian 11's Linux 5.10 for PCs, which QEMU can boot.
old_pc_kernel() {
  local root=$repository/.build-kernels/5.10-pc
  [ -e "$root/extracted" ] || fetch_program bullseye "$root" '' linux-image-amd64
  echo "$root"
}

# fetch_program SUITE ROOT PROGRAM PACKAGE...: extracts packages and their libraries from a Debian
# suite into ROOT, and makes ROOT/PROGRAM use those libraries.
fetch_program() {
  local suite=$1 root=$2 program=$3 mirror prefix package packages=("${@:4}")
  need_packages debian-archive-keyring patchelf
  # shellcheck disable=SC2016 # apt expands these.
  mirror=${DEBIAN_MIRROR:-$(
    apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$')} ||
    die "No Debian mirror is configured: set DEBIAN_MIRROR to the URL of one."
  say "Downloading ${packages[0]} of Debian $suite"
  rm -rf "$root"
  mkdir -p "$root"/apt/{lists,archives}/partial
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" \
    >"$root/apt/sources.list"
  # A mirror that serves a snapshot has release files that are past their date.
  local apt=(apt-get -qq -o Acquire::Check-Valid-Until=false -o Acquire::Retries=3
    -o Acquire::Languages=none -o APT::Sandbox::User=root -o Dir::State="$root/apt"
    -o Dir::State::status=/dev/null -o Dir::Cache="$root/apt"
    -o Dir::Etc::SourceList="$root/apt/sources.list" -o Dir::Etc::SourceParts=-)
  "${apt[@]}" update --error-on=any >&2 &&
    "${apt[@]}" install --download-only --no-install-recommends "${packages[@]}" >&2 ||
    die "${packages[0]} of Debian $suite cannot be downloaded from $mirror."
  for prefix in "${packages[@]/%/_}" linux-image- lib zlib; do
    for package in "$root/apt/archives/$prefix"*.deb; do
      [ ! -e "$package" ] || dpkg-deb --extract "$package" "$root"
    done
  done
  rm -rf "$root/apt"
  # The program needs its own suite's C library. The kernel executes itself again while booting, so
  # the loader has to be named in the file and not on the command line.
  local loader
  loader=$(find "$root" -type f -name 'ld-linux*.so*' -print -quit)
  # Linux 5.10 runs with any later C library, and no longer starts once patchelf has changed it.
  [ "$suite" = bullseye ] ||
    patchelf --set-interpreter "$loader" --force-rpath --set-rpath "${loader%/*}" "$root/$program"
  touch "$root/extracted"
}
