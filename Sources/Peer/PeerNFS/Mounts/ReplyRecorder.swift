import ClusterWire
import Coherence
import NFSSessions
import NFSv4
import NIOCore
import PeerDirectories
import Support
import VFS
import XDR

/// Reads the MDS's reply to a relayed COMPOUND before the client gets it. It records sessions,
/// opens and attributes, and rewrites the few results that differ between the MDS and the peer.
///
/// Admissions and the ends of sessions come from the MDS's statement alone. A replayed reply gives
/// no rights, and only brings the client's own opens up to date.
struct ReplyRecorder {
  private let forwarder: MountForwarder
  private let compound: Forwarding
  /// The operations whose results have not been read.
  private var operations: Operations
  private let sender: Sender
  private let statement: RelayStatement1
  /// When the COMPOUND was sent; zero if the reply may be older than that.
  private let sentAt: Instant
  private var reply: Splice
  private var decoder: XDRDecoder
  private var session: MountSession?
  /// The current filehandle; nil after a LOOKUP or an OPEN by name, until GETFH reveals it.
  private(set) var handle: NfsFh4?
  /// The directory in which the current file was looked up, and its name there.
  private var parent: (directory: NfsFh4, name: Component4)?
  /// An OPEN whose file is not known yet, and the position of its results in the reply.
  private var unnamedOpen: (arguments: OPEN4args, results: XDRDecoder)?
  /// Whether the previous operation has created the current object.
  private var isCreated = false
  /// The current stateid, as the client knows it.
  private var stateid: Stateid4?
  /// The session whose callbacks the MDS now sends on the COMPOUND's connection.
  private(set) var boundSession: Sessionid4?

  init(
    _ response: Relay.Response, to compound: Forwarding, by sender: Sender,
    _ forwarder: MountForwarder
  ) {
    reply = Splice(response.results)
    decoder = XDRDecoder(response.results)
    statement = response.statement
    sentAt = statement.hasRun ? response.sentAt : .zero
    self.compound = compound
    operations = Operations(compound.received)
    self.sender = sender
    self.forwarder = forwarder
  }

  /// Returns the reply for the client.
  mutating func run() -> [ByteBuffer] {
    if let id = statement.ended { forwarder.registry.endSession(id) }
    // Nil unless the COMPOUND has opened or read a file.
    var isRead: Bool?
    do throws(XDRError) {
      _ = (try decoder.uint32(), try decoder.skipOpaque(limit: NFS4.tagLimitBytes))
      for position in 0..<(try decoder.uint32()) {
        guard let operation = operations.next(), try decoder.uint32() == operation.opnum.rawValue
        else { break }
        switch operation.opnum {
        case .OP_OPEN: isRead = false
        case .OP_READ, .OP_READ_PLUS: isRead = isRead ?? true
        default: break
        }
        let status = try Nfsstat4(from: &decoder)
        guard status == .NFS4_OK else {
          failed(operation, isFirst: position == 0, status)
          break
        }
        try succeeded(operation)
      }
    } catch {
      // The client finds the same fault.
    }
    if let handle, let isRead {
      forwarder.operations.setDirect(statement.isDirect, isRead: isRead, for: handle)
    }
    return reply.pieces
  }

