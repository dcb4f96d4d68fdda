import ClusterWire
import Foundation
import Glibc
import HTTPClient
import Lab
import LabTraits
import NFSv4
import RawNFS
import Testing

extension Daemon {
  /// Waits until a kind of problem is listed, or until it is not.
  func waitFor(_ kind: String, isListed: Bool = true) async throws {
    try await eventually("\(kind) is listed: \(isListed)", within: .seconds(90)) {
      try await status().problems.contains { $0.kind == kind } == isListed
    }
  }
}

extension ProcessTests {
  /// These tests mostly wait, so they run concurrently. `Tools/bench fleet` measures the times.
  @Suite("Fleets", .timeLimit(.minutes(4)), .needs("bindfs"))
  struct FleetTests {
    @Test("faults of one export, client or node are named and stay local")
    func faults() async throws {
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        tasks.addTask { try await Self.stalledExport() }
        tasks.addTask { try await Self.stalledAdminRequests() }
        tasks.addTask { try await Self.unreadRepliesThenLimits() }
        tasks.addTask { try await Self.replacedThenClonedNode() }
        tasks.addTask { try await Self.versions() }
        try await tasks.waitForAll()
      }
    }

    @Test("a job whose files are still being listed is shown, and can be cancelled")
    func slowListing() async throws {
      let cluster = try await Cluster.create()
      let slow = try StallableExport(for: cluster.mds)
      let mds = try await cluster.mds.start {
        $0.exports.append(Export(path: slow.path, pseudo: "/slow"))
      }
      try await cluster.peer.start()
      defer { try? slow.setStalled(false) }
      var id = ""
      // Once the MDS has noticed the stall, it refuses the job. Such an attempt is repeated.
      try await eventually("the job is accepted", within: .seconds(150)) {
        try slow.setStalled(false)
        try await mds.waitFor("export_unresponsive", isListed: false)
        try slow.setStalled(true)
        let output = try? await cluster.mds.command("warm", "--background", "/slow/\(UUID())")
        id = output?.trimmingCharacters(in: .newlines) ?? ""
        return !id.isEmpty
      }
      #expect(try await cluster.mds.command("jobs").contains("listing the files"))
      _ = try await cluster.mds.command("jobs", "--cancel", id)
      #expect(try await cluster.mds.command("jobs").contains("cancelled"))
    }

