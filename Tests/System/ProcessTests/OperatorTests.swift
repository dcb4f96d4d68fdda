import AdminAPI
import Foundation
import Lab
import LabTraits
import Support
import Testing

extension ProcessTests {
  /// Tests the admin command line and the dashboard against a real cluster.
  @Suite("Operators", .timeLimit(.minutes(2)))
  struct OperatorTests {
    @Test("warm follows links, reports what it skips, and can spread a tree over the peers")
    func warmTree() async throws {
      let cluster = try await Cluster.startWithToken()
      try await cluster.strangerPeer.start { $0.merge("locality: {zone: a, rack: r1}") }
      try await cluster.mdsNode.run([
        "sh", "-ec",
        """
        cd \(cluster.exportPath); mkdir -m 755 model; cd model; ln -s . loop; ln -s ../large weights
        ln -s \(cluster.exportPath)/small absolute; ln -s /etc/passwd outside; ln -s none dangling
        ln -s ../../x above; echo secret >private; chmod 600 private
        """,
      ])
      #expect(try await cluster.job("pin /small").text.split(separator: " done ").count == 3)
      for path in ["/model", "/model/weights"] {
        let confined = try await cluster.job("warm \(path) --within /model --within /absent")
        #expect(confined.status != 0 && confined.text.contains("no cacheable files"))
      }
      #expect(try await cluster.job("warm /model/absolute --within /").status == 0)
      let result = try await cluster.job("warm /model --copies 1")
      #expect(result.status == 1 && result.text.contains("2 of 2"), "\(result.text)")
      for part in [
        "out of the export:\n  /model/above\n  /model/outside\n", "removed:\n  /model/dangling\n",
        "(chmod a+rX):\n  /model/private\n",
      ] {
        #expect(result.text.contains(part), "\(result.text)")
      }
      try await waitUntil("map shows one copy") {
        try await cluster.job("map /model").text.contains("(100.0%), with 1.0 copies")
      }
      #expect(try await cluster.job("warm /model --allow-skipped").status == 0)
      try await waitUntil("map shows two") {
        try await cluster.job("map /model").text.contains("with 2.0 copies")
      }
    }

    @Test("warm loads the paths in a list, and reports those that lead nowhere")
    func warmList() async throws {
      let cluster = try await Cluster.startWithToken()
      let list = cluster.directory + "/list"
      try cluster.write("/small\n\n/absent\nrelative\n/large\r\n/small", to: list)
      for source in [list, "- <" + list] {
        let command = try "\(Daemon.program("p2pnfs")) warm --token-file \(cluster.tokenFile)"
        let result = try await cluster.mdsNode.attempt([
          "sh", "-c", "\(command) --files-from \(source)",
        ])
        #expect(result.status == 1 && result.text.contains("2 of 2"), "\(result.text)")
        #expect(result.text.contains("export's name):\n  /absent\n"), "\(result.text)")
        #expect(result.text.contains("with /):\n  relative\n"), "\(result.text)")
      }
    }

    @Test("jobs warm, locate, verify, pin and evict files, and report accurate results")
    func jobs() async throws {
      let cluster = try await Cluster.startWithToken()
      try await waitUntil("the file may be cached") {
        let result = try await cluster.job("warm /large")
        return result.status == 0 && result.text.contains("done")
      }
      let all = try await cluster.job("warm /")
      #expect(all.status == 0, "\(all.text)")
      #expect(all.text.contains("52 of 52"))

      // The MDS learns the peers' cache contents by gossip, so poll.
      try await waitUntil("map shows all blocks") {
        try await cluster.map("/large").covered_blocks == 16
      }
      #expect(try await cluster.map("/large").block_count == 16)

      let check = try await cluster.job("verify /large")
      #expect(check.status == 0, "\(check.text)")
      let pin = try await cluster.job("pin /small")
      #expect(pin.status == 0, "\(pin.text)")
      let large = try await cluster.job("pin /large /dir")
      #expect(large.status == 0, "\(large.text)")

      // check detects corruption on disk even if the blocks are in memory, and warm repairs it.
      for file in try cluster.corruptCacheFiles() { try file.close() }
      let corrupt = try await cluster.job("verify /large")
      #expect(corrupt.status == 1, "\(corrupt.text)")
      let again = try await cluster.job("warm /large")
      #expect(again.status == 0, "\(again.text)")
      #expect(try await cluster.job("verify /large").status == 0)

      #expect(try await cluster.job("evict /large").status == 0)
      try await waitUntil("map shows no blocks") {
        try await cluster.map("/large").covered_blocks == 0
      }

      let missing = try await cluster.job("warm /absent")
      #expect(missing.status == 1)
      #expect(missing.text.contains("/absent: no such file"))
      let empty = try await cluster.job("evict /large --peers ")
      #expect(empty.status == 64, "\(empty.text)")
      let nobody = try await cluster.job("warm /large --peers r7")
      #expect(nobody.status == 1)
      #expect(nobody.text.contains("no peer matches r7"))
      try await cluster.expectCleanExit()
    }