  private mutating func succeeded(_ operation: Operations.Operation) throws(XDRError) {
    if operation.opnum == .OP_REMOVE || operation.opnum == .OP_RENAME { postpone(handle) }
    // An incomplete object outlasts new names, so it is worth asking for in an old directory.
    if operation.addsName { postpone(handle, onlyFurther: true) }
    if operation.opnum == .OP_WRITE, let handle { forwarder.operations.recordWrite(to: handle) }
    if operation.mayTakeLock { forwarder.lease.reach(statement.lock, in: handle?.exportID) }
    switch operation.opnum {
    case .OP_SEQUENCE:
      session = compound.sessionid.flatMap(forwarder.registry.session)
      let highest = session.map { $0.peerSlot - 1 } ?? .max
      let results = reply.edit(SEQUENCE4resok.self, at: &decoder) {
        $0.highestSlotid = min(highest, $0.highestSlotid)
        $0.targetHighestSlotid = min(highest, $0.targetHighestSlotid)
      }
      guard statement.hasRun, let flags = results?.statusFlags else { return }
      // The peer must not grant a delegation that the MDS may have revoked.
      if let session, !flags.isSubset(of: [.CB_PATH_DOWN, .CB_PATH_DOWN_SESSION]) {
        forwarder.delegator.endAll(of: session.clientid)
      }
      session?.confirm(
        sentAt: sentAt, lease: forwarder.lease.leaseTime, flags: flags,
        isAdmitted: statement.admitted != 0)
    case .OP_PUTFH: move(to: operation.arguments(PUTFH.self)?.object)
    case .OP_LOOKUP: move(toEntry: operation.arguments(LOOKUP.self)?.objname)
    case .OP_PUTROOTFH, .OP_PUTPUBFH, .OP_LOOKUPP, .OP_RESTOREFH: move(to: nil)
    case .OP_GETFH: named(try GETFH4resok(from: &decoder).object.detached())
    case .OP_GETATTR:
      if let wanted = compound.wantedProperties { return try narrowProperties(to: wanted) }
      let attributes = try GETATTR4resok(from: &decoder).objAttributes
      guard let handle else { return }
      record(CollectionOfOne(try ShownFile(handle, attributes)))
    case .OP_READDIR: listed(try READDIR4resok(from: &decoder))
    case .OP_OPEN:
      let start = decoder
      let results = try OPEN4resok(from: &decoder)
      guard let arguments = operation.arguments(OPEN.self) else { return }
      let file = handle
      switch arguments.claim {
      case .null(let name): move(toEntry: name)
      case .delegateCur, .delegatePrev: move(to: nil)
      case .fh, .previous, .delegCurFh, .delegPrevFh: move(to: handle)
      }
      guard results.rflags & OPEN4.RESULT_NO_OPEN_STATEID == 0 else { return }
      unnamedOpen = (arguments, start)
      if handle != nil, let file { named(file.detached()) }
    case .OP_OPEN_DOWNGRADE:
      unnamedOpen = nil
      let other = resolve(operation.arguments(OPEN_DOWNGRADE.self)?.openStateid) ?? .zero
      stateid = reply.edit(Stateid4.self, at: &decoder) { [forwarder, session] changed in
        forwarder.store.withTable { table in
          guard let open = session.flatMap({ table.open(other, of: $0.clientid) }) else { return }
          changed = table.advance(open, to: changed)
        }
      }
    case .OP_LOCK:
      _ = try LOCK4resok(from: &decoder)
      locked()
    case .OP_EXCHANGE_ID, .OP_CREATE_SESSION: created(by: operation)
    case .OP_BIND_CONN_TO_SESSION:
      let results = try BIND_CONN_TO_SESSION4resok(from: &decoder)
      if results.dir != .CDFS4_FORE { boundSession = results.sessid }
    default:
      try OperationCatalogue.skipResults(of: operation.opnum, from: &decoder)
      isCreated = operation.opnum == .OP_CREATE
      if isCreated || operation.opnum == .OP_SECINFO || operation.opnum == .OP_SECINFO_NO_NAME {
        move(to: nil)
      }
      ended(by: operation)
    }
  }

  private func failed(_ operation: Operations.Operation, isFirst: Bool, _ status: Nfsstat4) {
    // Leave the session's calls to the MDS until it has accepted one again.
    if isFirst, let id = compound.sessionid { forwarder.registry.session(id)?.doubt() }
    // The client will look the name up again, and must not get the same file.
    if status == .NFS4ERR_STALE { forwarder.lease.recordConsistencyPoint() }
    // After an outage, all nodes would otherwise read from the MDS for some seconds. An export
    // that has not started delays PUTFH.
    if status == .NFS4ERR_DELAY, [.OP_PUTFH, .OP_READ, .OP_READ_PLUS].contains(operation.opnum),
      let file = operation.arguments(PUTFH.self)?.object ?? handle
    {
      forwarder.operations.stopRelayingReads(of: file)
    }
    if status == .NFS4ERR_STALE_CLIENTID,
      let id = operation.arguments(DESTROY_CLIENTID.self)?.clientid
    {
      forwarder.registry.endExpiredClient(id, for: sender.caller)
    }
    // A client does not repeat a CLOSE after these errors.
    if [.NFS4ERR_STALE, .NFS4ERR_BAD_STATEID, .NFS4ERR_EXPIRED, .NFS4ERR_ACCESS].contains(status) {
      for close in [operation] + operations where close.opnum == .OP_CLOSE { ended(by: close) }
    }
  }

