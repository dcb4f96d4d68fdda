import Exports
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import VFS
import XDR

/// A filer's export over NFSv3 (RFC 1813), with ACLs from NFS_ACL and locks from NLM.
final class NFSv3Client: FilerClient {
  /// NFSv3 has no opens, so this only remembers the user.
  private final class Open: FilerOpen {
    let file: NfsFh4
    let access: FileAccess
    let user: User

    init(_ file: NfsFh4, access: FileAccess, as user: User) {
      self.file = file
      self.access = access
      self.user = user
    }
  }

  /// The most that one READDIR asks for: about 1,500 entries, whose attributes take the filer long.
  private static let listingLimitBytes = 256 << 10
  /// The READs of one range that are sent together. Those beyond the file's end are wasted.
  private static let readWindow = 16

  private let link: NFSv3Link
  /// Carries the large READs and WRITEs. It connects with the first of them.
  private let bulk: NFSv3Link
  private let mount: NFSv3Mount
  private let lockManager: NFSv3LockManager
  /// The result of the last call to the lock services. It is locked during the next one.
  private let lockProbe: Mutex<(obstacle: LockObstacle?, endedAt: Instant)>
  private let hasReaddirPlus = Atomic<Bool>(true)
  private let writeVerifier: WriteVerifier = WriteVerifier()

  var facts: FilerFacts { mount.facts }
  var extensions: (any FilerExtensions)? { nil }
  var dataLossCount: UInt32 { writeVerifier.changeCount }

  /// Connects, and finds the exported directory and its limits. It blocks for about ten seconds
  /// at most.
  init(_ options: FilerOptions) throws(StorageError) {
    let environment = options.environment
    let port: @Sendable (String) -> Int = {
      options.address.port ?? (try? NFSv3Host(filer: $0, options, environment).port(of: .nfs))
        ?? 2049
    }
    let link = NFSv3Link(.nfs, at: .filer, options, environment, port: port)
    self.link = link
    bulk = NFSv3Link(.nfs, at: .sameAs(link), options, environment, port: port)
    do {
      mount = try NFSv3Mount(over: link)
      lockManager = try NFSv3LockManager(beside: link)
    } catch {
      link.close()
      throw error
    }
    lockProbe = Mutex((mount.obstacleToLocks(over: link), MonotonicClock.now()))
    bulk.whenDisconnected { [weak lockManager] in lockManager?.suspect() }
  }

  deinit { shutDown(keepsLocks: true) }

  func shutDown(keepsLocks: Bool) {
    lockManager.shutDown(keepsLocks: keepsLocks)
    link.close()
    bulk.close()
  }

  func reconnect() { for link in [link, bulk] { link.latest?.close() } }

  // MARK: Calls

  /// Sends calls together.
  /// - Parameters:
  ///   - open: if it has locks, no call is sent again after a restart that has lost them.
  ///   - dataBytes: the file data that the calls or their replies carry.
  ///   - decode: gets a call's index, and what follows the status of a successful reply.
  private func call<Value>(
    all requests: [NFSv3Request], _ effort: NFSv3Link.Effort, through open: (any FilerOpen)? = nil,
    dataBytes: Int = 0, _ decode: (Int, inout XDRDecoder) throws -> Value
  ) -> [Result<Value, Nfsstat4>] {
    let link = dataBytes < FilerOptions.bulkBytes ? link : bulk
    let replies = link.send(requests, effort) { () throws(Nfsstat4) in try confirm(open, effort) }
    return replies.enumerated().map { index, result in
      do {
        var reply = XDRDecoder(try result.get())
        try reply.nfsstat3()
        return .success(try decode(index, &reply))
      } catch {
        return .failure(link.status(for: error, of: requests[index]))
      }
    }
  }

  private func ask<Value>(_ request: NFSv3Request, _ decode: (inout XDRDecoder) throws -> Value)
    throws(Nfsstat4) -> Value
  { try call(all: [request], link.reading) { try decode(&$1) }[0].get() }

