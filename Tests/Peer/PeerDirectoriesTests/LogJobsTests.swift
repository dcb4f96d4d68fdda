import ClusterWire
import NFSv4
import NIOCore
import Support
import Testing

@testable import Coherence
@testable import PeerDirectories

/// Simulates jobs that start within a second, each on its own node. A job creates a log in a
/// directory that is already distributed, and then looks up files there for a second.
private struct LogJobs {
  private struct Node {
    var follower = DirectoryFollower()
    var cache = DirectoryCache(entryLimit: 64)
    var start: Int
    var hasLog = false
    var callsLeft = 100
    var needsSync = false
  }

  private static let handle = NfsFh4(ByteBuffer(bytes: [2, 0, 0, 0, 0, 1]))
  private static let directory: UInt64 = 10
  private static let input: UInt64 = 11

  /// The calls and callbacks at the MDS.
  private(set) var messageCount = 0
  private var log = DirectoryLog(epoch: 7, leaseSeconds: 90)
  private var nodes: [Node]
  private var objects: [ObjectName: Directory] = [:]
  private var now = Instant.seconds(1000)

  init(count: Int) {
    nodes = (0..<count).map { Node(start: $0 * 100 / count) }
    for index in nodes.indices { sync(index) }
    for _ in 0..<4 { _ = lookUp(0) }
    messageCount = 0
    // Each step takes 10 ms, which is also the round trip of a callback.
    for step in 0... {
      guard nodes.contains(where: { $0.callsLeft > 0 }) else { break }
      now += .milliseconds(10)
      for index in nodes.indices where nodes[index].start <= step { advance(index, at: step) }
      for clientid in log.takeLagging() {
        messageCount += 1
        nodes[Int(clientid)].needsSync = true
      }
      for index in nodes.indices where nodes[index].needsSync { sync(index) }
    }
  }

  private mutating func advance(_ index: Int, at step: Int) {
    if step == nodes[index].start { messageCount += 1 }
    if !nodes[index].hasLog {
      guard log.beginChange(of: [], in: [Self.directory], now: now) == nil else { return }
      log.endChange(of: [Self.directory])
      nodes[index].hasLog = true
    } else if nodes[index].callsLeft > 0, lookUp(index) {
      nodes[index].callsLeft -= 1
    }
  }

  private mutating func sync(_ index: Int) {
    messageCount += 1
    var node = nodes[index]
    let (epoch, position) = node.follower.acknowledged
    var reply = log.sync(
      PROXY_SYNC4args(epoch: epoch, position: position, state: .serving), from: Clientid4(index),
      as: .init(owner: Array("\(index)".utf8), address: []),
      granting: node.follower.wanted.map { .init($0, seconds: 5) }, now: now)
    reply.exports = [1]
    node.needsSync = node.follower.apply(reply, sentAt: now, to: &node.cache)
    nodes[index] = node
  }

  /// - Returns: false if the call has to wait for an object or a lease.
  private mutating func lookUp(_ index: Int) -> Bool {
    switch nodes[index].cache.directory(Self.handle, now: now) {
    case .unavailable: messageCount += 1
    case .missing(let name):
      if objects[name] == nil { objects[name] = build(name) }
      nodes[index].cache.insert(objects[name], named: name, now: now)
      return false
    case .found(let object):
      if nodes[index].follower.use(object.region, now: now) { sync(index) }
      return nodes[index].follower.hasLease(on: object.region, at: now)
    }
    return true
  }

  private mutating func build(_ name: ObjectName) -> Directory? {
    messageCount += 1
    let isHot = log.isHot(Self.directory, now: now)
    let region = PROXY_SYNC.Region(export: 1, hash: 4, isHot: isHot)
    let described = isHot ? DirectoryLog.permissions(of: Self.directory) : Self.directory
    guard
      log.beginBuild(of: name.key, head: name.key, epoch: name.high, version: name.low, now: now),
      log.endBuild(
        of: name.key, in: region, directory: Self.directory, describing: [described, Self.input])
    else { return nil }
    let entry = DirectoryObject.Entry(
      name: [], cookie: 0, handle: Self.handle, attributes: Fattr4())
    var object = DirectoryObject(directory: entry, class: .init(id: 1))
    object.region = region.label
    return Directory(object, named: name)
  }
}

@Suite struct LogJobsTests {
  @Test("each of 1,000 jobs that log beside their input costs the MDS no more than each of 10")
  func messages() {
    let (few, many) = (LogJobs(count: 10).messageCount, LogJobs(count: 1000).messageCount)
    #expect(many <= 110 * few && few <= 50)
  }
}
