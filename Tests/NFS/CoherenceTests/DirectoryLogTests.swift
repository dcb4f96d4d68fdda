import NFSv4
import Support
import TestSupport
import Testing

@testable import Coherence

/// A peer's copy of the log.
private struct Follower {
  let clientid: Clientid4
  var epoch: UInt64 = 0
  var position: UInt64 = 0
  var versions: [UInt64: UInt64] = [:]
  /// The leases that the peer asks for, and when those that it got end.
  var wanted = [PROXY_SYNC4resok.Lease(.init(export: 1), seconds: 90)]
  var expiry: [UInt32: Instant] = [:]
  var withheld: [UInt64] = []
  var used: [UInt64] = []

  /// Sends a request, and applies the reply unless it is lost.
  @discardableResult
  mutating func sync(
    _ log: inout DirectoryLog, now: Instant = .zero, isLost: Bool = false, name: UInt8? = nil
  ) -> PROXY_SYNC4resok {
    let peer = DirectoryLog.Peer(owner: [name ?? UInt8(clientid)], address: [10, 0, 0, 1])
    var request = PROXY_SYNC4args(epoch: epoch, position: position, state: .accepting)
    request.withheld = withheld
    request.used = used
    let reply = log.sync(request, from: clientid, as: peer, granting: wanted, now: now)
    guard !isLost else { return reply }
    if reply.epoch != epoch {
      versions = [:]
      expiry = [:]
    }
    epoch = reply.epoch
    position = reply.position
    for entry in reply.entries { versions[entry.key] = entry.number }
    for lease in reply.leases { expiry[lease.region.export] = now + .seconds(Int64(lease.seconds)) }
    return reply
  }
}

extension DirectoryLog {
  fileprivate mutating func distribute(
    _ key: UInt64, _ fileids: Set<UInt64>, in export: UInt32 = 1, label: UInt32 = 4,
    head: UInt64? = nil, version: UInt64 = 0, now: Instant = .zero
  ) -> Bool {
    let region = Region(export: export, label: label)
    return beginBuild(of: key, head: head ?? key, epoch: epoch, version: version, now: now)
      && endBuild(of: key, in: region, directory: fileids.min() ?? 0, describing: fileids)
  }

  /// Makes a whole change if it need not wait.
  fileprivate mutating func change(_ fileid: UInt64, now: Instant = .zero) -> Bool {
    guard beginChange(of: [fileid], now: now) == nil else { return false }
    endChange(of: [fileid])
    return true
  }
}

@Suite struct DirectoryLogTests {
  private var log = DirectoryLog(epoch: 7, leaseSeconds: 90)
  private var peer = Follower(clientid: 1)

  init() {
    peer.sync(&log)
    _ = log.distribute(1, [10, 11])
  }

  @Test("after one acknowledged change, 1,000 new names end no incomplete object")
  mutating func incomplete() {
    #expect(log.beginChange(of: [], in: [10], now: .zero) != nil)
    for _ in 0..<2 { peer.sync(&log) }
    let permissions = DirectoryLog.permissions(of: 10)
    let isBuilt = log.distribute(1, [permissions, 11], version: 1)
    for _ in 0..<1000 {
      #expect(log.beginChange(of: [], in: [10], now: .zero) == nil)
      log.endChange(of: [10])
    }
    #expect(isBuilt && log.totalLogged == 1)
    #expect(log.beginChange(of: [10, permissions], now: .zero) != nil)
  }

  @Test("a change waits until the holder has acknowledged the entry, not until it has read it")
  mutating func acknowledgement() {
    var results = [log.change(11)]
    for _ in 0..<2 {
      peer.sync(&log)
      results.append(log.change(11))
    }
    #expect(results == [false, false, true])
  }

  @Test(
    "a withheld object delays only its own changes, and only until the lease ends",
    arguments: [false, true])
  mutating func withheld(isReleased: Bool) {
    _ = log.distribute(2, [20])
    _ = (log.change(11), log.change(20))
    peer.withheld = [1]
    for _ in 0..<2 { peer.sync(&log) }
    var results = [log.change(11), log.change(20)]
    if isReleased { peer.withheld = [] }
    peer.sync(&log, now: .seconds(80))
    results.append(log.change(11, now: .seconds(isReleased ? 80 : 90)))
    #expect(results == [false, true, true])
  }

