# shellcheck shell=bash
# Ten more short cluster jobs, written without knowledge of the model of `p2pnfs-tune assess`.
# They use the helpers of mixed-jobs.sh and follow its rules.

# Trains a speech model for two epochs on licensed recordings that are packed in tar shards. The
# shards are dealt to the nodes anew in each epoch, which ends with a validation on loose clips and
# a checkpoint.
workload_speech_training() {
  need_packages tar
  local shard
  mkdir shards
  for shard in 0 1 2 3 4 5 6 7; do
    random_files 90 64000 clips/utterance
    tar -cf "shards/train-$shard.tar" --format=ustar --sort=name -C clips .
    rm -r clips
  done
  random_files 70 48000 validation/utterance
  head -c 240K /dev/urandom >tokenizer.model
  head -c 22M /dev/urandom >encoder.pt
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
import tarfile
vocabulary, weights, clips = zlib.crc32(read('tokenizer.model')), read('encoder.pt'), 0
for epoch in range(2):
  shards = sorted(os.listdir('shards'))
  random.Random(epoch).shuffle(shards)
  state = vocabulary
  with open(f'{out}/train.log', 'a') as log:
    for shard in shards[node::4]:
      with tarfile.open(f'shards/{shard}', 'r|', bufsize=1 << 18) as archive:
        for member in archive:
          if not member.isfile(): continue
          state = zlib.crc32(archive.extractfile(member).read(), state)
          clips += 1
          if clips % 30 == 0: print(epoch, clips, state, file=log, flush=True)
  loss = sum(zlib.crc32(read(f'validation/{name}')) for name in os.listdir('validation'))
  with open(f'{out}/adapter.tmp', 'wb') as file:
    file.write(weights[:2 << 20] + state.to_bytes(4, 'little'))
    file.flush()
    os.fsync(file)
  os.replace(f'{out}/adapter.tmp', f'{out}/adapter.pt')
print(zlib.crc32(weights), loss, clips)
END
}

# Corrects electron microscope movies with the detector's gain reference and picks particles by
# matching templates. Each node takes its own movies and appends its picks to the project's table
# under a lock.
workload_cryoem_picking() {
  mkdir detector
  head -c 23M /dev/urandom >detector/gain.mrc
  head -c 4K /dev/urandom >detector/defects
  random_files 80 16384 templates/class
  node_files 14 1500000 movies
  close_to_others
  options user writable
  job_directory
  python_command <<'END'
os.umask(0)
os.makedirs('../home/cryoem-project', exist_ok=True)
gain = zlib.crc32(read('detector/gain.mrc'), zlib.crc32(read('detector/defects')))
templates = [zlib.crc32(read(f'templates/{name}')) for name in sorted(os.listdir('templates'))]
movies = sorted(os.listdir(f'movies/{node}'))
for name in movies:
  frames = unzip(f'movies/{node}/{name}')
  picks = ''.join(f'{node}/{name} {zlib.crc32(frames[:4096], t ^ gain)}\n' for t in templates)
  with open(f'{out}/{name[:3]}.mrc', 'wb') as file: file.write(frames[::8])
  with open(f'{out}/{name[:3]}.star', 'w') as file: file.write(picks)
  with open('../home/cryoem-project/particles.star', 'a') as table:
    fcntl.flock(table, fcntl.LOCK_EX)
    table.write(picks)
    table.flush()
print(gain, sum(templates), len(movies))
END
}

