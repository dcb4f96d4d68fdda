# shellcheck shell=bash
# Builds the Swift package. Part of common.sh.

need_swift() {
  command -v swift >/dev/null ||
    die "swift is not in PATH: install Swift 6.3 from https://swift.org/install"
  local version
  version=$(swift --version 2>&1 | sed -n 's/.*Swift version \([0-9.]*\).*/\1/p') || true
  [ -n "$version" ] || die "swift does not start: run 'swift --version' to see why."
  printf '%s\n' 6.3 "$version" | sort -CV ||
    die "Swift $version is too old: install Swift 6.3 from https://swift.org/install"
  need_headers
}

# use_build KIND: selects the build that swift_build makes, and sets $built to its programs' folder.
#
#   debug     unoptimized, with assertions: Tools/demo and Tools/test
#   release   optimized, except for the unoptimized-modules: packages and benchmarks
#   checked   the same, with assertions: Tools/test --all
#   fuzz      instrumented for Tools/fuzz
#
# Each uses SwiftPM's release configuration, which compiles a module in one process. Its debug
# configuration starts many processes for each module and takes more than twice the CPU time.
use_build() {
  export P2PNFS_BUILD=$1
  build_directory=$repository/.build-$1
  [ "$1" != release ] || build_directory=$repository/.build
  built=$build_directory/release
}
use_build release

# swiftpm COMMAND OPTION...: runs SwiftPM with the same environment for every caller.
#
# SwiftPM plans the build again whenever an environment variable differs from the last run, and a
# new plan can recompile everything. It therefore gets only the variables that a build needs.
swiftpm() {
  local name environment=()
  for name in PATH HOME CC CXX PKG_CONFIG_PATH SWIFT_DETERMINISTIC_HASHING \
    P2PNFS_{BUILD,TARGETS} SWIFTLY_{HOME,BIN,TOOLCHAINS}_DIR \
    {http,https,no}_proxy {HTTP,HTTPS,NO}_PROXY SSL_CERT_{FILE,DIR} GIT_SSL_CAINFO; do
    [ -z "${!name:-}" ] || environment+=("$name=${!name}")
  done
  env -i "${environment[@]}" swift "$1" --package-path "$repository" \
    --scratch-path "$build_directory" "${@:2}"
}

