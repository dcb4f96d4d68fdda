import Exports
import Logging
import NIOPosix
import ONCRPC
import Support
import Telemetry
import Testing
import VFS

@testable import FilerClients
@testable import ScriptedFilers

/// The documents of locks. Never change a released sample.
@Suite struct StoredLockTests {
  private let store = ScriptedNFSv4Filer.Store()
  private let stored = [
    LockedRange(first: 5, last: 9, isExclusive: true),
    LockedRange(first: 20, last: .max, isExclusive: false),
  ]

  private func words(_ values: UInt32...) -> [UInt8] {
    values.flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
  }

  @Test("the NFSv4 locks of version 0.2.0 are read")
  func version4Sample() throws {
    let (file, user) = (words(4, 0x0102_0304), words(0, 0, 1000, 100, 0))
    let record =
      words(0, 7) + file + words(3) + user + words(4, 0x0a0b_0c0d) + words(1, 1, 2, 3)
      + words(1, 2, 4, 5, 6) + words(2, 0, 5, 0, 9, 1, 0, 20, .max, .max, 0)
    try store.replace("filer-locks-v4a", with: words(1, 0, 11, 0, 12, 1) + record)
    let options = FilerOptions(
      address: FilerAddress(host: "filer", path: "/"), clientName: "a", documentSuffix: "a",
      group: MultiThreadedEventLoopGroup.singleton,
      problems: ProblemTracker(logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() }))
    let previous = try #require(try NFSv4StoredClient.Runs(options, in: store).locks.previous)
    #expect(previous.identity == .init(verifier: 11, clientid: 12))
    #expect(previous.locks.map(\.id) == [7] && previous.locks.map(\.user.uid) == [1000])
    #expect(previous.locks.map(\.ranges) == [stored])
  }

  @Test("the NFSv3 locks of version 0.2.0 are read, and later changes apply to them")
  func version3Sample() throws {
    let record =
      words(0, 7, 4, 0x0102_0304) + words(0, 0, 1000, 100, 0) + words(77, 3, 5, 1, 1, 0x6100_0000)
      + words(2, 1, 0, 5, 0, 5, 0, 0, 20, 0, 0)
    try store.replace("nlm-locks-a", with: record)
    let journal = NFSv3LockJournal(store, suffix: "a")
    var loaded = try #require(journal.load().first)
    #expect(loaded.svid == 77 && loaded.caller == "a" && loaded.locks == stored)
    for offset in UInt64(0)..<3 {
      let range = LockedRange(first: 6 + offset * 20, last: 6 + offset * 20, isExclusive: false)
      loaded.locks.apply(range, isUnlock: true)
      try journal.save(loaded, change: (range, true))
    }
    #expect(try NFSv3LockJournal(store, suffix: "a").load().map(\.locks) == [loaded.locks])
  }

  @Test("ranges follow the rules of fcntl, compared with a model of single bytes")
  func ranges() {
    var (ranges, model) = ([LockedRange](), [Bool?](repeating: nil, count: 40))
    for step in UInt64(0)..<2000 {
      let random = mix64(step)
      let first = random % 40
      let new = LockedRange(
        first: first, last: min(39, first + random >> 8 % 6), isExclusive: random >> 16 & 1 == 0)
      let isUnlock = random >> 20 % 3 == 0
      ranges.apply(new, isUnlock: isUnlock)
      for byte in new.bytes { model[Int(byte)] = isUnlock ? nil : new.isExclusive }
      #expect(
        model.indices.map { i in ranges.first { $0.bytes.contains(UInt64(i)) }?.isExclusive }
          == model)
      #expect(
        ranges.count
          == model.indices.count { model[$0] != nil && ($0 == 0 || model[$0 - 1] != model[$0]) })
    }
  }

  @Test("the bytes that are written for a change do not grow with the number of changes")
  func journalCost() throws {
    let journal = LockJournal("locks", in: store)
    var (whole, rewrittenBytes) = ([UInt8](), 0)
    for _ in 0..<20_000 {
      let record = [UInt8](repeating: 1, count: 64)
      whole += record
      try journal.write(record) {
        rewrittenBytes += whole.count
        return whole
      }
    }
    #expect(store.read("locks") == whole && rewrittenBytes <= 2 * whole.count)
  }
}
