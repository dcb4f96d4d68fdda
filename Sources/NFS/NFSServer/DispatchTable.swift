import NFSSessions
import NFSState
import NFSv4
import XDR

/// The properties of an operation in the dispatch table.
struct OperationFlags: OptionSet {
  let rawValue: UInt8

  /// An event loop may run the operation, which saves two thread switches. When
  /// `context.mayBlock` is false, its handler must throw `wouldBlock` instead of waiting for a
  /// disk. The operation is then run again on a thread of its export.
  static let inline = Self(rawValue: 1 << 0)
  /// The operation also runs for a caller that the current filehandle's export no longer admits,
  /// because it releases state or reveals nothing about the file. Others fail with NFS4ERR_ACCESS.
  static let allowedIfExcluded = Self(rawValue: 1 << 1)
  /// Such a caller gets NFS4ERR_STALE, because RFC 8881 §15.2 does not allow NFS4ERR_ACCESS here.
  static let staleIfExcluded = Self(rawValue: 1 << 2)
  /// The operation uses the attributes or the names of the current object, which a remote file
  /// system may have cached.
  static let revalidates = Self(rawValue: 1 << 3)
}

extension MetadataOperations {
  /// The dispatch table: runs one operation of a COMPOUND.
  ///
  /// A row names the wire format, the handler in `Operations/NAME.swift` and the flags. Most
  /// handlers take arguments and return results. A handler named `perform…` decodes and encodes for
  /// itself, because it looks ahead in the request, encodes in place or returns data with an error.
  func perform(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ context: inout Context,
    _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    if opnum.isChange { context.isChange = true }
    switch opnum {
    case .OP_OPEN, .OP_OPEN_DOWNGRADE, .OP_CLOSE, .OP_DELEGRETURN, .OP_LOCK, .OP_LOCKU, .OP_LOCKT:
      context.stateOperation = opnum
    case .OP_LAYOUTGET, .OP_LAYOUTRETURN, .OP_GETDEVICEINFO: context.hasLayoutOperation = true
    default: break
    }
    context.position = run.resultCount
    if context.ticket.isInherited, try replay(opnum, &run, &context, &encoder) { return }
    if opnum == .OP_PUTFH || context.waiting != nil,
      try deferReclaim(opnum, &run, &context, &encoder)
    {
      return
    }
    switch opnum {
    // RFC 8881: filehandles and names
    case .OP_PUTFH: try row(PUTFH.self, putfh, [.inline, .allowedIfExcluded])
    case .OP_PUTROOTFH: try row(PUTROOTFH.self, putrootfh, [.allowedIfExcluded])
    case .OP_PUTPUBFH: try row(PUTPUBFH.self, putrootfh, [.allowedIfExcluded])
    case .OP_GETFH: try row(GETFH.self, getfh, [.inline, .allowedIfExcluded])
    case .OP_SAVEFH: try row(SAVEFH.self, savefh, [.inline, .staleIfExcluded])
    case .OP_RESTOREFH: try row(RESTOREFH.self, restorefh, [.inline, .allowedIfExcluded])
    case .OP_LOOKUP: try row(LOOKUP.self, lookup, [.inline, .revalidates])
    case .OP_LOOKUPP: try row(LOOKUPP.self, lookupp)
    case .OP_READDIR: try row(performReaddir, [.inline, .revalidates])
    case .OP_READLINK: try row(READLINK.self, readlink)
    case .OP_SECINFO: try row(SECINFO.self, secinfo)
    case .OP_SECINFO_NO_NAME: try row(SECINFO_NO_NAME.self, secinfoNoName)
    case .OP_CREATE: try row(CREATE.self, create, [.revalidates])
    case .OP_LINK: try row(LINK.self, link, [.revalidates])
    case .OP_REMOVE: try row(REMOVE.self, remove, [.revalidates])
    case .OP_RENAME: try row(RENAME.self, rename, [.revalidates])

    // RFC 8881: attributes
    case .OP_ACCESS: try row(ACCESS.self, access, [.inline, .revalidates])
    case .OP_GETATTR: try row(performGetattr, [.inline])
    case .OP_SETATTR: try row(performSetattr, [.inline])
    case .OP_VERIFY: try row(VERIFY.self, verify, [.revalidates])
    case .OP_NVERIFY: try row(NVERIFY.self, nverify, [.revalidates])

    // RFC 8881: opens, data, locks and delegations
    case .OP_OPEN: try row(OPEN.self, open, [.inline, .revalidates])
    case .OP_OPEN_DOWNGRADE: try row(OPEN_DOWNGRADE.self, openDowngrade, [.allowedIfExcluded])
    case .OP_CLOSE: try row(CLOSE.self, close, [.inline, .allowedIfExcluded])
    case .OP_READ: try row(performRead, [.inline])
    case .OP_WRITE: try row(WRITE.self, write)
    case .OP_COMMIT: try row(COMMIT.self, commit)
    case .OP_LOCK: try row(performLock)
    case .OP_LOCKT: try row(performLockt)
    case .OP_LOCKU: try row(LOCKU.self, locku, [.allowedIfExcluded])
    case .OP_WANT_DELEGATION: try row(WANT_DELEGATION.self, wantDelegation, [.staleIfExcluded])
    case .OP_DELEGRETURN: try row(DELEGRETURN.self, delegreturn, [.inline, .allowedIfExcluded])
    case .OP_TEST_STATEID: try row(TEST_STATEID.self, testStateid, [.allowedIfExcluded])
    case .OP_FREE_STATEID: try row(FREE_STATEID.self, freeStateid, [.allowedIfExcluded])
    case .OP_RECLAIM_COMPLETE: try row(performReclaimComplete, [.allowedIfExcluded])

    // RFC 8881 and RFC 7862: pNFS
    case .OP_GETDEVICEINFO: try row(performGetdeviceinfo, [.allowedIfExcluded])
    case .OP_LAYOUTGET: try row(LAYOUTGET.self, layoutget, [.inline])
    case .OP_LAYOUTCOMMIT: try row(LAYOUTCOMMIT.self, layoutcommit)
    case .OP_LAYOUTRETURN: try row(LAYOUTRETURN.self, layoutreturn, [.inline, .allowedIfExcluded])

    // RFC 7862: sparse files and copies
    case .OP_ALLOCATE: try row(ALLOCATE.self, allocate)
    case .OP_DEALLOCATE: try row(DEALLOCATE.self, deallocate)
    case .OP_READ_PLUS: try row(performReadPlus)
    case .OP_SEEK: try row(SEEK.self, seek)
    case .OP_COPY: try row(COPY.self, copy)
    case .OP_CLONE: try row(CLONE.self, clone)

    // RFC 8276: extended attributes
    case .OP_GETXATTR: try row(GETXATTR.self, getxattr)
    case .OP_SETXATTR: try row(SETXATTR.self, setxattr)
    case .OP_LISTXATTRS: try row(performListxattrs)
    case .OP_REMOVEXATTR: try row(REMOVEXATTR.self, removexattr)

    // Peers (docs/internals/protocols.md)
    case .OP_REGISTER_DS: try row(REGISTER_DS.self, registerDs)
    case .OP_UNREGISTER_DS: try row(UNREGISTER_DS.self, unregisterDs)
    case .OP_PROXY_REOPEN: try row(PROXY_REOPEN.self, proxyReopen)
    case .OP_PROXY_DELEGATE: try row(PROXY_DELEGATE.self, proxyDelegate)
    case .OP_PROXY_OPEN: try row(PROXY_OPEN.self, proxyOpen, [.inline])
    case .OP_PROXY_SYNC: try row(PROXY_SYNC.self, proxySync, [.inline])

    // RFC 8881: clients and sessions, which `SessionService` implements
    case .OP_BACKCHANNEL_CTL: try sessionRow([.allowedIfExcluded])
    case .OP_BIND_CONN_TO_SESSION, .OP_CREATE_SESSION, .OP_DESTROY_CLIENTID, .OP_DESTROY_SESSION,
      .OP_EXCHANGE_ID, .OP_SEQUENCE, .OP_SET_SSV:
      try sessionRow([])

    // Optional operations that are not implemented, and those that only NFSv4.0 has
    case .OP_COPY_NOTIFY, .OP_DELEGPURGE, .OP_GET_DIR_DELEGATION, .OP_GETDEVICELIST, .OP_OPENATTR,
      .OP_WRITE_SAME,
      .OP_IO_ADVISE, .OP_LAYOUTERROR, .OP_LAYOUTSTATS, .OP_OFFLOAD_CANCEL, .OP_OFFLOAD_STATUS,
      .OP_OPEN_CONFIRM, .OP_RELEASE_LOCKOWNER, .OP_RENEW, .OP_SETCLIENTID,
      .OP_SETCLIENTID_CONFIRM, .OP_ILLEGAL:
      try check([])
      try run.refuse(opnum)
    }
    // PUTFH and similar operations fail, unless the next operation accepts any flavor.
    if context.hasWrongFlavor, opnum.setsFilehandle, !run.isLastOperation,
      let next = run.decoder.nextUInt32.flatMap(NfsOpnum4.init), !mayIgnoreFlavor(next, context)
    {
      if opnum == .OP_PUTFH, let export = context.current?.exportID {
        serverState.events?.refusedFlavor(of: context.caller, export: export)
      }
      throw OperationFailure(.NFS4ERR_WRONGSEC)
    }

    @inline(__always)
    func check(_ flags: OperationFlags) throws(OperationFailure) {
      guard context.mayBlock || flags.contains(.inline) else {
        throw OperationFailure(.wouldBlock)
      }
      if context.isAbsent, !opnum.isAllowedIfAbsent { try run.refuse(opnum, .NFS4ERR_MOVED) }
      // A relayed client must not gain the rights of the member whose connection it uses.
      if opnum.isPeerExtension, context.isRelayed { try run.refuse(opnum, .NFS4ERR_PERM) }
      if context.hasWrongFlavor, !mayIgnoreFlavor(opnum, context) {
        try run.refuse(opnum, .NFS4ERR_WRONGSEC)
      }
      if flags.contains(.revalidates), context.mayBlock,
        !context.isExcluded, let object = context.current
      {
        do throws(Nfsstat4) {
          try revalidate(object, context)
        } catch {
          try run.refuse(opnum, error)
        }
      }
      guard context.isExcluded, !flags.contains(.allowedIfExcluded) else { return }
      try run.refuse(opnum, flags.contains(.staleIfExcluded) ? .NFS4ERR_STALE : .NFS4ERR_ACCESS)
    }

    @inline(__always)
    func row<Op: NfsOperation>(
      _ operation: Op.Type, _ handler: (Op.Arguments, inout Context) throws(Nfsstat4) -> Op.Resok,
      _ flags: OperationFlags = []
    ) throws(OperationFailure) {
      try check(flags)
      try run.run(operation, &encoder) { a throws(Nfsstat4) in try handler(a, &context) }
    }

    @inline(__always)
    func row<Op: NfsOperation>(
      _ operation: Op.Type, _ handler: (Op.Arguments, Context) throws(Nfsstat4) -> Op.Resok,
      _ flags: OperationFlags = []
    ) throws(OperationFailure) {
      try check(flags)
      try run.run(operation, &encoder) { a throws(Nfsstat4) in try handler(a, context) }
    }

    @inline(__always)
    func row(
      _ handler: (inout CompoundRun, inout Context, inout XDREncoder) throws(OperationFailure) ->
        Void,
      _ flags: OperationFlags = []
    ) throws(OperationFailure) {
      try check(flags)
      try handler(&run, &context, &encoder)
    }

    func sessionRow(_ flags: OperationFlags) throws(OperationFailure) {
      try check(flags)
      try sessions.performSessionOperation(opnum, &run, &encoder)
    }
  }

