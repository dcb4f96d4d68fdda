import Foundation
import InProcessCluster
import TestHistory
import TestSupport
import Testing

/// Compares peers' mounts with plain NFS while a random tree changes. See `TestLength.seeds` for
/// other histories.
@Suite(.serialized) struct DifferentialTests {
  // Each variant is a test, so that Tools/test can give it a process of its own.
  @Test("every result through a peer's read-only mount is one that the MDS could have given")
  func readOnly() async throws { try await history(.readOnly) }

  @Test("every result through a peer's writable mount is one that the MDS could have given")
  func writable() async throws { try await history(.writable) }

  @Test("every result through a peer with tiny tables is one that the MDS could have given")
  func tinyTables() async throws { try await history(.tinyTables) }

  private func history(_ variant: MountHistory.Variant) async throws {
    for (name, value) in variant.environment { setenv(name, value, 1) }
    defer { for name in variant.environment.keys { unsetenv(name) } }
    let isPrivate = variant.isPrivate
    var configuration = InProcessCluster.Configuration(peerCount: 3)
    // A writer may have to wait for this lease, and a client waits for a minute.
    configuration.mds = "lease_seconds: 45"
    let options =
      isPrivate ? "access: rw, serve: {metadata: true, private: true}" : "serve: {metadata: true}"
    configuration.exports = [
      ("rw", "tree", "access: rw"), ("env", "tree", options),
      ("mirror-rw", "mirror", "access: rw"),
      ("mirror", "mirror", isPrivate ? "access: rw" : "access: ro"),
    ]
    let episodeCount = variant == .tinyTables ? scaled(12, full: 24) : scaled(24, full: 48)
    for seed in TestLength.seeds {
      let failure = try await HistoryRun.failure(
        seed: seed, episodeCount: TestLength.isLong ? 48 : episodeCount, isPrivate: isPrivate
      ) { run in
        try await InProcessCluster.with(configuration) {
          await run(try TestBed($0, variant: variant))
        }
      }
      if let failure { Issue.record("\(failure)") }
    }
  }

  private final class TestBed: HistoryTestBed {
    let cluster: InProcessCluster
    let paths: (tree: String, mirror: String)
    let clients: [(tested: any HistoryClient, twin: any HistoryClient)]
    let variant: MountHistory.Variant
    let reference: any HistoryClient
    private let mounts: [RawMount]
    /// The files that a stopped MDS has left open in this process: inode numbers by descriptor.
    private var abandoned: [String: UInt] = [:]

    init(_ cluster: InProcessCluster, variant: MountHistory.Variant) throws {
      self.variant = variant
      let (peers, mds) = (cluster.peers, cluster.mds)
      let mounts = try [
        (peers[0], "env"), (mds, "mirror"), (peers[1], "env"), (mds, "mirror"),
        variant.isPrivate ? (peers[1], "env") : (mds, "rw"),
        (mds, "mirror-rw"), (mds, ".direct/env"),
      ].enumerated().map {
        try RawMount($1.1, from: $1.0, in: cluster, writes: $0 / 2 == MountHistory.writer)
      }
      self.cluster = cluster
      self.mounts = mounts
      reference = mounts[6]
      clients = [0, 2, 4].map { (mounts[$0], mounts[$0 + 1]) }
      paths = (cluster.directory.path + "/tree", cluster.directory.path + "/mirror")
    }

    func newcomer() throws -> any HistoryClient {
      try RawMount("env", from: cluster.peers[2], in: cluster)
    }

    func forwardedCalls(of node: Int) throws -> Int {
      try cluster.peers[node].counter("mount_forwarded_calls")
    }

    func descriptors() throws -> [String] {
      try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")
        .map { "/proc/self/fd/" + $0 }.filter { abandoned[$0] != inode(of: $0) }
    }

    private func inode(of path: String) -> UInt {
      var status = stat()
      stat(path, &status)
      return status.st_ino
    }

    /// Releases the locks and leases of a stopped MDS, as the end of its process would.
    private func releaseLocks() throws {
      let (setOpenFileLock, setLease): (Int32, Int32) = (37, 1024)
      for name in try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd") {
        let path = try? FileManager.default.destinationOfSymbolicLink(
          atPath: "/proc/self/fd/" + name)
        guard let descriptor = Int32(name), let path,
          path.hasPrefix(paths.tree) || path.hasPrefix(paths.mirror)
        else { continue }
        var whole = flock(l_type: Int16(F_UNLCK), l_whence: 0, l_start: 0, l_len: 0, l_pid: 0)
        _ = (fcntl(descriptor, setOpenFileLock, &whole), fcntl(descriptor, setLease, F_UNLCK))
      }
    }

    func inject(_ fault: MountHistory.Fault) throws {
      switch fault {
      case .restartPeer(let node): try cluster.peers[node].restart()
      // Only a daemon's process reloads.
      case .reload: break
      case .restartMDS:
        try cluster.mds.stop()
        try releaseLocks()
        for path in try descriptors() { abandoned[path] = inode(of: path) }
        try cluster.mds.start()
        for mount in mounts { try mount.recover() }
      case .pauseMDS(let time):
        for link in cluster.links { link.interrupt(for: time, breaksConnections: false) }
      case .pausePeer(let node, let time):
        cluster.links[node].interrupt(for: time, breaksConnections: false)
      case .partition(let node, let time):
        cluster.links[node].interrupt(for: time, breaksConnections: true)
      }
    }
  }
}
