#!/bin/bash
# run-job.sh JOB [NAME]: runs a job of `Tools/bench jobs` in the tree of the workload "everyday".
#
# A job prints the same on every file system, and its time in seconds to standard error.
# NAME distinguishes what it writes from the results of other runs.
set -euo pipefail
shopt -s nullglob

timed() {
  local start=${EPOCHREALTIME/./}
  "$@"
  echo "$((${EPOCHREALTIME/./} - start))e-6" >&2
}

# python_loop COUNT BYTES [SETUP]: times a loop that evaluates BYTES, without the start of Python.
python_loop() {
  /usr/bin/python3 -SB -c "import mmap, os, random, sys, time, zlib
random.seed(1)
total, start = 0, time.monotonic()
${3:-}
for n in range($1): total = zlib.crc32($2, total)
print(total)
print(time.monotonic() - start, file=sys.stderr)"
}

neighbours() {
  for n in {1..20}; do : >"new$n"; stat -c %s {1..100}; done | cksum
}
ranks() {
  local pids=()
  for _ in {1..8}; do source "$LOCAL/import" & pids+=($!); done
  for pid in "${pids[@]}"; do wait "$pid"; done
}
imports() { for _ in {1..5}; do source "$LOCAL/import"; done; }
# Only the headers are on the mount.
compile() {
  printf 'all: %s\n%%.s:\n\t%s\n' "$(echo {1..30}.s)" "$(<"$LOCAL/compile")" | make -r -s -j 2 -f -
}
append() { for n in {1..100}; do echo "$n" >>log; done; }
readback() { for n in {1..100}; do echo "$n" >"$n"; echo "$(<"$n")"; done; }

target=../home/$1.${2:-$SRANDOM}
case $1 in
  import) cd python; timed source "$LOCAL/import" ;;
  ranks | imports) cd python; timed "$1" ;;
  make) cd compiler; timed compile ;;
  # The checksum is of the pages that dd has left in the client's cache.
  read) timed dd if=large of=/dev/null bs=1M status=none; cksum large ;;
  write) timed dd if="$LOCAL/large" of="$target" bs=1M conv=fsync status=none ;;
  extract) mkdir "$target"; timed tar -C "$target" -xf "$LOCAL/source.tar" ;;
  clone) GIT_CONFIG_GLOBAL=$LOCAL/gitconfig timed git clone -q --no-local source.git "$target" ;;
  du) timed du -s --inodes headers ;;
  reopen) python_loop 3000 'open("small", "rb", 0).read()' ;;
  passes) python_loop 3000 'open(f"passes/{n % 300:03}", "rb", 0).read()' ;;
  faults) python_loop 100 'data[(at := random.randrange(len(data))):at + 1]' \
    'data = mmap.mmap(os.open("faults", os.O_RDONLY), 0, prot=mmap.PROT_READ)' ;;
  preads) python_loop 500 'os.pread(file, 16384, random.randrange(128 << 20))' \
    'file = os.open("preads", os.O_RDONLY)' ;;
  heads) python_loop 32 'b"".join(map(open(f"heads/{n:02}", "rb", 0).read, [4096] * 16))' ;;
  neighbours | append | readback) cd "$target"; timed "$1" ;;
  remove) cd "$target"; timed rm -r tree ;;
  # For each argument JOB.NAME, the server creates and prints the directory that the job expects.
  prepare)
    umask 0
    cd ../home
    for target in "${@:2}"; do
      case ${target%%.*} in
        neighbours | append | readback | remove) mkdir -v "$target" ;;&
        neighbours) echo text | tee "$target"/{1..100} >/dev/null ;;
        remove)
          mkdir -p "$target"/tree/src/{1..25}
          echo text | tee "$target"/tree/src/{1..25}/{1..20} >/dev/null ;;
      esac
    done ;;
  # The server checks and removes what the jobs have written.
  verify)
    for copy in ../home/write.*; do cmp large "$copy" >&2; done
    for copy in ../home/{extract,clone}.*; do diff -rq -x .git source "$copy" >&2; done
    for copy in ../home/neighbours.*; do cat "$copy"/new{1..20}; done
    for copy in ../home/append.*; do seq 100 | cmp - "$copy/log" >&2; done
    for copy in ../home/readback.*; do [ "$(cat "$copy"/{1..100})" = "$(seq 100)" ]; done
    for copy in ../home/remove.*; do rmdir "$copy"; done
    rm -rf ../home/*
    sync -f . ;;
  *) echo "There is no job '$1'." >&2; exit 2 ;;
esac
