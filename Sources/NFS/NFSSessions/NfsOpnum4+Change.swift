import NFSv4

extension NfsOpnum4 {
  /// Whether the operation changes a file, a name or a lock, which only the MDS can do. For OPEN,
  /// that depends on the arguments.
  public var isChange: Bool {
    switch self {
    case .OP_WRITE, .OP_COMMIT, .OP_SETATTR, .OP_CREATE, .OP_LINK, .OP_REMOVE, .OP_RENAME,
      .OP_ALLOCATE, .OP_DEALLOCATE, .OP_COPY, .OP_CLONE, .OP_SETXATTR, .OP_REMOVEXATTR, .OP_LOCK,
      .OP_LOCKU:
      true
    default: false
    }
  }
}

extension OPEN4args {
  /// Whether the OPEN is for writing.
  public var isChange: Bool { shareAccess & OPEN4.SHARE_ACCESS_WRITE != 0 }
}
