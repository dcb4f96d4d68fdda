import ClusterWire
import NFSv4
import NIOCore
import Support
import Testing
import VFS
import XDR

@testable import PeerDirectories

@Suite struct DirectoryCacheTests {
  private var cache = DirectoryCache(entryLimit: 100)

  init() {
    var reply = PROXY_SYNC4resok(epoch: 1, position: 0, leaseSeconds: 90, exports: [0], entries: [])
    reply.horizonSeconds = 120
    _ = cache.apply(reply)
  }

  private static func handle(_ number: Int) -> NfsFh4 { NfsFh4(ByteBuffer(integer: number)) }

  @Test("any selection of an entry's attributes has the encoding that the MDS would send")
  func attributes() throws {
    var all = FileAttributes()
    all.type = .NF4REG
    all.change = 1
    all.size = 2
    all.fileid = 3
    all.mountedOnFileid = 4
    all.mode = 0o644
    all.numlinks = 5
    all.spaceUsed = 6
    all.fsid = Fsid4(major: 7, minor: 8)
    all.rawdev = Specdata4(specdata1: 9, specdata2: 10)
    all.owner = OwnerName.id(12345)
    all.ownerGroup = OwnerName.id(1000)
    all.timeAccess = Nfstime4(seconds: 11, nseconds: 12)
    all.timeMetadata = Nfstime4(seconds: 13, nseconds: 14)
    all.timeModify = Nfstime4(seconds: 15, nseconds: 16)
    let entry = DirectoryObject.Entry(
      name: [1], cookie: 3, handle: Self.handle(1), attributes: Fattr4(all))
    let name = ObjectName(.directory, directory: Self.handle(0), high: 1, low: 0)
    let file = try #require(ListedFile(entry, .init(.init(id: 1)), in: name))
    all.filehandle = entry.handle
    all.rdattrError = .NFS4_OK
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
    let file = Self.id(1)
    cache.seen.record(2, of: file, sentAt: .seconds(1), now: .seconds(2))
    cache.seen.record(1, of: file, sentAt: .seconds(1), now: .seconds(3))
    let afterLateReply = accepts(1, of: 1, now: .seconds(3))
    cache.seen.record(1, of: file, sentAt: .seconds(4), now: .seconds(5))
    let afterLaterRequest = accepts(1, of: 1, now: .seconds(5))
    #expect(!afterLateReply && afterLaterRequest)
  }

  private static func id(_ number: Int) -> FileID { FileID(hashing: handle(number).bytes) }

  private mutating func accepts(_ change: Changeid4, of number: Int, now: Instant) -> Bool {
    cache.seen.accepts(change, of: Self.id(number), remembers: false, now: now)
  }

  @Test("a version that a client has seen is not replaced by an older one after its eviction")
  mutating func forgottenVersion() {
    cache.seen.record(2, of: Self.id(0), sentAt: .zero, now: .zero)
    for number in 1...100 { cache.seen.record(1, of: Self.id(number), sentAt: .zero, now: .zero) }
    let results = [accepts(1, of: 0, now: .seconds(120)), accepts(1, of: 0, now: .seconds(121))]
    let others = (1000..<2000).count { accepts(1, of: $0, now: .seconds(1)) }
    #expect(results == [false, true] && others > 990)
  }

  private static func directory(_ name: ObjectName, pages: [UInt64] = [], first: UInt64 = 0)
    -> Directory?
  {
    let own = DirectoryObject.Entry(
      name: [], cookie: first, handle: name.directory, attributes: Fattr4())
    var object = DirectoryObject(directory: own, class: .init(id: 1))
    object.pages = pages
    object.entries = (1...21).map {
      DirectoryObject.Entry(
        name: [UInt8($0)], cookie: UInt64($0), handle: handle(Int(name.key >> 24) + $0),
        attributes: Fattr4())
    }
    return Directory(object, named: name)
  }

