# shellcheck shell=bash
# Programs from conda-forge that Debian lacks. Source common.sh first.

# need_conda NAME=VERSION...: installs the missing packages in .build-conda and adds their programs
# to PATH. It uses micromamba if that is installed, and otherwise the Python library py-rattler.
need_conda() {
  local cache=${repository:?}/.build-conda package prefix
  mkdir -p "$cache"
  for package in "$@"; do
    prefix=$cache/${package/=/-}
    [ -e "$prefix/installed" ] || (
      flock 9
      [ ! -e "$prefix/installed" ] || exit 0
      say "Installing $package"
      rm -rf "$prefix"
      conda_install "$cache" "$prefix" "${package/=/==}" >&2 && touch "$prefix/installed"
    ) 9>"$cache/lock" || die "Could not install $package from conda-forge."
    PATH=$prefix/bin:$PATH
  done
}

# conda_install CACHE PREFIX SPECIFICATION: creates an environment with one package.
conda_install() {
  if command -v micromamba >/dev/null; then
    micromamba create --quiet --yes --root-prefix "$1/micromamba" --prefix "$2" \
      --override-channels --channel conda-forge "$3"
    return
  fi
  need_packages python3 python3-venv
  [ -x "$1/rattler/bin/pip" ] || /usr/bin/python3 -m venv "$1/rattler" || return
  "$1/rattler/bin/pip" install --quiet --only-binary :all: py-rattler==0.28.0 || return
  RATTLER_CACHE_DIR=$1/rattler/cache "$1/rattler/bin/python" - "$2" "$3" <<'PYTHON'
import asyncio, sys, rattler

async def main(prefix, package):
    records = await rattler.solve(
        ["conda-forge"], [package], virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install(records, prefix, show_progress=False)

asyncio.run(main(*sys.argv[1:]))
PYTHON
}
