import Foundation
import Lab
import Support
import Testing

extension ServiceTests {
  /// Tests the admin command line and the dashboard against a real cluster.
  @Suite("Operators", .timeLimit(.minutes(2)))
  struct OperatorTests {
    @Test("jobs warm, locate, check, pin and evict files, and report accurate results")
    func jobs() async throws {
      let site = try await AdminCluster.start()
      var ready = Cluster.Ended(status: 1, output: "")
      for _ in 0..<500 where ready.status != 0 { ready = try await site.job("warm", "/large") }
      #expect(ready.output.contains("done"))
      let all = try await site.job("warm", "/")
      #expect(all.status == 0, "\(all.output)")
      #expect(all.output.contains("52 of 52"))

      // The MDS learns the peers' cache contents by gossip, so poll.
      var map = try await site.map("/large")
      for _ in 0..<500 where map.covered_blocks < 16 { map = try await site.map("/large") }
      #expect((map.covered_blocks, map.block_count) == (16, 16))

      let check = try await site.job("check", "/large")
      #expect(check.status == 0, "\(check.output)")
      let pin = try await site.job("pin", "/small")
      #expect(pin.status == 0, "\(pin.output)")
      let large = try await site.job("pin", "/large", "/dir")
      #expect(large.status == 0, "\(large.output)")

      // check detects corruption on disk even if the blocks are in memory, and warm repairs it.
      for file in try site.cluster.spoiledCacheFiles() { try file.close() }
      let corrupt = try await site.job("check", "/large")
      #expect(corrupt.status == 1, "\(corrupt.output)")
      let again = try await site.job("warm", "/large")
      #expect(again.status == 0, "\(again.output)")
      #expect(try await site.job("check", "/large").status == 0)

      #expect(try await site.job("evict", "/large").status == 0)
      for _ in 0..<500 where map.covered_blocks > 0 { map = try await site.map("/large") }
      #expect(map.covered_blocks == 0)

      let missing = try await site.job("warm", "/absent")
      #expect(missing.status == 1)
      #expect(missing.output.contains("/absent: no such file"))
      let empty = try await site.job("evict", "/large", "--peers", "")
      #expect(empty.status == 64, "\(empty.output)")
      let nobody = try await site.job("warm", "/large", "--peers", "r7")
      #expect(nobody.status == 1)
      #expect(nobody.output.contains("no peer matches r7"))
      try await site.close()
    }

    @Test("why explains a client's peer, which changes when that peer is permanently disabled")
    func choices() async throws {
      let site = try await AdminCluster.start()
      let client = site.cluster.peerNode.address
      // Peers may not cache a file that has just changed, so poll.
      var why = Cluster.Ended(status: 1, output: "")
      for _ in 0..<500 where !why.output.contains("from \(client)") {
        why = try await site.p2pnfs(["why", "/large", "--client", client])
      }
      #expect(why.output.contains("\(client) reads /large from \(client):2049"), "\(why.output)")
      #expect(why.output.contains("same address"))

      let admin = ["--admin", "127.0.0.1:9702"]
      let off = try await site.p2pnfs(
        ["serve", "off", "--token-file", site.tokenPath] + admin, on: site.cluster.peerNode)
      #expect(off.status == 0, "\(off.output)")
      var ready = try await site.p2pnfs(["status", "--ready"] + admin, on: site.cluster.peerNode)
      #expect((ready.status, ready.output.contains("switched off")) == (1, true))
      var now = why
      for _ in 0..<500 where !now.output.contains("from mds") {
        now = try await site.p2pnfs(["why", "/large", "--client", client])
      }
      #expect(now.output.contains("from mds"))

      _ = try await site.peer.terminate()
      let again = try await Daemon.start(
        "peer", on: site.cluster.peerNode,
        configuration: try String(
          contentsOfFile: site.cluster.directory + "/peer.yml", encoding: .utf8))
      ready = try await site.p2pnfs(["status", "--ready"] + admin, on: site.cluster.peerNode)
      #expect(ready.status == 1)
      // The peer listens on 0.0.0.0, which must not be shown as its address. Wait for several
      // reports.
      var peers = ready
      for _ in 0..<60 where !peers.output.contains("0.0.0.0") {
        peers = try await site.p2pnfs(["peers"])
      }
      #expect(peers.output.contains("\(client):2049"), "\(peers.output)")
      let on = try await site.p2pnfs(
        ["serve", "on", "--token-file", site.tokenPath] + admin, on: site.cluster.peerNode)
      #expect(on.status == 0, "\(on.output)")
      for _ in 0..<500 where ready.status != 0 {
        ready = try await site.p2pnfs(["status", "--ready"] + admin, on: site.cluster.peerNode)
      }
      #expect(ready.status == 0)
      _ = try await again.terminate()
      _ = try await site.mds.terminate()
      await site.cluster.close()
    }

