import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import VFS
import XDR

/// The reclaims on files of filers that the MDS has accepted, but not yet carried out.
///
/// A filer may be out of reach or in its own grace period. Linux holds back all calls to a server
/// until it has reclaimed all its state there, so a delayed reclaim would stop the client's other
/// exports too, and outlast the MDS's grace period. The client therefore gets its stateid at once.
/// The reclaim is carried out after the grace period, or before any other call on that file. If it
/// fails then, the stateid is unknown, and the client treats it as any revoked one.
final class DeferredReclaims: Sendable {
  struct Claim: Sendable {
    enum Request: Sendable {
      case open(OPEN4args)
      case lock(LOCK4args)
    }

    let request: Request
    let caller: Caller
    let ticket: SlotTicket
    let attributes: Bitmap4
    var stateid = Stateid4.anonymous

    /// The open-owner or lock-owner; nil if it continues the locks of a stateid.
    fileprivate var owner: Owner? {
      switch request {
      case .open(let open): Owner(client: ticket.clientid, name: open.owner.owner, open: nil)
      case .lock(let lock):
        if case .openOwner(let new) = lock.locker {
          Owner(client: ticket.clientid, name: new.lockOwner.owner, open: new.openStateid.other)
        } else {
          nil
        }
      }
    }
  }

  fileprivate struct Owner: Hashable {
    let client: Clientid4
    let name: [UInt8]
    /// For a lock-owner, the open under which it locks.
    let open: StateidOther?
  }

  private struct File {
    let export: UInt32
    var claims: [Claim] = []
    var owners: [Owner: StateidOther] = [:]
    var seqids: [StateidOther: UInt32] = [:]
    var isBusy = false
  }

  /// Further reclaims wait for their exports.
  private static let limit = 262_144

  private let files = Mutex<[NfsFh4: File]>([:])
  /// The stateids of all claims in `files`.
  private let promised = Mutex<Set<StateidOther>>([])
  private let claimCount = Atomic(0)
  let hasLostLocks = Atomic(false)

  var count: Int { claimCount.load(ordering: .acquiring) }

  func hasClaims(in export: UInt32) -> Bool {
    files.withLock { $0.values.contains { $0.export == export } }
  }

  func hasClaims(on file: NfsFh4) -> Bool { count > 0 && files.withLock { $0[file] != nil } }

  /// - Parameter file: nil for any.
  func hasClaims(of client: Clientid4, on file: NfsFh4? = nil) -> Bool {
    func isOwn(_ entry: File) -> Bool { entry.owners.keys.contains { $0.client == client } }
    return files.withLock { files in
      file.map { files[$0].map(isOwn) ?? false } ?? files.values.contains(where: isOwn)
    }
  }

  func hasPromised(_ stateid: Stateid4) -> Bool {
    count > 0 && promised.withLock { $0.contains(stateid.other) }
  }

  /// The files with claims, by export.
  var all: [UInt32: [NfsFh4]] {
    files.withLock { files in Dictionary(grouping: files.keys) { files[$0]?.export ?? 0 } }
  }

  /// Records a claim, and returns the stateid that it will yield.
  /// - Parameters:
  ///   - unused: the stateid for a new owner.
  ///   - isFurther: whether its client had claims on the file when the call began.
  /// - Throws: NFS4ERR_BAD_STATEID; NFS4ERR_DELAY if the table is full, or if those claims have
  ///   been carried out meanwhile.
  func add(
    _ claim: Claim, on file: NfsFh4, in export: UInt32, unused: StateidOther, isFurther: Bool
  ) throws(Nfsstat4) -> Stateid4 {
    try files.withLock { files throws(Nfsstat4) in
      guard count < Self.limit, !isFurther || files[file] != nil else { throw .NFS4ERR_DELAY }
      var other = claim.owner.flatMap { files[file]?.owners[$0] } ?? unused
      if case .lock(let lock) = claim.request, case .lockOwner(let known) = lock.locker {
        other = known.lockStateid.other
        guard files[file]?.seqids[other] != nil else { throw .NFS4ERR_BAD_STATEID }
      }
      var entry = files.removeValue(forKey: file) ?? File(export: export)
      var claim = claim
      claim.stateid = Stateid4(seqid: entry.seqids[other, default: 0] + 1, other: other)
      entry.seqids[other] = claim.stateid.seqid
      if let owner = claim.owner { entry.owners[owner] = other }
      entry.claims.append(claim)
      files[file] = entry
      promised.withLock { _ = $0.insert(other) }
      claimCount.add(1, ordering: .releasing)
      return claim.stateid
    }
  }

  /// Calls `body` with a file's claims in their order, until it returns false for one. That one and
  /// the later ones remain.
  /// - Returns: whether none remains.
  func complete(on file: NfsFh4, _ body: (Claim) -> Bool) -> Bool {
    let claims = files.withLock { files -> [Claim]? in
      guard files[file]?.isBusy != true else { return nil }
      files[file]?.isBusy = true
      return files[file]?.claims ?? []
    }
    guard let claims else { return false }
    let doneCount = claims.prefix(while: body).count
    defer { claimCount.subtract(doneCount, ordering: .releasing) }
    return files.withLock { files in
      files[file]?.isBusy = false
      files[file]?.claims.removeFirst(doneCount)
      if let entry = files[file], entry.claims.isEmpty {
        promised.withLock { $0.subtract(entry.seqids.keys) }
        files[file] = nil
      }
      return files[file] == nil
    }
  }
}

