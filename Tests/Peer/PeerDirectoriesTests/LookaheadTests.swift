import ClusterWire
import NFSv4
import NIOCore
import Support
import Testing
import VFS

@testable import PeerDirectories

extension Lookahead.Request {
  fileprivate var loaded: ObjectName? {
    switch self {
    case .load(let name), .admit(let name, _, _): name
    case .check: nil
    }
  }
}

/// A tree in which directory N has the subdirectories 10 N + 1 to 10 N + `width`.
@Suite struct LookaheadTests {
  private static let caller = Caller(principal: .none, address: [1], isPrivileged: true)
  private var cache = DirectoryCache()
  private var lookahead = Lookahead()
  private var (width, depth, isPublic) = (4, 3, true)

  init() {
    _ = cache.apply(
      PROXY_SYNC4resok(epoch: 1, position: 0, leaseSeconds: 90, exports: [0], entries: []))
  }

  private static func handle(_ number: Int) -> NfsFh4 { NfsFh4(ByteBuffer(integer: number)) }

  private func children(of number: Int) -> [Int] {
    "\(number)".count > depth ? [] : (1...width).map { 10 * number + $0 }
  }

  private mutating func load(_ name: ObjectName) throws -> Directory {
    func entry(_ number: Int) -> DirectoryObject.Entry {
      var attributes = FileAttributes()
      attributes.type = .NF4DIR
      var entry = DirectoryObject.Entry(
        name: Array("\(number)".utf8), cookie: 3, handle: Self.handle(number),
        attributes: Fattr4(attributes))
      entry.flags = .stable
      return entry
    }
    let number = try #require(name.directory.bytes.peekInteger(as: Int.self))
    var permissions = DirectoryObject.Class(id: 1)
    permissions.isPublic = isPublic
    var object = DirectoryObject(directory: entry(number), class: permissions)
    object.entries = children(of: number).map(entry)
    object.revalidateSeconds = 3
    let directory = try #require(Directory(object, named: name))
    cache.insert(directory, named: name, now: .zero)
    cache[revalidationOf: name]?.recordCheck(at: .zero)
    return directory
  }

  /// Lists directories in turn. All loads that are in flight end when the job has to wait.
  private mutating func list(_ numbers: [Int]) throws -> (waits: Int, loads: Int) {
    var flying: [Lookahead.Request] = []
    var (waits, loads) = (0, 0)
    for number in numbers {
      if case .missing(let name) = cache.directory(Self.handle(number), now: .zero) {
        waits += 1
        _ = try load(name)
        for case let other? in exchange(&flying, with: []).map(\.loaded) {
          _ = try load(other)
          lookahead.finish(other, isMDSFar: false, &cache, now: .zero)
        }
      }
      guard case .found(let directory) = cache.directory(Self.handle(number), now: .zero) else {
        throw Nfsstat4.NFS4ERR_NOENT
      }
      lookahead.recordListing(of: directory, by: Self.caller, &cache, now: .zero)
      let requests = lookahead.takeRequests(&cache, now: .zero)
      flying += requests
      loads += requests.count
    }
    return (waits, loads)
  }

  private func walk(_ number: Int) -> [Int] { [number] + children(of: number).flatMap(walk) }

  @Test("a walker waits for few of its directories")
  mutating func walker() throws {
    let all = walk(1)
    #expect(try all.count == 85 && list(all).waits <= 15)
  }

  @Test("a program that searches a few directories of a wide tree wastes a bounded number")
  mutating func searcher() throws {
    (width, depth) = (9, 6)
    #expect(try list([1, 15, 155]).loads <= 24)
  }

  @Test(
    "private directories are loaded ahead only for a user who may read them",
    arguments: [false, true])
  mutating func rights(isGranted: Bool) throws {
    isPublic = false
    let question = ADMIT1args(object: Self.handle(1), directory: Self.handle(1), permissionClass: 1)
    let verdict = ADMIT1res(isGranted ? .granted : .denied, permissionClass: 1)
    cache.record(verdict, to: question, for: Self.caller, epoch: 1, sentAt: .zero, now: .zero)
    #expect(try list([1]).loads == (isGranted ? 4 : 0))
  }

  @Test(
    "a directory in use is checked once before it is due, at a far MDS with its group",
    arguments: [false, true])
  mutating func renewal(isMDSFar: Bool) throws {
    let names = try [1, 2, 3].map {
      try load(ObjectName(.directory, directory: Self.handle($0), high: 1, low: 0)).name
    }
    let counts = [(0, 0), (1, 0), (2, 0), (0, 1900), (0, 2100), (0, 2200)].map { index, time in
      let now = Instant.milliseconds(time)
      lookahead.recordUse(of: names[index], isWaiting: false, isMDSFar: isMDSFar, &cache, now: now)
      return lookahead.takeRequests(&cache, now: now).count
    }
    #expect(counts == [0, 0, 0, 0, isMDSFar ? 3 : 1, 0])
  }

  @Test("far storage sends a bundle for the first file, and further ones as files are opened")
  func bundles() {
    let pack = DirectoryObject.Pack(high: 1, low: 1)
    let member = DirectoryObject.Member(position: 0, files: 0..<64, offset: 0, byteCount: 256 << 10)
    let far = Duration.milliseconds(32)
    var demand = BundleDemand()
    let isWanted = demand.wantsBundle(of: member, byteCount: 4096, in: pack, roundTrip: far)
    var missing = Array(repeating: 256 << 10, count: 6)
    let counts = (0..<4).map { _ -> Int? in
      guard demand.recordOpen(byteCount: 4096, in: pack, roundTrip: far) else { return nil }
      let count = demand.prefetch(missing, in: pack)
      missing.removeFirst(count)
      return count
    }
    #expect(isWanted && counts == [1, 3, 2, nil])
  }
}
