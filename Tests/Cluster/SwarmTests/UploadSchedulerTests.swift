import Availability
import Placement
import Support
import Testing

@testable import Swarm

@Suite final class UploadSchedulerTests {
  private var scheduler = UploadScheduler(settings: UploadScheduler.Settings())
  private var now = Instant.zero
  /// The uploads in progress, oldest first.
  private var active: [ExchangeToken] = []

  /// Queues uploads. Without a `block`, each is of another file.
  private func add(
    _ tokens: ClosedRange<ExchangeToken>, to one: UInt64 = 1, block: UInt32? = nil,
    isDemand: Bool = false, bytes: Int = 100, isFar: Bool = false, export: UInt64 = 0
  ) {
    for token in tokens {
      let file = version(export << 32 | (block == nil ? token : 0))
      let key = BlockKey(version: file, index: block ?? 0)
      let upload = UploadScheduler.Upload(
        token: token, key: key, member: member(one), isDemand: isDemand, bytes: bytes, isFar: isFar)
      active += scheduler.add([upload], now: now).sends
    }
  }

  private func finish(_ token: ExchangeToken, bytes: Int = 100) {
    scheduler.sending(token, bytes: bytes, now: now)
    active.removeAll { $0 == token }
    active += scheduler.sent(token, bytes: bytes, now: now).sends
  }

  /// Puts the uploads in progress on the link and lets time pass. Returns how many more start.
  @discardableResult
  private func advance(_ milliseconds: Int) -> Int {
    for token in active { scheduler.sending(token, bytes: 100, now: now) }
    now += .milliseconds(milliseconds)
    let started = scheduler.tick(now: now).sends
    active += started
    return started.count
  }

  /// Finishes uploads until none is in progress, and returns their tokens.
  private func drain() -> [ExchangeToken] {
    var tokens: [ExchangeToken] = []
    while let token = active.first {
      tokens.append(token)
      finish(token)
    }
    return tokens
  }

  @Test("a member's demand reads go first, and otherwise its uploads go in request order")
  func order() {
    for token: UInt64 in [1, 2, 7, 3, 8, 4, 6] { add(token...token, isDemand: token % 4 == 0) }
    #expect(drain() == [1, 2, 4, 8, 3, 6, 7])
  }

  @Test("a prefetch of a whole object goes before other prefetches, and after demand reads")
  func short() {
    add(1...3)
    var upload = UploadScheduler.Upload(
      token: 4, key: BlockKey(version: version(4), index: 0), member: member(1), isDemand: false,
      bytes: 100)
    upload.isShort = true
    active += scheduler.add([upload], now: now).sends
    add(5...5, isDemand: true)
    #expect(drain() == [1, 2, 5, 4, 3])
  }

  @Test("nearby blocks of a file go in block order")
  func blockOrder() {
    for token: UInt64 in 1...6 { add(token...token, block: UInt32(9 - token)) }
    #expect(drain() == [1, 2, 6, 5, 4, 3])
  }

  @Test("only on a fast link does a run of blocks share one slot", arguments: [false, true])
  func runs(isFast: Bool) {
    for _ in 0..<8 {
      now += .milliseconds(isFast ? 1 : 100)
      scheduler.speeds.outgoing.count(1 << 20, now: now)
    }
    let uploads = (UInt32(4)..<64).map { index in
      UploadScheduler.Upload(
        token: UInt64(index), key: BlockKey(version: version(0), index: index), member: member(1),
        isDemand: false, bytes: 100)
    }
    let lengths = Run.all(in: scheduler.add(uploads, now: now)).map { $0.count }
    #expect(lengths == (isFast ? [12, 16] : [2]))
    add(100...101, to: 2)
    #expect(active == [100, 101])
  }

  @Test("demand reads starve neither a prefetch nor another member")
  func starvation() {
    scheduler.settings.slots = 1
    add(1...2)
    add(3...200, isDemand: true)
    add(201...202, to: 2)
    let tokens = drain()
    let (prefetch, other) = (tokens.firstIndex(of: 2) ?? 999, tokens.firstIndex(of: 202) ?? 999)
    #expect(prefetch < 70)
    #expect(other < 6)
  }

  @Test("reads that do not end delay no other export, and the uploads behind them are refused")
  func stalledExport() {
    for one: UInt64 in 1...8 { add(10 * one...10 * one + 4, to: one, export: 99) }
    let stuck = active.count
    add(1...1)
    #expect(active.last == 1)
    now += .seconds(6)
    let refused = scheduler.tick(now: now)
    #expect(refused.count == 40 - stuck && refused.last == .refuse(84, .stalled))
  }

