import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import VFS

/// Reads and changes the contents of files, and their extended attributes.
final class NFSv4Contents: FilerExtensions {
  /// An allowance for everything in a request or reply besides the data.
  static let overheadBytes: UInt32 = 768
  /// The maximum number of READs of one range that are in flight.
  private static let window = 16

  private let table: NFSv4StateTable
  private let maxread: UInt64?
  private let maxwrite: UInt64?
  private let refusesAnonymous = Atomic(false)
  private let writeVerifier: WriteVerifier = WriteVerifier()

  private var session: NFSv4Session { table.session }

  init(_ table: NFSv4StateTable, limits: FileAttributes) {
    self.table = table
    maxread = limits.maxread
    maxwrite = limits.maxwrite
  }

  var dataLossCount: UInt32 { writeVerifier.changeCount }

  /// Returns the open itself, or the one through which locks were taken.
  static func plain(_ open: any FilerOpen) throws(Nfsstat4) -> NFSv4Open {
    let locks = open as? NFSv4Locks
    guard locks?.isLost != true else { throw .NFS4ERR_IO }
    guard let plain = locks?.open ?? open as? NFSv4Open else { throw .NFS4ERR_SERVERFAULT }
    return plain
  }

  private static func state(of open: any FilerOpen) throws(Nfsstat4) -> any NFSv4State {
    let plain = try plain(open)
    return (open as? NFSv4Locks)?.state ?? plain.state
  }

  private static func transferBytes(_ attribute: UInt64?, _ messageBytes: UInt32) -> Int {
    let fitting = UInt64(messageBytes - overheadBytes) & ~1023
    return Int(min(attribute.flatMap { $0 > 0 ? max($0, 512) : nil } ?? 64 << 10, fitting))
  }

  // MARK: Stateids

  /// Whether an operation with the anonymous stateid may succeed with an open instead.
  private static func needsOpen(_ reply: NFSv4Reply) -> Bool {
    reply.values.count == 1
      && (reply.rejectsStateid
        || [.NFS4ERR_OPENMODE, .NFS4ERR_ACCESS, .NFS4ERR_PERM].contains(reply.status))
  }

  /// Runs a job of PUTFH and an operation that takes a stateid: that of `open`, or else the
  /// anonymous one or that of a temporary open.
  func call(
    _ kind: NFSv4Job.Kind, on file: NfsFh4, through open: (any FilerOpen)?, for access: FileAccess,
    as user: User, _ build: (Stateid4) -> NFSv4Job
  ) throws(Nfsstat4) -> NFSv4Reply {
    let open = open is AnonymousOpen ? nil : open
    if open == nil {
      let reply = session.call(kind) { _ in build(.anonymous) }
      guard Self.needsOpen(reply) else { return reply }
    }
    let used: any FilerOpen
    if let open { used = open } else { used = try table.open(file, access: access, as: user) }
    defer { withExtendedLifetime(used) {} }
    let state = try Self.state(of: used)
    return try state.table.call(kind, using: [state]) { view throws(Nfsstat4) in
      build(try state.stateid(in: view))
    }
  }

  // MARK: Reading

  /// The progress of reading one range.
  private struct Reading {
    var range: FilerRange
    var pieceBytes: Int
    var data = FilerData(bytes: ByteBuffer())
    var hasReply = false
    var repairCount = 0
    var outcome: Nfsstat4?

    /// The next READs. An empty range needs one too, because it recalls write delegations.
    var pieces: [(offset: UInt64, count: Int)] {
      let done = data.bytes.readableBytes
      return stride(from: done, to: max(range.count, 1), by: pieceBytes).prefix(window).map {
        (range.offset + UInt64($0), min(pieceBytes, range.count - $0))
      }
    }
  }

