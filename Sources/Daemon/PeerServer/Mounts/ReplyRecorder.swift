import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Support
import VFS
import XDR

/// Reads the MDS's reply to a relayed COMPOUND before the client gets it. It records sessions,
/// opens and attributes, and rewrites the few results that differ between the MDS and the peer.
struct ReplyRecorder {
  private let mounts: MountServer
  private let compound: RelayedCompound
  private let caller: Caller
  /// The epoch of the directory log, and the time, when the COMPOUND was sent.
  private let epoch: UInt64
  private let sentAt: Instant
  private var reply: ByteBuffer
  private var decoder: XDRDecoder
  private var session: MountSession?
  /// The current filehandle; nil after a LOOKUP or an OPEN by name, until GETFH reveals it.
  private var handle: NfsFh4?
  /// The directory in which the current file was looked up.
  private var parent: NfsFh4?
  /// An OPEN whose file is not known yet, and the position of its stateid in the reply.
  private var unnamedOpen: (arguments: OPEN4args, stateid: Stateid4, index: Int)?
  /// Whether the previous operation has created the current object.
  private var isCreated = false
  /// The current stateid, as the client knows it.
  private var stateid: Stateid4?

  init(
    _ reply: ByteBuffer, to compound: RelayedCompound, by caller: Caller, epoch: UInt64,
    sentAt: Instant, mounts: MountServer
  ) {
    (self.reply, decoder, self.compound) = (reply, XDRDecoder(reply), compound)
    (self.caller, self.epoch, self.sentAt, self.mounts) = (caller, epoch, sentAt, mounts)
  }

  /// Returns the reply for the client.
  mutating func run() -> RelayedReply {
    var hasFoundRemoval = false
    do throws(XDRError) {
      _ = (try decoder.uint32(), try decoder.opaque(limit: NFS4.tagLimitBytes))
      for (position, operation) in compound.operations.prefix(Int(try decoder.uint32()))
        .enumerated()
      {
        let (_, status) = (try decoder.uint32(), try Nfsstat4(from: &decoder))
        guard status == .NFS4_OK else {
          hasFoundRemoval = failed(at: position, status)
          break
        }
        try succeeded(operation)
      }
    } catch {
      // The client finds the same fault.
    }
    var result = RelayedReply(Result<ByteBuffer, Never>.success(reply))
    result.hasFoundRemoval = hasFoundRemoval
    return result
  }

  /// The position in `reply` of the next result.
  private var index: Int { reply.writerIndex - decoder.remainingBytes }

  private mutating func succeeded(_ operation: RelayedCompound.Operation) throws(XDRError) {
    let start = index
    // PUTFH alone also succeeds for a client that the export no longer admits.
    if let handle, [.OP_GETATTR, .OP_ACCESS, .OP_LOOKUP, .OP_READDIR].contains(operation.opnum) {
      mounts.lease.withCache { $0.admit(caller, to: handle, epoch: epoch) }
    }
    if operation.changesDirectory { postpone(handle) }
    switch operation.opnum {
    case .OP_SEQUENCE:
      let results = try SEQUENCE4resok(from: &decoder)
      session = mounts.session(results.sessionid)
      session?.confirm(sentAt: sentAt, lease: mounts.lease.leaseTime, flags: results.statusFlags)
      guard let highest = session.map({ $0.peerSlot - 1 }) else { return }
      reply.setInteger(min(highest, results.highestSlotid), at: start + 24)
      reply.setInteger(min(highest, results.targetHighestSlotid), at: start + 28)
    case .OP_PUTFH: move(to: operation.arguments(PUTFH.self)?.object)
    case .OP_LOOKUP: move(to: nil, in: handle)
    case .OP_PUTROOTFH, .OP_PUTPUBFH, .OP_LOOKUPP, .OP_RESTOREFH: move(to: nil)
    case .OP_GETFH: named(try GETFH4resok(from: &decoder).object.detached())
    case .OP_GETATTR:
      let attributes = try GETATTR4resok(from: &decoder).objAttributes
      guard let handle else { return }
      mounts.lease.record([(handle, try FileAttributes(decoding: attributes))], sentAt: sentAt)
    case .OP_READDIR:
      let files = try READDIR4resok(from: &decoder).entries.compactMap { entry in
        (try? FileAttributes(decoding: entry.attrs)).flatMap { all in
          all.filehandle.map { ($0, all) }
        }
      }
      mounts.lease.record(files, sentAt: sentAt)
    case .OP_OPEN:
      let results = try OPEN4resok(from: &decoder)
      guard let arguments = operation.arguments(OPEN.self) else { return }
      let file = handle
      switch arguments.claim {
      case .null, .delegateCur, .delegatePrev: move(to: nil, in: handle)
      case .fh, .previous, .delegCurFh, .delegPrevFh: move(to: handle)
      }
      guard results.rflags & OPEN4.RESULT_NO_OPEN_STATEID == 0 else { return }
      unnamedOpen = (arguments, results.stateid, start)
      if handle != nil, let file { named(file.detached()) }
    case .OP_OPEN_DOWNGRADE:
      let changed = try OPEN_DOWNGRADE4resok(from: &decoder).openStateid
      guard let other = resolve(operation.arguments(OPEN_DOWNGRADE.self)?.openStateid),
        let clientid = session?.clientid
      else { return }
      stateid = mounts.store.withTable { table in
        table.open(other, of: clientid).map { table.advance($0, to: changed) }
      }
      if let stateid { reply.setBuffer(stateid.xdr, at: start) }
    case .OP_EXCHANGE_ID, .OP_CREATE_SESSION: try created(by: operation)
    default:
      try OperationCatalogue.skipResults(of: operation.opnum, from: &decoder)
      if [.OP_CREATE, .OP_SECINFO, .OP_SECINFO_NO_NAME].contains(operation.opnum) { move(to: nil) }
      isCreated = operation.opnum == .OP_CREATE
      ended(by: operation)
    }
  }

