import Glibc
import NFSv4
import NIOCore
import ONCRPC
import Support
import Telemetry
import VFS
import XDR

extension Problem.Kind {
  static let mountTableUnwritable = Problem.Kind(
    "mount_table_unwritable",
    summary: "cannot save the open files of this node's mounts, so a restart could close them",
    remedy: "check that the file's directory is writable and has free space")
}

/// The ``MountTable`` behind a lock, with a journal from which the next process restores it.
///
/// A change is written before its reply is sent. The journal needs no fsync(2), because a crash of
/// the host also ends the clients. It should be in a tmpfs, because event loops write it.
final class MountStore: Sendable {
  private struct State: Sendable {
    var table = MountTable()
    var journal: (path: String, problems: ProblemTracker)?
    /// The open journal; -1 if there is none or it is incomplete.
    var descriptor: Int32 = -1
    var recordCount = 0
    var failure: Int32?
  }

  /// The start of a journal, whose last two bytes are the version of its format.
  private static let magic: UInt64 = 0x7032_706d_6f75_0001
  /// The journal is rewritten when it has this many records beyond twice the table's size.
  private static let slackRecords = 4096

  private let state = TableLock(State())

  deinit { state.withLock { if $0.descriptor >= 0 { close($0.descriptor) } } }

  /// Loads the journal of the previous process, and saves all further changes.
  func restore(from path: String, problems: ProblemTracker) {
    var decoder = XDRDecoder(Self.contents(of: path))
    state.withLock { state in
      let magic = (try? decoder.uint64()) ?? 0
      guard magic >> 16 != Self.magic >> 16 || magic <= Self.magic else {
        let detail = "a newer version of p2pnfs wrote it; remove it and restart the peer"
        return problems.report(
          Problem(.mountTableUnwritable, subject: path, detail: detail), for: .seconds(Int32.max))
      }
      state.journal = (path, problems)
      guard magic == Self.magic else { return }
      // The last record is incomplete if the process was killed while it wrote that.
      while let change = try? MountTable.Change(from: &decoder) { state.table.apply(change) }
      state.table.changes = []
      Self.rewrite(&state)
    }
  }

  /// Calls `body` with the table locked, and saves its changes.
  func withTable<Value>(_ body: (inout MountTable) -> Value) -> Value {
    state.withLock { state in
      let value = body(&state.table)
      if !state.table.changes.isEmpty { Self.save(&state) }
      return value
    }
  }

  /// See `MountTable.translate`.
  func translate(_ stateid: Stateid4, of clientid: Clientid4, for opnum: NfsOpnum4 = .OP_READ)
    throws(Detour) -> Stateid4
  {
    try withTable { table in
      Result { () throws(Detour) in try table.translate(stateid, of: clientid, for: opnum) }
    }.get()
  }

  /// Replaces a journal that was removed or could not be written, and reports a failure. Call it
  /// about once a second.
  func maintain() {
    let (journal, failure) = state.withLock { state in
      var status = stat()
      let isRemoved = fstat(state.descriptor, &status) == 0 && status.st_nlink == 0
      if state.failure != nil || isRemoved { Self.rewrite(&state) }
      return (state.journal, state.failure)
    }
    guard let journal, let failure else { return }
    journal.problems.report(
      Problem(
        .mountTableUnwritable, subject: journal.path, detail: String(cString: strerror(failure))),
      for: Problem.recurrence)
  }

  private static func save(_ state: inout State) {
    defer { state.table.changes.removeAll(keepingCapacity: true) }
    guard state.failure == nil else { return }
    let size = state.table.clients.count + state.table.opens.count
    guard state.descriptor >= 0, size > 0, state.recordCount < 2 * size + slackRecords else {
      return rewrite(&state)
    }
    var encoder = XDREncoder(capacity: 256)
    for change in state.table.changes { change.encode(to: &encoder) }
    state.recordCount += state.table.changes.count
    if !write(encoder.finishContiguous(), to: state.descriptor) { discard(&state, errno) }
  }

