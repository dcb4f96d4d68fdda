# shellcheck shell=bash
# Workloads in which programs from different fields read the user's own data with their default
# settings. workloads.sh sources this file and describes the functions workload_NAME.

# own_data COMMAND: gives the tree to the user and prints the command.
own_data() {
  give_to_user
  echo "$1"
}

# Genomics: BLAST searches 48 million bases for one sequence. Part of its database is an LMDB file.
workload_blast() {
  need_packages ncbi-blast+
  head -c 48000000 /dev/urandom | tr '\0-\377' '[A*64][C*64][G*64][T*64]' | fold -w 24000 |
    awk '{ print ">contig" NR; print } NR == 1000 { print substr($0, 1, 500) >"query.fa" }' |
    makeblastdb -dbtype nucl -parse_seqids -title genome -out genome >&2
  own_data 'blastn -db genome -query query.fa -outfmt 6'
}

# Climate: NCO averages twelve monthly netCDF-4 files. The result is written on the node.
workload_netcdf() {
  need_packages nco
  local month
  for month in $(seq -w 12); do
    GSL_RNG_SEED=1$month ncap2 -O -v -s 'defdim("time", 1, 0); defdim("lat", 360);
      defdim("lon", 720); *grid[time, lat, lon] = 1.0; tas = float(gsl_rng_uniform(grid));' \
      ../month.nc >&2
    ncks -4 --cnk_plc all --cnk_map dmn ../month.nc "$month.nc" >&2
  done
  rm ../month.nc
  # shellcheck disable=SC2016 # The client expands it.
  own_data 'out=$(mktemp -d); ncra *.nc $out/mean.nc
ncks -H -d lat,0,,90 -d lon,0,,90 $out/mean.nc; rm -r $out'
}

# Geography: GDAL aggregates about 100,000 points in a GeoPackage, which is an SQLite database.
workload_gdal() {
  need_packages gdal-bin
  head -c 6400000 /dev/urandom | base64 -w 86 | awk 'BEGIN { print "x,y,name" }
    { print rand() * 360 - 180 "," rand() * 180 - 90 "," $0 }' >points.csv
  ogr2ogr -oo X_POSSIBLE_NAMES=x -oo Y_POSSIBLE_NAMES=y -a_srs EPSG:4326 points.gpkg points.csv >&2
  rm points.csv
  own_data "ogrinfo -q points.gpkg \
-sql 'select count(*), max(name), max(ST_MinX(geom)) from points'"
}

# Analytics: DuckDB scans a table of 16 MiB. It locks the database exclusively unless it is opened
# with read_only=True, so only one node at a time can run this command.
workload_duckdb() { duckdb_scan False; }

workload_duckdb_ro() { duckdb_scan True; }

# duckdb_scan READ_ONLY: a slow query would print a progress bar, which differs between runs.
duckdb_scan() {
  need_packages python3 python3-pip
  /usr/bin/python3 -m pip install --quiet --root-user-action ignore --only-binary :all: \
    --target ../local duckdb==2.0.1 >&2
  PYTHONPATH=../local /usr/bin/python3 -c "import duckdb; db = duckdb.connect('data.duckdb')
db.sql('create table t as select hash(range) as x from range(2 << 20)'); db.close()"
  own_data "PYTHONPATH=\$LOCAL /usr/bin/python3 -B -c \"import duckdb
db = duckdb.connect('data.duckdb', read_only=$1); db.sql('set enable_progress_bar = false')
print(db.sql('select count(*), sum(x) from t').fetchall())\""
}

# Machine learning: a loader reads 1,000 samples from LMDB in random order. LMDB keeps its mutexes
# in a mapped file, so several nodes can share a database safely only with lock=False.
workload_lmdb() { lmdb_samples ''; }

workload_lmdb_ro() { lmdb_samples ', readonly=True, lock=False'; }

# lmdb_samples ARGUMENTS: the loader passes these further arguments to lmdb.open.
lmdb_samples() {
  need_packages python3 python3-lmdb
  local python="import lmdb, os, random, zlib"
  # The data must fit in the default map of 10 MiB.
  /usr/bin/python3 -c "$python; db = lmdb.open('samples')
with db.begin(write=True) as samples:
  for n in range(1000): samples.put(b'%d' % n, os.urandom(8000))"
  own_data "/usr/bin/python3 -B -c \"$python; db = lmdb.open('samples'$1)
order = random.Random(1).sample(range(1000), 1000)
with db.begin() as samples: print(sum(zlib.crc32(samples.get(b'%d' % n)) for n in order))\""
}

# Version control: a job records the state of its 400 source files and searches them. The setting
# safe.directory is needed only on the server, where root runs the command.
workload_git() {
  need_packages git
  local number git="git -c 'safe.directory=*'"
  for number in $(seq 20); do
    mkdir "module$number"
    head -c 120K /dev/urandom | base64 -w 63 | split -n r/20 -d - "module$number/source"
  done
  env -i PATH=/usr/bin:/bin sh -ec 'git init -q -b main; git add .
    git -c user.name=User -c user.email=user@example.org commit -qm Import; git gc -q' >&2
  own_data "$git status --short --branch; $git log --oneline; $git grep -c abc | cksum"
}

# Molecular dynamics: MDAnalysis reads 300 frames of a GROMACS trajectory. It keeps an index of the
# frames and a lock file beside the trajectory.
workload_mdanalysis() {
  need_packages python3 python3-mdanalysis
  /usr/bin/python3 -W ignore -c "import MDAnalysis, numpy
system = MDAnalysis.Universe.empty(10000, trajectory=True)
with MDAnalysis.Writer('run.xtc', 10000) as file:
  for frame in range(300):
    system.atoms.positions = numpy.random.rand(10000, 3) * 100
    file.write(system.atoms)" >&2
  own_data "/usr/bin/python3 -B -W ignore -c \"import MDAnalysis
print(sum(float(frame.positions.max()) for frame in MDAnalysis.Universe('run.xtc').trajectory))\""
}

# The environment has no bytecode yet, so the first node to start writes it beside the sources.
workload_bytecode() {
  copy_python | sed 's/ -B / /'
  find . -name __pycache__ -prune -exec rm -r {} +
  give_to_user
}

# uv compiles no bytecode either. It links the environment's files to those in its cache.
workload_uv() {
  need_packages python3 python3-pip
  /usr/bin/python3 -m pip install --quiet --root-user-action ignore --only-binary :all: \
    --target ../tools uv==0.14.0 >&2
  local uv=(../tools/bin/uv --quiet --no-config --cache-dir cache)
  "${uv[@]}" venv --python /usr/bin/python3 >&2
  "${uv[@]}" pip install --python .venv --link-mode hardlink --only-binary :all: numpy==2.2.6 \
    pandas==2.2.3 python-dateutil==2.9.0.post0 pytz==2025.2 tzdata==2025.2 six==1.17.0 >&2
  give_to_user crowd
  echo ".venv/bin/python -c 'import numpy, pandas; print(pandas.Series(numpy.arange(9)).sum())'"
}
