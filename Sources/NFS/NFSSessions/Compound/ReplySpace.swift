import NFSv4

/// The size limits of a reply (RFC 8881 §2.10.6.4).
struct ReplySpace: Sendable {
  /// `ca_maxresponsesize`.
  let limitBytes: Int
  /// `ca_maxresponsesize_cached` if the reply will be cached, otherwise nil.
  let cachedLimitBytes: Int?

  /// - Throws: NFS4ERR_REP_TOO_BIG, NFS4ERR_REP_TOO_BIG_TO_CACHE.
  @inline(__always)
  func check(_ replyBytes: Int) throws(OperationFailure) {
    guard replyBytes <= limitBytes else { throw OperationFailure(.NFS4ERR_REP_TOO_BIG) }
    if let cachedLimitBytes, replyBytes > cachedLimitBytes {
      throw OperationFailure(.NFS4ERR_REP_TOO_BIG_TO_CACHE)
    }
  }
}

extension NfsOpnum4 {
  /// The number of bytes that must be available in the reply before the operation runs: its number
  /// and status and, if it modifies state, its largest possible results. A client that gets
  /// NFS4ERR_REP_TOO_BIG assumes that the operation was not executed, so only the results of a
  /// read-only operation can be discarded afterwards.
  var resultBytesBefore: Int {
    switch self {
    case .OP_OPEN: 8 + 16 + 20 + 4 + 16 + 96
    case .OP_LAYOUTGET: 8 + 248
    case .OP_CREATE: 8 + 20 + 16
    case .OP_RENAME, .OP_COPY: 8 + 40
    case .OP_SETATTR, .OP_LINK, .OP_REMOVE, .OP_WRITE, .OP_LOCK, .OP_LOCKU, .OP_CLOSE,
      .OP_OPEN_DOWNGRADE, .OP_LAYOUTRETURN, .OP_LAYOUTCOMMIT, .OP_SETXATTR, .OP_REMOVEXATTR:
      8 + 24
    default: 8
    }
  }
}
