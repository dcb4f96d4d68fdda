# Builds the workloads of `Tools/bench import`. Needs common.sh and conda.sh.
#
# A workload is a folder with the directory to export (tree) and a shell command that runs in that
# directory (command). It may also have programs that are installed on the node (local), options
# and a companion (see Driver/Workload.swift). Each is built once; remove its folder to build it again.

export P2PNFS_WORKLOADS=${P2PNFS_WORKLOADS:-$repository/.build-import}
source "$repository/Tools/lib/programs.sh"
source "$repository/Tools/lib/mixed-jobs.sh"
source "$repository/Tools/lib/unseen-jobs.sh"

# The workloads that `--workloads sites` stands for.
site_workloads=(python python-group python-acl python-writable ls directory directory-one scattered
  cxx r node hdf5-repeat hdf5-many build)
# The workloads that `--workloads jobs` stands for.
job_workloads=(mpi-io sqlite-ro sqlite hdf5-one memmap notebook log-beside log-below log-local
  script-beside script-below script-append ccache touched mount-only)
# The workloads that `--workloads programs` stands for. They are built in programs.sh.
program_workloads=(blast netcdf gdal duckdb lmdb git mdanalysis bytecode uv)
# The workloads that `--workloads mixed` stands for. They are built in mixed-jobs.sh.
mixed_workloads=(inference variants sweep restart log-report solver-build checkout crossmatch
  archive-run sky-survey grid-contingency ocean-drifters static-analysis epidemic-scenarios
  frame-render chip-regression)
# The workloads that `--workloads unseen` stands for. They are built in unseen-jobs.sh.
unseen_workloads=(speech-training cryoem-picking lattice-correlators transit-routing firmware-images
  crystal-screening census-tables search-evaluation peptide-search turbine-loads)
# The user who runs a workload with the option "user", and that user's second group.
workload_user=4201 project_group=4200