  func read(_ ranges: [FilerRange], as user: User) -> [Result<FilerData, Nfsstat4>] {
    let pieceBytes = Self.transferBytes(maxread, table.session.view.limits.maxresponsesize)
    var all = ranges.map { range in
      var reading = Reading(range: range, pieceBytes: pieceBytes)
      reading.range.count = min(max(range.count, 0), Int(clamping: .max - range.offset), 1 << 31)
      return reading
    }
    if refusesAnonymous.load(ordering: .relaxed) {
      for index in all.indices where all[index].range.open == nil { open(&all[index], as: user) }
    }
    func session(of reading: Reading) -> NFSv4Session {
      (reading.range.open as? NFSv4Locks)?.state.table.session ?? table.session
    }
    // Each round serves the ranges of one session, because locks have their own.
    while let current = all.first(where: { $0.outcome == nil }).map(session(of:)) {
      let pieces = all.indices.filter { all[$0].outcome == nil && session(of: all[$0]) === current }
        .flatMap { index in all[index].pieces.map { (index: index, piece: $0) } }
      let replies = current.batch(pieces.count, .query) { number, view throws(Nfsstat4) in
        let (index, piece) = pieces[number]
        var stateid = Stateid4.anonymous
        if let open = all[index].range.open { stateid = try Self.state(of: open).stateid(in: view) }
        let arguments = READ4args(
          stateid: stateid, offset: piece.offset, count: UInt32(piece.count))
        let read = NFSv4Operation(READ.self, arguments, replyBytes: piece.count + 20)
        var job = NFSv4Job([.put(all[index].range.file), read, .attributes], as: user)
        // Linux 7.2 can return wrong bytes, and no error, for all but the first READ of a COMPOUND.
        job.isAlone = true
        job.isBulk = all[index].range.count >= FilerOptions.bulkBytes
        return job
      }
      var interrupted: Int?
      for ((index, piece), reply) in zip(pieces, replies) where index != interrupted {
        if !add(reply, of: piece.count, to: &all[index], as: user) { interrupted = index }
      }
    }
    return all.map {
      $0.outcome == .NFS4_OK ? .success($0.data) : .failure($0.outcome ?? .NFS4ERR_IO)
    }
  }

  private func open(_ reading: inout Reading, as user: User) {
    do { reading.range.open = try table.open(reading.range.file, access: .read, as: user) } catch {
      reading.outcome = error
    }
  }

  /// - Returns: whether the next piece follows this one without a gap.
  private func add(_ reply: NFSv4Reply, of count: Int, to reading: inout Reading, as user: User)
    -> Bool
  {
    guard let result = try? reply.result(READ.self, at: 1) else {
      if reading.range.open == nil, Self.needsOpen(reply) {
        open(&reading, as: user)
        if reading.outcome == nil, reply.status != .NFS4ERR_ACCESS {
          refusesAnonymous.store(true, ordering: .relaxed)
        }
      } else if let open = reading.range.open, reply.rejectsStateid {
        reading.repairCount += 1
        do { try Self.state(of: open).repair() } catch { reading.outcome = error }
        if reading.repairCount > 4 { reading.outcome = session.invalid("READ: \(reply.status)") }
      } else {
        reading.outcome = reply.status
      }
      return false
    }
    var bytes = result.data.first ?? ByteBuffer()
    let length = bytes.readableBytes
    let attributes = reply.attributes(at: 2)
    let end = reading.range.offset + UInt64(reading.data.bytes.readableBytes)
    let isEnd = result.eof || length == 0 && attributes?.size.map { $0 <= end } ?? false
    guard length <= count, length > 0 || isEnd || count == 0 else {
      reading.outcome = session.invalid("READ has returned \(length) of \(count) bytes")
      return false
    }
    session.options.meter.readBytes.add(length, ordering: .relaxed)
    if reading.hasReply {
      let old = reading.data.attributes
      let isSame = old != nil && old?.change == attributes?.change && old?.size == attributes?.size
      reading.data.attributes = isSame ? attributes : nil
      reading.data.bytes.writeBuffer(&bytes)
    } else {
      reading.data = FilerData(bytes: bytes, attributes: attributes)
      reading.hasReply = true
    }
    if isEnd || reading.data.bytes.readableBytes == reading.range.count {
      reading.outcome = .NFS4_OK
    } else if length < count {
      reading.pieceBytes = max(length, 512)
    }
    return reading.outcome == nil && length == count
  }

  // MARK: Writing

