# Builds the workloads of `Tools/bench import`. Needs common.sh.
#
# A workload is a folder with the directory to export (tree) and a shell command that runs in that
# directory (command). Each is built once; remove its folder to build it again.

export P2PNFS_WORKLOADS=$repository/.build-import

# need_workloads NAME...: builds the workloads that are missing.
need_workloads() {
  local name folder
  for name in "$@"; do
    folder=$P2PNFS_WORKLOADS/$name
    [ ! -s "$folder/command" ] || continue
    say "Preparing the workload $name"
    rm -rf "$folder"
    mkdir -p "$folder/tree"
    (cd "$folder/tree"; "workload_$name" >../command.new)
    chmod -R a+rX "$folder"
    mv "$folder/command.new" "$folder/command"
  done
}

# Each function fills the current directory and prints the command.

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

# need_models NAME...: prepares `Tools/bench model`. It installs the loader and its packages, and
# downloads the models that are missing into a Hugging Face cache.
need_models() {
  local folder=$P2PNFS_WORKLOADS/models name
  need_packages python3 python3-venv
  if [ ! -e "$folder/loader/load-model.py" ]; then
    say "Installing safetensors"
    local install=("$folder/tools/bin/pip" install --quiet --only-binary :all:)
    /usr/bin/python3 -m venv "$folder/tools"
    "${install[@]}" huggingface_hub==2.8.0 >&2
    "${install[@]}" --upgrade --target "$folder/loader" safetensors==0.8.0 numpy==2.2.6 \
      ml_dtypes==0.7.0 >&2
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
