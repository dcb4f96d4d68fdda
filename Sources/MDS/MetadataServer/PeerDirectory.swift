import ClusterControl
import ClusterRPC
import Exports
import NFSServer
import NFSv4
import Origin
import RPC
import Support
import Synchronization

/// Answers the NFS server's questions about peers from their connections, the block exchange and
/// the gossip service.
final class PeerDirectory: ClusterQueries {
  private let local: MemberID
  private let signingKey: [UInt8]
  private let origin: BlockOrigin
  private let connections: Connections
  private let authority: NodeAuthority
  private let lateGossip = Mutex<MetadataGossip?>(nil)
  /// The members' derived keys. Deriving one takes longer than signing a grant with it.
  let grantKeys = TableLock(BoundedCache<MemberID, GrantSecret>(capacity: 8192))

  init(
    member: MemberID, signingKey: [UInt8],
    origin: BlockOrigin, connections: Connections, authority: NodeAuthority
  ) {
    self.authority = authority
    self.connections = connections
    self.local = member
    self.signingKey = signingKey
    self.origin = origin
  }

  /// Nil until the NFS port is bound, because the gossip service announces that port.
  var gossip: MetadataGossip? {
    get { lateGossip.withLock { $0 } }
    set { lateGossip.withLock { $0 = newValue } }
  }

  func grantCode(for message: [UInt8], to member: MemberID) -> [UInt8]? {
    if let key = grantKeys.withLock({ $0.use(member) }) { return key.code(for: message) }
    let key = origin.grantSecret.derived(for: member)
    grantKeys.withLock { $0[member] = key }
    return key.code(for: message)
  }

  func grantKey(of member: MemberID) -> [UInt8] { origin.grantSecret.derived(for: member).bytes }

  var identity: ClusterIdentity {
    ClusterIdentity(member: local, gossipPort: gossip?.port ?? 0, signingKey: signingKey)
  }

  func member(on connection: ConnectionID) -> MemberIdentity? {
    connections[connection]?.identity.member
  }

  var peerAddresses: [HostAddress] { authority.peerAddresses }

  func localAddress(of connection: ConnectionID) -> HostAddress {
    connections[connection]?.localAddress?.hostAddress ?? .unknown
  }

  func isHeldByPeers(_ file: NfsFh4, change: Changeid4) -> Bool {
    origin.isHeld(file, change: change)
  }
}