  func write(
    _ data: ByteBuffer, at offset: UInt64, stability: StableHow4, through open: any FilerOpen
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4, attributes: FileAttributes?) {
    let state = open is AnonymousOpen ? nil : try Self.state(of: open)
    let session = state?.table.session ?? session
    let total = data.readableBytes
    guard UInt64(total) <= .max - offset else { throw .NFS4ERR_FBIG }
    let size = Self.transferBytes(maxwrite, session.view.limits.maxrequestsize)
    var pending = stride(from: 0, to: max(total, 1), by: size).map { $0..<min($0 + size, total) }
    var committed = StableHow4.FILE_SYNC4
    var attributes: FileAttributes?
    var repairCount = 0
    while !pending.isEmpty {
      // The last piece waits for the others, so that its attributes describe the result.
      let isLast = pending.count == 1
      let pieces = isLast ? pending : pending.dropLast()
      pending.removeFirst(pieces.count)
      let replies = session.batch(pieces.count, .change) { index, view throws(Nfsstat4) in
        let piece = pieces[index]
        let slice = data.getSlice(at: data.readerIndex + piece.lowerBound, length: piece.count)
        let arguments = WRITE4args(
          stateid: try state?.stateid(in: view) ?? .anonymous,
          offset: offset + UInt64(piece.lowerBound), stable: stability, data: slice ?? ByteBuffer())
        var job = NFSv4Job(
          [.put(open.file), .init(WRITE.self, arguments)], then: isLast ? [.attributes] : [],
          as: open.user)
        job.isBulk = total >= FilerOptions.bulkBytes
        return job
      }
      var failure: Nfsstat4?
      var unfinished: [Range<Int>] = []
      for (piece, reply) in zip(pieces, replies) {
        guard let result = try? reply.result(WRITE.self, at: 1) else {
          if !reply.rejectsStateid { failure = failure ?? reply.status }
          unfinished.append(piece)
          continue
        }
        writeVerifier.record(result.writeverf)
        let count = Int(result.count)
        guard count <= piece.count, count > 0 || piece.isEmpty else {
          failure = session.invalid("WRITE has taken \(count) of \(piece.count) bytes")
          unfinished.append(piece)
          continue
        }
        session.options.meter.writtenBytes.add(count, ordering: .relaxed)
        if result.committed.rawValue < committed.rawValue { committed = result.committed }
        if count < piece.count { unfinished.append(piece.dropFirst(count)) }
        attributes = reply.attributes(at: 2)
      }
      pending = unfinished + pending
      if failure == nil, replies.contains(where: \.rejectsStateid) {
        repairCount += 1
        do { try state?.repair() } catch { failure = error }
        if repairCount > 4 { failure = session.invalid("WRITE rejects a confirmed stateid") }
      }
      guard let failure, let written = pending.first?.lowerBound else { continue }
      guard written > 0 else { throw failure }
      return (written, committed, nil)
    }
    return (total, committed, attributes)
  }

  func commit(through open: any FilerOpen) throws(Nfsstat4) {
    let job = NFSv4Job(
      [.put(open.file), .init(COMMIT.self, .init(offset: 0, count: 0))], as: open.user)
    let session = open is AnonymousOpen ? session : try Self.state(of: open).table.session
    let reply = session.call(.state) { _ in job }
    writeVerifier.record(try reply.result(COMMIT.self, at: 1).writeverf)
  }

  // MARK: NFSv4.2

