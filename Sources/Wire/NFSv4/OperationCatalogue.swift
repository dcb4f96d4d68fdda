import XDR

/// Maps operation numbers to their types, for code that treats all operations alike.
public enum OperationCatalogue {
  /// Decodes and discards an operation's arguments.
  /// - Returns: false, without reading anything, for an operation that no server of this project
  ///   implements. Such an operation always fails, so nothing that follows it is ever run.
  /// - Throws: `XDRError` if the arguments are truncated or malformed.
  @discardableResult
  public static func skipArguments(
    of operation: NfsOpnum4, from decoder: inout XDRDecoder
  ) throws(XDRError) -> Bool {
    try type(of: operation)?.skipArguments(from: &decoder) != nil
  }

  /// Decodes and discards the results that follow NFS4_OK.
  /// - Throws: `XDRError` if they are truncated or malformed, or the operation cannot succeed.
  public static func skipResults(
    of operation: NfsOpnum4, from decoder: inout XDRDecoder
  ) throws(XDRError) {
    guard let type = type(of: operation) else { throw .badValue("operation number") }
    try type.skipResults(from: &decoder)
  }

  private static func type(of operation: NfsOpnum4) -> (any NfsOperation.Type)? {
    switch operation {
    case .OP_ACCESS: ACCESS.self
    case .OP_CLOSE: CLOSE.self
    case .OP_COMMIT: COMMIT.self
    case .OP_CREATE: CREATE.self
    case .OP_DELEGRETURN: DELEGRETURN.self
    case .OP_GETATTR: GETATTR.self
    case .OP_GETFH: GETFH.self
    case .OP_LINK: LINK.self
    case .OP_LOCK: LOCK.self
    case .OP_LOCKT: LOCKT.self
    case .OP_LOCKU: LOCKU.self
    case .OP_LOOKUP: LOOKUP.self
    case .OP_LOOKUPP: LOOKUPP.self
    case .OP_NVERIFY: NVERIFY.self
    case .OP_OPEN: OPEN.self
    case .OP_OPEN_DOWNGRADE: OPEN_DOWNGRADE.self
    case .OP_PUTFH: PUTFH.self
    case .OP_PUTPUBFH: PUTPUBFH.self
    case .OP_PUTROOTFH: PUTROOTFH.self
    case .OP_READ: READ.self
    case .OP_READDIR: READDIR.self
    case .OP_READLINK: READLINK.self
    case .OP_REMOVE: REMOVE.self
    case .OP_RENAME: RENAME.self
    case .OP_RESTOREFH: RESTOREFH.self
    case .OP_SAVEFH: SAVEFH.self
    case .OP_SECINFO: SECINFO.self
    case .OP_SETATTR: SETATTR.self
    case .OP_VERIFY: VERIFY.self
    case .OP_WRITE: WRITE.self
    case .OP_BACKCHANNEL_CTL: BACKCHANNEL_CTL.self
    case .OP_BIND_CONN_TO_SESSION: BIND_CONN_TO_SESSION.self
    case .OP_EXCHANGE_ID: EXCHANGE_ID.self
    case .OP_CREATE_SESSION: CREATE_SESSION.self
    case .OP_DESTROY_SESSION: DESTROY_SESSION.self
    case .OP_FREE_STATEID: FREE_STATEID.self
    case .OP_GETDEVICEINFO: GETDEVICEINFO.self
    case .OP_LAYOUTCOMMIT: LAYOUTCOMMIT.self
    case .OP_LAYOUTGET: LAYOUTGET.self
    case .OP_LAYOUTRETURN: LAYOUTRETURN.self
    case .OP_SECINFO_NO_NAME: SECINFO_NO_NAME.self
    case .OP_SEQUENCE: SEQUENCE.self
    case .OP_TEST_STATEID: TEST_STATEID.self
    case .OP_WANT_DELEGATION: WANT_DELEGATION.self
    case .OP_DESTROY_CLIENTID: DESTROY_CLIENTID.self
    case .OP_RECLAIM_COMPLETE: RECLAIM_COMPLETE.self
    case .OP_ALLOCATE: ALLOCATE.self
    case .OP_COPY: COPY.self
    case .OP_DEALLOCATE: DEALLOCATE.self
    case .OP_READ_PLUS: READ_PLUS.self
    case .OP_SEEK: SEEK.self
    case .OP_CLONE: CLONE.self
    case .OP_GETXATTR: GETXATTR.self
    case .OP_SETXATTR: SETXATTR.self
    case .OP_LISTXATTRS: LISTXATTRS.self
    case .OP_REMOVEXATTR: REMOVEXATTR.self
    case .OP_REGISTER_DS: REGISTER_DS.self
    case .OP_UNREGISTER_DS: UNREGISTER_DS.self
    case .OP_PROXY_OPEN: PROXY_OPEN.self
    case .OP_PROXY_REOPEN: PROXY_REOPEN.self
    case .OP_PROXY_SYNC: PROXY_SYNC.self
    case .OP_PROXY_DELEGATE: PROXY_DELEGATE.self
    case .OP_COPY_NOTIFY, .OP_DELEGPURGE, .OP_GET_DIR_DELEGATION, .OP_GETDEVICELIST, .OP_ILLEGAL,
      .OP_OPENATTR, .OP_OPEN_CONFIRM, .OP_RELEASE_LOCKOWNER, .OP_RENEW, .OP_SETCLIENTID,
      .OP_SETCLIENTID_CONFIRM, .OP_SET_SSV, .OP_WRITE_SAME, .OP_IO_ADVISE, .OP_LAYOUTERROR,
      .OP_LAYOUTSTATS, .OP_OFFLOAD_CANCEL, .OP_OFFLOAD_STATUS:
      nil
    }
  }
}

extension NfsOperation {
  fileprivate static func skipArguments(from decoder: inout XDRDecoder) throws(XDRError) {
    _ = try Arguments(from: &decoder)
  }

  fileprivate static func skipResults(from decoder: inout XDRDecoder) throws(XDRError) {
    _ = try Resok(from: &decoder)
  }
}