  @Test("an object is idle unless a peer reports its use, although its lease is renewed")
  mutating func idle() {
    _ = log.distribute(2, [20])
    peer.used = [2]
    peer.sync(&log, now: .seconds(80))
    #expect([1, 2].map { log.isIdle($0, now: .seconds(160)) } == [true, false])
  }

  @Test("a change waits for an entry that was made earlier, and other changes do not")
  mutating func earlierEntry() {
    log.log(1, now: .zero)
    let results = [log.change(11), log.change(12)]
    #expect(results == [false, true])
  }

  @Test("a change of a file with several links logs every directory")
  mutating func hardLinks() {
    _ = log.distribute(2, [20, 11])
    _ = log.distribute(3, [30])
    _ = log.change(11)
    let reply = peer.sync(&log)
    #expect(reply.entries.map(\.key).sorted() == [1, 2])
  }

  @Test("the tables stay bounded however many directories are distributed and withdrawn")
  func bounded() {
    var log = DirectoryLog(epoch: 7, leaseSeconds: 90, keyLimit: 64)
    var peer = Follower(clientid: 1)
    var hasBuiltAll = true
    for key in UInt64(1)...2000 {
      hasBuiltAll = log.distribute(key, [0, 2 * key, 2 * key + 1]) && hasBuiltAll
      log.log(key, now: .zero)
      for _ in 0..<2 { peer.sync(&log) }
      log.expire(now: .zero)
    }
    #expect(hasBuiltAll && peer.versions.count <= 64)
    #expect(log.tableSizes.contains(TableSize("directory_log", peer.versions.count)))
    #expect(log.tableSizes.contains(TableSize("described_files", 0)))
  }

  @Test("a holder that never acknowledges cannot renew its lease")
  mutating func noAcknowledgement() {
    _ = log.change(11)
    let leases = [10, 50, 89].map { peer.sync(&log, now: .seconds($0), isLost: true).leaseSeconds }
    let results = [log.change(11, now: .seconds(89)), log.change(11, now: .seconds(90))]
    #expect(leases == [90, 0, 0])
    #expect(results == [false, true])
  }

  @Test("after a new epoch, only changes of described files wait for its acknowledgement")
  mutating func newEpoch() {
    log.renewEpoch()
    var results = [log.change(99), log.change(11)]
    for _ in 0..<2 {
      peer.sync(&log)
      results.append(log.change(11))
    }
    #expect(results == [true, false, false, true])
  }

  @Test("a peer without a lease on the export neither delays a change nor is notified")
  mutating func otherExport() {
    _ = log.distribute(2, [20], in: 2)
    let isReady = log.change(20)
    let notified = log.takeLagging()
    #expect(isReady && notified.isEmpty)
  }

  @Test("a dead peer delays a change until its lease on each export that describes the file ends")
  mutating func shortLease() {
    _ = log.distribute(2, [20, 11], in: 2)
    peer.wanted = [.init(.init(export: 2), seconds: 5)]
    peer.sync(&log)
    let results = [(20, 4), (20, 5), (11, 89), (11, 90)].map {
      log.change(UInt64($0), now: .seconds($1))
    }
    #expect(results == [false, true, false, true])
  }

  @Test("a change concerns only the peers whose leases cover its region", arguments: [4, 5])
  func regions(label: UInt32) {
    var log = DirectoryLog(epoch: 7, leaseSeconds: 90)
    for wanted in UInt32(0)...7 {
      var peer = Follower(clientid: Clientid4(wanted))
      peer.wanted = [.init(.init(export: 1, label: wanted), seconds: 5)]
      peer.sync(&log)
    }
    _ = log.distribute(1, [10], label: label)
    let isReady = log.change(10)
    let notified = log.takeLagging()
    #expect(!isReady && notified == [Clientid4(label & 1), Clientid4(label)])
  }