# Measures correlators on three gauge configurations of a public lattice QCD ensemble. Each node
# reads its own time slices and their two neighbours, checks them against the ensemble's checksums
# and writes a small result for each slice.
workload_lattice_correlators() {
  need_packages python3
  random_files 3 $((64 * 589824)) ensemble/gauge
  random_files 24 1200 operators/meson
  /usr/bin/python3 -IBS - <<'END'
import zlib
for n in range(3):
  with open(f'ensemble/gauge{n:03}', 'rb') as file, open(f'ensemble/sums{n:03}', 'w') as sums:
    while links := file.read(589824): print(zlib.crc32(links), file=sums)
END
  options user writable
  job_directory
  python_command <<'END'
operators = [zlib.crc32(read(f'operators/{name}')) for name in sorted(os.listdir('operators'))]
size, measured = 589824, 0
for n in range(3):
  sums = [int(word) for word in read(f'ensemble/sums{n:03}').split()]
  with open(f'ensemble/gauge{n:03}', 'rb') as file:
    for time in range(16 * node - 1, 16 * node + 17):
      assert zlib.crc32(os.pread(file.fileno(), size, time % 64 * size)) == sums[time % 64]
  os.mkdir(f'{out}/{n}')
  for time in range(16 * node, 16 * node + 16):
    with open(f'{out}/{n}/t{time:02}.dat', 'w') as file:
      for operator in operators: print(operator ^ sums[time], file=file)
    measured += 1
  with open(f'{out}/progress', 'a') as file: print(n, 'done', file=file)
print(sum(operators), measured)
END
}

# Computes travel times for a regional transport model from a timetable in SQLite and a tiled street
# map. Each node routes the trips of its own district and commits them in batches to a results
# database that all nodes share.
workload_transit_routing() {
  need_packages python3
  random_files 240 40000 streets/tile
  node_files 6 2000 demand
  /usr/bin/python3 -IBS - <<'END'
import os, sqlite3
db = sqlite3.connect('timetable.db')
db.execute('create table departures (stop integer primary key, times blob)')
db.executemany('insert into departures values (?, ?)', ((n, os.urandom(900)) for n in range(28000)))
db.commit()
db.close()
END
  options user writable
  job_directory
  python_command <<'END'
import functools, sqlite3
os.umask(0)
os.makedirs('../home/transit-model', exist_ok=True)
open('../home/transit-model/times.db', 'a').close()
results = sqlite3.connect('../home/transit-model/times.db', timeout=120, isolation_level=None)
results.execute('create table if not exists times (trip integer primary key, seconds)')
timetable = sqlite3.connect('file:timetable.db?mode=ro', uri=True)
@functools.cache
def tile(n): return zlib.crc32(read(f'streets/tile{n:03}'))
def departures(stop):
  rows = timetable.execute('select times from departures where stop = ?', (stop,)).fetchall()
  return zlib.crc32(rows[0][0])
centre = sum(map(tile, range(40))) + sum(map(departures, range(12)))
choice, trips = random.Random(node), 0
for name in sorted(os.listdir(f'demand/{node}')):
  demand, rows = unzip(f'demand/{node}/{name}'), []
  timetable.execute('begin')
  for n in range(20):
    origin, destination = 40 + 50 * node + choice.randrange(50), choice.randrange(240)
    cost = tile(origin) + tile(destination) + departures(choice.randrange(28000)) + demand[n]
    rows.append((1000 * node + trips, cost % 5400))
    trips += 1
  timetable.commit()
  results.execute('begin immediate')
  results.executemany('insert or replace into times values (?, ?)', rows)
  results.execute('commit')
  with open(f'{out}/log', 'a') as log: print(name, trips, file=log)
print(centre, trips)
END
}