    @Test("why explains a client's peer, which changes when that peer is permanently disabled")
    func choices() async throws {
      let cluster = try await Cluster.startWithToken()
      let client = cluster.peerNode.address
      func why() async throws -> String {
        try await cluster.mdsNode.tool("p2pnfs why /large --client \(client)").text
      }
      func atPeer(_ command: String) async throws -> CommandOutput {
        try await cluster.peerNode.tool("p2pnfs \(command) --admin 127.0.0.1:9702")
      }
      // Peers may not cache a file that has just changed, so poll.
      try await waitUntil("why names the peer") {
        try await why().contains("\(client) reads /large from \(client):2049")
      }
      #expect(try await why().contains("same address"))
      let writer = open(cluster.exportPath + "/large", O_WRONLY | O_CLOEXEC)
      // During the file's first two seconds, the reason is its age.
      try await waitUntil("why names the writer") {
        try await why().contains("a program on the server has it open for writing")
      }
      close(writer)

      try await cluster.peer.command("drain", "--persistent", "--token-file", cluster.tokenFile)
      let ready = try await atPeer("status --ready")
      #expect(ready.status == 1 && ready.text.contains("drained persistently"))
      try await waitUntil("why names the MDS") { try await why().contains("from mds") }

      try await cluster.peer.start()
      #expect(try await atPeer("status --ready").status == 1)
      // The peer listens on 0.0.0.0, which must not be shown as its address. Wait for several
      // reports.
      for _ in 0..<60 { try #require(try await !cluster.mds.command("peers").contains("0.0.0.0")) }
      #expect(try await cluster.mds.command("peers").contains("\(client):2049"))
      try await cluster.peer.command("undrain", "--token-file", cluster.tokenFile)
      try await waitUntil("the peer is ready") { try await atPeer("status --ready").status == 0 }
      try await cluster.expectCleanExit()
    }

    @Test("p2pnfs bench measures reads directly from the MDS and through a peer")
    func bench() async throws {
      let cluster = try await Cluster.startWithToken()
      let node = cluster.mdsNode
      let host = cluster.mdsNode.address
      let read = "p2pnfs bench read \(host) large --seconds 0.1 --json"
      let direct = try await node.tool(read)
      #expect(direct.status == 0, "\(direct.text)")
      let speed = try JSONDecoder().decode(Speed.self, from: Data(direct.output.utf8))
      #expect(speed.bytes_per_second > 0 && speed.p99 >= speed.p50)
      // Peers may not cache a file that has just changed, so poll.
      try await waitUntil("a read follows a layout") {
        try await node.tool(read + " --route layout").status == 0
      }
      let status = try await cluster.peer.command("status", "--json")
      let counts = try StatusDocument(json: Array(status.utf8))
      #expect(counts.counters["reads"] ?? 0 > 0, "\(status)")
      let meta = try await node.tool("p2pnfs bench meta \(host) dir --seconds 0.1")
      #expect(meta.status == 0 && meta.text.contains("per second"), "\(meta.text)")
      // The benchmark leaves no client state on the server.
      let clients = try await node.tool("p2pnfs clients --json")
      #expect(clients.status == 0 && !clients.text.contains("p2pnfs-bench"), "\(clients.text)")

      let absent = try await node.tool("p2pnfs bench read \(host) absent")
      #expect(absent.status == 1)
      #expect(absent.text.contains("absent at \(host):2049: OP_OPEN: NFS4ERR_NOENT"))
      let nobody = try await node.tool("p2pnfs bench read \(host):1 large")
      #expect(nobody.status == 2 && nobody.text.contains("refused"), "\(nobody.text)")
      #expect(try await node.tool("p2pnfs bench read a:b:c large").status == 64)
      try await cluster.expectCleanExit()
    }

    @Test("the dashboard shows the cluster in a browser without errors", .needs("chromium"))
    func dashboard() async throws {
      let cluster = try await Cluster.startWithToken()
      let token = try String(contentsOfFile: cluster.tokenFile, encoding: .utf8).dropLast()
      let picture = cluster.directory + "/dashboard.png"
      let page = try await cluster.mdsNode.run(
        [
          "sh", "-c",
          #"""
          export HOME=$1; shift
          exec chromium --headless=new --no-sandbox --disable-gpu --enable-logging=stderr \
            --window-size=1280,1000 --timeout=20000 --virtual-time-budget=5000 "$@" 2>&1
          """#,
          "sh", cluster.directory, "--screenshot=\(picture)", "--dump-dom",
          "http://127.0.0.1:9701/#token=\(token)",
        ], within: .seconds(60))
      #expect(page.contains("1 of 1 serving"))
      #expect(page.contains("a/r1"))
      #expect(page.contains("Clients: 0"))
      #expect(page.contains("<title>\(localHostName) "))
      #expect(!page.contains("CONSOLE"), "\(page.suffix(2000))")
      let bytes = try Data(contentsOf: URL(fileURLWithPath: picture))
      #expect(bytes.count > 20_000)
      try await cluster.expectCleanExit()
    }
  }
}

private struct Speed: Decodable {
  var bytes_per_second: Double
  var p50: Double
  var p99: Double
}

private struct FileMap: Decodable {
  var covered_blocks: Int
  var block_count: Int
}

extension Cluster {
  /// Submits a job and waits for it to finish.
  fileprivate func job(_ arguments: String) async throws -> CommandOutput {
    try await mdsNode.tool("p2pnfs \(arguments) --token-file \(tokenFile)")
  }

  fileprivate func map(_ path: String) async throws -> FileMap {
    try JSONDecoder().decode(
      FileMap.self, from: Data(await mds.command("map", path, "--json").utf8))
  }
}