    @Test("a peer serves the new data of a file that is replaced without a new ctime")
    func settableChangeTime() async throws {
      let cluster = try await Cluster.create()
      let fuse = try StallableExport(for: cluster.mds, options: "--ctime-from-mtime")
      func write(_ byte: UInt8) throws {
        let path = fuse.source + "/file"
        try Data(repeating: byte, count: 1 << 20).write(to: URL(filePath: path))
        try FileManager.default.setAttributes(
          [.modificationDate: Date(timeIntervalSince1970: 1e9)], ofItemAtPath: path)
      }
      try write(1)
      try await cluster.mds.start { $0.exports.append(Export(path: fuse.path, pseudo: "/fuse")) }
      try await cluster.peer.start()
      for byte: UInt8 in [1, 2] {
        if byte > 1 { try write(byte) }
        try await eventually("the peer serves version \(byte)") {
          let read = try? await cluster.stranger.inside {
            try PeerReader(cluster, file: "fuse/file").read()
          }
          return read == [UInt8](repeating: byte, count: 64)
        }
      }
      let refusal = await #expect(throws: (any Error).self) {
        try await cluster.mds.command("warm", "/fuse/file")
      }
      #expect(String(describing: refusal).contains("revalidate_seconds"))
    }

    private static func stalledExport() async throws {
      let cluster = try await Cluster.create()
      let bad = try StallableExport(for: cluster.mds)
      // A different file, so that no block of it is taken from the cache.
      try Data(Cluster.large.reversed()).write(to: URL(filePath: bad.source + "/large"))
      // An earlier mtime shows that the file system has ctimes, so that the version lasts.
      try FileManager.default.setAttributes(
        [.modificationDate: Date(timeIntervalSince1970: 1e9)], ofItemAtPath: bad.source + "/large")
      let mds = try await cluster.mds.start {
        $0.exports.append(Export(path: bad.path, pseudo: "/bad"))
      }
      let member = try await RogueMember.join(cluster)
      try await cluster.peer.start()
      let requests = try await cluster.stranger.inside {
        let client = try member.client(of: cluster.mdsNode.address)
        let handle = try client.lookup("bad/large")
        let change = try client.settledChange(of: handle)
        return (2..<16).map { index in
          var request = RawClient.fetching(handle, change: change)
          request.file.blockBytes = 65_536
          request.index = UInt32(index)
          return request
        }
      }
      try bad.setStalled(true)
      defer { try? bad.setStalled(false) }
      // Three members together have more reads outstanding than the MDS has upload slots.
      var sockets: [Int32] = []
      defer { for socket in sockets { close(socket) } }
      for name in ["a", "b", "c"] {
        let member = try await RogueMember.join(cluster, name: name)
        sockets.append(
          try await cluster.stranger.inside {
            let connection = try member.connect(to: cluster.mdsNode.address)
            for request in requests {
              _ = connection.sendRecord(connection.blockCall(.FETCH, request.xdr).record)
            }
            return dup(connection.descriptor)
          })
      }
      try await cluster.stranger.inside { try PeerReader(cluster).readWhole() }
      try await mds.waitFor("export_unresponsive")
      mds.reload()
      try await eventually("a reload ends") { mds.log.contains("configuration reloaded") }
      let refusal = await #expect(throws: (any Error).self) {
        try await cluster.mds.command("warm", "/bad/large")
      }
      #expect("\(refusal as Any)".contains("/bad does not respond"))
      try bad.setStalled(false)
      try await mds.waitFor("export_unresponsive", isListed: false)
      // A stall is also found if no client uses the export.
      try bad.setStalled(true)
      try await mds.waitFor("export_unresponsive")
    }

    private static func stalledAdminRequests() async throws {
      let cluster = try await Cluster.create()
      let bad = try StallableExport(for: cluster.mds)
      let mds = try await cluster.mds.start {
        $0.exports.append(Export(path: bad.path, pseudo: "/bad"))
      }
      try await cluster.peer.start()
      @Sendable func hasFreeThread() async throws -> Bool {
        try await mds.response(to: "/v1/map?path=/small").status != 409
      }
      // Once the MDS has noticed a stall, it refuses requests for that export without using a
      // thread. An attempt whose requests arrive that late proves nothing, and is repeated.
      try await eventually("admin requests have blocked all threads", within: .seconds(150)) {
        try await mds.waitFor("export_unresponsive", isListed: false)
        guard try await hasFreeThread() else { return false }
        try bad.setStalled(true)
        return try await withThrowingTaskGroup(of: Void.self) { requests in
          defer { try? bad.setStalled(false) }
          // The MDS has threads for 64 such requests, so it refuses one once they are all blocked.
          for number in 0...64 {
            requests.addTask { _ = try await mds.response(to: "/v1/map?path=/bad/\(number)") }
          }
          try await requests.next()
          if try await hasFreeThread() { return false }
          let overview = try await mds.text("/v1/cluster")
          #expect(overview.contains(cluster.peerNode.address + ":"), "the peer is still listed")
          return try await !hasFreeThread()
        }
      }
    }

    private static func unreadRepliesThenLimits() async throws {
      let (cluster, mds) = try await Cluster.startMDS { $0.merge("limits.clients: 4") }
      let address = cluster.mdsNode.address
      let socket = try await cluster.stranger.inside {
        let client = try RawClient(to: address)
        let file = try client.open("large")
        for slot in 0..<32 {
          let request = client.request(slot: slot) {
            $0.append(PUTFH.self, PUTFH4args(object: file.handle))
            $0.append(READ.self, READ4args(stateid: file.stateid, offset: 0, count: 1 << 20))
          }
          _ = client.connection.sendRecord(client.call(request).record)
        }
        return dup(client.connection.descriptor)
      }
      try await mds.waitFor("connection_stalled")
      try await cluster.stranger.inside { _ = try RawClient(to: address).open("small") }
      close(socket)
      try await mds.waitFor("connection_stalled", isListed: false)

      await #expect(throws: (any Error).self) {
        try await cluster.stranger.inside { _ = try RawClient(to: address) }
      }
      try await cluster.peerNode.inside { _ = try RawClient(to: address) }
      try await eventually("the limit is named") { mds.log.contains("subject=limits.clients") }
    }

    private static func replacedThenClonedNode() async throws {
      let cluster = try await Cluster.create()
      try await cluster.mds.start()
      func names() async throws -> [String] {
        try await cluster.mds.command("peers", "identities").split(separator: "\n").dropFirst()
          .map { String($0.prefix { $0 != " " }) }
      }
      _ = try await cluster.peer.start { $0.locality.node = "n1" }
      await cluster.peer.kill()
      try FileManager.default.removeItem(atPath: cluster.cachePath)
      try await cluster.peer.start()
      #expect(try await names() == ["n1"])
      try await cluster.strangerPeer.start { $0.locality.node = "n1" }
      #expect(try await names().map { $0.hasPrefix("n1-") } == [false, true])
      let peers = try await cluster.mds.command("peers")
      #expect(peers.contains("n1-") && peers.contains(cluster.peerNode.address + ":"))
      #expect(try await !cluster.mds.command("warm", "/small", "--peers", "n1").contains("n1-"))
      // The clone loses power, and a successor appears at once at another address.
      let clone = try await names()[1]
      try await cluster.stranger.cut()
      await cluster.peer.kill()
      try FileManager.default.removeItem(atPath: cluster.cachePath)
      try await cluster.peer.start { $0.locality.node = clone }
      #expect(try await names() == ["n1", clone])
      #expect(
        try await cluster.mds.command("peers", "revoke", clone).contains(cluster.peerNode.address))
    }

    private static func versions() async throws {
      let cluster = try await Cluster.create()
      cluster.mds.prefix = ["env", "P2PNFS_PROTOCOL_VERSIONS=9-10"]
      let mds = try await cluster.mds.start()
      func start(_ peer: Cluster.Server<PeerConfiguration>, speaking range: String?) async throws {
        peer.prefix = range.map { ["env", "P2PNFS_PROTOCOL_VERSIONS=" + $0] } ?? []
        try await peer.start()
      }
      func waitForVersion(_ version: UInt32) async throws {
        try await eventually("the peer uses version \(version)", within: .seconds(90)) {
          try await cluster.peer.status().protocolVersion == version
        }
      }
      try await start(cluster.peer, speaking: "9-10")
      try await waitForVersion(10)
      try await start(cluster.strangerPeer, speaking: nil)
      try await waitForVersion(9)
      try await eventually("status lists the versions") {
        try await cluster.mds.command("status").contains("protocol 9 is in use; peers: 1 of")
      }
      try await cluster.stranger.inside { try PeerReader(cluster).readWhole() }
      try await start(cluster.strangerPeer, speaking: "9-10")
      // While the old peer stops, a late report from it can lower the version once more.
      try await eventually("the MDS uses version 10") {
        try await mds.status().protocolVersion == 10
      }
      try await waitForVersion(10)

      cluster.mds.prefix = ["env", "P2PNFS_PROTOCOL_VERSIONS=11-11"]
      try await cluster.mds.start().waitFor("version_incompatible")
      #expect(try await cluster.mds.status().registeredAddresses.isEmpty)
      cluster.mds.prefix = []
      try await cluster.mds.start()
      try await cluster.waitUntilRegistered(cluster.peer)
    }
  }
}
