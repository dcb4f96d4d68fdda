# shellcheck shell=bash
# Twenty more short cluster jobs, written without knowledge of the model of `p2pnfs-tune assess`.
# They use the helpers of mixed-jobs.sh and follow its rules. workloads.sh sources both files.

# Speech recognition: every node loads a group's acoustic model of 11 MiB and aligns every fourth
# utterance of six common archives, which it finds through an index. It reads a transcript for each
# utterance and writes one file of alignments.
workload_speech_alignment() {
  head -c 11M /dev/urandom >acoustic
  seq -f 'word%g AH B K' 30000 >lexicon
  random_files 6 $((80 * 48000)) archives/
  random_files 480 180 transcripts/
  awk 'BEGIN { for (n = 0; n < 480; n++)
    printf "%03d archives/%03d %d\n", n, n / 80, n % 80 * 48000 }' >index
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
model, size = zlib.crc32(read('acoustic') + read('lexicon')), 0
with open(f'{out}/alignments', 'wb') as alignments:
  for line in read('index').decode().splitlines()[node::4]:
    name, path, offset = line.split()
    with open(path, 'rb') as archive:
      archive.seek(int(offset))
      features = archive.read(48000)
    size += alignments.write(read(f'transcripts/{name}') + features[::40])
print(model, size)
END
}

# Reactor physics on a read-only export with default settings: every node reads the header and two
# neighbouring temperatures of 85 nuclides for a core state of its own. Only the group may read.
workload_neutron_transport() {
  random_files 110 $((4096 + 5 * 90000)) nuclides/
  random_files 12 60000 scattering/
  seq -f nuclides/%03g 0 109 >library
  node_files 3 250000 states
  close_to_others
  options user
  python_command <<'END'
size = sum(len(unzip(f'states/{node}/{n:03}.gz')) for n in range(3))
headers = zlib.crc32(b''.join(read(f'scattering/{n:03}') for n in range(12)))
for path in random.Random(235).sample(read('library').decode().split(), 85):
  with open(path, 'rb') as nuclide:
    headers = zlib.crc32(nuclide.read(4096), headers)
    nuclide.seek(4096 + node * 90000)
    size += len(nuclide.read(2 * 90000))
print(headers, size)
END
}

# A pulsar search: every node streams a beam of its own of 64 MiB, with 16 common interference
# masks. It writes eight time series, and adds its candidates to a common list under flock.
workload_pulsar_search() {
  need_packages gzip
  local node
  mkdir beams
  for node in 0 1 2 3; do head -c 64M /dev/urandom | gzip -1n >"beams/$node.gz"; done
  random_files 16 8192 masks/
  options user writable
  job_directory
  python_command <<'END'
import gzip
series, masks, size = [open(f'{out}/series{n}', 'wb') for n in range(8)], 0, 0
with gzip.open(f'beams/{node}.gz') as beam:
  for n in range(16):
    masks = zlib.crc32(read(f'masks/{n:03}'), masks)
    block = beam.read(4 << 20)
    size += len(block)
    for delay, file in enumerate(series): file.write(block[delay::256])
  assert not beam.read()
for file in series: file.close()
with open('../home/candidates', 'a') as candidates:
  fcntl.flock(candidates, fcntl.LOCK_EX)
  for n in range(8): print(node, n, zlib.crc32(read(f'{out}/series{n}')), file=candidates)
print(masks, size)
END
}

