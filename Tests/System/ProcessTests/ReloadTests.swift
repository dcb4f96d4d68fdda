import Foundation
import Lab
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  /// Changes the exports of a running MDS.
  @Suite("Exports and SIGHUP", .timeLimit(.minutes(1)))
  struct ReloadTests {
    /// Makes the MDS reload with these exports.
    /// - Parameter text: the log text to wait for.
    private func reload(
      _ cluster: Cluster, _ exports: Export..., until text: String = "configuration reloaded"
    ) async throws {
      let mds = try cluster.mds.daemon
      let count = mds.logCount(text)
      try cluster.mds.reload { $0.exports = exports }
      try await eventually("the MDS logs: \(text)") { mds.logCount(text) > count }
    }

    /// Reads a file and returns its content or the name of the error.
    private func read(
      _ file: (handle: NfsFh4, stateid: Stateid4), _ cluster: Cluster
    ) async throws -> String {
      try await cluster.stranger.inside { [handle = file.handle, stateid = file.stateid] in
        // Use the same client identity each time, on a new connection.
        let client = try RawClient(to: cluster.mdsNode.address, owner: "client")
        do {
          return String(decoding: try client.read(handle, stateid), as: UTF8.self)
        } catch CompoundError.status(let status, _) {
          return "\(status)"
        }
      }
    }

    @Test("a peer evicts files that a reload forbids it to cache, by address, name or export")
    func caches() async throws {
      let (cluster, _, peer) = try await Cluster.start()
      let forbidding = [
        "serve.peers: [192.0.2.1/32]", "serve.exclude: [large]", "pseudo: /elsewhere",
      ]
      for rule in forbidding {
        try await cluster.stranger.inside { try PeerReader(cluster).readWhole() }
        let count = { try await peer.peerDetail().cache.blocks }
        try await eventually("the file is on disk") { try await count() == 16 }
        try await reload(cluster, Export(path: cluster.exportPath, pseudo: "/", overrides: [rule]))
        try await eventually("the file is evicted after \(rule)") { try await count() == 0 }
        try await reload(cluster, Export(path: cluster.exportPath, pseudo: "/"))
      }
    }

    @Test("a peer evicts files that were removed before any caching rules existed")
    func removed() async throws {
      let (cluster, _, peer) = try await Cluster.start()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "reader").readWhole() }
      let count = { try await peer.peerDetail().cache.blocks }
      try await eventually("the file is on disk") { try await count() == 16 }
      try FileManager.default.removeItem(atPath: cluster.exportPath + "/large")
      let rule = "serve.exclude: [large]"
      try await reload(cluster, Export(path: cluster.exportPath, pseudo: "/", overrides: [rule]))
      try await eventually("the file is evicted") { try await count() == 0 }
    }

    @Test("exports can be added, removed and changed while a client has their files open")
    func exports() async throws {
      let cluster = try await Cluster.create()
      var one = Export(path: cluster.exportPath, pseudo: "/one")
      let two = Export(path: cluster.exportPath + "/dir", pseudo: "/two")
      let mds = try await cluster.mds.start { $0.exports = [one, two] }
      let files = try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "client")
        return [try client.open("one/small"), try client.open("two/7")]
      }

      try await reload(cluster, one)
      #expect(try await read(files[0], cluster) == "small")
      #expect(try await read(files[1], cluster) == "NFS4ERR_STALE")

      // A missing directory is logged, and affects no other export.
      let missing = Export(path: "/nowhere", pseudo: "/three")
      try await reload(cluster, one, missing)
      #expect(mds.logTail.contains("/nowhere: does not exist"))
      #expect(try await read(files[0], cluster) == "small")

      // A mistake in another entry, or in another key, does not keep the wider rules in force.
      one.clients = ["192.0.2.1"]
      var wrong = two
      wrong.clients = ["192.0.2.0/244"]
      try await reload(cluster, one, wrong, until: "cannot reload")
      #expect(try await read(files[0], cluster) == "NFS4ERR_ACCESS")

      try await reload(cluster, one, two, missing)
      #expect(try await read(files[0], cluster) == "NFS4ERR_ACCESS")
      // Removing the export revoked the open, but the file can be opened again.
      #expect(try await read(files[1], cluster) == "NFS4ERR_BAD_STATEID")
      #expect(try await read((files[1].handle, .anonymous), cluster) == "7")
      #expect(mds.isRunning)
    }
  }
}