  private func change<Value>(_ request: NFSv3Request, _ decode: (inout XDRDecoder) throws -> Value)
    throws(Nfsstat4) -> Value
  { try call(all: [request], .forever) { try decode(&$1) }[0].get() }

  /// Fails if the I/O belongs to locks that are lost. It is called before and after the I/O,
  /// because the I/O itself may reveal a restart.
  private func confirm(_ open: (any FilerOpen)?, _ effort: NFSv3Link.Effort) throws(Nfsstat4) {
    try (open as? NFSv3Locks)?.confirm(effort)
  }

  // MARK: Attributes and permissions

  func attributes(of objects: [NfsFh4], as user: User) -> [Result<FileAttributes, Nfsstat4>] {
    call(all: objects.map { NFSv3Request(.GETATTR, $0, as: user) }, link.reading) {
      try $1.fattr3()
    }
  }

  func acls(of objects: [NfsFh4], as user: User) -> [Result<FileAttributes, Nfsstat4>] {
    guard facts.hasACLs else { return attributes(of: objects, as: user) }
    let first = call(all: objects.map { NFSv3ACL.get($0, as: user) }, link.reading) {
      _, reply -> FileAttributes? in
      guard var found = try reply.postOpAttr() else { return nil }
      found.acl = try NFSv3ACL.aces(from: &reply, isDirectory: found.type == .NF4DIR)
      return found
    }
    var results = first.map { $0.map { $0 ?? FileAttributes() } }
    let lacking = objects.indices.filter {
      switch first[$0] {
      case .success(let found): found == nil
      case .failure(let status): status != .NFS4ERR_DELAY && status != .NFS4ERR_STALE
      }
    }
    var shown: [(index: Int, found: FileAttributes)] = []
    for (index, result) in zip(lacking, attributes(of: lacking.map { objects[$0] }, as: user)) {
      results[index] = result
      if case (.success, .success(let found)) = (first[index], result) {
        shown.append((index, found))
      }
    }
    // These ACLs came without attributes, and are now older than them.
    let again = call(all: shown.map { NFSv3ACL.get(objects[$0.index], as: user) }, link.reading) {
      try $1.postOpAttr()
      return try NFSv3ACL.aces(from: &$1, isDirectory: shown[$0].found.type == .NF4DIR)
    }
    for (var entry, acl) in zip(shown, again) {
      entry.found.acl = try? acl.get()
      results[entry.index] = .success(entry.found)
    }
    return results
  }

  func fileSystem(of object: NfsFh4, as user: User) throws(Nfsstat4) -> FileAttributes {
    let request = NFSv3Request(.FSSTAT, object, as: user)
    return try ask(request) { reply in
      let fsid = try reply.postOpAttr()?.fsid
      var found = mount.limits
      if object != facts.root, fsid == nil || fsid != found.fsid {
        found = FileAttributes()
        let requests = NFSv3Mount.limitRequests(object, as: user)
        try NFSv3Mount.addLimits(link.send(requests, link.reading), to: &found)
      }
      found.spaceTotal = try reply.uint64()
      found.spaceFree = try reply.uint64()
      found.spaceAvail = try reply.uint64()
      found.filesTotal = try reply.uint64()
      found.filesFree = try reply.uint64()
      found.filesAvail = try reply.uint64()
      found.xattrSupport = false
      found.aclsupport = facts.hasACLs ? ACE4.SUPPORT_ALLOW_ACL | ACE4.SUPPORT_DENY_ACL : 0
      return found
    }
  }

  func access(to objects: [NfsFh4], as user: User) -> [Result<(Access4, FileAttributes?), Nfsstat4>]
  {
    let known: Access4 = [.READ, .LOOKUP, .MODIFY, .EXTEND, .DELETE, .EXECUTE]
    let requests = objects.map { NFSv3Request(.ACCESS, $0, as: user) { $0.uint32(known.rawValue) } }
    return call(all: requests, link.reading) {
      let attributes = try $1.postOpAttr()
      return (known.intersection(Access4(rawValue: try $1.uint32())), attributes)
    }
  }

