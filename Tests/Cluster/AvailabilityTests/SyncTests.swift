import Support
import Testing

@testable import Availability

@Suite struct SyncTests {
  private var owner = Holdings(generation: 1)
  private var view = AvailabilityView(local: us)

  @Test("an exact view costs one small response, and pending changes are left to the next delta")
  mutating func equal() throws {
    owner.load((0..<300).map { key($0) })
    try view.pull(alice, from: owner)
    owner.insert(key(500))
    #expect(try view.pull(alice, from: owner) == [25])
    try view.apply(owner.delta(), from: alice, now: .zero)
    #expect(view.isExact && view.holders(of: key(500)) == [alice])
  }

  @Test("many files and a scattered one are added and removed in pages of at most 64 KiB")
  mutating func pages() throws {
    owner.load((0..<6000).map { key($0) })
    owner.load((0..<40_000).map { key(9000, 2 * $0) })
    let sizes = try view.pull(alice, from: owner)
    #expect(sizes.count == 4 && sizes.allSatisfy { $0 <= SyncResponse.limitBytes })
    #expect(view.isExact && view.versionCount == 6001)
    #expect(view.held(version(9000), by: alice) == comb(40_000))
    for file in UInt64(0)..<6000 where file % 2 == 0 { owner.removeVersion(version(file)) }
    while owner.takeDelta(limitBytes: 2000) != nil {}
    try view.pull(alice, from: owner)
    #expect(view.isExact && view.versionCount == 3001)
  }

  @Test("a pull ends as soon as the digests match, and its pages delay the next pull")
  mutating func earlyEnd() throws {
    owner.load((0..<6000).map { key($0) })
    try view.hear(bob)
    #expect(try view.pull(alice, from: owner, now: .seconds(10)).count == 3)
    // The 162,000 bytes take 0.15 s at 1 MiB/s.
    #expect(view.needsSync(now: .milliseconds(10_150)).isEmpty)
    #expect(view.needsSync(now: .milliseconds(10_160)) == [bob])
    owner.load([key(0, 1)])
    #expect(try view.pull(alice, from: owner).dropFirst() == [25])
  }

  @Test("a restarted member's claims remain until a pull replaces them")
  mutating func restart() throws {
    owner.load([key(1), key(2)])
    try view.pull(alice, from: owner)
    owner = Holdings(generation: 2)
    owner.insert(key(3))
    try view.apply(owner.delta(), from: alice, now: .zero)
    #expect(view.versionCount == 3 && view.needsSync(now: .seconds(1)) == [alice])
    try view.pull(alice, from: owner)
    #expect(view.versionCount == 1 && view.isExact)
  }

  @Test("a delta that arrives after a newer page does not undo it")
  mutating func lateDelta() throws {
    owner.insert(key(1))
    let late = try owner.delta()
    owner.remove(key(1))
    _ = try owner.delta()
    try view.pull(alice, from: owner)
    try view.apply(late, from: alice, now: .zero)
    #expect(view.versionCount == 0 && view.isExact)
  }

  @Test("a page that undoes a newer delta causes another pull")
  mutating func latePage() throws {
    owner.load([key(1)])
    var pull = try view.begin(alice)
    let response = owner.response(to: try #require(pull.request))
    owner.insert(key(2))
    try view.apply(owner.delta(), from: alice, now: .zero)
    try view.receive(response, in: &pull, now: .zero)
    #expect(view.needsSync(now: .seconds(1)) == [alice])
  }

  @Test("a pull that leaves the view out of date is retried with exponential backoff")
  mutating func backoff() throws {
    try view.hear(alice)
    var now = Instant.seconds(1)
    for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
      var pull = try view.begin(alice, now: now)
      // An unfinished pull prevents another one for a minute.
      #expect(view.needsSync(now: now + .seconds(59)).isEmpty)
      #expect(view.needsSync(now: now + .seconds(60)) == [alice])
      // The owner falsely replies that the view is current.
      try view.receive(SyncResponse(summary: mismatch), in: &pull, now: now)
      now += .seconds(seconds)
      #expect(view.needsSync(now: now - .milliseconds(1)).isEmpty)
      #expect(view.needsSync(now: now) == [alice])
    }
  }

  @Test("members stagger their pulls from the same owner over half a second")
  func stagger() throws {
    var views = (200..<264).map { AvailabilityView(local: MemberID($0)) }
    for index in views.indices { try views[index].hear(alice) }
    let due = [499, 750, 1000].map { (time: Int) in
      views.count(where: { !$0.needsSync(now: .milliseconds(time)).isEmpty })
    }
    #expect(due[0] == 0 && (16...48).contains(due[1]) && due[2] == 64)
  }

  @Test("a pull with endless pages gives up, stays within the limit and is not repeated soon")
  mutating func endless() throws {
    view = AvailabilityView(limiting: { $0.memberBytes = 10_000 })
    var pull = try view.begin(alice)
    while let start = pull.request?.start {
      var next = start
      next.version.change += 1
      let entries = [VersionBlocks(version: start.version, blocks: BlockBitmap(.everything))]
      let page = SyncResponse.Page(entries: entries, next: next)
      try view.receive(SyncResponse(summary: mismatch, page: page), in: &pull, now: .zero)
    }
    #expect(pull.pageCount == SyncPull.pageLimit && view.claims.bytes <= 10_000)
    #expect(view.needsSync(now: .seconds(299)).isEmpty)
    #expect(view.needsSync(now: .seconds(300)) == [alice])
  }

  @Test("a member that sends empty pages slowly occupies one pull, for a limited time")
  mutating func slow() throws {
    var pull = try view.begin(alice)
    var now = Instant.zero
    while var next = pull.request?.start {
      try #require(view.needsSync(now: now).isEmpty)
      next.version.change += 1
      now += .seconds(2)
      let page = SyncResponse.Page(entries: [], next: next)
      try view.receive(SyncResponse(summary: mismatch, page: page), in: &pull, now: now)
    }
    #expect(now == .seconds(30))
  }

  @Test("a page that is out of order or does not advance ends the pull")
  mutating func disorder() throws {
    let sorted = (1...3).map { entry($0, comb(1)) }.sorted { $0.version.precedes($1.version) }
    let keys = sorted.map { BlockKey(version: $0.version, index: 5) }
    let pages: [SyncResponse.Page] = [
      .init(entries: [sorted[2], sorted[1]]), .init(entries: [sorted[1], sorted[1]]),
      .init(entries: [sorted[0]]), .init(next: keys[0]), .init(next: keys[1]),
      .init(entries: [sorted[2]], next: BlockKey(version: keys[1].version, index: 6)),
    ]
    for page in pages {
      var pull = try view.begin(alice)
      pull.request?.start = keys[1]
      #expect(throws: AvailabilityError.outOfOrder) {
        try view.receive(SyncResponse(summary: mismatch, page: page), in: &pull, now: .zero)
      }
      #expect(pull.request == nil && view.versionCount == 0)
    }
  }

  @Test("removing a member ends its pull")
  mutating func forgotten() throws {
    owner.load([key(1)])
    var pull = try view.begin(alice)
    view.forget(alice)
    try view.receive(owner.response(to: SyncRequest(digest: 0)), in: &pull, now: .zero)
    #expect(pull.request == nil && view.members.isEmpty && view.versionCount == 0)
  }
}
