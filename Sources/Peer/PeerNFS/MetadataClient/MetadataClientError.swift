import NFSv4

/// A permanent failure that prevents a peer from using its MDS.
public enum MetadataClientError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The server does not implement the p2pnfs peer operations.
  case serverKnowsNoPeers
  /// The MDS rejected the registration with this status.
  case refused(Nfsstat4)

  public var description: String {
    switch self {
    case .serverKnowsNoPeers:
      "the server does not support peers; set 'mds' to the address of a p2pnfs metadata server"
    case .refused(.NFS4ERR_NOTSUPP):
      "the MDS does not accept peers because it is configured with 'layouts: none'"
    case .refused(.NFS4ERR_INVAL):
      "clients cannot reach this peer at its advertised address; set 'advertise' correctly"
    case .refused(let status):
      "the MDS rejected this peer (\(status)); check the log and configuration of the MDS"
    }
  }
}

/// The reason why a connection to the MDS was closed. The peer then reconnects.
package enum ConnectionFailure: Error, Sendable {
  /// The MDS refused REGISTER_DS for a reason that the operator can correct.
  case registrationRefused(Nfsstat4)
  case sessionLost
  /// The MDS has a lower epoch than one that the peer has seen.
  case outdatedEpoch
  case noReply(String)
  /// The gossip socket could not be bound. The value is its address and the error.
  case noGossip(String)
}