  @Test("a file's change ends only its page, and the directory's change ends all pages at once")
  mutating func pagesOfHead() {
    for key: UInt64 in [2, 3] { _ = log.distribute(key, [key * 10], head: 1) }
    func distributed() -> [UInt64] {
      [1, 2, 3].filter { log.isDistributed($0, head: 1, epoch: 7, version: 0) }
    }
    _ = log.change(20)
    #expect(distributed() == [1, 3])
    _ = log.change(10)
    #expect(distributed().isEmpty)
    let isReady = log.change(30)
    let reply = peer.sync(&log)
    #expect(!isReady && reply.entries.map(\.key) == [2, 1])
  }

  @Test("a page is not distributed if its head has ended during its build")
  mutating func orphanedPage() {
    _ = log.beginBuild(of: 2, head: 1, epoch: 7, version: 0, now: .zero)
    log.log(1, now: .zero)
    _ = log.distribute(1, [10], version: 1)
    let isValid = log.endBuild(of: 2, in: .init(export: 1, label: 4), directory: 10, describing: [])
    #expect(!isValid)
  }

  @Test(
    "a directory that keeps changing is distributed less and less often",
    arguments: [(period: 3, builds: 2), (period: 7, builds: 3), (period: 60, builds: 100)])
  func backoff(period: Int, builds: Int) {
    var log = DirectoryLog(epoch: 7, leaseSeconds: 90)
    var count = 0
    for second in 0..<100 * period {
      let now = Instant.seconds(second)
      if second % period == period - 1 { _ = log.change(10, now: now) }
      if !log.isBusy(10, now: now), second < 100 * period - 1,
        log.distribute(1, [10], version: UInt64(count), now: now)
      {
        count += 1
      }
    }
    #expect(count == builds)
  }

  @Test("a directory keeps its object while 30 jobs each append to a log there twice a minute")
  func manyLogs() {
    var log = DirectoryLog(epoch: 7, leaseSeconds: 90)
    let files = Set<UInt64>(10...11).union(100..<130)
    _ = log.change(11)
    for second in 0..<500 {
      let now = Instant.seconds(second)
      let stable = files.filter { !log.isBusy($0, in: 10, now: now) }
      _ = log.distribute(1, stable, version: log.position, now: now)
      _ = log.change(100 + UInt64(second % 30), now: now)
      if second > 90 { #expect(log.keys(describing: 11) == [1]) }
    }
    #expect(!files.contains { log.isBusy($0, in: 10, now: .seconds(560)) })
  }

  @Test("a directory is hot for ten minutes after a client has changed one of its files")
  mutating func hot() {
    _ = log.change(11)
    #expect([599, 600].map { log.isHot(10, now: .seconds($0)) } == [true, false])
  }

  @Test("a restarted peer takes over its lease")
  mutating func restart() {
    _ = log.change(11)
    var restarted = Follower(clientid: 2)
    for _ in 0..<2 { restarted.sync(&log, name: 1) }
    let isReady = log.change(11)
    #expect(isReady)
    #expect(log.holderCount == 1)
  }

  @Test("a new peer gets its lease only with the last page of the log")
  mutating func pages() {
    for key in 100...UInt64(100 + PROXY_SYNC.entryLimit) {
      _ = log.distribute(key, [key])
      log.log(key, now: .zero)
    }
    var late = Follower(clientid: 2)
    let replies = [late.sync(&log), late.sync(&log)]
    #expect(replies.map(\.entries.count) == [PROXY_SYNC.entryLimit, 1])
    #expect(replies.map(\.leaseSeconds) == [0, 90])
  }

  @Test("a logged directory has a new name, which after a second change waits for a quiet period")
  mutating func quiet() {
    _ = log.change(11)
    let isBuiltAtOnce = log.distribute(1, [10, 12], version: 1)
    #expect(isBuiltAtOnce)
    _ = log.change(12)
    let later = Instant.seconds(2)
    let results = [
      log.distribute(1, [10], version: 2), log.distribute(1, [10], version: 1, now: later),
      log.distribute(1, [10], version: 2, now: later),
    ]
    #expect(results == [false, false, true])
  }

  @Test("nothing is built while a change that named no objects is running")
  func untracked() {
    var log = DirectoryLog(epoch: 7, leaseSeconds: 90)
    var results = [log.beginUntrackedChange(), log.distribute(1, [10]), log.beginUntrackedChange()]
    log.endUntrackedChange()
    results.append(log.distribute(1, [10]))
    #expect(results == [true, false, false, true])
  }

  @Test("no peer with a lease names an object that a change has outdated", arguments: 0..<20)
  func model(seed: Int) {
    var model = Model(random: SplitMix64(seed: UInt64(seed)))
    for step in 0..<3000 {
      model.step()
      guard model.isCoherent else {
        Issue.record("an outdated object is in use after step \(step)")
        return
      }
    }
    #expect(model.changeCount > 20 && model.objects.count > 10 && model.log.epoch > 1)
    model.log.renewEpoch()
    model.log.expire(now: model.now + .seconds(1000))
    for fileid in model.running { model.log.endChange(of: [fileid]) }
    let sizes = model.log.tableSizes
    let empty = DirectoryLog(epoch: 1, leaseSeconds: 1).tableSizes
    #expect("\(sizes)" == "\(empty)")
  }
}

/// Peers, builders and writers in random order. Directory `k` describes files `k` and `k + 1`, and
/// is in export `k % 2`.
private struct Model {
  struct Name: Hashable {
    var key, epoch, version: UInt64
  }