  @Test("a slow downloader does not delay other members")
  func slowMember() {
    add(1...10, isDemand: true)
    active = []
    add(11...20, to: 2)
    #expect(drain() == Array(UInt64(11)...20))
  }

  @Test("stalled uploads occupy no slot, up to four times the number of slots")
  func stalled() {
    for token: UInt64 in 1...50 { add(token...token, to: token) }
    #expect(active.count == 4)
    #expect([200, 200, 400, 400, 400].map(advance) == [0, 4, 4, 4, 0])
  }

  @Test("other racks share one slot, and their stalled uploads leave slots for the local rack")
  func farMembers() {
    for token: UInt64 in 1...20 { add(token...token, to: token, isFar: true) }
    #expect(active == [1])
    #expect([300, 1].map(advance) == [0, 1])
    for _ in 0..<20 { advance(400) }
    #expect(active.count == 12)
    add(21...21, to: 21)
    #expect(active.last == 21)
  }

  @Test("an upload to another rack may take twice as long as the previous one")
  func thinLink() {
    for token: UInt64 in 1...3 { add(token...token, to: token, isFar: true) }
    advance(0)
    now = .seconds(1)
    finish(1)
    #expect([2000, 1].map(advance) == [0, 1])
  }

  @Test("slots grow with the product of rate and read time, up to a limit")
  func growth() {
    let cases: [(rate: Double, readSeconds: Double, slots: ClosedRange<Int>)] = [
      (1.25e6, 0.001, 2...2), (1.25e9, 0, 2...2), (1.25e9, 0.001, 5...7), (1.25e10, 0.01, 18...18),
    ]
    for (rate, readSeconds, slots) in cases {
      scheduler = UploadScheduler(settings: UploadScheduler.Settings())
      active = []
      for _ in 0..<64 {
        now += .seconds(Double(blockBytes) / rate)
        scheduler.speeds.outgoing.count(blockBytes, now: now)
      }
      for token: UInt64 in 1...8 {
        add(token...token)
        now += .seconds(readSeconds)
        finish(token, bytes: blockBytes)
      }
      add(100...140)
      #expect(slots.contains(active.count), "\(rate), \(readSeconds)")
    }
  }

  @Test(
    "the extra slots are limited in bytes and in number",
    arguments: [(1 << 20, 32), (512 << 10, 64), (100, 128)])
  func extraBytes(bytes: Int, extra: Int) {
    scheduler.settings.extraSlots = 128
    scheduler.settings.extraBytes = 32 << 20
    add(1...1)
    for _ in 0..<64 {
      now += .milliseconds(1)
      scheduler.speeds.outgoing.count(1 << 20, now: now)
    }
    finish(1)
    add(2...200, bytes: bytes)
    #expect(active.count == scheduler.settings.slotsPerMember + extra)
  }

  @Test("only back-to-back uploads within the rack are timed, excluding the wait for the first")
  func steady() {
    for token: UInt64 in 1...4 { add(token...token, to: token, isFar: token == 4) }
    for token: UInt64 in 1...5 {
      if token == 5 { add(5...5) }
      now += .seconds(1)
      finish(token)
    }
    #expect(scheduler.steady.bytes == 200)
    #expect(scheduler.steady.seconds == 2)
  }

  @Test(
    "the MDS judges only downloaders in its own rack", arguments: [false, true], [false, true])
  func judged(isFar: Bool, isRelay: Bool) {
    scheduler.settings.isRelay = isRelay
    for _ in 0..<20 { scheduler.speeds.incoming.count(blockBytes, now: now) }
    add(1...1, isFar: isFar)
    for _ in 0..<3 { advance(200) }
    #expect((scheduler.speeds.slowest == nil) == (isFar && !isRelay))
  }

  @Test("a block that takes long to read counts as a slow upload of a peer")
  func slowDisk() {
    for _ in 0..<20 { scheduler.speeds.incoming.count(blockBytes, now: now) }
    add(1...1, bytes: blockBytes)
    for milliseconds in [0, 200, 400] { _ = scheduler.tick(now: .milliseconds(milliseconds)) }
    #expect(scheduler.speeds.slowest == member(1))
  }

  /// Returns how many of the next 68 uploads go to the member with the tokens above 100.
  private func shareOfSecond() -> Int {
    (0..<68).count { number in
      // Connections share the link equally.
      let token: UInt64 = active.first { ($0 > 100) == (number % 2 == 1) } ?? active[0]
      finish(token)
      return token > 100
    }
  }

