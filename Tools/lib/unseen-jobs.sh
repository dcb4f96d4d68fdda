# shellcheck shell=bash
# Ten more short cluster jobs, written without knowledge of the model of `p2pnfs-tune assess`.
# They use the helpers of mixed-jobs.sh and follow its rules.

# Seismic imaging on a licensed survey. Each node migrates its own shots through the part of a
# shared velocity model that lies under them, and saves its partial image every eight shots.
workload_seismic_migration() {
  random_files 4 2000 survey/geometry
  head -c 48M /dev/urandom >survey/velocity
  random_files 48 60000 survey/traveltimes/
  node_files 24 400000 shots
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
geometry = sum(zlib.crc32(read(f'survey/geometry{n:03}')) for n in range(4))
image, samples = bytearray(2 << 20), 0
with open('survey/velocity', 'rb') as velocity, open(f'{out}/log', 'w') as log:
  for shot in range(24):
    traces = unzip(f'shots/{node}/{shot:03}.gz')
    station = node * 8 + shot * 21 // 23
    velocity.seek(station << 20)
    value = zlib.crc32(velocity.read(3 << 20))
    for n in range(station, station + 3):
      value = zlib.crc32(read(f'survey/traveltimes/{n:03}'), value)
    image[shot << 16:(shot + 1) << 16] = traces[:1 << 16]
    samples += len(traces) // 4
    print('shot', shot, value, file=log, flush=True)
    if shot % 8 == 7:
      with open(f'{out}/image.new', 'wb') as file:
        file.write(image)
        file.flush()
        os.fsync(file.fileno())
      os.replace(f'{out}/image.new', f'{out}/image')
print(geometry, samples)
END
}