  // MARK: Files

  private mutating func move(to file: NfsFh4?) {
    handle = file
    parent = nil
    unnamedOpen = nil
    stateid = nil
  }

  private mutating func move(toEntry name: Component4?) {
    let directory = handle
    move(to: nil)
    if let directory, let name { parent = (directory, name) }
  }

  /// Records the entries of the current directory. The client can now open them by their
  /// filehandles, without a lookup that would tell the peer where they are.
  private func listed(_ results: READDIR4resok) {
    let files = results.entries.compactMap { entry in
      (try? FileAttributes(decoding: entry.attrs))?.filehandle
        .flatMap { try? (name: entry.name, file: ShownFile($0, entry.attrs)) }
    }
    if let handle {
      forwarder.lease.withCache { cache in
        for (name, file) in files { cache.setParent(of: file.handle, to: handle, name: name) }
      }
    }
    record(files.map(\.file))
  }

  private func record(_ files: some Collection<ShownFile>) {
    // The session may have ended. Its ID starts with the client ID.
    if let id = compound.sessionid { forwarder.lease.record(files, for: id.high, sentAt: sentAt) }
  }

  /// Records the properties of a file system, and removes those that the client has not asked for.
  private mutating func narrowProperties(to wanted: Bitmap4) throws(XDRError) {
    var start = decoder
    let values = try FileAttributes(decoding: Fattr4(from: &decoder))
    reply.edit(Fattr4.self, at: &start) { $0 = Fattr4(values, mask: wanted) }
    if let handle { session?.record(values, of: handle, for: sender.caller, sentAt: sentAt) }
  }

  /// Makes all further reads on this node at least as new as a lock on the current file.
  private func locked() {
    defer { forwarder.lease.reach(statement.lock) }
    guard let handle, let session else { return }
    forwarder.store.withTable { $0.show(nil, of: handle, to: session.clientid) }
    record(CollectionOfOne(ShownFile(handle: handle, change: statement.lock?.change)))
    forwarder.operations.recordLock(on: handle, hasWriter: statement.lock?.hasWriter != false)
  }

  /// Keeps the peer from asking for the object of a directory that its client is changing.
  private func postpone(_ directory: NfsFh4?, onlyFurther: Bool = false) {
    guard let directory else { return }
    let now = MonotonicClock.now()
    forwarder.lease.withCache { $0.postpone(directory, onlyFurther: onlyFurther, now: now) }
  }

  private mutating func named(_ file: NfsFh4) {
    handle = file
    if isCreated { postpone(file) }
    if let (directory, name) = parent {
      forwarder.lease.withCache { $0.setParent(of: file, to: directory, name: name) }
    }
    guard var open = unnamedOpen.take(), let clientid = session?.clientid else { return }
    let key = MountOpen.Key(clientid: clientid, owner: open.arguments.owner.owner, handle: file)
    let reads = open.arguments.shareAccess & OPEN4.SHARE_ACCESS_BOTH == OPEN4.SHARE_ACCESS_READ
    if reads { forwarder.lease.withCache { $0.recordRelayedOpen(of: file) } }
    stateid = reply.edit(Stateid4.self, at: &open.results) { [forwarder, sender] issued in
      issued = forwarder.store.withTable { $0.opened(key, as: issued, reads: reads, by: sender) }
    }
  }

  private func resolve(_ sent: Stateid4?) -> StateidOther? {
    (sent == .current ? stateid : sent)?.other
  }

  // MARK: Clients and sessions

