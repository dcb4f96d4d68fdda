import NFSv4

extension MetadataOperations {
  /// PROXY_REOPEN. Opens a file that a relayed client has already opened at its peer.
  func proxyReopen(
    _ arguments: PROXY_REOPEN4args, _ context: inout Context
  ) throws(Nfsstat4) -> Stateid4 {
    context.isReopening = true
    defer { context.isReopening = false }
    let request = OPEN4args(
      seqid: 0, shareAccess: OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_NO_DELEG,
      shareDeny: OPEN4.SHARE_DENY_NONE,
      owner: StateOwner4(clientid: context.clientid, owner: arguments.owner), openhow: .nocreate,
      claim: .fh)
    return try open(request, &context).stateid
  }
}