# need_workloads NAME[=COUNT]...: builds the workloads that are missing.
need_workloads() {
  local name folder builder count
  for name in "$@"; do
    folder=$P2PNFS_WORKLOADS/$name
    [ ! -s "$folder/command" ] || continue
    IFS='=' read -r builder count <<<"$name"
    builder=workload_${builder//-/_}
    declare -F "$builder" >/dev/null && [[ $count =~ ^([1-9][0-9]*)?$ ]] ||
      die "There is no workload '$name'. See Tools/lib/workloads.sh and the files it sources."
    say "Preparing the workload $name"
    rm -rf "$folder"
    (umask 022; mkdir -p "$folder/tree"; cd "$folder/tree"; "$builder" "$count" >../command.new)
    mv "$folder/command.new" "$folder/command"
  done
}

# Each function workload_NAME fills the current directory and prints the command. Its argument is
# the COUNT, or empty.

workload_python() {
  need_packages python3 python3-venv
  /usr/bin/python3 -m venv . >&2
  if bin/pip install --quiet --retries 1 --timeout 15 --only-binary :all: numpy==2.2.6 \
    scipy==1.15.3 pandas==2.2.3 python-dateutil==2.9.0.post0 pytz==2025.2 tzdata==2025.2 \
    six==1.17.0 >&2; then
    echo "bin/python -B -c 'import numpy, scipy.linalg, scipy.stats, pandas;" \
      "print(pandas.Series(numpy.arange(9)).sum(), scipy.stats.norm.cdf(0))'"
    return
  fi
  say "pip failed: using the standard library instead. Remove ${PWD%/*} to try again."
  cp -aL "$(bin/python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')" lib/
  echo "PYTHONHOME=\$PWD /usr/bin/python3 -B -c 'import asyncio, decimal, doctest, http.server," \
    "logging.config, multiprocessing.pool, pydoc, sqlite3, tarfile, xmlrpc.client, zipfile;" \
    "print(decimal.Decimal(2).sqrt())'"
}

# numpy without bytecode, as uv installs it. `Tools/bench distance` imports it.
workload_numpy_source() {
  need_packages python3 python3-venv
  /usr/bin/python3 -m venv ../tools >&2
  /usr/bin/python3 -m venv --without-pip . >&2
  ../tools/bin/pip --python bin/python install --quiet --no-compile --only-binary :all: \
    numpy==2.2.6 >&2
  echo "bin/python -B -c 'import numpy, numpy.random, numpy.fft, numpy.ma, numpy.polynomial;" \
    "print(numpy.fft.fft(numpy.arange(4)))'"
}

# Every library has a directory of its own, as with Spack, Nix or environment modules.
workload_libraries() {
  need_packages curl
  local library
  cp /usr/bin/curl .
  for library in $(ldd curl | awk '$3 ~ /^\// && $1 !~ /^libc\.so/ { print $3 }'); do
    install -D "$library" "packages/$(basename "${library%%.so*}")/lib/${library##*/}"
  done
  # shellcheck disable=SC2016 # The client expands it.
  echo 'LD_LIBRARY_PATH=$(printf "$PWD/%s/lib:" packages/*)/usr/lib ./curl --version'
}

copy_headers() {
  need_packages gcc libc6-dev
  dpkg -L libc6-dev linux-libc-dev | sed -n 's|^/usr/\(include/.*\.h\)$|\1|p' |
    tar -C /usr -chf - -T - | tar -xf -
}

# The checksum covers only attributes that are the same on every file system.
workload_walk() {
  copy_headers
  echo "find . | sort | cksum; ls -lR | awk '/^-/ { print substr(\$1, 1, 10), \$5, \$NF }' | cksum"
}

workload_compiler() {
  copy_headers
  local header
  for header in include/{std*,pthread,signal,math,netdb,regex,dirent,wchar,arpa/*,netinet/tcp}.h \
    include/linux/{bpf,ethtool,io_uring,netlink,nl80211,perf_event,videodev2}.h; do
    echo "#include <${header#include/}>"
  done >main.c
  echo 'int main(void) { return puts("hello") < 0; }' >>main.c
  echo "gcc -nostdinc -isystem $(gcc -print-file-name=include) -isystem include/$(
    gcc -print-multiarch) -isystem include -S -o - main.c | cksum"
}

options() { echo "$*" >../options; }

# share_tree NAME: uses the tree of another workload, and changes to the parent directory.
share_tree() {
  need_workloads "$1"
  cd ..
  rmdir tree
  ln -s "../$1/tree" tree
}

copy_python() {
  need_workloads python
  cp -a ../../python/tree/. .
  cat ../../python/command
}

# close_to_others: gives the tree the modes of a project directory, 2770 and 0640 or 0750.
close_to_others() {
  chgrp -hR "$project_group" . || die 'Only root can prepare this workload.'
  chmod -R g=u,g-w,o= .
  find . -type d -exec chmod 2770 {} +
}

# copy_conda PACKAGE DIRECTORY: installs a package from conda-forge. The prefix that its files name
# is removed, or a guest could read them from the host instead of the export.
copy_conda() {
  local prefix=${PWD%/*}/prefix
  conda_install "$P2PNFS_WORKLOADS/conda" "$prefix" "$1" >&2 || die "Could not install $1."
  cp -a "$prefix/." "$2"
  chmod -R a+rX "$2"
  rm -rf "$prefix"
}

workload_python_group() {
  copy_python
  close_to_others
  options user private
}

workload_python_acl() {
  need_packages acl
  copy_python
  setfacl -R -m "g:$project_group:rwX,d:g:$project_group:rwX" .
  options user
}

workload_python_writable() {
  options user writable
  share_tree python
  cat ../python/command
}

# Since coreutils 9.10, ls -l asks for the ACL and the extended attributes of every file.
workload_ls() {
  copy_conda coreutils==9.11 ../local
  options user
  share_tree python
  echo "\$LOCAL/bin/ls -lR | awk '/^-/ { print substr(\$1, 1, 10), \$5, \$NF }' | cksum"
}

# small_files COUNT PER_DIRECTORY READ_COUNT: prints a command that reads evenly spaced files.
small_files() {
  need_packages python3
  local step=$((($1 + $3 - 1) / $3))
  /usr/bin/python3 "$repository/Tools/lib/make-files.py" "$1" "$2" "$step"
  options user
  echo "seq 0 $step $(($1 - 1)) | awk '{ d = int(\$1 / $2);" \
    "print int(d / 100) \"/\" d % 100 \"/\" \$1 \".dat\" }' | xargs cat | cksum"
}

workload_directory() {
  echo 'ls -f 0/0 | sort | cksum'
  small_files "${1:-30000}" "${1:-30000}" 30000
}

workload_directory_one() {
  options user
  share_tree "directory${1:+=$1}"
  echo "cksum 0/0/$((${1:-30000} / 2)).dat"
}

workload_scattered() { small_files "${1:-260000}" 100 1000; }

# project_program PACKAGE: installs a package in a writable project directory.
project_program() {
  copy_conda "$1" .
  close_to_others
  options user private writable
}

workload_cxx() {
  printf '#include <%s>\n' algorithm chrono filesystem iostream map random regex thread >main.cc
  echo 'int main() { std::cout << std::map<int, int>{{1, 2}}.at(1) << std::endl; }' >>main.cc
  project_program gxx==15.2.0
  # shellcheck disable=SC2016 # The client expands it.
  echo 'out=$(mktemp); bin/g++ -static-libstdc++ -o $out main.cc; $out; rm $out'
}

workload_r() {
  project_program r-base==4.5.3
  # The script bin/R contains the prefix.
  echo "R_HOME=\$PWD/lib/R EDITOR=vi TZ=UTC lib/R/bin/exec/R --vanilla --no-echo <<'END'
library(grid); library(parallel); library(splines); library(stats4); library(tools)
print(round(coef(lm(dist ~ bs(speed), cars)), 3))
END"
}

workload_node() {
  project_program nodejs==26.10.0
  # shellcheck disable=SC2016 # The client expands it.
  echo 'bin/node bin/npm ls --global --all --offline --cache "$(mktemp -d)" --parseable |' \
    'sed "s|^$PWD||" | sort | cksum'
}

# hdf5_files COUNT VALUES OPENS: prints a command that opens and reads each file OPENS times. h5py
# is on the node, because importing it would cost more calls than the files do.
hdf5_files() {
  need_packages python3 python3-pip
  /usr/bin/python3 -m pip install --quiet --root-user-action ignore --only-binary :all: \
    --target ../local h5py==3.16.0 numpy==2.2.6 >&2
  PYTHONPATH=../local /usr/bin/python3 -c "import h5py, numpy
for n in range($1):
  with h5py.File(f'{n}.h5', 'w') as file: file['x'] = numpy.random.randint(1 << 62, size=$2)"
  options user
  echo "PYTHONPATH=\$LOCAL /usr/bin/python3 -B -c \"import h5py
for n in list(range($1)) * $3:
  with h5py.File(f'{n}.h5', 'r') as file: print(file['x'][:].sum())\""
}

workload_hdf5_repeat() { hdf5_files 1 131072 "${1:-10}"; }

workload_hdf5_many() { hdf5_files "${1:-500}" 16384 1; }

# The archive holds the headers of the compiler workload, and a C file for each of its includes.
workload_build() {
  need_packages make
  need_workloads compiler
  mkdir ../local ../source
  cp -a ../../compiler/tree/include ../source
  (
    cd ../source
    grep '^#' ../../compiler/tree/main.c | split -l 1 -d --additional-suffix .c - part
    printf '#include <stdio.h>\nint main(void) { return puts("hello") < 0; }\n' >main.c
    echo "CFLAGS = -MD -nostdinc -I $(gcc -print-file-name=include) -I include/$(
      gcc -print-multiarch) -I include
main: $(echo ./*.c | sed 's/\.c/.o/g')" >Makefile
    tar -czf ../local/source.tar.gz ./*
  )
  rm -r ../source
  options user writable
  # shellcheck disable=SC2016 # The client expands it.
  echo 'cd "$(mktemp -d ../home/XXXXXX)"; tar -xf $LOCAL/source.tar.gz; make -s; ./main;' \
    'cat *.o | cksum'
}

# give_to_user [OPTION...]: makes the tree the user's own, on a writable export.
give_to_user() {
  chown -hR "$workload_user:$workload_user" . || die 'Only root can prepare this workload.'
  chmod -R go= .
  options user private writable fresh "$@"
}

workload_mpi_io() {
  need_packages gcc mpich libmpich-dev
  mkdir ../local
  mpicc.mpich -x c -o ../local/sum - >&2 <<'END'
#include <mpi.h>
#include <stdio.h>
int main(int count, char **words) {
  static unsigned char bytes[64 << 10];
  unsigned long sum = 0;
  MPI_File file;
  MPI_Init(&count, &words);
  if (MPI_File_open(MPI_COMM_SELF, words[1], MPI_MODE_RDONLY, MPI_INFO_NULL, &file)) return 1;
  for (long offset = 0; offset < 16 << 20; offset += sizeof bytes) {
    if (MPI_File_read_at(file, offset, bytes, sizeof bytes, MPI_BYTE, MPI_STATUS_IGNORE)) return 1;
    for (size_t i = 0; i < sizeof bytes; i++) sum = sum * 31 + bytes[i];
  }
  printf("%lu\n", sum);
  return MPI_File_close(&file) || MPI_Finalize();
}
END
  head -c 16M /dev/urandom >data
  give_to_user
  echo 'UCX_TLS=self UCX_LOG_FILE=stderr $LOCAL/sum data'
}

# sqlite_queries URI: prints a command that scans a table of 16 MiB in 20 queries.
sqlite_queries() {
  need_packages python3
  /usr/bin/python3 -c "import os, sqlite3
with sqlite3.connect('data.db') as db:
  db.execute('create table t(id integer primary key, x)')
  db.executemany('insert into t values(?, ?)', ((n, os.urandom(1000)) for n in range(16000)))"
  give_to_user
  echo "/usr/bin/python3 -c \"import sqlite3
db = sqlite3.connect('$1', uri=True)
for n in range(0, 16000, 800):
  print(*db.execute('select max(hex(substr(x, 1, 8))) from t where id between ? and ?',
    (n, n + 799)))\""
}

workload_sqlite_ro() { sqlite_queries 'file:data.db?mode=ro'; }

workload_sqlite() { sqlite_queries file:data.db; }

workload_hdf5_one() {
  hdf5_files 1 $((2 << 20)) 1
  give_to_user
}

workload_memmap() {
  need_packages python3 python3-pip
  /usr/bin/python3 -m pip install --quiet --root-user-action ignore --only-binary :all: \
    --target ../local numpy==2.2.6 >&2
  head -c 16M /dev/urandom >data
  give_to_user
  echo "PYTHONPATH=\$LOCAL /usr/bin/python3 -B -c \"import numpy; print(numpy.memmap('data').sum())\""
}

# The job only reads, while a notebook on the first node has the file mapped in the default mode.
workload_notebook() {
  workload_memmap | sed "s/'data'/&, mode='r'/"
  cat >../companion <<'END'
PYTHONPATH=$LOCAL /usr/bin/python3 -B -c "import numpy, os, time
data = numpy.memmap('data'); data[0]; open('/tmp/ready', 'w')
while os.path.exists('/tmp/ready'): time.sleep(0.1)"
END
}

workload_touched() {
  copy_python
  give_to_user touched
}

# Every run mounts and unmounts, which a real node does only once.
workload_mount_only() {
  give_to_user
  echo true
}

# logging_job DIRECTORY: prints a command that reads 340 small files. Like Slurm, it first creates a
# new output file in the directory.
logging_job() {
  mkdir logs
  head -c $((340 * 16))K /dev/urandom | split -b 16K -d -a 3 - input
  give_to_user
  echo "sum=\$(mktemp); { date; cat \$(seq -f input%03g 0 339) | cksum | tee \$sum; }" \
    ">$1/slurm-\$(date +%s%N).out; cat \$sum"
}

workload_log_beside() { logging_job .; }

workload_log_below() { logging_job logs; }

workload_log_local() { logging_job /tmp; }

# python_job REDIRECTION: prints a command in which Python imports 40 modules from its working
# directory, reads 300 files there, and prints a flushed line for each. Python lists the directory.
python_job() {
  need_packages python3
  mkdir logs ../local
  date >old.out
  head -c $((300 * 32))K /dev/urandom | split -b 32K -d -a 3 - input
  local number
  for number in $(seq 0 39); do echo "value = $number" >"module$number.py"; done
  cat >../local/job.py <<'END'
import os, zlib
total = sum(__import__(f"module{n}").value for n in range(40))
for n in range(300):
    total = zlib.crc32(open(f"input{n:03}", "rb").read(), total)
    print(n, total, flush=True)
os.write(3, b"%d\n" % total)
END
  /usr/bin/python3 -m compileall -q module*.py
  give_to_user
  echo "/usr/bin/python3 - <\$LOCAL/job.py 3>&1 $1"
}

workload_script_beside() { python_job '>slurm-$(date +%s%N).out'; }

workload_script_below() { python_job '>logs/slurm-$(date +%s%N).out'; }

workload_script_append() { python_job '>>old.out'; }

# Only the cache is on the export.
workload_ccache() {
  need_packages ccache gcc
  mkdir ../local
  local number
  for number in $(seq 30); do
    { echo "int values$number[] = {"; od -An -N 32K -td4 -w4 /dev/urandom | sed 's/$/,/'; echo '};'; } \
      >"../local/$number.c"
  done
  local command='export CCACHE_DIR=$PWD CCACHE_TEMPDIR=/tmp; out=$(mktemp); cd $LOCAL
for file in *.c; do ccache gcc -c -o $out $file; cksum <$out; done | cksum'
  env -i PATH=/usr/bin:/bin LOCAL=../local sh -ec "$command" >/dev/null
  give_to_user
  echo "$command"
}

# safetensors maps the file and copies each tensor.
workload_model() {
  need_packages python3 python3-venv
  /usr/bin/python3 -m venv ../tools >&2
  ../tools/bin/pip install --quiet --only-binary :all: huggingface_hub==2.8.0 >&2
  ../tools/bin/pip install --quiet --only-binary :all: --target ../local numpy==2.2.6 \
    safetensors==0.8.0 >&2
  ../tools/bin/hf download sentence-transformers/all-MiniLM-L6-v2 model.safetensors \
    --local-dir . >&2
  options user
  echo "PYTHONPATH=\$LOCAL /usr/bin/python3 -B -c \"import safetensors.numpy, zlib
print(sum(zlib.crc32(x) for x in safetensors.numpy.load_file('model.safetensors').values()))\""
}

# Prints the beginning of a command that gives each of its runs the next number in $run.
number_runs() {
  # shellcheck disable=SC2016 # The client expands it.
  echo 'run=0; until mkdir ../home/$run 2>/dev/null; do run=$((run + 1)); done'
}

# In each epoch, each of four nodes reads a random quarter of 1,000 images of 40 to 200 KB.
workload_images() {
  need_packages python3
  /usr/bin/python3 -c "import os, random
random.seed(1)
for n in range(1000):
  os.makedirs(f'{n // 200}', exist_ok=True)
  open(f'{n // 200}/{n}.jpg', 'wb').write(random.randbytes(random.randrange(40000, 200000)))"
  options user writable epochs
  number_runs
  echo "/usr/bin/python3 -Sc \"import glob, random
paths = sorted(glob.glob('*/*.jpg'))
random.Random(\$run // 4).shuffle(paths)
print(sum(len(open(path, 'rb').read()) >= 40000 for path in paths[\$run % 4::4]))\""
}

# Each of four nodes reads an input of its own once, and writes a result.
workload_unshared() {
  head -c 128M /dev/urandom | split -b 4M -d - input
  options user writable
  number_runs
  # shellcheck disable=SC2016 # The client expands it.
  echo 'cat $(seq -f input%02g $((run % 4)) 4 31) | tail -c 8M >../home/$run/result' \
    '&& sync ../home/$run/result && stat -c %s ../home/$run/result'
}

# The files of `Tools/bench jobs`. Only the imports read the same files or the same blocks.
workload_everyday() {
  need_packages git make
  need_workloads python compiler
  mkdir ../local headers heads passes source
  cp -a ../../python/tree python
  cp ../../python/command ../local/import
  cp -a ../../compiler/tree compiler
  sed 's/ -S / -E /' ../../compiler/command >../local/compile
  head -c 64M <(find /usr/lib -type f -name '*.so*' -readable | sort | xargs cat 2>/dev/null) >large
  head -c 64M /dev/urandom >>large
  cp large ../local
  head -c 4K /dev/urandom >small
  head -c $((300 * 4))K /dev/urandom | split -b 4K -d -a 3 - passes/
  head -c 128M /dev/urandom >faults
  head -c 128M /dev/urandom >preads
  head -c 128M /dev/urandom | split -b 4M -d - heads/
  (cd headers; copy_headers)
  cp -a headers/include/{net*,linux/netfilter*} source
  tar -C source -cf ../local/source.tar .
  printf '[safe]\ndirectory = *\n' >../local/gitconfig
  env -i PATH=/usr/bin:/bin GIT_DIR=source.git sh -ec 'git init -q --bare -b main
    export GIT_WORK_TREE=source; git add .
    git -c user.name=User -c user.email=user@example.org commit -qm Import; git gc -q' >&2
  options user private writable fresh
  echo 'exec bash $LOCAL/run-job.sh "$@"'
}

# need_jobs: prepares `Tools/bench jobs`.
need_jobs() {
  need_workloads everyday
  install -m 644 "$repository/Tools/lib/run-job.sh" "$P2PNFS_WORKLOADS/everyday/local/"
}

# need_models NAME...: prepares `Tools/bench model`. It installs the loader and its packages, and
# downloads the models that are missing into a Hugging Face cache.
need_models() {
  local folder=$P2PNFS_WORKLOADS/models name
  need_packages python3 python3-venv
  if [ ! -e "$folder/loader/runai_model_streamer" ]; then
    say "Installing PyTorch and the model loaders"
    local install=("$folder/tools/bin/pip" install --quiet --only-binary :all:)
    /usr/bin/python3 -m venv "$folder/tools"
    "${install[@]}" huggingface_hub==2.8.0 >&2
    "${install[@]}" --upgrade --target "$folder/loader" torch==2.13.0 numpy==2.2.6 \
      safetensors==0.8.0 fastsafetensors==0.5.0 runai-model-streamer==0.18.0 >&2
  fi
  cp "$repository/Tools/lib/load-model.py" "$folder/loader/"
  for name in "$@"; do
    ! compgen -G "$folder/hub/models--${name/\//--}/snapshots/*/model.safetensors" >/dev/null ||
      continue
    say "Downloading $name"
    (umask 022; "$folder/tools/bin/hf" download "$name" model.safetensors \
      --cache-dir "$folder/hub" >&2) || die "Cannot download $name."
  done
}

# need_dataset: installs the programs of 'Tools/bench dataset'.
need_dataset() {
  local folder=$P2PNFS_WORKLOADS/dataset
  need_packages python3 python3-venv python3-pil python3-torch
  if [ ! -e "$folder/loader/arrow/pyarrow" ]; then
    say "Installing pyarrow"
    /usr/bin/python3 -m venv "$folder/tools"
    "$folder/tools/bin/pip" install --quiet --only-binary :all: --target "$folder/loader/arrow" \
      pyarrow==27.0.0 numpy==2.2.6 safetensors==0.8.0 >&2
  fi
  cp "$repository/Tools/lib/read-dataset.py" "$folder/loader/"
}
