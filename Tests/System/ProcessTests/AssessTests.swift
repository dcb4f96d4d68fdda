import Foundation
import Lab
import LabTraits
import Testing

extension ProcessTests {
  /// `p2pnfs-tune assess` with the traffic of Linux clients and the kernel's server.
  @Suite("Assess", .timeLimit(.minutes(8)), .needsGuests)
  struct AssessTests {
    private struct Shares: Decodable {
      var bytes: Double
      var requests: Double
    }

    private struct Prediction: Decodable {
      struct Place: Decodable { var path: String }
      struct Coverage: Decodable { var gaps, truncatedPackets, earlierMounts: Int }

      var verdict: String
      var isConfident: Bool
      var nodeCount: Int
      var withoutPeers: Shares
      var gaining: [Place]
      var coverage: Coverage

      init(_ json: String) throws {
        self = try JSONDecoder().decode(Self.self, from: Data(json.utf8))
      }
    }

    private static let contents = "confidential"

    /// Runs a script in a directory. `$0` is p2pnfs-tune, and `$1` is p2pnfs-bench.
    @discardableResult
    private func run(_ script: String, in folder: String) async throws -> String {
      try await ChildProcess.check(
        ["sh", "-ec", "cd \(folder); " + script]
          + ["p2pnfs-tune", "p2pnfs-bench"].map { try Daemon.program($0) }, within: .seconds(400))
    }

    @Test("real peers save what was promised, and a flawed capture is not confident")
    func prediction() async throws {
      let folder = FileManager.default.temporaryDirectory.path + "/assess-\(UUID().uuidString)"
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      defer { try? FileManager.default.removeItem(atPath: folder) }
      struct Outlook: Decodable { var savedAtLeast, savedAtMost: Shares }
      struct Row: Decodable {
        var predicted: Outlook
        var measured: Shares
      }
      let rows = try await run(
        """
        umask 022; mkdir -p job/tree/lib job/tree/data
        head -c 4M /dev/urandom | split -b 8K - job/tree/lib/
        { yes \(Self.contents) | head -c 4M; head -c 8M /dev/urandom; } >job/tree/data/large
        echo 'cat lib/* data/large | cksum' >job/command
        P2PNFS_WORKLOADS=$PWD $1 assess --workloads job --nodes 2 --captures . --json rows >&2
        cat rows
        """, in: folder)
      for row in try JSONDecoder().decode([Row].self, from: Data(rows.utf8)) {
        for part in [\Shares.bytes, \.requests] {
          let (least, most) = (row.predicted.savedAtLeast, row.predicted.savedAtMost)
          let allowed = least[keyPath: part]...most[keyPath: part] + 0.1
          #expect(allowed.contains(row.measured[keyPath: part]), "[cost] \(rows)")
        }
      }

      for capture in ["job-3.pcapng", "job-4.2.pcapng"] {
        func assess(after edit: String) async throws -> Prediction {
          try Prediction(await run("\(edit); $0 assess --json edited", in: folder))
        }
        let whole = try await assess(after: "editcap -F pcap \(capture) - | gzip -1 >edited")
        #expect(whole.verdict == "worthwhile" && whole.isConfident && whole.nodeCount == 2)
        #expect(whole.gaining.contains { $0.path.hasSuffix("/data/large") }, "\(whole.gaining)")
        let requests = try await run(
          "tshark -r \(capture) -Y 'tcp.dstport == 2049' -d tcp.port==1-1023,rpc -T fields "
            + "-e rpc.msgtyp", in: folder
        ).count { $0 == "0" }
        #expect(whole.withoutPeers.requests == Double(requests))

        let dropped = try await assess(after: "editcap \(capture) edited 1000-1020 2000-2020")
        #expect(!dropped.isConfident && dropped.coverage.gaps > 0)
        let truncated = try await assess(after: "editcap -s 300 \(capture) edited")
        #expect(!truncated.isConfident && truncated.coverage.truncatedPackets > 0)
        let late = try await assess(after: "editcap \(capture) edited 1-1000")
        #expect(!late.isConfident && late.coverage.earlierMounts > 0)
        #expect(try await !assess(after: "head -c 9000001 \(capture) >edited").isConfident)
      }
      let report = try await run("$0 assess job-3.pcapng --html page; cat page", in: folder)
      #expect(report.contains("with peers (predicted)") && !report.contains(Self.contents))
      try await run("! $0 assess --html job-3.pcapng job-4.2.pcapng", in: folder)
      let refusal = try await run("! $0 assess job/command 2>&1", in: folder)
      #expect(refusal.contains("job/command"))
    }

    @Test("it takes a capture itself, which Ctrl-C ends")
    func live() async throws {
      try await Network.temporary { network in
        let server = try await network.node("server")
        let filer = try await Filer(on: server)
        try await filer.guest.check("mkdir /mnt/files; cd /mnt/files; touch $(seq 300)")
        let client = try await Guest.boot("client", on: network.node("node"), userland: .whole)
        let path = network.directory + "/assess"
        let script = #"""
          exec "$0" assess --json 2> >(sed -u 's/^Capturing.*/ready role=assess/') >"$1"
          """#
        let tune = try await Daemon.start(
          "assess", on: server,
          command: ["bash", "-c", script, Daemon.program("p2pnfs-tune"), path])
        try await filer.mount("files", on: client, at: "/mnt/nfs", version: .v4)
        // The kernel passes packets to dumpcap four times a second.
        try await client.check("cat /mnt/nfs/* /mnt/nfs/*; sleep 1")
        #expect(try await tune.terminate(with: SIGINT) == .code(0), "\(tune.logTail)")
        let prediction = try Prediction(String(contentsOfFile: path, encoding: .utf8))
        #expect(prediction.nodeCount == 1 && prediction.withoutPeers.requests >= 300)
        #expect(prediction.coverage.earlierMounts == 0)
      }
    }
  }
}
