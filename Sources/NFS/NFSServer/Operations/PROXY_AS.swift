import NFSv4
import Support

extension MetadataOperations {
  /// PROXY_AS. Runs the rest of the COMPOUND for a client on the peer's node.
  func proxyAs(_ arguments: PROXY_AS4args, _ context: inout Context) throws(Nfsstat4) -> Void4 {
    guard cluster.member(on: context.ticket.connection) != nil else {
      throw .NFS4ERR_PERM
    }
    guard [0, 4, 16].contains(arguments.address.count) else { throw .NFS4ERR_INVAL }
    let peer = context.caller.address
    let client = arguments.address.isEmpty ? peer : arguments.address.unmapped
    guard client == peer || selector.isOnNode(client, ofPeer: context.clientid, at: peer) else {
      throw .NFS4ERR_ACCESS
    }
    context.act(for: client, isPrivileged: arguments.isPrivileged)
    context.caller.proxy = peer
    context.caller.transport = arguments.transport
    return Void4()
  }
}