# A documentation build: make has awk turn six chapters of 12 pages into HTML, with the snippets
# that the pages include. Every node then copies the 25 images and packs its site with tar.
workload_manual_build() {
  need_packages gzip make tar
  local chapter page
  mkdir snippets
  seq -f 'example line %g' 1200 | split -l 30 -d - snippets/
  for chapter in 0 1 2 3 4 5; do
    mkdir -p "pages/$chapter"
    for page in $(seq 10 21); do
      {
        head -c 4000 /dev/urandom | base64
        printf '.include snippets/%02d\n' $(((chapter * 12 + page) * 7 % 40))
      } >"pages/$chapter/page$chapter-$page"
    done
  done
  random_files 25 45000 images/
  echo '<html><body>' >template
  cat >convert.awk <<'END'
function include(path, line) { while ((getline line <path) > 0) print line >page; close(path) }
FNR == 1 {
  if (page) close(page)
  split(FILENAME, parts, "/"); page = site "/" parts[3] ".html"; include("template")
}
$1 == ".include" { include($2); next }
{ print "<p>" $0 >page }
END
  cat >Makefile <<'END'
all: $(patsubst pages/%,$(out)/chapter%,$(wildcard pages/*))
.SECONDEXPANSION:
$(out)/chapter%: $$(wildcard pages/$$*/*) ; awk -v site=$(out)/site -f convert.awk $^ >$@
END
  options user writable
  job_directory
  cat <<'END'
mkdir "$out/site"
make -rs
cp -r images "$out/site"
tar -C "$out" --sort=name -cf - site | gzip -1 >"$out/site.tar.gz"
tar -xzOf "$out/site.tar.gz" | cksum
END
}

# Health statistics: every node links 70 hospital extracts of its own to a group's SQLite register
# of 20 MiB, with one query for each. It records its access in a common log under an fcntl lock.
workload_record_linkage() {
  need_packages python3
  node_files 70 9000 extracts
  /usr/bin/python3 -c "import os, sqlite3
with sqlite3.connect('register.db') as db:
  db.execute('create table people(id integer primary key, district, details)')
  db.executemany('insert into people values(?, ?, ?)',
    ((n, n * 7919 % 10000, os.urandom(480)) for n in range(40000)))
  db.execute('create index districts on people(district)')"
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
import sqlite3
def audit(event):
  with open('../home/access.log', 'a') as log:
    fcntl.lockf(log, fcntl.LOCK_EX)
    print(node, event, file=log)
audit('start')
db, districts = sqlite3.connect('file:register.db?mode=ro', uri=True), random.Random(node)
size = count = 0
with open(f'{out}/links', 'w') as links:
  for n in range(70):
    size += len(unzip(f'extracts/{node}/{n:03}.gz'))
    query = 'select id, details from people where district = ?'
    for person, details in db.execute(query, (districts.randrange(10000),)):
      count += 1
      print(n, person, zlib.crc32(details), file=links)
audit('end')
print(size, count, *db.execute('select count(*) from people').fetchone())
END
}

# Fuzzing: every node loads a library from the export and runs it on 230 common seeds. It keeps 23
# mutations in a queue of its own, and rewrites its statistics after each of them.
workload_fuzz_campaign() {
  need_packages gcc libc6-dev
  gcc -O1 -shared -fPIC -x c -o target.so - >&2 <<'END'
static const unsigned char states[1 << 20] = {3, 1, 4};
unsigned short parse(const unsigned char *bytes, int count) {
  unsigned state = 0;
  for (int n = 0; n < count; n++) state = state * 33 + bytes[n] + states[state % sizeof states];
  return state;
}
END
  random_files 200 900 seeds/small
  random_files 30 24000 seeds/large
  seq -f 'token%g' 500 >dictionary
  options user writable
  job_directory
  python_command <<'END'
import ctypes
parse, tokens = ctypes.CDLL('./target.so').parse, read('dictionary').split()
parse.restype = ctypes.c_ushort
os.mkdir(f'{out}/queue')
lock = os.open(f'{out}/lock', os.O_RDWR | os.O_CREAT, 0o600)
fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
coverage, choices = 0, random.Random(node)
for n, name in enumerate(sorted(os.listdir('seeds'))):
  seed = read(f'seeds/{name}')
  coverage += parse(seed, len(seed))
  if n % 10 == 0:
    mutation = seed[:400] + choices.choice(tokens) + seed[400:]
    with open(f'{out}/queue/{n}', 'xb') as file: file.write(mutation)
    with open(f'{out}/stats', 'w') as file: print(n, parse(mutation, len(mutation)), file=file)
print(coverage, len(os.listdir(f'{out}/queue')))
END
}

# Crash simulation: every node holds a licence seat as an fcntl lock, and reads a vehicle of 96
# included parts and a load case of its own. It appends 14 states to a plot file and updates that
# file's header after each. Only the group may read, and the export has default settings.
workload_vehicle_crash() {
  local assembly
  for assembly in body chassis doors engine seats wheels; do
    random_files 14 14000 "vehicle/$assembly/part"
    random_files 2 1100000 "vehicle/$assembly/mesh"
    printf '%s\n' "vehicle/$assembly"/* >"vehicle/$assembly.key"
  done
  printf '%s\n' vehicle/*.key >vehicle.key
  node_files 2 700000 loads
  close_to_others
  options user writable
  job_directory
  python_command <<'END'
seats = os.open('../home/seats', os.O_RDWR | os.O_CREAT, 0o660)
fcntl.lockf(seats, fcntl.LOCK_EX, 1, node)
def include(path):
  data = read(path)
  return b''.join(map(include, data.decode().split())) if path.endswith('.key') else data
mesh = include('vehicle.key')
size = sum(len(unzip(f'loads/{node}/{n:03}.gz')) for n in range(2))
plot = os.open(f'{out}/plot', os.O_WRONLY | os.O_CREAT, 0o640)
with open(f'{out}/messages', 'w', buffering=1) as messages:
  for state in range(14):
    os.pwrite(plot, mesh[state * 400000:(state + 1) * 400000], 512 + state * 400000)
    os.pwrite(plot, bytes([state + 1]) * 512, 0)
    if state % 5 == 4: os.fsync(plot)
    print('state', state, file=messages)
os.close(plot)
print(zlib.crc32(mesh), size, os.path.getsize(f'{out}/plot'))
END
}

# Phylogenetics on a read-only export: awk counts the bases in 170 common gene alignments. Every
# node then reads a bootstrap sample of its own, which draws 130 of those genes with replacement.
workload_gene_bootstrap() {
  mkdir genes replicates
  awk 'BEGIN { srand(5); for (n = 0; n < 400; n++) bases = bases substr("ACGT", rand() * 4 + 1, 1)
    for (gene = 0; gene < 170; gene++) {
      path = sprintf("genes/%03d.fasta", gene)
      for (taxon = 0; taxon < 60; taxon++)
        printf ">taxon%02d\n%s\n", taxon, substr(bases, rand() * 100 + 1, 300) >path
      close(path)
    }
    for (node = 0; node < 4; node++) for (n = 0; n < 130; n++)
      printf "genes/%03d.fasta\n", rand() * 170 >("replicates/" node) }'
  options user
  cat <<'END'
awk '!/^>/ { count += gsub(/[GC]/, "") } END { print count }' genes/*.fasta
awk '!/^>/ { sites += length($0) } END { print sites }' $(cat "replicates/${RUN_NODE:-0}")
END
}

# A recommender: every node maps a group's embedding table of 96 MiB, and looks up 360 rows for 30
# click logs of its own. Low rows are the most popular. It saves its updates with a rename.
workload_click_embeddings() {
  head -c 96M /dev/urandom >embeddings
  random_files 8 300000 layers/
  node_files 30 110000 clicks
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
import mmap
layers = zlib.crc32(b''.join(read(f'layers/{n:03}') for n in range(8)))
with open('embeddings', 'rb') as file: table = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
table.madvise(mmap.MADV_RANDOM)
items, size = random.Random(node), 0
with open(f'{out}/updates.new', 'wb') as updates:
  for n in range(30):
    size += len(unzip(f'clicks/{node}/{n:03}.gz'))
    for _ in range(12):
      row = int(items.random() ** 5 * (len(table) // 512)) * 512
      size += updates.write(table[row:row + 512])
  updates.flush()
  os.fsync(updates.fileno())
os.rename(f'{out}/updates.new', f'{out}/updates')
print(layers, zlib.crc32(table[:512]), size)
END
}

# Retail analytics in the shell: every node sorts 84 days of its own region's sales, and joins them
# with 30 common parts of a product list. awk writes a report for each of 20 departments. Only the
# group may read, and the export has default settings.
workload_retail_rollup() {
  need_packages gzip
  local node
  mkdir products
  awk 'BEGIN { for (n = 0; n < 30000; n++)
    printf "%05d department%02d description-of-product-%d\n", n, n % 20, n }' |
    split -l 1000 -d - products/part
  for node in 0 1 2 3; do
    mkdir -p "sales/$node"
    awk -v node="$node" 'BEGIN { srand(node + 1); for (n = 0; n < 84000; n++)
      printf "%05d %d\n", rand() * 29999, 1 + rand() * 9 }' |
      split -l 1000 -d - "sales/$node/day"
  done
  gzip -nr sales
  close_to_others
  options user writable
  job_directory
  cat <<'END'
gzip -dc "sales/$node"/* | sort --parallel=1 -S 16M -o "$out/sales"
cat products/* | join - "$out/sales" | awk -v out="$out" '
  { print $1, $4 >(out "/" $2); rows++ } END { print rows }'
cat "$out"/department* | wc -l
cksum products/* | cksum
END
}

# Model compression: every node reads 60 common calibration prompts and every fourth tensor of a
# group's checkpoint of 80 MiB. It writes a smaller shard, and adds it to an index under flock.
workload_weight_quantization() {
  head -c 80M /dev/urandom >checkpoint
  head -c 1500K /dev/urandom >tokenizer
  random_files 60 5000 prompts/
  close_to_others
  options user private writable
  job_directory
  python_command <<'END'
common, tensor = zlib.crc32(read('tokenizer')), 2 << 20
for name in sorted(os.listdir('prompts')): common = zlib.crc32(read(f'prompts/{name}'), common)
with open('checkpoint', 'rb') as checkpoint, open(f'{out}/shard', 'wb') as shard:
  common = zlib.crc32(checkpoint.read(4 * tensor), common)
  for n in range(4 + node, 40, 4):
    checkpoint.seek(n * tensor)
    shard.write(checkpoint.read(tensor)[::4])
with open('../home/index', 'a') as index:
  fcntl.flock(index, fcntl.LOCK_EX)
  print(node, os.path.basename(out), file=index)
print(common, os.path.getsize(f'{out}/shard'))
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

# Gravitational waves on a read-only export: every node filters the same 48 frames of two detectors
# with its own quarter of a bank of 64 MiB. It reads only the table of contents and one channel of
# a frame.
workload_matched_filter() {
  head -c 64M /dev/urandom >bank
  random_files 24 1000000 frames/north/
  random_files 24 1000000 frames/south/
  random_files 20 1500 vetoes/
  options user
  python_command <<'END'
import glob
strain, size = zlib.crc32(b''.join(map(read, sorted(glob.glob('vetoes/*'))))), 0
for path in sorted(glob.glob('frames/*/*')):
  with open(path, 'rb') as frame:
    strain = zlib.crc32(frame.read(40), strain)
    frame.seek(-6000, os.SEEK_END)
    strain = zlib.crc32(frame.read(), strain)
    frame.seek(300000)
    strain = zlib.crc32(frame.read(262144), strain)
with open('bank', 'rb') as bank:
  bank.seek(node * (16 << 20))
  for n in range(64): size += len(bank.read(256 << 10))
print(strain, size)
END
}

# A test runner installs its dependencies: under a shared flock on a package cache, it reads 45
# descriptions, and verifies and extracts 14 archives. It then imports one module from each package.
workload_dependency_install() {
  need_packages python3
  mkdir -p cache/archives cache/metadata
  touch cache/lock
  /usr/bin/python3 -c "import hashlib, os, zipfile
for n in range(45):
  path = f'cache/archives/package{n}.zip'
  with zipfile.ZipFile(path, 'w') as archive:
    archive.writestr(f'package{n}/__init__.py', f'value = {n}')
    for part in range(4):
      archive.writestr(f'package{n}/part{part}.py', f'# {os.urandom(2000).hex()}')
    archive.writestr(f'package{n}/data', os.urandom(2000000 if n % 15 == 0 else 60000))
  with open(path, 'rb') as archive, open(f'cache/metadata/package{n}', 'w') as file:
    print(hashlib.sha256(archive.read()).hexdigest(), os.urandom(900).hex(), file=file)"
  options user writable
  job_directory
  python_command <<'END'
import hashlib, sys, zipfile
wanted = [f'package{n}' for n in range(0, 42, 3)]
with open('cache/lock') as lock:
  fcntl.flock(lock, fcntl.LOCK_SH)
  digests = {name: read(f'cache/metadata/{name}')[:64] for name in os.listdir('cache/metadata')}
  for name in wanted:
    path = f'cache/archives/{name}.zip'
    assert hashlib.sha256(read(path)).hexdigest().encode() == digests[name]
    with zipfile.ZipFile(path) as archive: archive.extractall(f'{out}/packages')
sys.path.insert(0, f'{out}/packages')
print(len(digests), sum(__import__(name).value for name in wanted))
END
}

# Text recognition: every node loads a language model of 7 MiB and reads 56 scanned pages of its
# own. It skips pages that have a text, and commits every eighth page to a common SQLite catalog.
workload_page_recognition() {
  head -c 7M /dev/urandom >language
  random_files 14 30000 fonts/
  node_files 56 210000 scans
  options user writable
  job_directory
  python_command <<'END'
import sqlite3
model = zlib.crc32(read('language') + b''.join(read(f'fonts/{n:03}') for n in range(14)))
db, size = sqlite3.connect('../home/catalog.db', timeout=120, isolation_level=None), 0
for n in range(56):
  if os.path.exists(f'{out}/{n}.txt'): continue
  page = unzip(f'scans/{node}/{n:03}.gz')
  with open(f'{out}/{n}.txt', 'w') as text: size += text.write(page[::200].hex())
  if n % 8 == 7:
    db.execute('begin immediate')
    db.execute('create table if not exists progress(volume primary key, pages)')
    db.execute('replace into progress values(?, ?)', (node, n + 1))
    db.execute('commit')
db.close()
print(model, size)
END
}

# Mass spectrometry on a read-only export: every node holds a shared fcntl lock on a group's peptide
# index of 66 MiB. It reads one window of that index for each of its own 100 spectrum files.
workload_peptide_search() {
  head -c 66M /dev/urandom >peptides
  head -c 2500K /dev/urandom >proteins
  node_files 100 22000 spectra
  close_to_others
  options user private
  python_command <<'END'
proteins, masses, size = zlib.crc32(read('proteins')), random.Random(node), 0
with open('peptides', 'rb') as index:
  fcntl.lockf(index, fcntl.LOCK_SH)
  bins = zlib.crc32(index.read(512 << 10))
  for name in sorted(os.listdir(f'spectra/{node}')):
    size += len(unzip(f'spectra/{node}/{name}'))
    index.seek(int(masses.triangular(1, 65, 18) * 256) * 4096)
    size += len(index.read(160 << 10))
print(proteins, bins, size)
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

# Photogrammetry: every node matches a strip of 30 aerial photographs with their neighbours and
# with those of the next strip. It stores the matches in slots of a common file, under fcntl locks.
# Only the group may read, and the export has default settings.
workload_photo_matching() {
  local strip
  for strip in 0 1 2 3 4; do
    random_files 30 260000 "keypoints/$strip/"
    random_files 30 400 "cameras/$strip/"
  done
  head -c 6M /dev/urandom >vocabulary
  close_to_others
  options user writable
  python_command <<'END'
import glob
vocabulary, size = zlib.crc32(read('vocabulary')), 0
cameras = zlib.crc32(b''.join(map(read, sorted(glob.glob('cameras/*/*')))))
matches, slot = os.open('../home/matches', os.O_RDWR | os.O_CREAT, 0o660), 65536
for group in range(6):
  found = b''
  for n in range(group * 5, group * 5 + 5):
    for strip, photo in (node, n), (node, (n + 1) % 30), (node + 1, n):
      found += read(f'keypoints/{strip}/{photo:03}')[::64]
  place = (node * 6 + group) * slot
  fcntl.lockf(matches, fcntl.LOCK_EX, slot, place)
  size += os.pwrite(matches, found, place)
  fcntl.lockf(matches, fcntl.LOCK_UN, slot, place)
os.close(matches)
print(vocabulary, cameras, size)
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
