# shellcheck shell=bash
# Ten more short cluster jobs, written without knowledge of the model of `p2pnfs-tune assess`.
# They use the helpers of mixed-jobs.sh and follow its rules. workloads.sh sources both files.

# Seismic imaging: every rank reads 80 station files and its own quarter of a survey of 72 MiB. It
# adds its part to each of the 12 tiles of one common image, under a lock on the tile's bytes.
workload_seismic() {
  head -c 72M /dev/urandom >traces
  head -c 2M /dev/urandom >velocities
  random_files 80 1200 stations/
  options user writable
  python_command <<'END'
earth = zlib.crc32(read('velocities') + b''.join(read(f'stations/{n:03}') for n in range(80)))
image = os.open('../home/image', os.O_RDWR | os.O_CREAT, 0o666)
size, tile = 0, 32768
with open('traces', 'rb') as traces:
  header = zlib.crc32(traces.read(3600))
  traces.seek(node * (18 << 20))
  for n in range(12):
    gather = traces.read(3 << 19)
    size += len(gather)
    place = (n + 3 * node) % 12 * tile
    fcntl.lockf(image, fcntl.LOCK_EX, tile, place)
    stack = int.from_bytes(os.pread(image, tile, place), 'big')
    stack ^= int.from_bytes(gather[::48], 'big')
    os.pwrite(image, stack.to_bytes(tile, 'big'), place)
    fcntl.lockf(image, fcntl.LOCK_UN, tile, place)
os.close(image)
print(earth, header, size)
END
}

# Metagenomics: every node maps a group's hash table of 28 MiB and probes it for 90 samples of its
# own, mostly in the table's first 4 MiB. It writes one report for every ten samples.
workload_classify() {
  mkdir database
  head -c 28M /dev/urandom >database/table
  head -c 600K /dev/urandom >database/taxonomy
  node_files 90 12000 samples
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
import mmap
taxonomy, probes, size = zlib.crc32(read('database/taxonomy')), random.Random(node), 0
with open('database/table', 'rb') as file:
  table = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
for batch in range(9):
  with open(f'{out}/report{batch}', 'w') as report:
    for n in range(batch * 10, batch * 10 + 10):
      size += len(unzip(f'samples/{node}/{n:03}.gz'))
      for limit in 4 << 20, 4 << 20, 4 << 20, len(table):
        place = probes.randrange(limit - 16)
        print(n, table[place:place + 16].hex(), file=report)
print(taxonomy, table[:16].hex(), size)
END
}

# A render farm: every node renders four frames of a scene that only the group may read, with
# default settings. A frame needs the header and one level of 30 of the 120 textures, so that
# neighbouring nodes share some. Finished frames are renamed into a common directory.
workload_render() {
  head -c 3M /dev/urandom >scene
  random_files 120 $((320 << 10)) textures/
  node_files 4 400000 geometry
  close_to_others
  options user writable
  job_directory
  python_command <<'END'
scene, size = zlib.crc32(read('scene')), 0
os.makedirs('../home/frames', exist_ok=True)
with open(f'{out}/log', 'w', buffering=1) as log:
  for n in range(4):
    frame, shade = node * 4 + n, scene
    geometry = unzip(f'geometry/{node}/{n:03}.gz')
    for texture in range(frame * 8, frame * 8 + 30):
      level = 4096 << 2 * ((texture + frame) % 3)
      with open(f'textures/{texture % 120:03}', 'rb', buffering=0) as file:
        shade = zlib.crc32(file.read(512), shade)
        file.seek(-2 * level, os.SEEK_END)
        shade = zlib.crc32(file.read(level), shade)
    with open(f'{out}/frame.part', 'wb') as file: size += file.write(geometry[:300000])
    os.rename(f'{out}/frame.part', f'../home/frames/{frame}.exr')
    print('frame', frame, shade, file=log)
print(scene, size)
END
}

