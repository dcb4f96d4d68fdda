# shellcheck shell=bash
# Short cluster jobs that mix several kinds of access, to check the predictions of
# `p2pnfs-tune assess`. workloads.sh sources this file and describes the functions workload_NAME.
#
# Four nodes run a job at once and must print the same. Input that differs between nodes is
# therefore checked against its gzip checksum, and only its amount is printed.

# random_files COUNT BYTES PREFIX: creates the files PREFIX000, PREFIX001 and so on.
random_files() {
  mkdir -p "$(dirname "${3}000")"
  head -c $(($1 * $2)) /dev/urandom | split -b "$2" -d -a 3 - "$3"
}

# node_files COUNT BYTES DIRECTORY: creates DIRECTORY/NODE/000.gz and so on for each node.
node_files() {
  need_packages gzip
  local node
  for node in 0 1 2 3; do random_files "$1" "$2" "$3/$node/"; done
  gzip -1nr "$3"
}

# Prints the beginning of a command that sets $node, and $out to a new directory for its results.
job_directory() {
  cat <<'END'
export node=${RUN_NODE:-0}; out=$(mktemp -d "$PWD/../home/job-XXXXXX"); export out
END
}

# Prints a command that runs the Python program on standard input, with a few common definitions.
python_command() {
  need_packages python3
  cat <<'END'
/usr/bin/python3 -IBS - <<'JOB'
import fcntl, os, random, zlib
node, out = int(os.environ.get('RUN_NODE', 0)), os.environ.get('out')
def read(path):
  with open(path, 'rb') as file: return file.read()
def unzip(path): return zlib.decompress(read(path), 31)
END
  cat
  echo JOB
}

# Batch inference: every node loads a group's model of 68 MiB, scores 60 samples of its own, and
# writes the scores and a progress log.
workload_inference() {
  random_files 6 3000 model/config
  head -c 68M /dev/urandom >model/weights
  node_files 60 24000 samples
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
model = sum(zlib.crc32(read(f'model/config{n:03}')) for n in range(6))
with open('model/weights', 'rb') as file:
  while layer := file.read(4 << 20): model = zlib.crc32(layer, model)
names = sorted(os.listdir(f'samples/{node}'))
with open(f'{out}/scores', 'w') as scores, open(f'{out}/log', 'w') as log:
  for n, name in enumerate(names):
    print(name, zlib.crc32(unzip(f'samples/{node}/{name}'), model), file=scores)
    if n % 10 == 9: print(n + 1, 'done', file=log, flush=True)
print(model, len(names))
END
}

# Genomics: every node compares a patient's reads with 400 places in a reference of 32 MiB, half of
# which are the same for all patients. Only the group may read, and the export has default settings.
workload_variants() {
  head -c 32M /dev/urandom >reference
  head -c 256K /dev/urandom >reference.index
  node_files 8 262144 patients
  close_to_others
  options user writable
  job_directory
  python_command <<'END'
reads = b''.join(unzip(f'patients/{node}/{n:03}.gz') for n in range(8))
panel = zlib.crc32(read('reference.index'))
common, own = random.Random('panel'), random.Random(node)
reference = os.open('reference', os.O_RDONLY)
with open(f'{out}/calls.vcf', 'w') as calls:
  for n in range(400):
    place = (own if n % 2 else common).randrange((32 << 20) - 6000)
    window = os.pread(reference, 6000, place)
    if n % 2 == 0: panel = zlib.crc32(window, panel)
    print(place, window[:100].hex(), reads[n * 5000:n * 5000 + 100].hex(), file=calls)
print(panel, len(reads))
END
}

