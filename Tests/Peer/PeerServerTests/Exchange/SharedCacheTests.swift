import Foundation
import InProcessCluster
import NFSv4
import ONCRPC
import RawNFS
import Support
import Testing

/// Real daemons, whose peers are mounted, with the exports /a and /b.
private struct Bed {
  let cluster: InProcessCluster
  private(set) var files: [String: [UInt8]] = [:]

  static func with(
    peerCount: Int = 1, cacheBytes: Int = 64 << 20, _ body: (inout Bed) throws -> Void
  )
    async throws
  {
    var configuration = InProcessCluster.Configuration(peerCount: peerCount)
    configuration.exports = ["a", "b"].map { ($0, $0, "access: rw, serve: {metadata: true}") }
    configuration.cacheBytes = cacheBytes
    configuration.memoryBytes = 2 << 20
    try await InProcessCluster.with(configuration) { cluster in
      var bed = Bed(cluster: cluster)
      try body(&bed)
    }
  }

  static func noise(_ byteCount: Int, seed: Int) -> [UInt8] {
    var random = SplitMix64(seed: UInt64(seed))
    return (0..<byteCount / 8).map { _ in random.next() }.withUnsafeBytes(Array.init)
  }

  func url(_ path: String) -> URL { URL(filePath: cluster.directory.path + "/" + path) }

  mutating func write(_ path: String, _ bytes: [UInt8]) throws {
    try FileManager.default.createDirectory(
      at: url(path).deletingLastPathComponent(), withIntermediateDirectories: true)
    try Data(bytes).write(to: url(path))
    files[path] = bytes
  }

  /// Waits until the latest change is old enough for peers to serve directories and small files.
  func settle(_ seconds: Double = 2.2) throws {
    let start = Date.now
    try cluster.wait(for: "the files to settle") { Date.now.timeIntervalSince(start) > seconds }
  }

  func mount(_ node: InProcessNode) throws -> RawClient {
    let client = try RawClient(
      RawConnection(to: node.address, port: UInt16(node.port), fromReservedPort: false))
    client.credential = AuthsysParms(uid: geteuid(), gid: getegid()).credential
    return client
  }

  /// Opens a file as Linux does: in its directory, and with its attributes.
  func open(_ path: String, with client: RawClient) throws -> RawClient.File {
    let names = path.split(separator: "/")
    let directory = try client.lookup(names.dropLast().joined(separator: "/"))
    var results = try client.compound {
      $0.append(PUTFH.self, PUTFH4args(object: directory))
      $0.append(OPEN.self, client.opening(String(names[names.count - 1])))
      $0.append(GETFH.self, Void4())
      $0.append(
        GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.CHANGE, FATTR4.SIZE])))
    }
    _ = try results.next(PUTFH.self)
    let stateid = try results.next(OPEN.self).stateid
    return (try results.next(GETFH.self).object.detached(), stateid)
  }

  /// Reads and verifies files, or only 4 KiB at some offsets of each.
  func read(_ paths: [String], at offsets: [Int]? = nil, with client: RawClient) throws {
    for path in paths {
      let file = try open(path, with: client)
      let expected = try #require(files[path])
      let count = offsets == nil ? 256 << 10 : 4096
      for offset in offsets ?? Array(stride(from: 0, to: expected.count, by: count)) {
        let arguments = READ4args(
          stateid: file.stateid, offset: UInt64(offset), count: UInt32(count))
        let data = try client.perform(READ.self, arguments, on: file.handle).data
        let bytes = data.reduce(into: [UInt8]()) { $0 += Array(buffer: $1) }
        let isRight = bytes == Array(expected[offset...].prefix(count))
        #expect(isRight, "\(path) at \(offset)")
      }
      try client.close(file)
    }
  }

  /// Returns the bytes of data that the MDS sends to peers and clients during `body`.
  func sent(_ body: () throws -> Void) throws -> Int {
    func total() throws -> Int {
      try cluster.mds.counter("blocks_stored_bytes") + cluster.mds.counter("read_bytes")
    }
    let before = try total()
    try body()
    return try total() - before
  }

  /// Returns a value from the first peer's cache, once everything is on disk.
  func cache(_ key: String) throws -> Int {
    func value(_ key: String) throws -> Int {
      if case .int(let value)? = try cluster.peers[0].status().detail["cache"]?[key] {
        value
      } else {
        -1
      }
    }
    try settle(0.5)
    try cluster.wait(for: "the cache to be written") { try value("waiting_bytes") == 0 }
    return try value(key)
  }
}

@Suite struct SharedCacheTests {
  private let names = ["large"] + (10..<50).map { "small\($0)" }

  private func fill(_ directory: String, in bed: inout Bed) throws {
    for (seed, name) in names.enumerated() {
      try bed.write("\(directory)/\(name)", Bed.noise(seed == 0 ? 3 << 20 : 20_000, seed: seed))
    }
  }