  func setAttributes(
    _ attributes: FileAttributes, of object: NfsFh4, through open: (any FilerOpen)?, as user: User
  ) -> (SetAttributesResult, FileAttributes?) {
    var set = Bitmap4()
    do throws(Nfsstat4) {
      let new = try NFSv3NewAttributes(attributes, hasACLs: facts.hasACLs)
      try confirm(open, .forever)
      var setACL: NFSv3Request?
      if let aces = attributes.acl {
        let current = try self.attributes(of: [object], as: user)[0].get()
        let lists = try NFSv3ACL.lists(aces, for: current.type)
        setACL = NFSv3ACL.set(lists, of: object, current, as: user)
      }
      var result: FileAttributes?
      if !new.present.isEmpty {
        let request = NFSv3Request(.SETATTR, object, as: user) {
          new.encode(to: &$0)
          $0.bool(false)
        }
        let replies = call(all: [request], .forever, through: open) { try $1.wccData() }
        result = try replies[0].get().attributes
        set = new.present
      }
      if let setACL {
        result = try change(setACL) { try $0.postOpAttr() }
        set.insert(bit: FATTR4.ACL)
      }
      try confirm(open, .forever)
      return (SetAttributesResult(status: .NFS4_OK, set: set), result)
    } catch {
      return (SetAttributesResult(status: error, set: set), nil)
    }
  }

  // MARK: Names

  func lookup(_ name: [UInt8], in directory: NfsFh4, as user: User) throws(Nfsstat4)
    -> (attributes: FileAttributes, rights: Access4?)
  { (try lookup(name, in: directory, as: user, link.reading), nil) }

  private func lookup(
    _ name: [UInt8], in directory: NfsFh4, as user: User, _ effort: NFSv3Link.Effort
  ) throws(Nfsstat4) -> FileAttributes {
    try call(all: [NFSv3Request(.LOOKUP, directory, name, as: user)], effort) {
      try complete($1.nfsFh3(), $1.postOpAttr(), as: user, effort)
    }[0].get()
  }

  /// Joins a handle with its attributes, which it gets if the filer has left them out.
  private func complete(
    _ object: NfsFh4, _ attributes: FileAttributes?, as user: User, _ effort: NFSv3Link.Effort
  ) throws -> FileAttributes {
    var found =
      try attributes
      ?? call(all: [NFSv3Request(.GETATTR, object, as: user)], effort) { try $1.fattr3() }[0].get()
    found.filehandle = object
    return found
  }

  func readLink(_ link: NfsFh4, as user: User) throws(Nfsstat4) -> [UInt8] {
    try ask(NFSv3Request(.READLINK, link, as: user)) {
      try $0.postOpAttr()
      return Array(try $0.opaque3(limit: 64 << 10).readableBytesView)
    }
  }

  func readDirectory(
    _ directory: NfsFh4, after cookie: UInt64, verifier: UInt64, as user: User
  ) throws(Nfsstat4) -> FilerListing {
    var (cookie, verifier) = (cookie, verifier)
    var dotPages = 0
    while true {
      let isPlus = hasReaddirPlus.load(ordering: .relaxed)
      let request = NFSv3Request(isPlus ? .READDIRPLUS : .READDIR, directory, as: user) {
        $0.uint64(cookie)
        $0.uint64(cookie == 0 ? 0 : verifier)
        for _ in 0..<(isPlus ? 2 : 1) { $0.count(min(mount.readBytes, Self.listingLimitBytes)) }
      }
      do throws(Nfsstat4) {
        var page = try ask(request) {
          let page = try $0.dirlist3(isPlus: isPlus)
          let next = page.entries.last?.cookie ?? 0
          guard page.isEnd || next != 0 && next != cookie && dotPages <= 2 else {
            throw XDRError.badValue("a listing that makes no progress")
          }
          return page
        }
        cookie = page.entries.last?.cookie ?? 0
        verifier = page.verifier
        page.entries.removeAll { $0.name.count <= 2 && $0.name.allSatisfy { $0 == 0x2e } }
        if page.isEnd || !page.entries.isEmpty { return page }
        dotPages += 1
      } catch {
        guard isPlus, error == .NFS4ERR_NOTSUPP else { throw error }
        hasReaddirPlus.store(false, ordering: .relaxed)
      }
    }
  }