# Assembles a firmware image for one board on each node from a common root file system, a package
# feed and the board's own drivers. It verifies the packages, packs the image and adds it to the
# release's list under a lock.
workload_firmware_images() {
  need_packages tar gzip util-linux
  local directory package
  for directory in bin etc lib lib/modules usr/share www; do
    random_files 30 7000 "rootfs/$directory/file"
  done
  mkdir feed
  for package in dropbear dnsmasq firewall hostapd uhttpd ntpd; do
    random_files 4 50000 "stage/opt/$package/part"
    tar -czf "feed/$package.ipk" -C stage opt
    rm -r stage
  done
  sha256sum feed/*.ipk >SHA256SUMS
  node_files 8 90000 boards
  options user writable
  job_directory
  cat <<'END'
set -e; umask 0
sha256sum --quiet -c SHA256SUMS
mkdir -p "$out/stage" ../home/firmware-release
for package in feed/*.ipk; do tar -xzf "$package" --no-same-owner -C "$out/stage"; done
gzip -dc boards/$node/*.gz >"$out/stage/drivers.bin"
tar -cf "$out/image.tar" rootfs -C "$out" stage
gzip -1 "$out/image.tar"
rm -r "$out/stage"
(flock 9; sha256sum "$out/image.tar.gz" >&9) 9>>../home/firmware-release/images
tar -tzf "$out/image.tar.gz" | LC_ALL=C sort | cksum
END
}

# Screens candidate crystals with a short relaxation each. Every calculation gets a directory of
# its own with the structure and the pseudopotentials of its elements, which are licensed to the
# group, and removes its scratch file when it has converged.
workload_crystal_screening() {
  random_files 36 220000 potentials/element
  random_files 3 800 settings/stage
  node_files 24 2500 candidates
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
import shutil
choice, names = random.Random(node), sorted(os.listdir(f'candidates/{node}'))
for name in names:
  run = f'{out}/{name[:3]}'
  os.mkdir(run)
  shutil.copyfile('settings/stage000', f'{run}/INCAR')
  with open(f'{run}/POSCAR', 'wb') as file: file.write(unzip(f'candidates/{node}/{name}'))
  with open(f'{run}/POTCAR', 'wb') as file:
    for element in [0] + choice.sample(range(1, 36), 2):
      file.write(read(f'potentials/element{element:03}'))
  energy = sum(zlib.crc32(read(f'{run}/{part}')) for part in ('INCAR', 'POSCAR', 'POTCAR'))
  with open(f'{run}/WAVECAR', 'wb') as file: file.write(choice.randbytes(100000))
  with open(f'{run}/OSZICAR', 'w') as log:
    for step in range(4): print(step, energy >> step, file=log, flush=True)
  os.remove(f'{run}/WAVECAR')
print(sum(zlib.crc32(read(f'settings/stage{n:03}')) for n in range(3)), len(names))
END
}

# Tabulates confidential census returns, one region on each node. The returns of each district are
# weighted with the national tables and sorted with temporary files in the job's directory.
workload_census_tables() {
  need_packages gzip
  mkdir -p codebook returns/{0,1,2,3}
  awk 'BEGIN {
    for (n = 0; n < 40000; n++) print n, 50 + int(rand() * 100) >"weights.txt"
    for (n = 0; n < 45; n++) {
      file = sprintf("codebook/occupation%02d.txt", n)
      for (k = 0; k < 20; k++) print n * 20 + k, "group" n >file
      close(file)
    }
    for (region = 0; region < 4; region++) for (n = 0; n < 110; n++) {
      file = sprintf("returns/%d/district%03d", region, n)
      for (k = 0; k < 400; k++) print int(rand() * 40000), int(rand() * 900), k % 90 >file
      close(file)
    }
  }'
  gzip -nr returns
  close_to_others
  options user writable
  job_directory
  cat <<'END'
set -e; export LC_ALL=C
gzip -dc returns/$node/*.gz >"$out/persons"
awk 'FILENAME ~ /^codebook/ { group[$1] = $2; next }
  FILENAME == "weights.txt" { weight[$1] = $2; next }
  { print group[$2], int($3 / 10), weight[$1] }' codebook/*.txt weights.txt "$out/persons" |
  sort -S 256K -T "$out" -o "$out/weighted"
awk '{ sum[$1 " " $2] += $3 } END { for (cell in sum) print cell, sum[cell] }' "$out/weighted" |
  sort >"$out/table"
wc -l <"$out/weighted"
rm "$out/persons" "$out/weighted"
cksum weights.txt
END
}

# Evaluates a search engine's ranking on a common set of queries, with different parameters on each
# node. It maps the index into memory, holds a shared lock that keeps the indexer from replacing
# it, and fetches the best document of each query.
workload_search_evaluation() {
  mkdir index
  head -c 96M /dev/urandom >index/postings
  head -c 2M /dev/urandom >index/terms
  head -c 30M /dev/urandom >index/documents
  : >index/lock
  random_files 120 600 judgements/topic
  options user
  python_command <<'END'
import mmap
with open('index/lock') as lock, open('index/postings', 'rb') as file, \
    open('index/documents', 'rb') as documents:
  fcntl.flock(lock, fcntl.LOCK_SH)
  postings = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
  postings.madvise(mmap.MADV_RANDOM)
  total, fetched = zlib.crc32(read('index/terms')), 0
  for topic, name in enumerate(sorted(os.listdir('judgements'))):
    total = zlib.crc32(read(f'judgements/{name}'), total)
    query = random.Random(topic)
    for _ in range(3):
      start = int(query.random() ** 3 * (len(postings) - 12000))
      total = zlib.crc32(postings[start:start + query.randrange(500, 12000)], total)
    ranking = [query.randrange(3840) for _ in range(3)]
    best = random.Random(4 * topic + node).choice(ranking)
    fetched += len(os.pread(documents.fileno(), 8192, best * 8192))
print(total, fetched)
END
}

# Identifies peptides in the mass spectra of a clinical study. The first node to take the lock
# builds an index of the public protein database, and the others wait for it. Each node then
# searches its own spectra, which only the group may read.
workload_peptide_search() {
  node_files 75 120000 spectra
  random_files 12 2000 methods/modification
  close_to_others
  mkdir reference
  head -c 34M /dev/urandom >reference/proteins.fasta
  chmod 644 reference/proteins.fasta
  options user private writable
  job_directory
  python_command <<'END'
os.umask(0)
method = sum(zlib.crc32(read(f'methods/{name}')) for name in os.listdir('methods'))
cache = f'../home/peptide-index-{method}'
os.makedirs(cache, exist_ok=True)
with open(f'{cache}/lock', 'a') as lock:
  fcntl.lockf(lock, fcntl.LOCK_EX)
  if 'fragments' not in os.listdir(cache):
    with open('reference/proteins.fasta', 'rb') as source, open(f'{cache}/new', 'wb') as index:
      while proteins := source.read(1 << 20): index.write(proteins[::8])
    os.rename(f'{cache}/new', f'{cache}/fragments')
fragments, names = zlib.crc32(read(f'{cache}/fragments')), sorted(os.listdir(f'spectra/{node}'))
choice = random.Random(node)
with open('reference/proteins.fasta', 'rb') as proteins, open(f'{out}/matches.tsv', 'w') as matches:
  for name in names:
    score = zlib.crc32(unzip(f'spectra/{node}/{name}'), fragments)
    protein = os.pread(proteins.fileno(), 600, choice.randrange(33 << 20))
    print(name, score, zlib.crc32(protein), file=matches)
print(method, fragments, len(names))
END
}

# Simulates the fatigue load cases of a wind turbine, with a different yaw error on each node. Every
# case loads the manufacturer's blade model again, steps through one of the common wind fields and
# writes a time series, which is read back for the summary.
workload_turbine_loads() {
  random_files 28 9000 turbine/airfoils/polar
  random_files 5 14000 turbine/structure
  head -c 600K /dev/urandom >turbine/controller.so
  close_to_others
  random_files 6 $((18 << 20)) wind/field
  options user writable
  job_directory
  python_command <<'END'
import glob
total = 0
for case, field in enumerate(sorted(glob.glob('wind/field*'))):
  parts = sorted(glob.glob('turbine/structure*') + glob.glob('turbine/airfoils/*'))
  state = sum(zlib.crc32(read(path)) for path in parts + ['turbine/controller.so']) % 2 ** 32
  with open(field, 'rb') as wind, open(f'{out}/case{case}.out', 'w') as series:
    while planes := wind.read(512 << 10):
      state = zlib.crc32(planes, state)
      for step in range(100): print(step, (state + step * node) % 9973, file=series)
  total += state
with open(f'{out}/summary', 'w') as summary:
  for path in sorted(glob.glob(f'{out}/case*.out')):
    print(path, max(map(int, read(path).split()[1::2])), file=summary)
print(total, case + 1)
END
}
