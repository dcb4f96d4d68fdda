import ClusterWire
import NFSState
import NFSv4
import NIOCore
import Support
import Testing
import XDR

@Suite struct DirectoryCacheTests {
  private var cache = DirectoryCache(entryLimit: 100)

  init() {
    _ = cache.apply(
      PROXY_SYNC4resok(epoch: 1, position: 0, leaseSeconds: 90, exports: [0], entries: []))
  }

  private static func handle(_ number: Int) -> NfsFh4 { NfsFh4(ByteBuffer(integer: number)) }

  @Test("any selection of an entry's attributes has the encoding that the MDS would send")
  func attributes() throws {
    var all = FileAttributes()
    (all.type, all.change, all.size, all.fileid, all.mountedOnFileid) = (.NF4REG, 1, 2, 3, 4)
    (all.mode, all.numlinks, all.spaceUsed) = (0o644, 5, 6)
    (all.fsid, all.rawdev) = (Fsid4(major: 7, minor: 8), Specdata4(specdata1: 9, specdata2: 10))
    (all.owner, all.ownerGroup) = (OwnerName.id(12345), OwnerName.id(1000))
    all.timeAccess = Nfstime4(seconds: 11, nseconds: 12)
    all.timeMetadata = Nfstime4(seconds: 13, nseconds: 14)
    all.timeModify = Nfstime4(seconds: 15, nseconds: 16)
    let entry = DirectoryObject.Entry(
      name: [1], cookie: 3, handle: Self.handle(1), attributes: Fattr4(all))
    let name = ObjectName(.directory, directory: Self.handle(0), high: 1, low: 0)
    let file = try #require(ListedFile(entry, in: name, bundle: nil))
    (all.filehandle, all.rdattrError) = (entry.handle, .NFS4_OK)
    var random = SplitMix64(seed: 1)
    for _ in 0..<1000 {
      let mask = Bitmap4(random.next(), random.next()).intersection(ListedFile.attributeMask)
      var encoder = XDREncoder()
      file.encodeAttributes(mask, to: &encoder)
      #expect(encoder.finishContiguous() == Fattr4(all, mask: mask).xdr)
    }
  }

  @Test("a late reply does not bring back an older change attribute, but a later request does")
  mutating func reordered() {
    let file = Self.handle(1)
    cache.record(2, of: file, sentAt: .seconds(1), now: .seconds(2))
    cache.record(1, of: file, sentAt: .seconds(1), now: .seconds(3))
    let afterLateReply = cache.accepts(1, of: file, now: .seconds(3))
    cache.record(1, of: file, sentAt: .seconds(4), now: .seconds(5))
    let afterLaterRequest = cache.accepts(1, of: file, now: .seconds(5))
    #expect(!afterLateReply && afterLaterRequest)
  }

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