# A pipeline is run again: it lists the batches, and make checks the inputs and results of 240
# samples, to process only the eight without a result. It then checksums three batches' results.
# A node writes the common status only if no other holds the flock.
workload_pipeline_rerun() {
  need_packages gzip make util-linux
  local batch
  for batch in 0 1 2 3 4 5 6 7; do
    random_files 29 600 "results/batch$batch/"
    random_files 29 2000 "raw/batch$batch/"
    head -c 500K /dev/urandom >"raw/batch$batch/029"
  done
  cat >Makefile <<'END'
samples := $(patsubst raw/%,%,$(sort $(wildcard raw/*/*)))
all: $(addprefix results/,$(samples))
results/%: | raw/% ; exec gzip -1nc raw/$* >$(out)/$(subst /,-,$*).gz
END
  options user writable
  job_directory
  cat <<'END'
ls raw/* | tee "$out/samples" | cksum
make -r >"$out/make.log"
cksum results/batch[012]/* >"$out/manifest"
{ if flock -n 9; then cat "$out/make.log" >../home/status; fi; } 9>>../home/status.lock
gzip -dc "$out"/*.gz | cksum
END
}

# The map step of a word count: every node sorts 50 documents of its own without 20 common lists of
# stop words. sort spills to the export, and the counts are split into 16 files for the reducers.
workload_word_count() {
  need_packages gzip
  local node
  for node in 0 1 2 3; do
    mkdir -p "corpus/$node"
    awk -v node="$node" 'BEGIN { srand(node + 1); for (n = 0; n < 200000; n++)
      printf "word%05d\n", rand() * rand() * 50000 }' | split -l 4000 -d - "corpus/$node/text"
  done
  gzip -nr corpus
  mkdir stop
  seq -f word%05g 60000 60999 | split -l 50 -d - stop/list
  options user writable
  job_directory
  cat <<'END'
cat stop/* | tee "$out/stop" | cksum
gzip -dc "corpus/$node"/* | grep -vxFf "$out/stop" | sort --parallel=1 -S 1M -T "$out" | uniq -c |
  split -n r/16 -d - "$out/part"
awk '{ words += $1 } END { print words }' "$out"/part*
END
}

# A cache of features: the first node to get a flock converts a group's 100 recordings into one
# file, which the others wait for and read. Every node then evaluates it against 110 label files.
workload_feature_cache() {
  random_files 100 80000 recordings/
  random_files 110 700 labels/
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
paths = sorted(entry.path for entry in os.scandir('recordings') if entry.stat().st_size)
with open('../home/features.lock', 'a') as lock:
  fcntl.flock(lock, fcntl.LOCK_EX)
  with open('../home/features', 'ab') as cache:
    if cache.tell() == 0:
      for path in paths: cache.write(read(path)[::2])
with open('../home/features', 'rb') as cache: total = zlib.crc32(cache.read())
with open(f'{out}/metrics', 'w') as metrics:
  for n in range(110):
    total = zlib.crc32(read(f'labels/{n:03}'), total)
    print(n, total, file=metrics)
print(len(paths), total)
END
}

# Particle physics on a read-only export with default settings: Python imports 80 modules of a
# collaboration's framework, and reads 60 of the 400 members of a zip file of calibrations and 20
# event files of its own. Only the group may read the calibrations and the events.
workload_event_analysis() {
  need_packages python3
  node_files 20 150000 events
  /usr/bin/python3 -c "import os, zipfile
with zipfile.ZipFile('calibrations.zip', 'w') as archive:
  for n in range(400): archive.writestr(f'channel{n}', os.urandom(30000))"
  close_to_others
  chmod 755 .
  local number package
  for number in $(seq 0 79); do
    package=framework/detector$((number / 10))
    mkdir -p "$package"
    touch "$package/__init__.py"
    echo "table = '$(head -c 4500 /dev/urandom | base64 -w 0)'" >"$package/step$number.py"
  done
  /usr/bin/python3 -m compileall -q --invalidation-mode timestamp framework >&2
  options user
  python_command <<'END'
import importlib, sys, zipfile
sys.path.append(os.path.abspath('framework'))
total = 0
for n in range(80):
  total = zlib.crc32(importlib.import_module(f'detector{n // 10}.step{n}').table.encode(), total)
with zipfile.ZipFile('calibrations.zip') as archive:
  for name in random.Random(7).sample(archive.namelist(), 60):
    total = zlib.crc32(archive.read(name), total)
print(total, sum(len(unzip(f'events/{node}/{n:03}.gz')) for n in range(20)))
END
}

# Regression tests: a program and its library of 2 MiB run from the export, once for each of ten
# suites of six cases. diff compares the 60 results with the expected ones.
workload_regression() {
  need_packages diffutils gcc libc6-dev
  mkdir bin lib
  gcc -shared -fPIC -x c -o lib/libmodel.so - >&2 <<'END'
static const unsigned char table[2 << 20] = {1, 2, 3};
unsigned step(unsigned state) { return state * 31 + table[state % sizeof table] + 7; }
END
  gcc -x c -o bin/model - -Llib -lmodel >&2 <<'END'
#include <stdio.h>
#include <string.h>
unsigned step(unsigned);
int main(int count, char **words) {
  for (int n = 2; n < count; n++) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", words[1], strrchr(words[n], '/') + 1);
    FILE *input = fopen(words[n], "r"), *result = fopen(path, "w");
    if (!input || !result) return 1;
    unsigned state = 0;
    for (int byte, i = 0; (byte = getc(input)) != EOF; i++) {
      state = step(state + byte);
      if (i % 100 == 0) fprintf(result, "%u\n", state);
    }
    if (fclose(input) || fclose(result)) return 1;
    printf("%s %u\n", words[n], state);
  }
}
END
  local suite
  for suite in $(seq 0 9); do random_files 6 16000 "suites/$suite/case$suite-"; done
  mkdir expected
  LD_LIBRARY_PATH=lib bin/model expected suites/*/* >/dev/null
  options user writable
  job_directory
  cat <<'END'
mkdir "$out/actual"
for suite in suites/*; do
  LD_LIBRARY_PATH=$PWD/lib bin/model "$out/actual" "$suite"/* >>"$out/log"
done
diff -r expected "$out/actual"
cksum <"$out/log"
END
}

# Training: in each of three passes, a node streams six tar shards of its own and validates on 40
# common files. It appends to a common log under an fcntl lock, and keeps only its last checkpoint.
workload_shard_training() {
  need_packages gzip tar
  local node shard
  for node in 0 1 2 3; do
    mkdir -p "shards/$node"
    for shard in 0 1 2 3 4 5; do
      random_files 32 32000 ../samples/
      tar -C ../samples -czf "shards/$node/$shard.tar.gz" .
    done
  done
  rm -r ../samples
  head -c 4M /dev/urandom >pretrained
  random_files 40 32000 validation/
  options user writable
  job_directory
  python_command <<'END'
import tarfile
weights, size = read('pretrained'), 0
for epoch in range(3):
  for shard in random.Random(epoch).sample(range(6), 6):
    with tarfile.open(f'shards/{node}/{shard}.tar.gz', 'r|gz') as archive:
      size += sum(len(archive.extractfile(item).read()) for item in archive if item.isfile())
    with open('../home/metrics', 'a') as metrics:
      fcntl.lockf(metrics, fcntl.LOCK_EX)
      print(node, epoch, shard, size, file=metrics)
  loss = sum(zlib.crc32(read(f'validation/{n:03}')) for n in range(40))
  with open(f'{out}/adapter{epoch}', 'wb') as file:
    file.write(weights[epoch::4])
    file.flush()
    os.fsync(file.fileno())
  if epoch: os.remove(f'{out}/adapter{epoch - 1}')
print(zlib.crc32(weights), loss, size)
END
}

# Weather post-processing: all nodes walk the same 72 forecast files of a group. Each reads their
# small indexes, the common pressure field and one field of its own, and writes a product per hour.
workload_ensemble() {
  need_packages python3
  /usr/bin/python3 -c "import os, zlib
for member in range(6):
  os.makedirs(f'forecast/member{member}')
  for hour in range(12):
    path, fields = f'forecast/member{member}/{hour:02}', [os.urandom(72000) for _ in range(10)]
    with open(path + '.grib', 'wb') as file: file.writelines(fields)
    with open(path + '.idx', 'w') as file: print(*map(zlib.crc32, fields), file=file)"
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
import glob
members = sorted({os.path.dirname(path) for path in glob.glob('forecast/*/*.grib')})
pressure = 0
for hour in range(12):
  with open(f'{out}/product{hour}', 'wb') as product:
    for member in members:
      index = read(f'{member}/{hour:02}.idx').split()
      with open(f'{member}/{hour:02}.grib', 'rb') as file:
        pressure = zlib.crc32(file.read(72000), pressure)
        file.seek((2 + 2 * node) * 72000)
        field = file.read(72000)
      assert zlib.crc32(field) == int(index[2 + 2 * node])
      product.write(field[::6])
print(len(members), pressure)
END
}