  var random: SplitMix64
  var log = DirectoryLog(epoch: 1, leaseSeconds: 10, keyLimit: 4)
  var now = Instant.zero
  var peers = (1...3).map { Follower(clientid: $0) }
  /// The content of each file, and of the two files in each object.
  var files = [Int](repeating: 0, count: 7)
  var objects: [Name: [Int]] = [:]
  var builds: [(name: Name, content: [Int])] = []
  var running: [UInt64] = []
  var changeCount = 0
  var hasTwoContents = false

  func content(of key: UInt64) -> [Int] { [files[Int(key)], files[Int(key) + 1]] }

  var isCoherent: Bool {
    for peer in peers {
      for key in UInt64(0)..<6 where peer.expiry[UInt32(key % 2)] ?? now > now {
        let name = Name(key: key, epoch: peer.epoch, version: peer.versions[key] ?? 0)
        if let object = objects[name], object != content(of: key) { return false }
      }
    }
    return !hasTwoContents
  }

  mutating func step() {
    let key = UInt64.random(in: 0..<6, using: &random)
    let index = Int.random(in: 0..<3, using: &random)
    switch Int.random(in: 0..<100, using: &random) {
    case 0..<35:
      peers[index].wanted = [
        .init(.init(export: 0), seconds: 2), .init(.init(export: 1), seconds: 10),
      ]
      if key > 2 { peers[index].wanted.remove(at: Int(key % 2)) }
      peers[index].sync(&log, now: now, isLost: key == 0)
    case 35..<50:
      let name = Name(key: key, epoch: peers[index].epoch, version: peers[index].versions[key] ?? 0)
      if log.beginBuild(of: key, head: key, epoch: name.epoch, version: name.version, now: now) {
        builds.append((name, content(of: key)))
      }
    case 50..<62:
      guard let (name, content) = builds.popLast(),
        log.endBuild(
          of: name.key, in: .init(export: UInt32(name.key % 2), label: 4), directory: name.key,
          describing: [name.key, name.key + 1])
      else { return }
      if objects.updateValue(content, forKey: name) != nil { hasTwoContents = true }
    case 62..<72:
      if log.beginChange(of: [key], now: now) == nil { running.append(key) }
    case 72..<87:
      guard let fileid = running.popLast() else { return }
      files[Int(fileid)] += 1
      changeCount += 1
      log.endChange(of: [fileid])
    case 87..<89: log.log(key, now: now)
    case 89..<92: log.expire(now: now)
    default: now += .seconds(index)
    }
  }
}