# A parameter sweep: workers take task numbers from a counter under an fcntl lock. Each task reads
# eight inputs of its own and four common tables, and leaves a result in a common directory.
workload_sweep() {
  random_files 4 200000 tables/
  node_files 96 5000 cases
  options user writable
  python_command <<'END'
os.makedirs('../home/results', exist_ok=True)
size = 0
for _ in range(12):
  counter = os.open('../home/next-task', os.O_RDWR | os.O_CREAT, 0o666)
  fcntl.lockf(counter, fcntl.LOCK_EX)
  task = int(os.pread(counter, 8, 0) or 0)
  os.pwrite(counter, b'%8d' % (task + 1), 0)
  os.fsync(counter)
  os.close(counter)
  tables = [zlib.crc32(read(f'tables/{n:03}')) for n in range(4)]
  case = b''.join(unzip(f'cases/{task % 4}/{task // 4 % 12 * 8 + n:03}.gz') for n in range(8))
  with open(f'../home/results/{task}', 'wb') as result: size += result.write(case[::4])
print(size, *tables)
END
}

# A simulation resumes: every rank reads the common mesh and its own checkpoint. It then logs 60
# steps, writes a snapshot at every second one, and replaces its checkpoint three times.
workload_restart() {
  head -c 10M /dev/urandom >mesh
  random_files 30 8000 materials/
  node_files 1 $((3 << 20)) checkpoint
  options user writable
  job_directory
  python_command <<'END'
mesh = zlib.crc32(read('mesh') + b''.join(read(f'materials/{n:03}') for n in range(30)))
state = unzip(f'checkpoint/{node}/000.gz')
with open(f'{out}/log', 'w') as log:
  for step in range(1, 61):
    state = state[4099:] + state[:4099]
    print(step, zlib.crc32(state[:4096], mesh), file=log, flush=True)
    if step % 2 == 0:
      with open(f'{out}/snapshot{step}', 'wb') as file: file.write(state[:20000])
    if step % 20 == 0:
      with open(f'{out}/checkpoint.new', 'wb') as file:
        file.write(state)
        os.fsync(file.fileno())
      os.rename(f'{out}/checkpoint.new', f'{out}/checkpoint')
      os.fsync(log.fileno())
print(mesh, os.path.getsize(f'{out}/checkpoint'))
END
}

# Log analysis in the shell: it finds and scans 180 compressed logs that only the group may read,
# with default settings, and appends its report to a common file under flock.
workload_log_report() {
  need_packages gzip util-linux
  local host
  for host in 1 2 3 4 5 6; do
    mkdir -p "logs/host$host"
    awk -v host="$host" 'BEGIN { srand(host); for (n = 0; n < 30000; n++)
      printf "%d /page/%d %d\n", 200 + 100 * int(rand() * 4), rand() * 1e6, rand() * 1e5 }' |
      split -l 1000 -d - "logs/host$host/day"
  done
  gzip -nr logs
  close_to_others
  options user writable
  job_directory
  cat <<'END'
find logs -name '*.gz' -size +0 | sort | tee "$out/inputs" | xargs gzip -dc |
  awk '{ count[$1]++; bytes[$1] += $3 / 1000 } END {
    for (code in count) printf "%s %d %d\n", code, count[code], bytes[code] }' |
  sort >"$out/report"
{ flock 9; cat "$out/report" >>../home/reports; } 9>>../home/reports.lock
cat "$out/report"
END
}

# A job compiles its solver before it runs it: make builds three files outside the group's source
# tree, and the compiler searches three directories for 120 headers.
workload_solver_build() {
  need_packages gcc libc6-dev make
  local number part directories=(core mesh physics)
  mkdir src "${directories[@]}"
  for number in $(seq 0 119); do
    {
      echo "/* $(head -c 3000 /dev/urandom | base64) */"
      echo "static inline int term$number(int x) { return x * $number % 97; }"
    } >"${directories[number % 3]}/term$number.h"
  done
  for part in 0 1 2; do
    {
      seq -f '#include <term%g.h>' $((part * 30)) $((part * 30 + 59))
      echo "int part$part(int x) { return 0"
      seq -f '+ term%g(x)' $((part * 30)) $((part * 30 + 59))
      echo '; }'
    } >"src/part$part.c"
  done
  cat >>src/part0.c <<'END'
#include <stdio.h>
int part1(int), part2(int);
int main(void) { return printf("%d\n", part0(3) + part1(5) + part2(7)) < 0; }
END
  cat >Makefile <<'END'
VPATH = $(top)/src
CFLAGS = -pipe -MMD $(addprefix -I$(top)/,core mesh physics)
solver: part0.o part1.o part2.o ; gcc -o $@ $^
%.o: %.c ; gcc $(CFLAGS) -c -o $@ $<
END
  close_to_others
  options user private writable
  job_directory
  cat <<'END'
make -rs -C "$out" -f "$PWD/Makefile" top="$PWD" >"$out/make.log"
"$out/solver"
END
}

