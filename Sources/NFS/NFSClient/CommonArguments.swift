import NFSv4

extension OPEN4args {
  /// Creates the arguments to open an existing file with OPEN4_SHARE_DENY_NONE.
  public init(_ claim: OpenClaim4, access: UInt32 = OPEN4.SHARE_ACCESS_READ, owner: StateOwner4) {
    self.init(
      seqid: 0, shareAccess: access, shareDeny: OPEN4.SHARE_DENY_NONE, owner: owner,
      openhow: .nocreate, claim: claim)
  }
}

extension LAYOUTGET4args {
  /// Creates a request for a read layout of a whole file. The default minimum is that of Linux.
  public init(reading stateid: Stateid4, minlength: UInt64 = 4096) {
    self.init(
      signalLayoutAvail: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_READ, offset: 0,
      length: .max, minlength: minlength, stateid: stateid, maxcount: 4096)
  }
}

extension LOCK4args {
  /// Creates the arguments of an owner's first LOCK under an open. The range starts at offset 0.
  public init(
    _ type: NfsLockType4, under open: Stateid4, owner: StateOwner4, length: UInt64 = .max,
    reclaims: Bool = false
  ) {
    let locker = OpenToLockOwner4(openSeqid: 0, openStateid: open, lockSeqid: 0, lockOwner: owner)
    self.init(
      locktype: type, reclaim: reclaims, offset: 0, length: length, locker: .openOwner(locker))
  }
}