  private static func rewrite(_ state: inout State) {
    guard let path = state.journal?.path else { return }
    let snapshot = state.table.snapshot
    guard !snapshot.isEmpty else { return discard(&state, nil) }
    var encoder = XDREncoder()
    encoder.uint64(magic)
    for change in snapshot { change.encode(to: &encoder) }
    if state.descriptor >= 0 { close(state.descriptor) }
    state.descriptor = open(
      path + ".new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0o600)
    (state.recordCount, state.failure) = (snapshot.count, nil)
    guard state.descriptor >= 0, write(encoder.finishContiguous(), to: state.descriptor),
      rename(path + ".new", path) == 0
    else { return discard(&state, errno) }
  }

  /// Removes the journal. An incomplete one would restore wrong stateids.
  private static func discard(_ state: inout State, _ failure: Int32?) {
    if state.descriptor >= 0 { close(state.descriptor) }
    (state.descriptor, state.failure) = (-1, failure)
    if let path = state.journal?.path { unlink(path) }
  }

  private static func write(_ bytes: ByteBuffer, to descriptor: Int32) -> Bool {
    // A short write sets no errno.
    errno = ENOSPC
    return bytes.withUnsafeReadableBytes {
      Glibc.write(descriptor, $0.baseAddress, $0.count) == $0.count
    }
  }

  private static func contents(of path: String) -> ByteBuffer {
    var bytes = ByteBuffer()
    let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
    guard descriptor >= 0 else { return bytes }
    defer { close(descriptor) }
    while bytes.writeWithUnsafeMutableBytes(
      minimumWritableBytes: 1 << 16, { max(0, read(descriptor, $0.baseAddress, $0.count)) }) > 0
    {}
    return bytes
  }
}

extension MountTable.Change: XDRCodable {
  init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 1:
      let (clientid, owner) = (try decoder.uint64(), try ClientOwner4(from: &decoder))
      let caller = Caller(
        principal: .none, address: HostAddress(try decoder.bytes(limit: 16)),
        isPrivileged: try decoder.bool(),
        transport: TransportSecurity.allCases.dropFirst(Int(try decoder.uint32())).first)
      let sessions = try decoder.array(limit: 1024) { d throws(XDRError) in
        MountClient.Session(
          id: try Sessionid4(from: &d), minorversion: try d.uint32(),
          channel: try ChannelAttrs4(from: &d))
      }
      self = .client(
        MountClient(clientid: clientid, owner: owner, caller: caller, sessions: sessions))
    case 2: self = .clientEnded(try decoder.uint64())
    case 3:
      let key = MountOpen.Key(
        clientid: try decoder.uint64(), owner: try decoder.bytes(limit: NFS4.OPAQUE_LIMIT),
        handle: try NfsFh4(from: &decoder).detached())
      let stateid = try Stateid4(from: &decoder)
      let ids = try decoder.array(limit: 1024) { d throws(XDRError) in try d.uint32() }
      let upstream = try decoder.optional { d throws(XDRError) in
        MountOpen.Upstream(other: try StateidOther(from: &d), seqidOffset: try d.uint32())
      }
      self = .open(
        MountOpen(
          key: key, stateid: stateid,
          opener: ids.count < 2 ? .none : .sys(uid: ids[0], gid: ids[1], gids: Array(ids[2...])),
          upstream: upstream, isLocal: try decoder.bool(), awaitsReclaim: try decoder.bool()))
    case 4: self = .openEnded(try StateidOther(from: &decoder))
    default: throw .badValue("kind of change")
    }
  }

  func encode(to encoder: inout XDREncoder) {
    switch self {
    case .client(let client):
      encoder.uint32(1)
      encoder.uint64(client.clientid)
      client.owner.encode(to: &encoder)
      encoder.opaque(client.caller.address.bytes)
      encoder.bool(client.caller.isPrivileged)
      encoder.count(
        TransportSecurity.allCases.firstIndex(of: client.caller.transport ?? .plain) ?? 0)
      encoder.array(client.sessions) { session, encoder in
        session.id.encode(to: &encoder)
        encoder.uint32(session.minorversion)
        session.channel.encode(to: &encoder)
      }
    case .clientEnded(let clientid):
      encoder.uint32(2)
      encoder.uint64(clientid)
    case .open(let open):
      encoder.uint32(3)
      encoder.uint64(open.key.clientid)
      encoder.opaque(open.key.owner)
      open.key.handle.encode(to: &encoder)
      open.stateid.encode(to: &encoder)
      if case .sys(let uid, let gid, let gids) = open.opener {
        encoder.count(2 + gids.count)
        encoder.uint32s(uid, gid)
        for id in gids { encoder.uint32(id) }
      } else {
        encoder.count(0)
      }
      encoder.optional(open.upstream) { upstream, encoder in
        upstream.other.encode(to: &encoder)
        encoder.uint32(upstream.seqidOffset)
      }
      encoder.bool(open.isLocal)
      encoder.bool(open.awaitsReclaim)
    case .openEnded(let other):
      encoder.uint32(4)
      other.encode(to: &encoder)
    }
  }
}