# Virtual screening of a company's compound library. Each node docks a quarter of the ligands into
# the same receptor and keeps the best poses. It adds each batch to a common table under flock.
workload_ligand_docking() {
  random_files 12 900000 receptor/map
  random_files 1 250000 receptor/structure
  local tranche
  for tranche in 0 1 2 3 4 5; do random_files 120 3500 "ligands/$tranche/"; done
  close_to_others
  options user writable
  job_directory
  python_command <<'END'
import glob
receptor = 0
for path in sorted(glob.glob('receptor/*')): receptor = zlib.crc32(read(path), receptor)
ligands = sorted(glob.glob('ligands/*/*'))[node::4]
os.umask(0)
os.makedirs('../home/screen', exist_ok=True)
for start in range(0, len(ligands), 20):
  batch = []
  for path in ligands[start:start + 20]:
    ligand = read(path)
    batch.append((zlib.crc32(ligand, receptor), path, ligand))
  for score, path, ligand in sorted(batch)[:3]:
    with open(f"{out}/{path.replace('/', '-')}.pose", 'wb') as file: file.write(ligand * 9)
  with open('../home/screen/scores', 'a') as table:
    fcntl.flock(table, fcntl.LOCK_EX)
    for score, path, ligand in batch: print(path, score, file=table)
print(receptor, len(ligands))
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

# The nightly risk run of a bank. Each node takes its books from a shared SQLite database and
# revalues them against price histories and common scenarios. It commits each book's result to a
# database of its own.
workload_portfolio_risk() {
  need_packages python3
  random_files 300 20000 market/history/
  head -c 8M /dev/urandom >market/scenarios
  /usr/bin/python3 -IBS - <<'END'
import random, sqlite3
random.seed(1)
db = sqlite3.connect('positions.db')
db.execute('create table trades (book, instrument, amount, terms)')
db.executemany('insert into trades values (?, ?, ?, ?)',
               ((n // 200, int(300 * random.random() ** 3), random.randrange(10000),
                 random.randbytes(400)) for n in range(48 * 200)))
db.execute('create index by_book on trades (book)')
db.commit()
END
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
import functools, sqlite3
scenarios = zlib.crc32(read('market/scenarios'))
@functools.cache
def shock(instrument): return zlib.crc32(read(f'market/history/{instrument:03}'), scenarios)
positions = sqlite3.connect('file:positions.db?mode=ro', uri=True, timeout=60)
results = sqlite3.connect(f'{out}/risk.db')
results.execute('create table risk (book, trades, loss)')
for book in range(node, 48, 4):
  trades = positions.execute('select instrument, amount from trades where book = ?',
                             (book,)).fetchall()
  loss = sum(shock(instrument) % 1000 * amount for instrument, amount in trades)
  with results: results.execute('insert into risk values (?, ?, ?)', (book, len(trades), loss))
print(scenarios, *results.execute('select count(*), sum(trades) from risk').fetchone())
END
}

# A shell pipeline segments brain scans against a public atlas. Each node converts the slices of
# its two patients, which only the study's group may read. The stages pass temporary volumes to one
# another while a lock file marks the patient as in progress.
workload_brain_segmentation() {
  node_files 48 100000 study/patient-a
  node_files 48 100000 study/patient-b
  (cd study && close_to_others)
  random_files 30 80000 atlas/labels/
  head -c 18M /dev/urandom >atlas/template
  options user writable
  job_directory
  cat <<'END'
set -e
for patient in patient-a patient-b; do
  work=$out/$patient
  mkdir -p "$work/tmp"
  (set -C; echo $$ >"$work/running.lock")
  gzip -dc "study/$patient/$node"/*.gz >"$work/tmp/raw"
  echo converted >>"$work/log"
  cksum atlas/template
  dd if="$work/tmp/raw" of="$work/tmp/aligned" bs=1M conv=swab status=none
  echo registered >>"$work/log"
  cksum atlas/labels/* "$work/tmp/aligned" >"$work/volumes"
  head -c 600000 "$work/tmp/aligned" >"$work/segmentation"
  echo segmented >>"$work/log"
  wc -c <"$work/tmp/raw"
  rm -r "$work/tmp" "$work/running.lock"
  wc -l <"$work/volumes"
done
END
}

# The regression run of a chip design. Each node compiles the same sources while it holds a shared
# lock on the cell library, then simulates its own tests. Every test has a directory with a log and
# a waveform, and the waveform is removed when the test passes.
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
mkdir "$out/work"
for block in core cache bus memory io; do
  cat include/* $(grep "^rtl/$block/" sources.list) >"$out/work/$block.o"
done
(flock -s 9; cat cells/corner001 "$out"/work/*.o >"$out/simulator") 9<cells/lock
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

# Removes duplicates from web text before a language model is trained on it. Each node streams its
# own tar shards, looks up every document in a shared memory-mapped filter and writes the new ones.
workload_corpus_dedup() {
  need_packages tar
  local node shard
  for node in 0 1 2 3; do
    mkdir -p "shards/$node"
    for shard in 0 1 2; do
      random_files 100 50000 documents/
      gzip -1nr documents
      tar -cf "shards/$node/$shard.tar" documents
      rm -r documents
    done
  done
  random_files 24 40000 rules/blocklist
  head -c 3M /dev/urandom >rules/language-model
  head -c 32M /dev/urandom >seen.filter
  options user writable
  job_directory
  python_command <<'END'
import mmap, tarfile
rules = sum(zlib.crc32(read(f'rules/{name}')) for name in os.listdir('rules'))
with open('seen.filter', 'rb') as file: seen = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
documents = 0
for name in sorted(os.listdir(f'shards/{node}')):
  with tarfile.open(f'shards/{node}/{name}', 'r:') as shard, open(f'{out}/{name}', 'wb') as kept:
    for member in shard:
      if not member.isfile(): continue
      text = zlib.decompress(shard.extractfile(member).read(), 31)
      documents += 1
      if seen[zlib.crc32(text) % len(seen)] & 1: kept.write(text)
  open(f'{out}/{name}.done', 'w').close()
print(rules, documents)
END
}

# An ensemble forecast of river levels, with one member on each node. All members read the same
# river network and two fields from each hourly weather file. Each appends to its hydrograph and
# keeps its two latest checkpoints.
workload_flood_forecast() {
  random_files 96 786432 weather/hour
  random_files 6 1200000 basin/network
  node_files 2 500000 members
  options writable
  job_directory
  python_command <<'END'
flow = sum(zlib.crc32(read(f'basin/network{n:03}')) for n in range(6))
state = b''.join(unzip(f'members/{node}/{n:03}.gz') for n in range(2))
with open(f'{out}/hydrograph', 'wb', buffering=0) as hydrograph:
  for hour in range(96):
    with open(f'weather/hour{hour:03}', 'rb', buffering=0) as weather:
      weather.read(8192)
      for field in (1, 4):
        flow = zlib.crc32(os.pread(weather.fileno(), 1 << 17, field << 17), flow)
    hydrograph.write(state[hour * 4000:(hour + 1) * 4000])
    if hour % 24 == 23:
      with open(f'{out}/checkpoint{hour // 24}', 'wb') as file:
        file.write(state)
        file.flush()
        os.fsync(file.fileno())
      if hour >= 48: os.remove(f'{out}/checkpoint{hour // 24 - 2}')
print(flow, len(state))
END
}

# A particle physics analysis in which each node evaluates another systematic variation on the same
# collisions. It reads three of the twelve columns of each event file and the calibration of each
# run, and writes a small file of histograms.
workload_collision_analysis() {
  random_files 4 $((30 * 12 * 81920 + 65536)) events/period
  random_files 40 15000 calibration/run
  node_files 8 20000 variations
  options user writable
  job_directory
  python_command <<'END'
weights = sum(len(unzip(f'variations/{node}/{n:03}.gz')) for n in range(8))
basket, total, histograms = 81920, 0, []
for period in range(4):
  with open(f'events/period{period:03}', 'rb', buffering=0) as events:
    events.read(512)
    events.seek(-65536, os.SEEK_END)
    total = zlib.crc32(events.read(), total)
    for cluster in range(30):
      if cluster % 3 == 0:
        total = zlib.crc32(read(f'calibration/run{period * 10 + cluster // 3:03}'), total)
      for column in (0, 1, 7):
        values = os.pread(events.fileno(), basket, (cluster * 12 + column) * basket)
        total = zlib.crc32(values, total)
      histograms.append(values[node::64])
with open(f'{out}/histograms', 'wb') as file: file.write(b''.join(histograms))
print(total, weights)
END
}

# A search of confidential mailboxes for a legal case. Each node runs two queries over the mail of
# the same people, and then takes the checksums of the attachments that it is to review.
workload_mail_discovery() {
  local person folder
  for person in 0 1 2 3 4; do
    for folder in inbox sent archive; do random_files 32 7000 "mail/$person/$folder/"; done
  done
  mkdir queries
  for person in 0 1 2 3; do
    printf '%s\n' "contract-$person" "invoice-$person" >"queries/$person-topics"
    printf '%s\n' "counsel-$person" "privileged-$person" >"queries/$person-privilege"
  done
  node_files 25 180000 attachments
  close_to_others
  options user
  cat <<'END'
set -e
node=${RUN_NODE:-0}
for query in topics privilege; do
  LC_ALL=C grep -rcaF -f "queries/$node-$query" mail | wc -l
done
gzip -t "attachments/$node"/*.gz
cksum "attachments/$node"/*.gz | wc -l
END
}
