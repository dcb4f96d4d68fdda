import ClusterWire
import NFSState
import NFSv4
import NIOCore
import Support
import Testing

@Suite struct DirectoryCacheTests {
  private var cache = DirectoryCache(entryLimit: 100)

  init() {
    _ = cache.apply(
      PROXY_SYNC4resok(epoch: 1, position: 0, leaseSeconds: 90, exports: [0], entries: []))
  }

  private static func handle(_ number: Int) -> NfsFh4 { NfsFh4(ByteBuffer(integer: number)) }

  /// Uses a directory of 21 entries. The cache has room for four of them.
  /// - Returns: whether its object had to be loaded.
  private mutating func use(_ number: Int, now: Instant = .zero) -> Bool {
    guard case .missing(let name) = cache.directory(Self.handle(number), now: now) else {
      return false
    }
    let none = Fattr4(FileAttributes())
    let entries = (1...21).map {
      DirectoryObject.Entry(
        name: [UInt8($0)], cookie: UInt64($0), handle: Self.handle(number << 16 + $0),
        attributes: none)
    }
    let object = DirectoryObject(attributes: none, bundles: [], entries: entries)
    cache.insert(Directory(object, named: name), named: name, now: now)
    for entry in entries { cache.record(1, of: entry.handle, now: now) }
    return true
  }

  @Test("the tables stay at their bounds however many directories are used")
  mutating func bounded() {
    for number in 1...5000 { _ = use(number) }
    let expected = [
      "directory_log": 0, "directory_entries": 100, "directory_parents": 200,
      "directory_retries": 4096, "mount_changes": 100,
    ]
    for (name, count) in expected { #expect(cache.tableSizes.contains(TableSize(name, count))) }
  }

  @Test("directories that do not fit together are loaded once per interval, not once per call")
  mutating func thrashing() {
    var loads: [Int] = []
    for now in [Instant.zero, Instant.zero + DirectoryCache.retryInterval] {
      loads.append((0..<1000).count { use(1 + $0 % 10, now: now) })
    }
    #expect(loads == [10, 6])
  }

  @Test("a version that a client has seen is not replaced by an older one after its eviction")
  mutating func forgottenVersion() {
    let (file, later) = (Self.handle(0), Instant.zero + DirectoryCache.changeHorizon)
    cache.record(2, of: file, now: .zero)
    for number in 1...100 { cache.record(1, of: Self.handle(number), now: .zero) }
    let results = [
      cache.accepts(1, of: file, now: .seconds(1)),
      cache.accepts(1, of: Self.handle(100), now: .seconds(1)),
      cache.accepts(2, of: file, now: later), cache.accepts(1, of: Self.handle(101), now: later),
    ]
    #expect(results == [false, true, true, true])
  }
}