  /// The queue of threads on which the next operation may block: the ID of its export, or 0 for the
  /// pseudo file system. An operation that also uses the saved filehandle must be listed here.
  public func queue(for work: Work) -> UInt64 {
    let current = UInt64(work.context.current?.exportID ?? 0)
    let saved = UInt64(work.context.saved?.exportID ?? 0)
    var decoder = work.run.decoder
    guard let number = try? decoder.uint32() else { return current }
    switch NfsOpnum4(rawValue: number) {
    case .OP_PUTFH:
      guard let arguments = try? PUTFH4args(from: &decoder) else { return current }
      return UInt64(fileSystem.exportID(of: arguments.object))
    case .OP_PROXY_OPEN:
      let file = try? routing.handle(routed: PROXY_OPEN4args(from: &decoder).fh)
      return file.map { UInt64(fileSystem.exportID(of: $0)) } ?? current
    case .OP_PROXY_REOPEN:
      let arguments = try? PROXY_REOPEN4args(from: &decoder)
      let file = arguments?.entries.first?.key.handle ?? arguments?.reads.first
      return file.map { UInt64(fileSystem.exportID(of: $0)) } ?? current
    case .OP_PROXY_DELEGATE:
      let file = try? PROXY_DELEGATE4args(from: &decoder).files.first
      return file.map { UInt64(fileSystem.exportID(of: $0.handle)) } ?? current
    case .OP_CLONE, .OP_LINK, .OP_RENAME:
      // Two exports get a queue of their own, because either of them may hang.
      return saved == current ? current : saved << 32 | current
    case .OP_COPY, .OP_COMMIT:
      // A copy, and the COMMIT that Linux appends to it, would keep other calls from the threads.
      return saved << 32 | current
    default:
      return current
    }
  }
}
