import NFSv4

/// The kind of state. It is encoded in each stateid to make packet traces readable.
enum StateidKind: UInt64 {
  case open = 1
  case delegation = 2
  case layout = 3
  case grant = 4
  case registration = 5
  case lock = 6
}

/// Validates a stateid's seqid. 0 means the current one (RFC 8881 §8.2.2).
func checkSeqid(_ seqid: UInt32, current: UInt32) throws(Nfsstat4) {
  guard seqid != 0, seqid != current else { return }
  // The seqid wraps around, and that of a peer's open starts just before it does.
  let isOld = seqid < current || seqid == PROXY_REOPEN.seqid
  throw isOld ? .NFS4ERR_OLD_STATEID : .NFS4ERR_BAD_STATEID
}

/// Returns the next seqid, skipping 0.
func nextSeqid(_ seqid: UInt32) -> UInt32 { seqid == .max ? 1 : seqid + 1 }