  @Test("the tables stay at their bounds however many directories are used")
  mutating func bounded() throws {
    for number in 1...5000 {
      guard case .missing(let name) = cache.directory(Self.handle(number), now: .zero) else {
        continue
      }
      let directory = try #require(Self.directory(name))
      cache.insert(directory, named: name, now: .zero)
      cache.postpone(name.directory, now: .zero)
      for entry in directory.entries {
        cache.setParent(of: entry)
        cache.seen.record(1, of: entry.id, sentAt: .zero, now: .zero)
      }
    }
    let bounds = [
      "directory_log": 0, "directory_entries": 100, "directory_parents": 9600,
      "directory_retries": 4096, "mount_changes": 100,
    ]
    for size in cache.tableSizes { #expect(size.entries <= bounds[size.name] ?? 0) }
  }

  @Test("a node that keeps changing a directory requests its object only if it also reads there")
  mutating func postponed() {
    let directory = Self.handle(1)
    cache.setParent(of: Self.handle(2), to: directory, name: [1])
    let first = (1...200).first { second in
      cache.postpone(directory, now: .seconds(second))
      if second > 100 { cache.recordRelayedOpen(of: Self.handle(2)) }
      guard case .missing = cache.directory(directory, now: .seconds(second)) else { return false }
      return true
    }
    #expect(first == 108)
  }

  @Test("an object that is not available is requested less and less often")
  mutating func retries() {
    let requested = (0..<50).filter { second in
      let now = Instant.seconds(second)
      guard case .missing(let name) = cache.directory(Self.handle(1), now: now) else {
        return false
      }
      cache.insert(nil, named: name, now: now)
      return true
    }
    #expect(requested == [0, 2, 6, 14, 30, 46])
  }

  @Test(
    "a READDIR finds its page whether cookies ascend or descend",
    arguments: [
      (first: 3, pages: [0, 20, 40], cookies: [0, 10, 20, 30, 40, 50]),
      (first: 55, pages: [0, 40, 20], cookies: [0, 50, 40, 30, 20, 10]),
    ] as [(UInt64, [UInt64], [UInt64])])
  func pageOfCookie(first: UInt64, pages: [UInt64], cookies: [UInt64]) throws {
    let name = ObjectName(.directory, directory: Self.handle(0), high: 1, low: 0)
    let head = try #require(Self.directory(name, pages: pages, first: first))
    #expect(cookies.map(head.part) == [1, 1, 2, 2, 3, 3])
  }

  @Test("a verdict holds for one caller and class, for a limited time")
  mutating func verdicts() {
    let callers = [1, 2].map {
      Caller(principal: .sys(uid: 1, gid: $0, gids: []), address: [1], isPrivileged: true)
    }
    let question = ADMIT1args(object: Self.handle(1), directory: Self.handle(0), permissionClass: 5)
    let verdict = ADMIT1res(.granted, permissionClass: 5, access: .READ)
    cache.record(verdict, to: question, for: callers[0], epoch: 1, sentAt: .zero, now: .seconds(1))
    let found = [(5, 0, 29), (5, 0, 30), (5, 1, 1), (6, 0, 1)].map {
      cache.verdict(on: UInt64($0), for: callers[$1], now: .seconds($2))
    }
    #expect(found == [verdict, nil, nil, nil])
  }

  @Test("a verdict on a file that has changed its class says nothing about its old class")
  mutating func otherClass() {
    let caller = Caller(principal: .none, address: [1], isPrivileged: true)
    let question = ADMIT1args(object: Self.handle(1), directory: Self.handle(0), permissionClass: 5)
    let verdict = ADMIT1res(.granted, permissionClass: 6, access: .READ)
    cache.record(verdict, to: question, for: caller, epoch: 1, sentAt: .zero, now: .zero)
    #expect(cache.verdict(on: 5, for: caller, now: .zero) == ADMIT1res(.undecided))
  }

  @Test(
    "scattered small files are fetched alone, and dense ones in bundles",
    arguments: [(step: 40, alone: 7, bundles: 0), (step: 1, alone: 7, bundles: 4)])
  func demand(step: Int, alone: Int, bundles: Int) {
    // Four bundles of 64 files of 4 KiB each.
    let pack = DirectoryObject.Pack(high: 1, low: 1)
    var demand = BundleDemand()
    var fetched = Set<UInt16>()
    var singles = 0
    for position in stride(from: UInt16(0), to: 256, by: step) {
      let first = position / 64 * 64
      let member = DirectoryObject.Member(
        position: position, files: first..<first + 64, offset: 0, byteCount: 64 << 12)
      if !fetched.contains(first) {
        if demand.wantsBundle(of: member, byteCount: 4096, in: pack) {
          fetched.insert(first)
        } else {
          singles += 1
        }
      }
      demand.recordOpen(byteCount: 4096, in: pack)
    }
    #expect(singles == alone && fetched.count == bundles)
  }
}