# Continuous integration: a runner checks out 48 files from a repository whose objects it borrows,
# looks at the history, and checks 40 common fixtures.
workload_checkout() {
  need_packages git
  mkdir ../local ../source
  printf '[safe]\ndirectory = *\n' >../local/gitconfig
  env -i PATH=/usr/bin:/bin GIT_DIR=project.git sh -e >&2 <<'END'
git init -q --bare --template= -b main
export GIT_WORK_TREE=../source
for module in 1 2 3 4 5 6 1 2 3 4 5 6; do
  mkdir -p ../source/module$module
  head -c 150K /dev/urandom | base64 | split -n r/8 -d - ../source/module$module/source
  git add -A
  git -c user.name=User -c user.email=user@example.org commit -qm "Rewrite module $module"
done
git gc -q
END
  rm -r ../source
  random_files 40 50000 fixtures/
  options user writable
  job_directory
  cat <<'END'
export GIT_CONFIG_GLOBAL="$LOCAL/gitconfig"
git clone -q --shared --template= project.git "$out/work"
git -C "$out/work" log --format=%s --numstat | cksum
git -C "$out/work" grep -c abc | cksum
cksum fixtures/* | tee "$out/tests.log" | cksum
END
}

# Cross-matching: 60 queries, each under SQLite's shared lock, look up objects in a catalog of
# 24 MiB. Three transactions record the progress in a database that all nodes write.
workload_crossmatch() {
  need_packages python3
  /usr/bin/python3 -c "import os, sqlite3
with sqlite3.connect('catalog.db') as db:
  db.execute('create table objects(id integer primary key, spectrum)')
  db.executemany('insert into objects values(?, ?)', ((n, os.urandom(1000)) for n in range(24000)))"
  options user writable
  python_command <<'END'
import sqlite3
catalog = sqlite3.connect('file:catalog.db?mode=ro', uri=True)
ledger = sqlite3.connect('../home/ledger.db', timeout=600, isolation_level=None)
targets, total = random.Random(1), 0
for query in range(1, 61):
  for row in catalog.execute('select spectrum from objects where id in (?, ?, ?, ?) order by id',
      targets.sample(range(24000), 4)):
    total = zlib.crc32(row[0], total)
  if query % 20 == 0:
    ledger.execute('begin immediate')
    ledger.execute('create table if not exists progress(node, query, total)')
    ledger.execute('insert into progress values(?, ?, ?)', (node, query, total))
    ledger.execute('commit')
print(total)
END
}

# Archiving: every node lists and packs one of a group's runs, which has 150 files, together with
# the common notes. It then reads the archive back to verify it.
workload_archive_run() {
  need_packages gzip tar
  node_files 150 30000 runs
  random_files 20 4000 notes/
  close_to_others
  options user private writable
  job_directory
  cat <<'END'
ls -ln "runs/$node" >"$out/contents"
tar --sort=name --numeric-owner -b 256 -cf "$out/run.tar" notes "runs/$node"
sync "$out/run.tar"
tar -xOf "$out/run.tar" notes | cksum
tar -xOf "$out/run.tar" runs | gzip -dc | wc -c
END
}

# Astronomy on a read-only export: under a shared flock on the calibration frame, it lists a night's
# 140 exposures and reads their headers. It cuts a strip out of every fourth one.
workload_sky_survey() {
  random_files 140 $((2880 * 128)) night/exposure
  head -c 4M /dev/urandom >flat-field
  options user
  python_command <<'END'
with open('flat-field', 'rb') as flat:
  fcntl.flock(flat, fcntl.LOCK_SH)
  total = zlib.crc32(flat.read())
  for n, entry in enumerate(sorted(os.scandir('night'), key=lambda entry: entry.name)):
    with open(entry, 'rb', buffering=0) as file:
      total = zlib.crc32(file.read(2880), total)
      if n % 4 == 0:
        file.seek(entry.stat().st_size // 2)
        total = zlib.crc32(file.read(40000), total)
print(total)
END
}

# Power grid planning: for each of 12 outages of its own, a node starts awk on the same 18 areas of
# the network. grep then collects the overloads from the results. Only the group may read, and the
# export has default settings.
workload_grid_contingency() {
  local node
  mkdir areas
  awk 'BEGIN { srand(3); for (n = 0; n < 18000; n++)
    printf "line %d %d %d\n", n, rand() * 900, 500 + rand() * 500 }' |
    split -l 1000 -d - areas/area
  for node in 0 1 2 3; do
    mkdir -p "outages/$node"
    seq -f 'outage %g' $((node * 4000)) 100 $((node * 4000 + 3500)) |
      split -l 3 -d - "outages/$node/case"
  done
  cat >flow.awk <<'END'
$1 == "outage" { lost[$2]; next }
$2 in lost { print "open", $2; next }
$3 > $4 { print "overload", $2, $3 - $4 }
END
  close_to_others
  options user writable
  job_directory
  cat <<'END'
for outage in "outages/$node"/*; do
  awk -f flow.awk "$outage" areas/* >"$out/${outage##*/}"
