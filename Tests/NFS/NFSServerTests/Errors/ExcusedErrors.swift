/// The errors that the RFCs allow for an operation but that its tests do not cover, each with the
/// reason why this server never returns it, or the suite that tests it.
enum ExcusedErrors {
  /// Errors are written without NFS4ERR_. A line that begins with @ applies to the operations it
  /// names, and any other line to all operations. "Returns X" means that X is returned instead.
  private static let table = """
    FHEXPIRED: filehandles are persistent
    MOVED: one check for all operations after a referral, which ReferralTests covers
    ADMIN_REVOKED EXPIRED: state is revoked only with its client, whose session is then gone
    WRONG_CRED: one check for SP4_MACH_CRED, which ProcessTests.KerberosTests covers
    WRONGSEC: one check for an export's flavors, which ProcessTests.KerberosTests covers
    UNSAFE_COMPOUND: a filehandle's flavor never changes within a COMPOUND
    DEADSESSION: sessions are not persistent, so they are either alive or unknown
    SERVERFAULT: used only for internal errors and for opens at a limit (RecallableStateTests)
    REQ_TOO_BIG TOO_MANY_OPS: SEQUENCE returns these before the operation runs
    RETRY_UNCACHED_REP: returned for any operation after SEQUENCE (SessionServiceTests)
    PNFS_IO_HOLE PNFS_NO_LAYOUT: returned only by data servers (PeerServerTests)
    LOCK_RANGE LOCK_NOTSUPP DEADLOCK: locks can be split and upgraded, and LOCK never blocks
    DELEG_ALREADY_WANTED RECALLCONFLICT: the server never promises a later delegation
    UNKNOWN_LAYOUTTYPE: the operation has no layout type argument
    DELAY: the operation never has to wait
    STALE: PUTFH returns this before the operation runs
    @BACKCHANNEL_CTL INVAL: every program number is valid
    @BIND_CONN_TO_SESSION BAD_SESSION_DIGEST: the request has no digest
    @SET_SSV BAD_SESSION_DIGEST BADXDR: SP4_SSV is not supported, so the arguments are not read
    @BIND_CONN_TO_SESSION/CREATE_SESSION REP_TOO_BIG REP_TOO_BIG_TO_CACHE: sent outside a session
    @DESTROY_CLIENTID/DESTROY_SESSION REP_TOO_BIG REP_TOO_BIG_TO_CACHE: sent outside a session
    @EXCHANGE_ID/SEQUENCE REP_TOO_BIG REP_TOO_BIG_TO_CACHE: the result fits the smallest reply
    @CLOSE LOCKS_HELD: CLOSE releases the locks
    @CREATE_SESSION NOENT: without a usable credential, the session just has no backchannel
    @DELEGRETURN INVAL NOTSUPP OLD_STATEID: a delegation's stateid never changes
    @OPEN OLD_STATEID: a delegation's stateid never changes
    @DESTROY_SESSION CB_PATH_DOWN STALE_CLIENTID: a session can end in any connection state
    @SEQUENCE CONN_NOT_BOUND_TO_SESSION: SEQUENCE binds its connection implicitly
    @EXCHANGE_ID BADCHAR HASH_ALG_UNSUPP: names are treated as bytes, and SP4_SSV is not supported
    @GETATTR/VERIFY/NVERIFY GRACE: they cannot conflict with a reclaim
    @GETATTR/VERIFY/NVERIFY/SETATTR WRONG_TYPE: every file type has all attributes
    @NVERIFY ATTRNOTSUPP INVAL: shares its implementation with VERIFY
    @GETDEVICEINFO INVAL NOTSUPP: any notification may be requested
    @LAYOUTCOMMIT ACCESS ATTRNOTSUPP DELEG_REVOKED FBIG GRACE IO: layouts are read-only
    @LAYOUTCOMMIT NOTSUPP RECLAIM_CONFLICT: pNFS requires it, and no write layout is ever granted
    @LAYOUTGET DQUOT LOCKED NOTSUPP: layouts are read-only and use no space
    @LAYOUTGET GRACE LAYOUTTRYLATER OPENMODE: returns BADLAYOUT, so that Linux reads at the MDS
    @LAYOUTGET ACCESS IO NOSPC: returns BADLAYOUT, so that Linux tries the READ at the MDS
    @LAYOUTGET WRONG_TYPE: returns LAYOUTUNAVAILABLE, so that Linux does not ask again
    @LAYOUTRETURN DELEG_REVOKED GRACE ISDIR WRONG_TYPE: returns BAD_STATEID
    @LAYOUTRETURN INVAL NOTSUPP OLD_STATEID: any issued seqid is accepted
    @LINK SYMLINK WRONG_TYPE: any object other than a directory can be linked
    @LOCK RECLAIM_BAD RECLAIM_CONFLICT: LockReclaimTests
    @OPEN RECLAIM_BAD RECLAIM_CONFLICT: RestartTests
    @WANT_DELEGATION RECLAIM_BAD RECLAIM_CONFLICT: RestartTests
    @LOCKU ACCESS BAD_RANGE: any range that was locked can be unlocked
    @OPEN_DOWNGRADE ROFS: the operation does not modify the file
    @RECLAIM_COMPLETE INVAL WRONG_TYPE: any object identifies its file system
    @SECINFO_NO_NAME ACCESS INVAL NOTDIR NOTSUPP: shares its implementation with LOOKUPP
    @WANT_DELEGATION WRONG_TYPE: succeeds with a reason for not delegating
    @ALLOCATE/CLONE/COPY/DEALLOCATE ISDIR SYMLINK: they return WRONG_TYPE, as RFC 7862 requires
    @COPY/READ_PLUS PARTNER_NOTSUPP PARTNER_NO_AUTH: copies between servers are not supported
    """

  /// Returns why an operation's error is not tested, or nil if it has no excuse.
  static func reason(_ error: String, _ operation: String) -> String? {
    if SampleOperation.unsupported.contains(operation) { return "the operation is not supported" }
    return reasons[operation + " " + error] ?? reasons[error]
  }

  private static let reasons: [String: String] = {
    var reasons: [String: String] = [:]
    for line in table.split(separator: "\n") {
      let parts = line.split(separator: ":", maxSplits: 1)
      guard parts.count == 2 else { continue }
      let reason = parts[1].trimmingPrefix(" ")
      let words = parts[0].split(separator: " ").map(String.init)
      if let operations = words.first, operations.hasPrefix("@") {
        for operation in operations.dropFirst().split(separator: "/") {
          for error in words.dropFirst() { reasons["\(operation) \(error)"] = String(reason) }
        }
      } else {
        for error in words { reasons[error] = String(reason) }
      }
    }
    return reasons
  }()
}
