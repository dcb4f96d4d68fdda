import Foundation
import Lab
import Testing

extension SharedCluster {
  /// Mounts a tmpfs, two overlays and a thin volume below the export, for the MDS alone.
  fileprivate static func withFileSystems(mountsPeers: Bool) -> Self {
    let script = """
      set -e
      mkdir -p "$0.parts"; cd "$0.parts"; mkdir pool layers "$0/tmpfs" "$0/thin"
      mount -t tmpfs -o mode=755 none "$0/tmpfs"
      mount -t tmpfs -o size=16m none pool
      for image in layers.image pool/image; do
        truncate -s 64M $image; mkfs.ext4 -q -O ^has_journal $image
      done
      mount -o loop layers.image layers
      mount -o loop pool/image "$0/thin"
      overlay() {
        mkdir -p $1/l $1/u $1/w $2
        mount -t overlay -o lowerdir=$1/l,upperdir=$1/u,workdir=$1/w none $2
      }
      overlay $PWD/layers "$0/overlay"
      overlay $PWD/pool "$0/unshared"
      exec "$@"
      """
    return SharedCluster(
      fileCount: 20, byteCount: 100_000, isWritable: true, squash: .none, mountsPeers: mountsPeers,
      prepare: { $0.mds.prefix = ["unshare", "--mount", "sh", "-c", script, $0.exportPath] })
  }
}

extension StockClients {
  /// Files change on the server in ways that a client's calls do not reveal.
  @Suite(
    "Silent changes", .serialized, .timeLimit(.minutes(4)),
    .enabled(if: Prerequisites.hasOtherUsers, "only root can mount a loop device"))
  struct SilentChangeTests {
    private static let files = "tmpfs/f overlay/f thin/f"

    /// Changes one page of each mapped file after a node has read it, and drops the lost pages.
    private static let writer = """
      import ctypes, os, time
      libc = ctypes.CDLL(None)
      libc.mmap.restype = ctypes.POINTER(ctypes.c_ubyte)
      def mapped(path):
          file = os.open(path, os.O_RDWR)
          page = libc.mmap(None, ctypes.c_size_t(1), 3, 1, file, ctypes.c_long(0))
          os.close(file)
          return page
      page = mapped("overlay/f")
      page[0] ^= 1
      os.mkdir("stored")
      while not os.path.exists("read"): time.sleep(0.1)
      page[1] ^= 1
      mapped("tmpfs/f")[0] ^= 1
      os.posix_fadvise(os.open("thin/f", os.O_RDONLY), 0, 0, os.POSIX_FADV_DONTNEED)
      """

    @Test(
      "with layouts, a node sees mapped stores, lost writes and what was changed under a lock",
      SharedCluster.withFileSystems(mountsPeers: false))
    func layouts() async throws {
      try await changeSilently()
      try await changeUnderLock()
    }

    @Test(
      "on a peer's mount, a node sees mapped stores and lost writes",
      SharedCluster.withFileSystems(mountsPeers: true))
    func peerMounts() async throws { try await changeSilently() }

    private func changeSilently() async throws {
      let cluster = try SharedCluster.get()
      let enter = "cd /proc/\(try cluster.mds.daemon.pid)/root\(cluster.exportPath)"
      let pool = "../$(basename \(cluster.exportPath)).parts/pool"
      try await cluster.onHost(
        """
        \(enter); umask 022
        echo small > unshared/small
        for f in \(Self.files) unshared/f; do head -c 500K /dev/urandom > $f; done
        head -c 1548K /dev/zero >> thin/f; sync -f thin
        fallocate --dig-holes \(pool)/image; cat /dev/zero > \(pool)/filler
        ! dd if=/dev/urandom of=thin/f bs=1M seek=1 count=1 conv=notrunc,fsync && rm \(pool)/filler
        """)
      async let writer = cluster.onHost("\(enter); /usr/bin/python3 -c '\(Self.writer)'")
      try await cluster.onHost("until [ -e stored ]; do sleep 0.1; done")
      let peer = try await cluster.peer(0)
      try await cluster.peer(1)
      let first = try await cluster.client(0)
      try await Task.sleep(for: Cluster.settlingTime)
      let sums = "md5sum " + Self.files
      try await eventually("peers serve the files", within: .seconds(60)) {
        try await first.dropCaches()
        return try await peer.served { _ = try await cluster.seen(sums, by: first, in: ".") }
          >= 2048 << 10 + 1000 << 10
      }
      try await cluster.onHost("mkdir read")
      _ = try await writer
      let expected = try await cluster.onHost("\(enter); \(sums)")
      let second = try await cluster.client(1)
      var seen = ""
      try? await eventually("the changes are seen", within: .seconds(40)) {
        try await second.dropCaches()
        seen = try await cluster.seen(sums, by: second, in: ".")
        return seen == expected
      }
      #expect(seen == expected)
      // Peers are refused these files, so clients must get them from the MDS.
      let refused = "md5sum unshared/*"
      let stored = try await cluster.onHost("\(enter); \(refused)")
      #expect(try await cluster.seen(refused, by: second, in: ".") == stored)
    }

    private func changeUnderLock() async throws {
      let cluster = try SharedCluster.get()
      let guest = try await cluster.client(0)
      try await cluster.onHost("umask 022; for n in 0 1 2 3; do yes old | head -c 2M > l$n; done")
      try await Task.sleep(for: Cluster.settlingTime)
      let before = try await cluster.peer(0).readBytes()
      let reader = try guest.start(
        """
        python3 -c '
        import fcntl, mmap, os
        data = mmap.mmap(-1, 2 << 20)
        for n in range(4):
            file = os.open(f"l{n}", os.O_RDWR | os.O_DIRECT)
            os.preadv(file, [data], 0)
            os.mkfifo(f"/tmp/read{n}")
            open(f"/tmp/read{n}").read()
            fcntl.lockf(file, fcntl.LOCK_SH)
            os.preadv(file, [data], 0)
            print(data[:3].decode())'
        """, in: ".")
      for round in 0..<4 {
        try await guest.wait(for: "/tmp/read\(round)")
        try await cluster.onHost(
          """
          /usr/bin/python3 -c 'import fcntl; f = open("l\(round)", "r+")
          fcntl.lockf(f, fcntl.LOCK_EX); f.write("new"); f.close()'
          """)
        try await guest.check("echo > /tmp/read\(round)")
      }
      #expect(try await reader.check() == "new\nnew\nnew\nnew\n")
      #expect(try await cluster.peer(0).readBytes() > before)
    }
  }
}