done
grep -h ^overload "$out"/case* | sort -u | tee "$out/summary" | cksum
grep -h ^open "$out"/case* | wc -l
END
}

# Oceanography: every node follows drifters of its own through 16 of 22 days of currents, and starts
# two days after the previous node. It appends their positions to five track files every day.
workload_ocean_drifters() {
  head -c 5M /dev/urandom >bathymetry
  random_files 22 900000 currents/east
  random_files 22 900000 currents/north
  random_files 22 40000 winds/
  node_files 5 16000 releases
  options user writable
  job_directory
  python_command <<'END'
grid, size = zlib.crc32(read('bathymetry')), 0
groups = [unzip(f'releases/{node}/{n:03}.gz') for n in range(5)]
for day in range(2 * node, 2 * node + 16):
  drift = 0
  for field in 'currents/east', 'currents/north', 'winds/':
    values = read(f'{field}{day:03}')
    size, drift = size + len(values), zlib.crc32(values, drift)
  for n, positions in enumerate(groups):
    with open(f'{out}/track{n}', 'ab') as track: track.write(drift.to_bytes(4, 'big') + positions)
print(grid, size, sum(entry.stat().st_size for entry in os.scandir(out)))
END
}

# Static analysis: gcc checks five of a group's 20 source files on every node. Each includes 35 of
# 140 headers from two directories. The lists of dependencies and the warnings go to the export.
workload_static_analysis() {
  need_packages gcc
  local number header directory
  mkdir -p include/public include/internal source
  for number in $(seq 0 139); do
    directory=public
    [ $((number % 3)) != 0 ] || directory=internal
    {
      echo '#pragma once'
      seq -f "int function${number}_%g(const char *name, long count);" 60
    } >"include/$directory/header$number.h"
  done
  for number in $(seq 0 19); do
    {
      for header in $(seq 0 14); do echo "#include <header$header.h>"; done
      for header in $(seq 0 19); do
        echo "#include <header$((15 + (number * 29 + header * 3) % 125)).h>"
      done
      echo "int unit$number(void) { int unused; return function0_1(\"unit\", $number); }"
    } >"source/unit$number.c"
  done
  close_to_others
  options user private writable
  job_directory
  cat <<'END'
for n in 0 1 2 3 4; do
  unit=unit$((n * 4 + node))
  gcc -fsyntax-only -Wall -nostdinc -I include/public -I include/internal -MD -MF "$out/$unit.d" \
    "source/$unit.c" 2>>"$out/warnings"
done
grep -c Wunused-variable "$out/warnings"
cat "$out"/*.d | grep -o 'header[0-9]*\.h' | wc -l
END
}

# Epidemiology: every node extracts a common population of 12 MiB onto the export and reads 90
# common contact tables. After its eight scenarios, it packs the results and deletes the copy.
workload_epidemic_scenarios() {
  need_packages gzip tar
  random_files 16 $((768 << 10)) population/county
  tar -czf population.tar.gz population
  rm -r population
  random_files 90 3000 contacts/
  node_files 8 2000 scenarios
  options user writable
  job_directory
  cat <<'END'
tar -C "$out" -xzf population.tar.gz
mkdir "$out/results"
END
  python_command <<'END'
contacts, size = zlib.crc32(b''.join(read(f'contacts/{n:03}') for n in range(90))), 0
for scenario in range(8):
  size += len(unzip(f'scenarios/{node}/{scenario:03}.gz'))
  with open(f'{out}/results/{scenario}.csv', 'w') as result:
    for county in range(scenario % 2, 16, 2):
      cases = zlib.crc32(read(f'{out}/population/county{county:03}'), contacts)
      for day in range(120): print(county, day, cases % (day + 100), file=result)
print(contacts, size)
END
  cat <<'END'
tar -C "$out" --sort=name -czf "$out/results.tar.gz" results
rm -r "$out/population" "$out/results"
tar -xzOf "$out/results.tar.gz" | cksum
END
}

# A render farm draws three frames of one shot on each node. Every frame looks for its assets along
# a search path, loads the set, reads the texture tiles that it can see and writes an image.
workload_frame_render() {
  random_files 50 12000 library/materials/
  random_files 8 14000 show/materials/
  random_files 2 15000 shot/materials/
  random_files 16 4194304 library/textures/
  head -c 22M /dev/urandom >show/set
  node_files 3 900000 shot/animation
  options user writable
  job_directory
  python_command <<'END'
def resolve(name):
  return next(path for level in ('shot', 'show', 'library')
              if os.path.exists(path := f'{level}/{name}'))
for frame in range(3):
  scene = zlib.crc32(read(resolve('set')))
  for n in range(50): scene = zlib.crc32(read(resolve(f'materials/{n:03}')), scene)
  animation = unzip(f'shot/animation/{node}/{frame:03}.gz')
  camera, shade = random.Random(node * 3 + frame), 0
  for n in range(16):
    with open(resolve(f'textures/{n:03}'), 'rb', buffering=0) as texture:
      texture.read(4096)
      for tile in [63] + camera.sample(range(n * 3, n * 3 + 10), 4):
        shade = zlib.crc32(os.pread(texture.fileno(), 65536, tile << 16), shade)
  with open(f'{out}/frame.part', 'wb') as image:
    for bucket in range(24): image.write(animation[bucket << 15:(bucket + 2) << 15])
  os.rename(f'{out}/frame.part', f'{out}/frame{frame}.exr')
  with open(f'{out}/render.log', 'a') as log: print(frame, shade, file=log)
  print(scene, len(animation))
END
}

# The regression run of a chip design. Each node compiles the same sources while it holds a shared
# lock on the cell library, then simulates its own tests. Every test has a directory with a log and
# a waveform, and the waveform is removed when the test passes.
# The pipe keeps cat from sending a large COPY, whose end Linux 7.2's server reports with a stateid
# for which a Linux 6.1 client does not wait.
workload_chip_regression() {
  local block
  for block in core cache bus memory io; do random_files 36 9000 "rtl/$block/"; done
  find rtl -type f | sort >sources.list
  random_files 20 2500 include/
  random_files 3 3000000 cells/corner
  touch cells/lock
  node_files 10 30000 tests
  close_to_others
  options user private writable
  need_packages util-linux
  job_directory
  cat <<'END'
set -e
mkdir "$out/objects"
for block in core cache bus memory io; do
  cat include/* $(grep "^rtl/$block/" sources.list) >"$out/objects/$block.o"
done
(flock -s 9; cat cells/corner001 "$out"/objects/*.o | cat >"$out/simulator") 9<cells/lock
for test in "tests/$node"/*.gz; do
  run=$out/run-${test##*/}
  mkdir "$run"
  cksum <"$out/simulator" >"$run/log"
  gzip -dc "$test" >"$run/waves"
  echo PASSED >>"$run/log"
  rm "$run/waves"
done
cksum <"$out/simulator"
grep -l PASSED "$out"/run-*/log | wc -l
END
}
