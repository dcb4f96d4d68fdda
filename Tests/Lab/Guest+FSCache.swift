extension Guest {
  /// Starts a cache on a new ext4 disk, for mounts with the option `fsc`. The guest needs the whole
  /// userland and the modules `loop` and `cachefiles`.
  /// - Throws: ``LabError`` if a command fails.
  public func startFSCache() async throws {
    try await check(
      """
      set -e
      mkfs.ext4 -q -E lazy_itable_init,lazy_journal_init,nodiscard /run/lab/cache.disk 32G
      mkdir /mnt/cache
      busybox mount -t ext4 -o loop,noinit_itable /run/lab/cache.disk /mnt/cache
      echo dir /mnt/cache > /tmp/cache.conf
      cachefilesd -s -f /tmp/cache.conf
      """)
  }

  /// Checks that a mount has used the cache. Linux silently ignores `fsc` if that does not work.
  /// - Throws: ``LabError`` if the cache is empty.
  public func checkFSCache() async throws {
    try await check("ls /mnt/cache/cache | grep .")
  }
}
