import Foundation
import Lab
import LabTraits
import NIOCore
import Support
import Testing

extension ServiceTests {
  /// Samples/format-1.txt has what an MDS and a peer stored in the first versioned format, as one
  /// path and its contents in base64 per line. Its keys protect nothing. Never change that file.
  @Suite("Stored formats", .timeLimit(.minutes(3)), .needs("sqlite3"))
  struct StoredFormatTests {
    /// Returns the sample files below a directory, by name.
    static func samples(in directory: String) throws -> [String: Data] {
      let path = URL(filePath: #filePath).deletingLastPathComponent().appending(
        path: "Samples/format-1.txt")
      let lines = try String(contentsOf: path, encoding: .utf8).split(separator: "\n")
      let files = lines.filter { $0.hasPrefix(directory + "/") }.map { line in
        let parts = line.dropFirst(directory.count + 1).split(separator: " ")
        return (String(parts[0]), Data(base64Encoded: String(parts[1])) ?? Data())
      }
      return Dictionary(uniqueKeysWithValues: files)
    }

    /// Returns a stopped cluster that has the sample files, and keys of its own.
    private func restored() async throws -> Cluster {
      let (cluster, _, _) = try await Cluster.start()
      try await cluster.expectCleanExit()
      try await cluster.mdsNode.run(["sh", "-c", "rm \(cluster.statePath)/recovery.sqlite*"])
      for (name, directory) in [("state", cluster.statePath), ("cache", cluster.cachePath)] {
        for (file, data) in try Self.samples(in: name) {
          try data.write(to: URL(filePath: directory + "/" + file))
        }
      }
      let database = cluster.statePath + "/recovery.sqlite"
      try await cluster.mdsNode.run([
        "sqlite3", database, ".read \(cluster.statePath)/recovery.sql",
      ])
      return cluster
    }

    @Test("the daemons read the state and the cache of the first format")
    func firstFormat() async throws {
      let cluster = try await restored()
      let mds = try await cluster.mds.start()
      #expect(try await mds.status().counters["clients_to_reclaim"] == 2)
      #expect(try await cluster.mds.command("peers", "identities").contains("sample"))
      #expect(try await cluster.mds.command("jobs").contains("warm"))
      #expect(!mds.log.contains("is corrupt") && !mds.log.contains("state_not_saved"))
      try await cluster.mds.stop()
      let output = try await cluster.peer.run(until: "opened the block cache")
      #expect(output.text.contains("blocks=2 corrupt=0"))
    }

    @Test(
      "a daemon refuses state that is too new, and does not change it",
      arguments: ["format", "recovery.sqlite", "segment"])
    func tooNew(file: String) async throws {
      let cluster = try await restored()
      let directory = file == "segment" ? cluster.cachePath : cluster.statePath
      switch file {
      case "format": try cluster.write("2", to: directory + "/format")
      case "segment":
        var header = ByteBuffer(
          bytes: Array("P2SG".utf8) + [255] + [UInt8](repeating: 0, count: 19))
        header.writeInteger(xxh3Hash64(header, seed: 0))
        try Data(header.readableBytesView).write(
          to: URL(filePath: directory + "/00000000000000ff.segment"))
      default:
        try await cluster.mdsNode.run([
          "sqlite3", directory + "/" + file, "PRAGMA user_version = 99",
        ])
      }
      let digests = [
        "sh", "-c", "cd \(directory); find . -type f ! -name lock | sort | xargs md5sum",
      ]
      let before = try await cluster.mdsNode.run(digests)
      let output = try await file == "segment" ? cluster.peer.run() : cluster.mds.run()
      #expect(output.status != 0 && output.text.contains("a newer version of p2pnfs wrote"))
      #expect(try await cluster.mdsNode.run(digests) == before)
    }
  }
}