  /// - Returns: whether the current file is gone and the peer has its contents.
  private mutating func failed(at position: Int, _ status: Nfsstat4) -> Bool {
    let operation = compound.operations[position]
    if status == .NFS4ERR_BADSESSION || status == .NFS4ERR_DEADSESSION {
      let id =
        operation.arguments(SEQUENCE.self)?.sessionid
        ?? operation.arguments(BIND_CONN_TO_SESSION.self)?.sessid
        ?? operation.arguments(DESTROY_SESSION.self)?.sessionid
      if let id { mounts.endSession(id) }
    }
    // A client does not repeat a CLOSE after these errors.
    if [.NFS4ERR_STALE, .NFS4ERR_BAD_STATEID, .NFS4ERR_EXPIRED, .NFS4ERR_ACCESS].contains(status) {
      for close in compound.operations[position...] where close.opnum == .OP_CLOSE {
        ended(by: close)
      }
    }
    guard status == .NFS4ERR_STALE, let file = operation.arguments(PUTFH.self)?.object ?? handle
    else {
      return false
    }
    return mounts.store.withTable { $0.markRemoved(file) }
  }

  // MARK: Files

  private mutating func move(to file: NfsFh4?, in directory: NfsFh4? = nil) {
    (handle, parent, unnamedOpen, stateid) = (file, directory, nil, nil)
  }

  /// Keeps the peer from asking for the object of a directory that its client is filling.
  private func postpone(_ directory: NfsFh4?) {
    guard let directory else { return }
    mounts.lease.withCache { $0.postpone(directory, now: MonotonicClock.now()) }
  }

  private mutating func named(_ file: NfsFh4) {
    handle = file
    if isCreated { postpone(file) }
    if let parent, parent.exportID == file.exportID {
      mounts.lease.withCache { cache in
        if cache.parent(of: file) == nil { cache.setParent(of: file, to: parent) }
      }
    }
    guard let open = unnamedOpen.take(), let clientid = session?.clientid else { return }
    let key = MountOpen.Key(clientid: clientid, owner: open.arguments.owner.owner, handle: file)
    let reads = open.arguments.shareAccess & OPEN4.SHARE_ACCESS_READ != 0
    let issued = mounts.store.withTable {
      $0.opened(key, as: open.stateid, reads: reads, by: caller.principal)
    }
    stateid = issued
    if issued != open.stateid { reply.setBuffer(issued.xdr, at: open.index) }
  }

  private func resolve(_ sent: Stateid4?) -> StateidOther? {
    (sent == .current ? stateid : sent)?.other
  }

  // MARK: Clients and sessions

  private mutating func created(by operation: RelayedCompound.Operation) throws(XDRError) {
    let start = index
    if let arguments = operation.arguments(EXCHANGE_ID.self) {
      var results = try EXCHANGE_ID4resok(from: &decoder)
      mounts.exchanged(results.clientid, for: arguments.clientowner, by: caller)
      // With the MDS's identity, Linux would take the peer for another address of the MDS.
      let identity = mounts.sessions.identity
      results.flags = results.flags.subtracting(.MASK_PNFS).union(identity.roles)
      results.serverOwner = identity.owner
      results.serverOwner.majorId += " mounts".utf8
      results.serverScope = identity.scope
      reply.moveWriterIndex(to: start)
      reply.writeImmutableBuffer(results.xdr)
    } else if let arguments = operation.arguments(CREATE_SESSION.self) {
      var results = try CREATE_SESSION4resok(from: &decoder)
      results.foreChanAttrs.maxrequests = max(2, results.foreChanAttrs.maxrequests) - 1
      reply.setBuffer(results.xdr, at: start)
      let session = MountClient.Session(
        id: results.sessionid, minorversion: compound.minorversion, channel: results.foreChanAttrs)
      mounts.adopt(session, of: arguments.clientid, by: caller)
    }
  }

  private func ended(by operation: RelayedCompound.Operation) {
    if let id = operation.arguments(DESTROY_SESSION.self)?.sessionid { mounts.endSession(id) }
    if let id = operation.arguments(DESTROY_CLIENTID.self)?.clientid { mounts.endClient(id) }
    guard let clientid = session?.clientid else { return }
    if operation.arguments(RECLAIM_COMPLETE.self)?.oneFs == false {
      mounts.store.withTable { $0.endReclaim(of: clientid) }
    }
    guard let other = resolve(operation.arguments(CLOSE.self)?.openStateid) else { return }
    mounts.store.withTable {
      if $0.open(other, of: clientid) != nil { $0.apply(.openEnded(other)) }
    }
  }
}

extension RelayedCompound.Operation {
  /// Whether it can add or remove a name in the current directory.
  fileprivate var changesDirectory: Bool {
    guard let open = arguments(OPEN.self) else {
      return [.OP_CREATE, .OP_REMOVE, .OP_RENAME, .OP_LINK].contains(opnum)
    }
    if case .nocreate = open.openhow { return false }
    return true
  }
}