  private mutating func created(by operation: Operations.Operation) {
    unnamedOpen = nil
    if let arguments = operation.arguments(EXCHANGE_ID.self) {
      // With the MDS's identity, Linux would take the peer for another address of the MDS.
      let identity = forwarder.sessions.identity
      let results = reply.edit(EXCHANGE_ID4resok.self, at: &decoder) {
        $0.flags = $0.flags.subtracting(.MASK_PNFS).union(identity.roles)
        $0.serverOwner = identity.owner
        $0.serverOwner.majorId += " mounts".utf8
        $0.serverScope = identity.scope
      }
      guard statement.hasRun, let results else { return }
      forwarder.recognizer.exchanged(
        results.clientid, for: arguments.clientowner, by: sender.caller)
    } else if let arguments = operation.arguments(CREATE_SESSION.self) {
      let results = reply.edit(CREATE_SESSION4resok.self, at: &decoder) {
        $0.foreChanAttrs.maxrequests = max(2, $0.foreChanAttrs.maxrequests) - 1
      }
      guard statement.hasRun, let results else { return }
      let session = MountClient.Session(
        id: results.sessionid, minorversion: operations.minorversion,
        channel: results.foreChanAttrs)
      forwarder.registry.adopt(session, of: arguments.clientid, by: sender.caller)
      boundSession = session.id
    }
  }

  private func ended(by operation: Operations.Operation) {
    if statement.hasRun {
      if let id = operation.arguments(DESTROY_SESSION.self)?.sessionid {
        forwarder.registry.endSession(id)
      }
      if let id = operation.arguments(DESTROY_CLIENTID.self)?.clientid {
        forwarder.registry.endClient(id)
      }
    }
    guard let clientid = session?.clientid else { return }
    if operation.arguments(RECLAIM_COMPLETE.self)?.oneFs == false {
      forwarder.store.withTable { $0.endReclaim(of: clientid) }
    }
    guard let other = resolve(operation.arguments(CLOSE.self)?.openStateid) else { return }
    forwarder.store.withTable {
      if let open = $0.open(other, of: clientid) { $0.apply(.open(open.key, nil)) }
    }
  }
}

/// What a reply shows a client of a file.
struct ShownFile: Sendable {
  let handle: NfsFh4
  var change: Changeid4?
  /// Nil unless it is shown to be a directory.
  var directorySize: UInt64?
}

extension ShownFile {
  /// Decodes the first few attributes.
  fileprivate init(_ handle: NfsFh4, _ attributes: Fattr4) throws(XDRError) {
    self.handle = handle
    let mask = attributes.attrmask
    var decoder = XDRDecoder(attributes.attrVals)
    if mask.contains(bit: FATTR4.SUPPORTED_ATTRS) { _ = try Bitmap4(from: &decoder) }
    let type = mask.contains(bit: FATTR4.TYPE) ? try NfsFtype4(from: &decoder) : nil
    if mask.contains(bit: FATTR4.FH_EXPIRE_TYPE) { _ = try decoder.uint32() }
    if mask.contains(bit: FATTR4.CHANGE) { change = try decoder.uint64() }
    guard type == .NF4DIR else { return }
    directorySize = mask.contains(bit: FATTR4.SIZE) ? try decoder.uint64() : 0
  }
}

extension Operations.Operation {
  /// Whether it adds a name in one of the ways with which programs lock.
  fileprivate var mayTakeLock: Bool {
    guard opnum == .OP_CREATE || opnum == .OP_OPEN else { return opnum == .OP_LINK }
    switch arguments(CREATE.self)?.objtype {
    case .dir, .lnk: return true
    default: break
    }
    guard case .create(let how) = arguments(OPEN.self)?.openhow else { return false }
    if case .unchecked = how { return false }
    return true
  }

  /// Whether it can add a name to the current directory without removing one.
  fileprivate var addsName: Bool {
    guard opnum == .OP_OPEN else { return opnum == .OP_CREATE || opnum == .OP_LINK }
    if case .nocreate = arguments(OPEN.self)?.openhow { return false }
    return true
  }
}