# install_frontend: copies Tools/lib/frontend into the build, and prints its path there.
#
# The path depends on the list of modules, so that SwiftPM notices a change to it. The compiler's
# driver looks for the Swift runtime relative to its frontend.
install_frontend() {
  local runtime modules frontend
  runtime=$(swiftc -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
  modules=$(grep '^[^#]' "$repository/Tools/lib/unoptimized-modules")
  frontend=$build_directory/usr/bin/frontend-$(cksum <<<"$modules" | cut -d ' ' -f 1)
  install -D "$repository/Tools/lib/frontend" "$frontend"
  echo "$modules" >"$frontend.modules"
  ln -sfn "${runtime%/swift}" "$build_directory/usr/lib"
  echo "$frontend"
}

# swift_build OPTION...: runs `swift build` for the selected kind of build. Debug information is
# omitted; backtraces and profiles still name the functions.
swift_build() {
  local flags=()
  # The shortcuts are the one that boringssl.h describes, and leaving out the compiler's checks of
  # its own intermediate code.
  [ "$P2PNFS_BUILD" = fuzz ] || flags=(-Xcxx -fmodules -Xcxx "-fmodules-cache-path=$build_directory/modules"
    -Xcxx -include -Xcxx "$repository/Tools/lib/boringssl.h"
    -Xswiftc -Xfrontend -Xswiftc -disable-llvm-verify -Xswiftc -Xfrontend -Xswiftc -sil-verify-none
    -Xswiftc -driver-use-frontend-path -Xswiftc "$(install_frontend)")
  [ "$P2PNFS_BUILD" != debug ] ||
    flags+=(-Xswiftc -Onone -Xswiftc -no-emit-module-separately-wmo -Xcc -O0 -Xswiftc -use-ld=lld)
  swiftpm build -c release -debug-info-format none "${flags[@]}" "$@"
}

# build_programs NAME...: builds these programs together, which keeps more cores busy.
build_programs() { P2PNFS_TARGETS=$(IFS=,; echo "$*") swift_build; }

# estimate MINUTES PROGRAM: prints how long the build of PROGRAM will take, given the minutes that a
# first build takes on two slow cores. Fast ones need less than half of that. Modules depend on each
# other, so a third of it stays serial.
estimate() {
  if [ -e "$built/$2" ]; then echo 'only what has changed'; return; fi
  local minutes=$(($1 * (4 + $(nproc)) / (3 * $(nproc))))
  local scope="$((minutes * 2 / 5)) to"
  [ ! -e "$built/p2pnfsd" ] || scope='at most'
  echo "$scope $minutes minutes on $(nproc) core$([ "$(nproc)" -eq 1 ] || echo s)"
}

# with_progress LOG COMMAND...: runs COMMAND with its output in LOG, and shows the log's last line:
# continuously on a terminal, and otherwise twice a minute. If COMMAND fails, prints its errors.
with_progress() {
  local log=$1 started=$SECONDS shown=$SECONDS line status=0; shift
  mkdir -p "${log%/*}"
  : >"$log"
  # SwiftPM ends its compilers only on SIGINT, which a job ignores unless it has its own group.
  set -m
  "$@" >"$log" 2>&1 </dev/null &
  local job=$!
  set +m
  # shellcheck disable=SC2064 # The job's number is fixed.
  trap "kill -INT -- -$job 2>/dev/null" EXIT
  while kill -0 "$job" 2>/dev/null; do
    sleep 1
    watch_set_up
    [ -n "$erase" ] || [ $((SECONDS - shown)) -ge 30 ] || continue
    shown=$SECONDS
    line="    $(duration $((SECONDS - started)))  $(tail -n 1 "$log" | cut -c 1-60)"
    if [ -n "$erase" ]; then printf '%s' "$erase$line" >&2; else echo "$line" >&2; fi
  done
  trap - EXIT
  printf '%s' "$erase" >&2
  wait "$job" || status=$?
  [ "$status" -ne 0 ] || return 0
  { grep -a -A 4 'error:' "$log" || tail -n 20 "$log"; } | cut -c 1-300 | head -n 100 >&2 || true
  note "The whole output is in $log."
  return "$status"
}

# The process that installs packages during the build, and whether its failure ends the script.
set_up='' set_up_is_required=''

# watch_set_up [wait]: reports a set-up that has failed, as soon as it has ended.
watch_set_up() {
  [ -n "$set_up" ] || return 0
  [ "${1:-}" = wait ] || ! kill -0 "$set_up" 2>/dev/null || return 0
  if ! wait "$set_up"; then
    [ -z "$set_up_is_required" ] || die 'The set-up failed; its error is above.'
    note 'Going on without what could not be installed.'
  fi
  set_up=''
}

# plan_packages OPTIONAL...: checks that the build's packages are there or can be installed, and
# sets $optional_packages to the further ones that will be installed.
plan_packages() {
  local required missing
  required=$(missing_packages "${build_packages[@]}")
  missing=$(missing_packages "${build_packages[@]}" "$@")
  optional_packages=("$@")
  [ -n "$missing" ] || return 0
  if can_install; then note "Packages to install: $missing"; return; fi
  [ -z "$required" ] || die "Packages are missing. Install them, and run this again:
  $(install_command "$missing")"
  optional_packages=()
  note 'Going on without some packages. To use them too, run:'
  note "  $(install_command "$missing")"
}

# install_optional_packages: installs what plan_packages chose. If the distribution lacks some of
# them, as Debian lacks User-Mode Linux on Arm, it still installs the others.
install_optional_packages() {
  install_packages "${optional_packages[@]}" && return
  local name
  for name in "${optional_packages[@]}"; do install_packages "$name" 2>/dev/null || true; done
  note "These packages could not be installed: $(missing_packages "${optional_packages[@]}")"
  return 1
}

# build_with_set_up FUNCTION OPTION...: runs swift_build with the options, while it installs the
# build's packages and then calls FUNCTION in the background.
build_with_set_up() {
  local function=$1 is_required=$set_up_is_required; shift
  install_packages "${build_packages[@]}" &
  set_up=$! set_up_is_required=yes
  if [ ! -d "$build_directory/checkouts" ]; then
    say 'Downloading the Swift packages'
    with_progress "$build_directory/resolve.log" swiftpm package resolve ||
      die 'The Swift packages could not be downloaded.'
  fi
  watch_set_up wait
  "$function" &
  set_up=$! set_up_is_required=$is_required
  say Building
  with_progress "$build_directory/build.log" swift_build "$@" || die 'The build failed.'
  watch_set_up wait
}

# need_disk GIB: exits unless a first build has this much space.
need_disk() {
  [ ! -e "$built/p2pnfsd" ] || return 0
  [ -w "$repository" ] || die "$(id -un) cannot write to $repository, where the build goes."
  [ "$(df -Pk "$repository" | awk 'NR == 2 { print $4 }')" -ge $(($1 << 20)) ] ||
    die "The build needs $1 GiB of free space in $repository."
}
