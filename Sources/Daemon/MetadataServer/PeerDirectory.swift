import ClusterRPC
import NFSServer
import NFSv4
import PosixVFS
import Support
import Synchronization

/// Answers the NFS server's questions about peers from the key proofs, the block exchange and the
/// gossip service.
final class PeerDirectory: ClusterQueries {
  private let member: MemberID
  private let signingKey: [UInt8]
  private let keys: ClusterKeys
  private let proofs: ConnectionProofs
  private let origin: BlockOrigin<PosixTree>
  private let connections: Connections
  private let lateGossip = Mutex<MetadataGossip?>(nil)

  init(
    member: MemberID, signingKey: [UInt8], keys: ClusterKeys, proofs: ConnectionProofs,
    origin: BlockOrigin<PosixTree>, connections: Connections
  ) {
    self.connections = connections
    self.member = member
    self.signingKey = signingKey
    self.keys = keys
    self.proofs = proofs
    self.origin = origin
  }

  /// Nil until the NFS port is bound, because the gossip service announces that port.
  var gossip: MetadataGossip? {
    get { lateGossip.withLock { $0 } }
    set { lateGossip.withLock { $0 = newValue } }
  }

  func grantCode(for message: [UInt8]) -> [UInt8]? { keys.grantCode(for: message) }

  var identity: ClusterIdentity {
    ClusterIdentity(member: member, gossipPort: gossip?.port ?? 0, signingKey: signingKey)
  }

  func isProven(_ connection: ConnectionID, session: Sessionid4) -> Bool {
    proofs.isProven(connection, session: session)
  }

  func localAddress(of connection: ConnectionID) -> HostAddress {
    connections[connection]?.localAddress?.hostAddress ?? .unknown
  }

  func isHeldByPeers(_ file: NfsFh4, change: Changeid4, size: UInt64) -> Bool {
    origin.isHeld(file, change: change, size: size)
  }
}