  func seek(in file: NfsFh4, from offset: UInt64, to what: DataContent4, as user: User)
    throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)
  {
    // With the anonymous stateid, nfs-ganesha 4.3 succeeds and reports a hole at offset 0.
    let open = try table.open(file, access: .read, as: user)
    let result = try call(.query, on: file, through: open, for: .read, as: user) {
      NFSv4Job(
        [.put(file), .init(SEEK.self, .init(stateid: $0, offset: offset, what: what))], as: user)
    }.result(SEEK.self, at: 1)
    return (result.eof, result.offset)
  }

  func allocate(at offset: UInt64, count: UInt64, through open: any FilerOpen) throws(Nfsstat4) {
    try change(ALLOCATE.self, through: open) { .init(stateid: $0, offset: offset, length: count) }
  }

  func deallocate(at offset: UInt64, count: UInt64, through open: any FilerOpen) throws(Nfsstat4) {
    try change(DEALLOCATE.self, through: open) { .init(stateid: $0, offset: offset, length: count) }
  }

  private func change<Op: NfsOperation & SendableMetatype>(
    _: Op.Type, through open: any FilerOpen, _ arguments: (Stateid4) -> Op.Arguments
  ) throws(Nfsstat4) {
    try call(.change, on: open.file, through: open, for: .write, as: open.user) {
      NFSv4Job([.put(open.file), .init(Op.self, arguments($0))], as: open.user)
    }.result(Op.self, at: 1)
  }

  func copy(
    from source: any FilerOpen, at sourceOffset: UInt64, to target: any FilerOpen,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    // Without its lock's stateid, a repeated COPY could write after that lock has been lost.
    guard try Self.state(of: source).table === Self.state(of: target).table else {
      throw .NFS4ERR_NOTSUPP
    }
    let response: WriteResponse4 = try perform(COPY.self, from: source, to: target) {
      COPY4args(
        srcStateid: $0, dstStateid: $1, srcOffset: sourceOffset, dstOffset: targetOffset,
        count: count, consecutive: true, synchronous: true, sourceServer: [])
    }.response
    guard response.callbackId == nil, response.count <= count else {
      throw session.invalid("COPY has not copied a part of its range synchronously")
    }
    writeVerifier.record(response.writeverf)
    return response.count
  }

  func clone(
    from source: any FilerOpen, at sourceOffset: UInt64, to target: any FilerOpen,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    try perform(CLONE.self, from: source, to: target) {
      CLONE4args(
        srcStateid: $0, dstStateid: $1, srcOffset: sourceOffset, dstOffset: targetOffset,
        count: count)
    }
  }

  /// - Parameter arguments: gets the stateids of the source and the target.
  @discardableResult
  private func perform<Op: NfsOperation & SendableMetatype>(
    _: Op.Type, from source: any FilerOpen, to target: any FilerOpen,
    _ arguments: (Stateid4, Stateid4) -> Op.Arguments
  ) throws(Nfsstat4) -> Op.Resok {
    var states = [try Self.state(of: source), try Self.state(of: target)]
    if states[0].table !== states[1].table {
      // Both stateids must belong to one client ID, so the locks are checked just before.
      for state in states where state.table !== table { try state.repair() }
      states = [try Self.plain(source).state, try Self.plain(target).state]
    }
    return try states[0].table.call(.change, using: states) { view throws(Nfsstat4) in
      let arguments = arguments(try states[0].stateid(in: view), try states[1].stateid(in: view))
      return NFSv4Job(
        [.put(source.file), .save, .put(target.file), .init(Op.self, arguments)], as: target.user)
    }.result(Op.self, at: 3)
  }

  @discardableResult
  private func perform<Op: NfsOperation & SendableMetatype>(
    _ kind: NFSv4Job.Kind, _: Op.Type, _ arguments: Op.Arguments, on object: NfsFh4, as user: User
  ) throws(Nfsstat4) -> Op.Resok {
    try session.call(kind) { _ in NFSv4Job([.put(object), .init(Op.self, arguments)], as: user) }
      .result(Op.self, at: 1)
  }

  func extendedAttribute(_ name: [UInt8], of object: NfsFh4, as user: User) throws(Nfsstat4)
    -> [UInt8]
  {
    Array(
      try perform(.query, GETXATTR.self, .init(name: name), on: object, as: user).value
        .readableBytesView)
  }

  func listExtendedAttributes(of object: NfsFh4, as user: User) throws(Nfsstat4) -> [[UInt8]] {
    let bytes = min(session.view.limits.maxresponsesize - Self.overheadBytes, 64 << 10)
    var names: [[UInt8]] = []
    var cookie: UInt64 = 0
    // Linux allows 64 KiB of names, which fit in this many of the smallest pages.
    for _ in 0..<64 {
      let page = try perform(
        .query, LISTXATTRS.self, .init(cookie: cookie, maxcount: bytes), on: object, as: user)
      names += page.names
      if page.eof { return names }
      cookie = page.cookie
    }
    throw session.invalid("LISTXATTRS does not end")
  }

  func setExtendedAttribute(
    _ name: [UInt8], to value: [UInt8], _ option: SetxattrOption4, of object: NfsFh4, as user: User
  ) throws(Nfsstat4) {
    guard name.count + value.count <= session.view.limits.maxrequestsize - Self.overheadBytes else {
      throw .NFS4ERR_XATTR2BIG
    }
    let arguments = SETXATTR4args(option: option, key: name, value: ByteBuffer(bytes: value))
    try perform(.change, SETXATTR.self, arguments, on: object, as: user)
  }

  func removeExtendedAttribute(_ name: [UInt8], of object: NfsFh4, as user: User) throws(Nfsstat4) {
    try perform(.change, REMOVEXATTR.self, .init(name: name), on: object, as: user)
  }
}
