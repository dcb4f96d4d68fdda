# Prepares the server that `Tools/bench compare` compares p2pnfs with, in .build-compare. Needs
# common.sh and kernel.sh.

# need_ganesha: extracts nfs-ganesha from Debian unstable and points P2PNFS_GANESHA at its root.
# Nothing is installed. If the download fails, the benchmark runs without nfs-ganesha.
need_ganesha() {
  local root=$repository/.build-compare/ganesha plugin
  local program=$root/usr/bin/ganesha.nfsd
  if ! "$program" -v &>/dev/null; then
    (fetch_program sid "$root" usr/bin/ganesha.nfsd nfs-ganesha nfs-ganesha-vfs) || return 0
    plugin=$(find "$root" -name libfsalvfs.so -print -quit)
    ln -s "${plugin%/*}" "$root/plugins"
    # A library's own search path would hide the program's, and load this machine's libraries.
    find "$root/usr/lib/ganesha" "$root/plugins/" -type f -name '*.so*' \
      -exec patchelf --remove-rpath {} +
    patchelf --force-rpath --add-rpath "$root/usr/lib/ganesha" "$program"
  fi
  say "$("$program" -v | grep -o 'NFS-Ganesha Release.*')"
  export P2PNFS_GANESHA=$root
}