extension MetadataOperations {
  /// Runs an operation of a COMPOUND that reclaims an open or a lock on a file of a filer.
  /// - Returns: false if the COMPOUND is of another kind.
  func deferReclaim(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ context: inout Context,
    _ encoder: inout XDREncoder
  ) throws(OperationFailure) -> Bool {
    guard let (file, export, isFurther) = context.waiting else {
      // The PUTFH of a filer's handle never completes on an event loop.
      guard context.mayBlock, let file = Self.reclaimedFile(run.decoder),
        case let isFurther = admission.deferred.hasClaims(of: context.ticket.clientid, on: file),
        isFurther || !hasOpen(of: file, context),
        let export = fileSystem.exportDeferringReclaims(on: file, for: context.caller)
      else { return false }
      try run.run(PUTFH.self, &encoder) { _ throws(Nfsstat4) in Void4() }
      context.waiting = (file.detached(), export, isFurther)
      return true
    }
    func add(_ request: DeferredReclaims.Claim.Request, isLock: Bool) throws(Nfsstat4) -> Stateid4 {
      let claim = DeferredReclaims.Claim(
        request: request, caller: context.caller, ticket: context.ticket,
        attributes: context.attributes)
      let unused = withState { $0.index.promiseStateid(isLock: isLock) }
      return try admission.deferred.add(
        claim, on: file, in: export, unused: unused, isFurther: isFurther)
    }
    switch opnum {
    case .OP_OPEN:
      try run.run(OPEN.self, &encoder) { arguments throws(Nfsstat4) in
        guard case .previous(let claimed) = arguments.claim else { throw .NFS4ERR_DELAY }
        _ = try admission.admitOpen(arguments, context)
        var kept = arguments
        kept.openhow = .nocreate
        kept.claim = .previous(.OPEN_DELEGATE_NONE)
        return OPEN4resok(
          stateid: try add(.open(kept), isLock: false),
          cinfo: ChangeInfo4(atomic: false, before: 0, after: 0),
          rflags: OPEN4.RESULT_LOCKTYPE_POSIX | OPEN4.RESULT_MAY_NOTIFY_LOCK, attrset: Bitmap4(),
          delegation: try admission.reclaimDelegation(claimed, onFiler: file, in: export, context))
      }
    case .OP_LOCK:
      try run.run(LOCK.self, &encoder) { arguments throws(Nfsstat4) in
        guard arguments.reclaim else { throw .NFS4ERR_DELAY }
        try admission.admitLock(arguments, on: file, context)
        return LOCK4resok(lockStateid: try add(.lock(arguments), isLock: true))
      }
    case .OP_GETFH:
      try run.run(GETFH.self, &encoder) { _ throws(Nfsstat4) in GETFH4resok(object: file) }
    // Linux sends these two only to refresh its caches, and copes with empty results.
    case .OP_ACCESS:
      try run.run(ACCESS.self, &encoder) { _ throws(Nfsstat4) in
        ACCESS4resok(supported: [], access: [])
      }
    case .OP_GETATTR:
      try run.run(GETATTR.self, &encoder) { _ throws(Nfsstat4) in
        GETATTR4resok(objAttributes: Fattr4())
      }
    default: try run.refuse(opnum, .NFS4ERR_DELAY)
    }
    return true
  }

  /// A promised stateid cannot continue one that the client has really got.
  private func hasOpen(of file: NfsFh4, _ context: Context) -> Bool {
    withState { $0.opens.anyOpenFile(of: file, for: context.ticket.clientid, in: $0.index) } != nil
  }

  /// Returns the argument of a PUTFH that a reclaim follows.
  private static func reclaimedFile(_ arguments: XDRDecoder) -> NfsFh4? {
    var decoder = arguments
    guard let file = try? PUTFH4args(from: &decoder).object else { return nil }
    switch try? NfsOpnum4(rawValue: decoder.uint32()) {
    case .OP_OPEN:
      guard case .previous = try? OPEN4args(from: &decoder).claim else { return nil }
      return file
    case .OP_LOCK: return (try? LOCK4args(from: &decoder))?.reclaim == true ? file : nil
    default: return nil
    }
  }

  /// Carries out the deferred reclaims on a file.
  /// - Throws: NFS4ERR_DELAY if some remain.
  func completeReclaims(on file: NfsFh4, mayBlock: Bool) throws(Nfsstat4) {
    guard admission.deferred.hasClaims(on: file) else { return }
    guard mayBlock, admission.deferred.complete(on: file, { carryOut($0, on: file) }) else {
      throw .NFS4ERR_DELAY
    }
  }

  /// Starts to carry out the deferred reclaims when no more can come.
  func completeReclaims() {
    guard admission.deferred.count > 0, !admission.mayReclaimLocks else { return }
    for (export, files) in admission.deferred.all {
      serverState.scheduler.runOnExportThread(export) { [self] in
        for file in files where (try? completeReclaims(on: file, mayBlock: true)) == nil { return }
      }
    }
  }

  /// - Returns: false if it must be tried again.
  private func carryOut(_ claim: DeferredReclaims.Claim, on file: NfsFh4) -> Bool {
    var context = Context(
      clientid: claim.ticket.clientid, caller: claim.caller, ticket: claim.ticket,
      attributes: claim.attributes, began: now())
    context.promised = claim.stateid.other
    do throws(Nfsstat4) {
      context.set(try fileSystem.object(file, for: claim.caller))
      defer { dropIfGone(context) }
      var denied: LOCK4denied?
      switch claim.request {
      case .open(let arguments): _ = try open(arguments, &context)
      case .lock(let arguments): _ = try lock(arguments, &context, denied: &denied)
      }
      return true
    } catch {
      guard error != .NFS4ERR_DELAY, error != .NFS4ERR_GRACE else { return false }
      if case .lock = claim.request {
        admission.deferred.hasLostLocks.store(true, ordering: .releasing)
      }
      return true
    }
  }
}