  @Test(
    "of a copy in another export, only the data that differs is fetched and stored"
  )
  func copy() async throws {
    try await Bed.with { bed in
      try fill("a/env", in: &bed)
      try fill("b/copy", in: &bed)
      try bed.write("b/copy/small20", Bed.noise(12_000, seed: 99))
      try bed.write("b/copy/large", Bed.noise(3 << 20, seed: 0).dropLast() + [1])
      try bed.settle()
      let client = try bed.mount(bed.cluster.peers[0])
      try bed.read(names.map { "a/env/" + $0 }, with: client)
      let stored = try bed.cache("live_bytes")
      let different = (256 << 10) + 12_000
      #expect(
        try bed.sent { try bed.read(names.map { "b/copy/" + $0 }, with: client) } < different
          + 20_000, "[cost]")
      #expect(try bed.cache("live_bytes") - stored < different + 50_000)
      #expect(try bed.cluster.peers[0].counter("proxy_opens") == 0)
      #expect(try bed.cache("saved_bytes") > 3_500_000)
    }
  }

  @Test("after a chmod and a new name in the directory, no data is fetched again")
  func attributes() async throws {
    try await Bed.with { bed in
      try fill("a/env", in: &bed)
      try bed.settle()
      let client = try bed.mount(bed.cluster.peers[0])
      let paths = names.map { "a/env/" + $0 }
      try bed.read(paths, with: client)
      for path in paths.dropLast() { chmod(bed.url(path).path, 0o444) }
      try bed.write("a/env/new", [1])
      // Long enough for the MDS to have withdrawn the old bundles, if it did.
      try bed.settle(8)
      #expect(try bed.sent { try bed.read(paths, with: client) } < 40_000, "[cost]")
    }
  }

  @Test("the MDS describes a file from its stored digests after a restart")
  func digests() async throws {
    try await Bed.with { bed in
      for path in ["a/one", "a/two"] { try bed.write(path, Bed.noise(2 << 20, seed: 1)) }
      try bed.settle()
      try bed.read(["a/one", "a/two"], with: bed.mount(bed.cluster.peers[0]))
      try bed.cluster.peers[0].stop()
      try FileManager.default.removeItem(at: bed.url("cache0"))
      try bed.cluster.mds.restart()
      try bed.cluster.peers[0].start()
      var client: RawClient?
      try bed.cluster.wait(for: "the grace period to end") {
        client = try? bed.mount(bed.cluster.peers[0])
        return (try? client?.open("a/one")) != nil
      }
      try bed.read(["a/one"], with: #require(client))
      let encoded = try bed.cluster.mds.metric("blocks_encoded_total")
      try bed.read(["a/two"], with: #require(client))
      #expect(try bed.cluster.mds.metric("blocks_encoded_total") == encoded)
    }
  }

  @Test("sparse readers fetch only their pages, and a second node gets them from the first")
  func sparse() async throws {
    try await Bed.with(peerCount: 2) { bed in
      try bed.write("a/image", Bed.noise(16 << 20, seed: 1))
      try bed.settle()
      let offsets = (1...60).map { $0 * 67 * 4096 }
      for (peer, limit) in zip(bed.cluster.peers, [600_000, 1]) {
        let client = try bed.mount(peer)
        #expect(
          try bed.sent { try bed.read(["a/image"], at: offsets, with: client) } < limit, "[cost]")
      }
      // Each has also loaded the first block, to open the file.
      #expect(try bed.cluster.peers[1].counter("downloaded_block_bytes") < 600_000, "[cost]")
    }
  }

  @Test("nodes that open a file directly after it was written and renamed share one copy")
  func checkpoint() async throws {
    try await Bed.with(peerCount: 3) { bed in
      let clients = try bed.cluster.peers.map(bed.mount)
      for seed in 1...2 {
        try bed.write("a/checkpoint", Bed.noise(4 << 20, seed: seed))
        rename(bed.url("a/checkpoint").path, bed.url("a/moved").path)
        rename(bed.url("a/moved").path, bed.url("a/checkpoint").path)
        #expect(
          try bed.sent { for client in clients { try bed.read(["a/checkpoint"], with: client) } }
            < 4_600_000, "[cost]")
      }
    }
  }

  @Test("a node that reads twice the size of its cache gets it from the other peers the next time")
  func addingUp() async throws {
    try await Bed.with(peerCount: 4, cacheBytes: 32 << 20) { bed in
      let paths = (0..<64).map { "a/set/\($0)" }
      for (seed, path) in paths.enumerated() { try bed.write(path, Bed.noise(1 << 20, seed: seed)) }
      try bed.settle()
      let client = try bed.mount(bed.cluster.peers[0])
      try bed.read(paths, with: client)
      let sent = try bed.sent { try bed.read(paths, with: client) }
      // Homes are random, and one of these small caches can overflow. Without them, it would be 64.
      #expect(sent < 16 << 20, "[cost]")
    }
  }

  @Test("an open file stays readable if it is removed while the peer is cut off")
  func replacedWhileAbsent() async throws {
    try await Bed.with { bed in
      for (seed, path) in ["a/d/file", "a/d/new"].enumerated() {
        try bed.write(path, Bed.noise(8, seed: seed))
      }
      try bed.settle()
      let (client, writer) = (try bed.mount(bed.cluster.peers[0]), try bed.mount(bed.cluster.mds))
      let directory = try writer.lookup(".direct/a/d")
      try bed.read(["a/d/new"], with: client)
      let file = try bed.open("a/d/file", with: client)
      bed.cluster.links[0].interrupt(for: .seconds(9), breaksConnections: false)
      try bed.cluster.wait(for: "the removal") {
        (try? writer.perform(REMOVE.self, REMOVE4args(target: Array("file".utf8)), on: directory))
          != nil
      }
      #expect(try client.read(file.handle, file.stateid) == bed.files["a/d/file"])
    }
  }
}