  /// A verifier goes into the times of a GUARDED creation, where a filer would store it too.
  /// EXCLUSIVE would need a second call for the mode, which would override a default ACL, and some
  /// filers lack it.
  func create(
    _ name: [UInt8], in directory: NfsFh4, attributes: FileAttributes, verifier: Verifier4?,
    access: FileAccess, as user: User
  ) throws(Nfsstat4) -> (FilerCreation, any FilerOpen) {
    var new = try NFSv3NewAttributes(attributes, hasACLs: facts.hasACLs)
    // Some file systems have only 31 bits for the seconds.
    let stamps = verifier.map { [$0 >> 32, $0].map { Int64($0 & 0x7fff_ffff) } }
    if let stamps {
      new.access = new.access ?? .clientTime(Nfstime4(seconds: stamps[0], nseconds: 0))
      new.modify = new.modify ?? .clientTime(Nfstime4(seconds: stamps[1], nseconds: 0))
    }
    let request = NFSv3Request(.CREATE, directory, name, as: user) {
      $0.uint32(1)
      new.encode(to: &$0)
    }
    var made = try make(.NF4REG, attributes, as: user) { () throws(Nfsstat4) in
      do throws(Nfsstat4) {
        return try created(by: request, name, in: directory, as: user)
      } catch {
        guard error == .NFS4ERR_EXIST, let stamps,
          let old = try? lookup(name, in: directory, as: user, .forever), old.type == .NF4REG,
          old.size == 0, old.timeModify?.seconds == stamps[1],
          // rclone 1.73 keeps no atime, and reports the mtime in its place.
          old.timeAccess?.seconds == stamps[0] || old.timeAccess == old.timeModify
        else { throw error }
        return (old, FilerDirectoryChange())
      }
    }
    if verifier != nil { made.set = made.set.union(NFSv3NewAttributes.times) }
    guard let file = made.attributes.filehandle else { throw .NFS4ERR_SERVERFAULT }
    return (made, Open(file, access: access, as: user))
  }

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: NfsFh4, attributes: FileAttributes,
    as user: User
  ) throws(Nfsstat4) -> FilerCreation {
    let new = try NFSv3NewAttributes(attributes, hasACLs: facts.hasACLs)
    let (procedure, kind): (NFSv3Procedure, NfsFtype4) =
      switch type {
      case .dir: (.MKDIR, .NF4DIR)
      case .lnk: (.SYMLINK, .NF4LNK)
      case .blk: (.MKNOD, .NF4BLK)
      case .chr: (.MKNOD, .NF4CHR)
      case .sock: (.MKNOD, .NF4SOCK)
      case .fifo: (.MKNOD, .NF4FIFO)
      case .reg, .attrdir, .namedattr, .undefined: throw .NFS4ERR_BADTYPE
      }
    let request = NFSv3Request(procedure, directory, name, as: user) {
      if procedure == .MKNOD { kind.encode(to: &$0) }
      new.encode(to: &$0)
      switch type {
      case .lnk(let target): $0.opaque(target)
      case .blk(let device), .chr(let device): device.encode(to: &$0)
      default: break
      }
    }
    return try make(kind, attributes, as: user) { () throws(Nfsstat4) in
      try created(by: request, name, in: directory, as: user)
    }
  }

  /// Creates an object with `body`, and then sets its ACL if one is requested.
  private func make(
    _ type: NfsFtype4, _ attributes: FileAttributes, as user: User,
    _ body: () throws(Nfsstat4) -> (FileAttributes, FilerDirectoryChange)
  ) throws(Nfsstat4) -> FilerCreation {
    let lists = try attributes.acl.map { aces throws(Nfsstat4) in
      try NFSv3ACL.lists(aces, for: type)
    }
    var (found, directory) = try body()
    if let lists, let object = found.filehandle {
      found = try change(NFSv3ACL.set(lists, of: object, found, as: user)) {
        try complete(object, $0.postOpAttr(), as: user, .forever)
      }
    }
    return FilerCreation(attributes: found, set: attributes.present, directory: directory)
  }

  /// The calls that follow a creation never give up, because the caller would repeat all of it.
  private func created(by request: NFSv3Request, _ name: [UInt8], in parent: NfsFh4, as user: User)
    throws(Nfsstat4) -> (FileAttributes, FilerDirectoryChange)
  {
    try change(request) {
      let (object, attributes, directory) = try ($0.postOpFh3(), $0.postOpAttr(), $0.wccData())
      guard let object else { return (try lookup(name, in: parent, as: user, .forever), directory) }
      return (try complete(object, attributes, as: user, .forever), directory)
    }
  }

  func link(_ object: NfsFh4, as name: [UInt8], in directory: NfsFh4, as user: User)
    throws(Nfsstat4) -> FilerDirectoryChange
  {
    let request = NFSv3Request(.LINK, object, as: user) {
      directory.encode(to: &$0)
      $0.opaque(name)
    }
    return try change(request) {
      try $0.postOpAttr()
      return try $0.wccData()
    }
  }

  func remove(_ name: [UInt8], in directory: NfsFh4, isDirectory: Bool, as user: User)
    throws(Nfsstat4) -> FilerDirectoryChange
  {
    try change(NFSv3Request(isDirectory ? .RMDIR : .REMOVE, directory, name, as: user)) {
      try $0.wccData()
    }
  }

  func rename(
    _ name: [UInt8], in directory: NfsFh4, to newName: [UInt8], in newDirectory: NfsFh4,
    as user: User
  ) throws(Nfsstat4) -> (source: FilerDirectoryChange, target: FilerDirectoryChange) {
    let request = NFSv3Request(.RENAME, directory, name, as: user) {
      newDirectory.encode(to: &$0)
      $0.opaque(newName)
    }
    do {
      return try change(request) { try ($0.wccData(), $0.wccData()) }
    } catch .NFS4ERR_NOTEMPTY, .NFS4ERR_ISDIR, .NFS4ERR_NOTDIR {
      throw .NFS4ERR_EXIST
    }
  }

  // MARK: Contents

  func open(_ file: NfsFh4, access: FileAccess, as user: User) -> any FilerOpen {
    Open(file, access: access, as: user)
  }

  func readDelegations(of files: [NfsFh4], as _: User) -> [Result<DelegationReply, Nfsstat4>] {
    files.map { _ in .success(.impossible) }
  }

  func read(_ ranges: [FilerRange], as user: User) -> [Result<FilerData, Nfsstat4>] {
    var reads = ranges.map { NFSv3Transfer(at: $0.offset, count: $0.count) }
    func confirmAll() {
      let effort = link.reading
      for (index, range) in ranges.enumerated() where reads[index].failure == nil {
        do throws(Nfsstat4) { try confirm(range.open, effort) } catch {
          reads[index].failure = error
        }
      }
    }
    confirmAll()
    while true {
      let parts = reads.indices.flatMap { index in
        reads[index].take(Self.readWindow, of: mount.readBytes).map { (index: index, range: $0) }
      }
      if parts.isEmpty { break }
      let requests = parts.map { index, range in
        NFSv3Request(.READ, ranges[index].file, as: user) {
          $0.uint64(range.lowerBound)
          $0.count(range.count)
        }
      }
      let longest = ranges.map(\.count).max() ?? 0
      let replies = call(all: requests, link.reading, dataBytes: longest) { number, reply in
        let (index, range) = parts[number]
        let (attributes, count, isEnd) = try (reply.postOpAttr(), reply.uint32(), reply.bool())
        let bytes = try reply.opaque3(limit: range.count)
        let end = range.lowerBound + UInt64(bytes.readableBytes)
        let isLast = isEnd || end < range.upperBound && end >= attributes?.size ?? .max
        guard bytes.readableBytes == count, count > 0 || isLast else {
          throw XDRError.badValue("the count of a READ")
        }
        link.options.meter.readBytes.add(bytes.readableBytes, ordering: .relaxed)
        reads[index].finish(range, with: bytes, attributes, isLast: isLast)
      }
      for case (let part, .failure(let status)) in zip(parts, replies) {
        reads[part.index].failure = status
      }
    }
    confirmAll()
    return reads.map { $0.failure.map(Result.failure) ?? .success($0.data) }
  }

  func write(
    _ data: ByteBuffer, at offset: UInt64, stability: StableHow4, through open: any FilerOpen
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4, attributes: FileAttributes?) {
    guard offset <= UInt64(Int64.max) - UInt64(data.readableBytes) else { throw .NFS4ERR_FBIG }
    var write = NFSv3Transfer(at: offset, count: data.readableBytes)
    var committed = StableHow4.FILE_SYNC4
    var verifiers: Set<Verifier4> = []
    func bytes(_ range: Range<UInt64>) -> ByteBuffer {
      let start = data.readerIndex + Int(range.lowerBound - offset)
      return data.getSlice(at: start, length: range.count) ?? ByteBuffer()
    }
    while case let parts = write.take(.max, of: mount.writeBytes), !parts.isEmpty {
      let requests = parts.map { range in
        NFSv3Request(.WRITE, open.file, as: open.user) {
          $0.uint64(range.lowerBound)
          $0.count(range.count)
          stability.encode(to: &$0)
          $0.opaqueSlices([bytes(range)])
        }
      }
      let replies = call(all: requests, .forever, through: open, dataBytes: data.readableBytes) {
        number, reply in
        let (range, attributes) = (parts[number], try reply.wccData().attributes)
        let (count, how) = try (Int(reply.uint32()), StableHow4(from: &reply))
        let verifier = try reply.uint64()
        guard (1...range.count).contains(count) else {
          throw XDRError.badValue("the count of a WRITE")
        }
        link.options.meter.writtenBytes.add(count, ordering: .relaxed)
        note(verifier)
        verifiers.insert(verifier)
        if how.rawValue < committed.rawValue { committed = how }
        let written = bytes(range.lowerBound..<range.lowerBound + UInt64(count))
        write.finish(range, with: written, attributes, isLast: false)
      }
      for case (let part, .failure(let status)) in zip(parts, replies) {
        guard part.lowerBound > offset else { throw status }
        write.stop(at: part.lowerBound)
      }
    }
    // The filer may have lost the earlier parts, and the caller has only one verifier for all.
    if verifiers.count > 1, committed == .UNSTABLE4, stability == .UNSTABLE4 {
      return try self.write(data, at: offset, stability: .FILE_SYNC4, through: open)
    }
    try confirm(open, .forever)
    return (Int(write.end - offset), committed, write.newestAttributes)
  }

  func commit(through open: any FilerOpen) throws(Nfsstat4) {
    let request = NFSv3Request(.COMMIT, open.file, as: open.user) {
      $0.uint64(0)
      $0.uint32(0)
    }
    try change(request) {
      try $0.wccData()
      note(try $0.uint64())
    }
    try confirm(open, .forever)
  }

  private func note(_ verifier: Verifier4) {
    if writeVerifier.record(verifier) { lockManager.suspect(hasNewVerifier: true) }
  }

  // MARK: Locks

  func obstacleToLocks() -> LockObstacle? {
    let start = MonotonicClock.now()
    return lockProbe.withLock { probe in
      // Callers that have waited for a probe share its result.
      if probe.obstacle != nil, probe.endedAt <= start {
        probe = (mount.obstacleToLocks(over: link), MonotonicClock.now())
      }
      return probe.obstacle
    }
  }

  func locks(of id: UInt64, through open: any FilerOpen) throws(Nfsstat4) -> any FilerLocks {
    guard lockProbe.withLock({ $0.obstacle == nil }) else { throw .NFS4ERR_NOTSUPP }
    return try lockManager.locks(of: id, through: open)
  }

  func conflict(with range: LockRange, isExclusive: Bool, on file: NfsFh4, as user: User)
    throws(Nfsstat4) -> RangeConflict?
  {
    guard lockProbe.withLock({ $0.obstacle == nil }) else { throw .NFS4ERR_NOTSUPP }
    let lock = try LockedRange(range, isExclusive: isExclusive)
    return try lockManager.conflict(with: lock, for: lockManager.stranger(on: file, as: user))
  }

  @discardableResult
  func releaseInheritedLocks() -> [NfsFh4] { lockManager.releaseInherited() }

  func hasInheritedLocks(on file: NfsFh4, of user: User) -> Bool {
    lockManager.inherited.contains { $0.key.file == file && $0.user.uid == user.uid }
  }

  func hasKeptDelegation(of file: NfsFh4) -> Bool { false }

  var isFilerInGrace: Bool { false }

  func keepInheritedOpens() -> (any Sendable)? { nil }
}

