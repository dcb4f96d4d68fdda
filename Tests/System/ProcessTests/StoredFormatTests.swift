import AdminAPI
import ClusterRPC
import Foundation
import Lab
import LabTraits
import NIOCore
import NodeIdentity
import Support
import Testing

extension ProcessTests {
  /// Samples/format-1.txt has what an MDS and a peer stored in the first versioned format, as one
  /// path and its contents in base64 per line. Its keys protect nothing. Never change a line.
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

    @Test("a leader reads the policy and the connections of the first format", .needs("etcd"))
    func failoverDocuments() async throws {
      let documents = [
        "policy.json": #"{"fanout_cost": 7, "hedge_after": "450ms"}"#,
        "connections.json": #"{"192.0.2.1:2049": ["192.0.2.2:700", "[2001:db8::2]:701"]}"#,
      ]
      let cluster = try await Cluster.create()
      let etcd = try await cluster.prepareFailover().etcd
      for (name, text) in documents {
        // The head of a document without chunks begins with its version and a length of zero.
        try await cluster.stranger.run([
          "sh", "-c", #"{ head -c 16 /dev/zero; printf %s "$0"; } | etcdctl "$@""#, text,
          "--endpoints=\(etcd.endpoints[0])", "--cacert=\(etcd.caFile)", "--cert=\(etcd.certFile)",
          "--key=\(etcd.keyFile)", "put", "/p2pnfs/test/state/" + name,
        ])
      }
      let mds = try await cluster.mds.start()
      try await waitUntil("the leader has loaded the connections") {
        let metrics = (try? await mds.text("/metrics")) ?? ""
        return metrics.contains(#"table="inherited_connections"} 2"#)
      }
      let status = try await cluster.mds.command("status")
      #expect(status.contains("hedge_after 450ms"), "\(status)")
    }

    @Test("a peer's identity and the cluster's CA keep their format")
    func identity() throws {
      let files = try Self.samples(in: "keys").mapValues { String(decoding: $0, as: UTF8.self) }
      let directory = FileManager.default.temporaryDirectory.path + "/identity-\(UUID())"
      try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: false)
      defer { try? FileManager.default.removeItem(atPath: directory) }
      let path = directory + "/identity"
      try files["identity"]?.write(toFile: path, atomically: false, encoding: .utf8)

      let file = try #require(try IdentityFile(cacheDirectory: directory))
      let authority = try CertificateAuthority(pem: files["ca.pem"] ?? "", source: "sample")
      let member = try #require(file.issued?.certificate.member)
      #expect(file.machine == "0123456789abcdef" && file.excluded == [MemberID(42)])
      #expect(file.issued?.ca.der == authority.certificate.der)
      #expect(member.role == .peer && member.name == "sample")
      #expect(member.id.description == "bab1967fe1b0f99e")
      #expect(member.id == MemberID(keyDigest: file.key.digest))
      try file.write(cacheDirectory: directory)
      // Version 0.1.0 ignores this word.
      let written = try String(contentsOfFile: path, encoding: .utf8)
      #expect(written.replacing(" joined\n", with: "\n") == files["identity"])
    }

    @Test("a report and its reply need no keys beyond those of protocol 9")
    func report() throws {
      let report = """
        {"name": "a", "version": "0.1.0", "protocol_version": 9, "address": "192.0.2.1:2049",
         "admin": "", "boot": 1, "uptime_seconds": 2, "state": "serving", "clients": 3,
         "problems": [{"kind": "k", "summary": "s", "remedy": "r", "subject": "a", "detail": ""}],
         "counts": {"reads": 4, "bytes_by_source": {"ram": 5}, "refused": 0, "sent_bytes": 6,
                    "downloaded_bytes": {}, "fetched_bytes": 7, "corruption_reports": 0},
         "cache": {"blocks": 1, "bytes": 2, "quota_bytes": 3, "pinned_bytes": 0},
         "latencies": {}, "files": [{"handle": "02", "bytes": 5}], "events": [], "jobs": []}
        """
      let reply = #"{"interval_seconds": 2, "jobs": [], "protocol_version": 9}"#
      #expect(try PeerReport(json: Array(report.utf8)).protocolVersion == 9)
      #expect(try ReportReply(json: Array(reply.utf8)).protocolVersion == 9)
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
