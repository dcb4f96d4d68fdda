import Placement
import Support
import Testing

/// An MDS with files of 64 MiB, and one client on each host.
private struct Origin {
  var readers = LoneReaders()
  var now = Instant.zero

  func file(_ number: UInt64) -> LoneReaders.File {
    LoneReaders.File(FileID(high: 1, low: number), change: 1, size: LoneReaders.fileBytes)
  }

  mutating func ask(_ number: UInt64 = 0, by client: UInt8 = 1, isCached: Bool = false)
    -> LoneReaders.ReadPath
  {
    readers.decide(file(number), client: UInt64(client), host: [10, 0, 0, client], now: now) {
      isCached
    }
  }

  /// Reads one MiB after another, and returns how many of them were read directly.
  @discardableResult
  mutating func read(
    _ count: Int, of number: UInt64 = 0, by client: UInt8 = 1, each: Duration = .milliseconds(2)
  ) -> Int {
    for done in 0..<count {
      guard ask(number, by: client) == .direct else { return done }
      readers.recordRead(
        1 << 20, at: UInt64(done << 20), of: file(number), host: [10, 0, 0, client], now: now)
      now += each
    }
    return count
  }

  /// Reads 4 KiB at random places, and returns how many of the READs were direct.
  mutating func scatter(
    _ count: Int, of number: UInt64 = 0, each: Duration, hasLayouts: Bool = false
  ) -> Int {
    for done in 0..<count {
      guard ask(number) == .direct else { return done }
      let offset = mix64(UInt64(done)) % LoneReaders.fileBytes
      readers.recordRead(
        4096, at: offset, of: file(number), host: [10, 0, 0, 1], now: now, hasLayouts: hasLayouts)
      now += each
    }
    return count
  }
}

@Suite struct LoneReadersTests {
  private var origin = Origin()

  @Test("nothing is read directly by a far host or from a far filer")
  mutating func far() {
    origin.readers.setFar(true, host: [10, 0, 0, 1])
    #expect([origin.ask(), origin.ask(1, by: 2)] == [.far, .direct])
    origin.readers.setFar(false, host: [10, 0, 0, 1])
    #expect(origin.ask(2) == .direct)
    origin.readers.filerExports = [FileID(high: 1, low: 3).export]
    #expect(origin.ask(3) == .filer)
  }

  @Test("a fast reader reads each file directly once, also after a pause at its header")
  mutating func onePass() {
    origin.read(1, each: .seconds(10))
    #expect([origin.read(100), origin.read(100, of: 1)] == [63, 64])
    #expect(origin.ask() == .repeated)
  }

  @Test("a second reader sends the first one to its peer too")
  mutating func secondReader() {
    origin.read(2)
    #expect([origin.ask(by: 2), origin.ask()] == [.shared, .shared])
  }

  @Test("a client that looked at the header long ago is no second reader")
  mutating func header() {
    origin.read(1, each: .seconds(100))
    #expect([origin.ask(by: 2), origin.ask(by: 3)] == [.direct, .shared])
  }

  @Test("a reader of small pieces goes to its peer")
  mutating func smallReads() {
    #expect(origin.ask() == .direct)
    for page: UInt64 in 0..<20 {
      origin.readers.recordRead(
        4096, at: 4096 * page, of: origin.file(0), host: [10, 0, 0, 1], now: .zero)
    }
    #expect(origin.ask() == .slow)
  }

  @Test("a reader that seeks stays direct while it is fast, for at most the file's size")
  mutating func seeks() {
    #expect(origin.scatter(20_000, each: .milliseconds(1)) == 16_384)
    #expect(origin.scatter(5000, of: 1, each: .milliseconds(10)) < 400)
    #expect([origin.ask(), origin.ask(1)] == [.repeated, .slow])
  }

  @Test("a reader with layouts that seeks in small pieces goes to its peer")
  mutating func seeksWithLayouts() {
    #expect(origin.scatter(300, each: .milliseconds(1), hasLayouts: true) < 20)
  }

  @Test("an open with O_DIRECT leaves a file to the peers, also after its header was read")
  mutating func unbuffered() {
    origin.read(1)
    for number: UInt64 in 0...1 { origin.readers.recordUnbufferedOpen(of: origin.file(number)) }
    #expect([origin.ask(), origin.ask(1)] == [.unbuffered, .unbuffered])
  }

  @Test("a file that peers hold or have fetched is left to them")
  mutating func cached() {
    origin.readers.recordFetch(1, of: origin.file(1), host: [10, 0, 0, 2], now: .zero)
    #expect([origin.ask(isCached: true), origin.ask(1)] == [.shared, .shared])
  }

  @Test("a slow reader goes to its peer, and so does the next file while that peer fetches")
  mutating func slow() {
    #expect(origin.read(64, each: .milliseconds(100)) == 5)
    origin.readers.recordFetch(1, of: origin.file(0), host: [10, 0, 0, 1], now: origin.now)
    #expect([origin.ask(), origin.ask(1)] == [.slow, .fetching])
    origin.now += .seconds(5)
    #expect(origin.ask(2) == .direct)
  }

  @Test("traffic to other hosts prevents direct reads for as long as it exceeds the limit")
  mutating func load() {
    origin.read(20, of: 9, by: 2)
    #expect(origin.ask() == .busy)
    origin.readers.loadLimit = 100
    #expect(origin.ask(1) == .direct)
    origin.readers.loadLimit = 0
    #expect(origin.ask(1) == .ineligible)
    origin.readers.loadLimit = 10
    origin.now += .seconds(1)
    #expect(origin.ask(2) == .direct)
  }
}