  @Test(
    "a seeder that is slightly ahead in a file gets few uploads until the other has caught up",
    arguments: [0, 7, 8, 128, 129] as [UInt32])
  func fileOrder(lead: UInt32) {
    scheduler.settings.isRelay = false
    add(1...100, block: 20)
    add(101...200, to: 2, block: 20 + lead)
    let expected = (8...128).contains(lead) ? 3...5 : 34...34
    #expect(expected.contains(shareOfSecond()))
  }

  @Test("a member that cannot pass blocks on gets few uploads while another wants some")
  func yielding() {
    add(1...100)
    add(101...200, to: 2)
    active += scheduler.tick(now: now) { $0 == member(2) }.sends
    #expect((4...7).contains(shareOfSecond()))
    #expect(drain().count == 200 - 68)
  }

  @Test(
    "a member that is ahead does not wait while the link is idle, or if it has a reader waiting")
  func aheadOnIdleLink() {
    scheduler.settings.isRelay = false
    add(1...1, block: 0)
    add(2...2, to: 2, block: 20)
    add(3...3, to: 3, block: 20, isDemand: true)
    #expect(active == [1, 3])
    for milliseconds in [0, 300] {
      active += scheduler.tick(now: .milliseconds(milliseconds)).sends
    }
    #expect(active == [1, 3, 2])
  }

  @Test("the reader of a later slice of a file does not wait for an earlier slice")
  func slices() {
    scheduler.settings.isRelay = false
    add(1...1, block: 0)
    add(2...2, to: 2, block: 20, isDemand: true)
    add(3...3, to: 2, block: 21)
    #expect(active == [1, 2, 3])
  }

  @Test("a member that is ahead does not wait for stalled uploads")
  func stalledSeeder() {
    scheduler.settings.isRelay = false
    add(1...9, block: 0)
    add(10...10, to: 2, block: 20, isFar: true)
    advance(400)
    #expect(active.last == 10)
  }

  @Test("the rate limit holds, whatever size the requester claims", arguments: [100, 0])
  func rate(claimed: Int) {
    scheduler.settings.bytesPerSecond = 1000
    add(1...300, bytes: claimed)
    var count = 0
    for _ in 0..<1000 {
      advance(10)
      count += drain().count
    }
    #expect((100...106).contains(count))
  }

  @Test("a reply without data does not count against the rate limit")
  func description() {
    scheduler.settings.bytesPerSecond = 1000
    add(1...3, bytes: 2000)
    #expect(scheduler.nextAllowed(now: now) != nil)
    scheduler.sending(1, bytes: 0, now: now)
    #expect(scheduler.nextAllowed(now: now) == nil)
  }

  @Test("idle time earns half a second's worth, and nextAllowed is when the next upload starts")
  func nextAllowed() {
    scheduler.settings.bytesPerSecond = 1000
    now = .seconds(3600)
    #expect(scheduler.nextAllowed(now: now) == nil)
    add(1...3, bytes: 2000)
    finish(1, bytes: 2000)
    #expect(scheduler.nextAllowed(now: now) == Instant.milliseconds(3_601_500))
    #expect([1499, 1].map(advance) == [0, 1])
  }

  @Test(
    "after any operations, limits hold, no slot is idle and the counters are right",
    arguments: UInt64(1)...10)
  func histories(seed: UInt64) {
    var random = SplitMix64(seed: seed)
    var owners: [ExchangeToken: UInt64] = [:]
    scheduler.settings.limit = 24
    for token: UInt64 in 1...400 {
      let one = UInt64.random(in: 1...4, using: &random)
      switch Int.random(in: 0..<10, using: &random) {
      case 0..<5:
        add(token...token, to: one, isDemand: Bool.random(using: &random))
        if scheduler.count > owners.count { owners[token] = one }
        #expect(owners.count <= 12)
      case 5..<9:
        let ended = active.randomElement(using: &random) ?? 0
        for _ in 0..<2 { finish(ended) }
        owners[ended] = nil
      default:
        let removed = scheduler.remove(of: member(one)) { $0.isDemand }
        for upload in removed { owners[upload.token] = nil }
      }
      var usable = 0
      for owner: UInt64 in 1...4 {
        let sending: Int = active.count { owners[$0] == owner }
        #expect(sending <= 2)
        usable += min(2, owners.values.count { $0 == owner })
      }
      #expect(active.count == min(4, usable))
      #expect(scheduler.isConsistent && scheduler.bytes == 100 * owners.count)
    }
    #expect(Set(drain()) == Set(owners.keys))
  }
}