/// The progress of reading or writing one range in parts, each of which may turn out short.
private struct NFSv3Transfer {
  /// The end of the range, or of the part of it that can be transferred.
  private(set) var end: UInt64
  var failure: Nfsstat4?
  private var missing: [Range<UInt64>]
  private var parts: [(offset: UInt64, bytes: ByteBuffer, attributes: FileAttributes?)] = []

  init(at offset: UInt64, count: Int) {
    let start = min(offset, UInt64(Int64.max))
    end = min(start + UInt64(max(0, count)), UInt64(Int64.max))
    missing = [start..<end]
  }

  /// Returns the next parts to transfer.
  mutating func take(_ limit: Int, of partBytes: Int) -> [Range<UInt64>] {
    var taken: [Range<UInt64>] = []
    while failure == nil, taken.count < limit, let gap = missing.popLast()?.clamped(to: 0..<end) {
      guard !gap.isEmpty else { continue }
      let cut = min(gap.upperBound, gap.lowerBound + UInt64(partBytes))
      taken.append(gap.lowerBound..<cut)
      missing.append(cut..<gap.upperBound)
    }
    return taken
  }

  mutating func finish(
    _ part: Range<UInt64>, with bytes: ByteBuffer, _ attributes: FileAttributes?, isLast: Bool
  ) {
    let reached = part.lowerBound + UInt64(bytes.readableBytes)
    parts.append((part.lowerBound, bytes, attributes))
    if isLast { stop(at: reached) } else { missing.append(reached..<part.upperBound) }
  }

  mutating func stop(at offset: UInt64) { end = min(end, offset) }

  /// The bytes that were read, with the attributes if all parts agree on them.
  var data: FilerData {
    let wanted = parts.filter { $0.offset < end }.sorted { $0.offset < $1.offset }
    var bytes = wanted.first?.bytes ?? ByteBuffer()
    if wanted.count > 1 {
      bytes = ByteBufferAllocator().buffer(capacity: Int(end - wanted[0].offset))
      for part in wanted { bytes.writeImmutableBuffer(part.bytes) }
    }
    let attributes = parts.last?.attributes
    let agree = parts.allSatisfy { $0.attributes?.change == attributes?.change }
    return FilerData(bytes: bytes, attributes: agree ? attributes : nil)
  }

  /// The attributes after all parts were written, which the filer may have done in any order.
  var newestAttributes: FileAttributes? {
    func age(_ attributes: FileAttributes) -> (Int64, UInt32, UInt64) {
      let time = attributes.timeMetadata
      return (time?.seconds ?? 0, time?.nseconds ?? 0, attributes.size ?? 0)
    }
    let all = parts.compactMap(\.attributes)
    return all.count == parts.count ? all.max { age($0) < age($1) } : nil
  }
}
