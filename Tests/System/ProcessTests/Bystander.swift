import Foundation
import Glibc
import Lab
import NFSv4
import NIOCore
import RawNFS
import Synchronization

/// A client that opens a file and gets its layout at the MDS, then reads it from a peer. It has a
/// session with each. Not thread-safe.
struct PeerReader {
  let atMDS: RawClient
  let atPeer: RawClient
  private let path: String
  /// The filehandle for the data server.
  let handle: NfsFh4
  let stateid: Stateid4

  /// - Parameter node: the peer's node. Every data server accepts the same filehandle.
  init(
    _ cluster: Cluster, owner: String = UUID().uuidString, file: String = "large",
    at node: Node? = nil,
    usesTLS: Bool = false
  ) throws {
    path = cluster.exportPath + "/" + file
    atMDS = try RawClient(to: cluster.mdsNode.address, owner: owner, usesTLS: usesTLS)
    let opened = try atMDS.open(file)
    stateid = opened.stateid
    var routed: NfsFh4?
    // The MDS grants no layout for a file shortly after it has changed.
    for _ in 0..<200 where routed == nil {
      routed = try atMDS.layout(of: opened)?.file.handle
      if routed == nil { usleep(50_000) }
    }
    guard let routed else {
      let status = atMDS.layoutRefusal.map { "\($0)" } ?? "none"
      throw LabError("no layout for \(file): \(status)")
    }
    handle = routed
    atPeer = try RawClient(to: (node ?? cluster.peerNode).address, owner: owner, usesTLS: usesTLS)
  }

  func read(offset: UInt64 = 0, count: UInt32 = 64) throws -> [UInt8] {
    try atPeer.read(handle, stateid, offset: offset, count: count)
  }

  /// Reads the whole file, whose size must be a multiple of 1 MiB.
  /// - Throws: if a READ fails or the data differs from the exported file.
  func readWhole() throws {
    let content = try Data(contentsOf: URL(filePath: path))
    for offset in stride(from: 0, to: content.count, by: 1 << 20) {
      let bytes = try read(offset: UInt64(offset), count: 1 << 20)
      guard Data(bytes) == content[offset..<offset + (1 << 20)] else {
        throw LabError("\(bytes.count) wrong bytes at offset \(offset)")
      }
    }
  }
}

/// The daemon under test.
enum Target: String, CaseIterable, Sendable {
  case mds, peer
}

/// A thread-safe flag.
final class Flag: Sendable {
  private let value = Atomic<Bool>(false)
  var isSet: Bool { value.load(ordering: .acquiring) }
  func set() { value.store(true, ordering: .releasing) }
}

extension Cluster {
  func node(of target: Target) -> Node { target == .mds ? mdsNode : peerNode }

  /// Runs `body` while a well-behaved client reads continuously from the target on its own
  /// connection. Every READ must return the correct data.
  func withBystander<Value: Sendable>(
    at target: Target, _ body: () async throws -> Value
  ) async throws -> Value {
    let (stop, started) = (Flag(), Flag())
    async let replies = mdsNode.inside {
      try read(at: target, until: stop, started)
    }
    let value: Value
    do {
      while !started.isSet { await Task.yield() }
      value = try await body()
    } catch {
      stop.set()
      _ = try? await replies
      throw error
    }
    stop.set()
    guard try await replies > 0 else { throw LabError("the bystander got no reply") }
    return value
  }

  private func read(at target: Target, until stop: Flag, _ started: Flag) throws -> Int {
    defer { started.set() }
    let wanted = Array(Self.large.dropFirst(1 << 20).prefix(64))
    let read: () throws -> [UInt8]
    switch target {
    case .mds:
      let client = try RawClient(to: mdsNode.address, owner: "bystander")
      let handle = try client.lookup("large")
      read = { try client.read(handle, offset: 1 << 20) }
    case .peer:
      let reader = try PeerReader(self, owner: "bystander")
      read = { try reader.read(offset: 1 << 20) }
    }
    var count = 0
    while !stop.isSet {
      guard try read() == wanted else { throw LabError("the bystander read wrong data") }
      count += 1
      started.set()
      usleep(2_000)
    }
    return count
  }
}