    @Test("p2pnfs bench measures reads directly from the MDS and through a peer")
    func bench() async throws {
      let site = try await AdminCluster.start()
      let host = site.cluster.mdsNode.address
      let read = ["bench", "read", host, "large", "--seconds", "0.1", "--json"]
      let direct = try await site.p2pnfs(read)
      #expect(direct.status == 0, "\(direct.output)")
      let speed = try JSONDecoder().decode(Speed.self, from: Data(direct.output.utf8))
      #expect(speed.bytes_per_second > 0 && speed.p99 >= speed.p50)
      // Peers may not cache a file that has just changed, so poll.
      var routed = Cluster.Ended(status: 1, output: "")
      for _ in 0..<500 where routed.status != 0 {
        routed = try await site.p2pnfs(read + ["--route", "layout"])
      }
      #expect(routed.status == 0, "\(routed.output)")
      let status = try await site.p2pnfs(
        ["status", "--json", "--admin", "127.0.0.1:9702"], on: site.cluster.peerNode)
      let counts = try JSONDecoder().decode(Counts.self, from: Data(status.output.utf8))
      #expect(counts.counters["reads"] ?? 0 > 0, "\(status.output)")
      let meta = try await site.p2pnfs(["bench", "meta", host, "dir", "--seconds", "0.1"])
      #expect(meta.status == 0 && meta.output.contains("per second"), "\(meta.output)")
      // The benchmark leaves no client state on the server.
      let clients = try await site.p2pnfs(["clients", "--json"])
      #expect(clients.status == 0 && !clients.output.contains("p2pnfs-bench"), "\(clients.output)")

      let absent = try await site.p2pnfs(["bench", "read", host, "absent"])
      #expect(absent.status == 1)
      #expect(absent.output.contains("absent at \(host):2049: OP_OPEN: NFS4ERR_NOENT"))
      let nobody = try await site.p2pnfs(["bench", "read", "\(host):1", "large"])
      #expect(nobody.status == 2 && nobody.output.contains("refused"), "\(nobody.output)")
      #expect(try await site.p2pnfs(["bench", "read", "a:b:c", "large"]).status == 64)
      try await site.close()
    }

    @Test("the dashboard shows the cluster in a browser without errors")
    func dashboard() async throws {
      let site = try await AdminCluster.start()
      try await site.reported()
      let token = try String(contentsOfFile: site.tokenPath, encoding: .utf8).dropLast()
      let picture = site.cluster.directory + "/dashboard.png"
      let page = try await site.cluster.mdsNode.run(
        [
          "sh", "-c",
          #"""
          export HOME=$1; shift
          exec chromium --headless=new --no-sandbox --disable-gpu --enable-logging=stderr \
            --window-size=1280,1000 --timeout=20000 --virtual-time-budget=5000 "$@" 2>&1
          """#,
          "sh", site.cluster.directory, "--screenshot=\(picture)", "--dump-dom",
          "http://127.0.0.1:9701/#token=\(token)",
        ], within: .seconds(60))
      #expect(page.contains("1 of 1 serving"))
      #expect(page.contains("a/r1"))
      #expect(page.contains("Clients: 0"))
      #expect(page.contains("<title>\(localHostName) "))
      #expect(!page.contains("CONSOLE"), "\(page.suffix(2000))")
      let bytes = try Data(contentsOf: URL(fileURLWithPath: picture))
      #expect(bytes.count > 20_000)
      try await site.close()
    }
  }
}

private struct Speed: Decodable {
  var bytes_per_second: Double
  var p50: Double
  var p99: Double
}

private struct Counts: Decodable {
  var counters: [String: Int]
}

private struct FileMap: Decodable {
  var covered_blocks: Int
  var block_count: Int
}

extension AdminCluster {
  fileprivate func p2pnfs(
    _ arguments: [String], on node: Node? = nil
  ) async throws -> Cluster.Ended {
    try await run("p2pnfs", arguments, on: node)
  }

  /// Submits a job and waits for it to finish.
  fileprivate func job(_ arguments: String...) async throws -> Cluster.Ended {
    try await p2pnfs(arguments + ["--token-file", tokenPath])
  }

  fileprivate func map(_ path: String) async throws -> FileMap {
    let ended = try await p2pnfs(["map", path, "--json"])
    return try JSONDecoder().decode(FileMap.self, from: Data(ended.output.utf8))
  }
}
