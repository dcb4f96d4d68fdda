import NFSv4

extension SessionTable {
  /// BACKCHANNEL_CTL (RFC 8881 §18.33). Sets the callback program number and, if one is given, the
  /// callback credential.
  /// - Throws: NFS4ERR_NOENT if none of the given security flavors can be used.
  public mutating func backchannelCtl(
    _ arguments: BACKCHANNEL_CTL4args, sessionid: Sessionid4
  ) throws(Nfsstat4) {
    if !arguments.secParms.isEmpty {
      guard let credential = callbackCredential(arguments.secParms) else { throw .NFS4ERR_NOENT }
      sessions[sessionid]?.cbCredential = credential
    }
    sessions[sessionid]?.cbProgram = arguments.cbProgram
  }
}
