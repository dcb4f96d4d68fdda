import Foundation
import Lab
import NFSv4
import RawNFS
import Testing

extension ServiceTests {
  /// Changes the exports of a running MDS.
  @Suite("Exports and SIGHUP", .timeLimit(.minutes(1)))
  struct ReloadTests {
    private let anyone = "clients: [0.0.0.0/0, '::/0']"

    /// Writes a new configuration and makes the MDS reload it.
    /// - Parameter word: the log text to wait for.
    private func reload(
      _ mds: Daemon, _ exports: String, _ cluster: Cluster, until word: String
    ) async throws {
      let path = cluster.directory + "/mds.yml"
      let before = (try? String(contentsOfFile: mds.logPath, encoding: .utf8)) ?? ""
      let gossip = "gossip: {key_file: \(cluster.keyPath)}\n"
      try cluster.write(configuration(exports, cluster) + gossip, to: path)
      mds.reload()
      for _ in 0..<200_000 {
        let log = (try? String(contentsOfFile: mds.logPath, encoding: .utf8)) ?? ""
        if log.dropFirst(before.count).contains(word) { return }
        await Task.yield()
      }
      Issue.record("the daemon did not log: \(word)")
    }

    private func configuration(_ exports: String, _ cluster: Cluster) -> String {
      """
      role: mds
      listen: 0.0.0.0:2049
      state_dir: \(cluster.directory)/state
      exports: [\(exports)]
      admin: {listen: 127.0.0.1:9701}

      """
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

    private struct PeerStatus: Decodable {
      struct Detail: Decodable {
        struct Cache: Decodable { var blocks: Int }
        var cache: Cache
      }
      var detail: Detail
    }

    @Test("a peer evicts files that a reload forbids it to cache, by address, name or export")
    func caches() async throws {
      let cluster = try await Cluster.create()
      let all = "{\(anyone), path: \(cluster.exportPath), pseudo: /}"
      let mds = try await Daemon.start(
        "mds", on: cluster.mdsNode,
        configuration: configuration(all, cluster) + "gossip: {key_file: \(cluster.keyPath)}\n")
      let peer = try await cluster.startPeer()
      let forbidding = [
        "{\(anyone), path: \(cluster.exportPath), pseudo: /, serve: {peers: [192.0.2.1/32]}}",
        "{\(anyone), path: \(cluster.exportPath), pseudo: /, serve: {exclude: [large]}}",
        "{\(anyone), path: \(cluster.exportPath), pseudo: /elsewhere}",
      ]
      for (number, exports) in forbidding.enumerated() {
        try await cluster.stranger.inside {
          try PeerReader(cluster, owner: "reader\(number)").readWhole()
        }
        let count = { try await peer.status(as: PeerStatus.self).detail.cache.blocks }
        try await eventually("the file is on disk") { try await count() == 16 }
        try await reload(mds, exports, cluster, until: "configuration reloaded")
        try await eventually("the file is evicted after \(exports)") { try await count() == 0 }
        try await reload(mds, all, cluster, until: "configuration reloaded")
      }
      await cluster.close()
    }

    @Test("a peer evicts files that were removed before any caching rules existed")
    func removed() async throws {
      let cluster = try await Cluster.create()
      let all = "{\(anyone), path: \(cluster.exportPath), pseudo: /}"
      let mds = try await Daemon.start(
        "mds", on: cluster.mdsNode,
        configuration: configuration(all, cluster) + "gossip: {key_file: \(cluster.keyPath)}\n")
      let peer = try await cluster.startPeer()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "reader").readWhole() }
      let count = { try await peer.status(as: PeerStatus.self).detail.cache.blocks }
      try await eventually("the file is on disk") { try await count() == 16 }
      try FileManager.default.removeItem(atPath: cluster.exportPath + "/large")
      let ruled = "{\(anyone), path: \(cluster.exportPath), pseudo: /, serve: {exclude: [large]}}"
      try await reload(mds, ruled, cluster, until: "configuration reloaded")
      try await eventually("the file is evicted") { try await count() == 0 }
      await cluster.close()
    }

    @Test("exports can be added, removed and changed while a client has their files open")
    func exports() async throws {
      let cluster = try await Cluster.create()
      let one = "{\(anyone), path: \(cluster.exportPath), pseudo: /one}"
      let two = "{\(anyone), path: \(cluster.exportPath)/dir, pseudo: /two}"
      let mds = try await Daemon.start(
        "mds", on: cluster.mdsNode, configuration: configuration(one + ", " + two, cluster))
      let files = try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "client")
        return [try client.open("one/small"), try client.open("two/7")]
      }

      try await reload(mds, one, cluster, until: "configuration reloaded")
      #expect(try await read(files[0], cluster) == "small")
      #expect(try await read(files[1], cluster) == "NFS4ERR_STALE")

      // An invalid configuration is logged and changes nothing.
      try await reload(
        mds, "{\(anyone), path: /nowhere, pseudo: /one}", cluster, until: "does not exist")
      #expect(try await read(files[0], cluster) == "small")

      let shut = "{path: \(cluster.exportPath), pseudo: /one, clients: 192.0.2.1}"
      try await reload(mds, shut + ", " + two, cluster, until: "configuration reloaded")
      #expect(try await read(files[0], cluster) == "NFS4ERR_ACCESS")
      // Removing the export revoked the open, but the file can be opened again.
      #expect(try await read(files[1], cluster) == "NFS4ERR_BAD_STATEID")
      #expect(try await read((files[1].handle, .anonymous), cluster) == "7")
      #expect(mds.isRunning)
      await cluster.close()
    }
  }
}
