import NFSv4
import Support

/// The queries that the metadata server makes about its peers. The methods must not block.
public protocol ClusterQueries: Sendable {
  /// Returns the description of the metadata server that is sent to a registering peer.
  var identity: ClusterIdentity { get }

  /// Returns the member that authenticated a connection; nil for an NFS client.
  func member(on connection: ConnectionID) -> MemberIdentity?

  /// Whether any peer caches a block of this version of a file.
  func isHeldByPeers(_ file: NfsFh4, change: Changeid4) -> Bool

  /// The addresses from which the cluster's peers last connected, whether or not they are running.
  var peerAddresses: [HostAddress] { get }

  /// Returns the server's own address on a connection; `.unknown` if the connection is closed.
  func localAddress(of connection: ConnectionID) -> HostAddress

  /// Returns the 16-byte MAC that proves to a peer that a grant comes from the MDS, or nil if
  /// grants cannot be signed.
  func grantCode(for message: [UInt8], to member: MemberID) -> [UInt8]?

  /// Returns the key with which a peer verifies its grants; empty if grants cannot be signed.
  func grantKey(of member: MemberID) -> [UInt8]
}

extension ClusterQueries {
  public var peerAddresses: [HostAddress] { [] }

  public func localAddress(of connection: ConnectionID) -> HostAddress { .unknown }

  /// By default, grants are not signed, so a peer must request each one with PROXY_OPEN.
  public func grantCode(for message: [UInt8], to member: MemberID) -> [UInt8]? { nil }

  public func grantKey(of member: MemberID) -> [UInt8] { [] }
}

/// The identity of the MDS in the cluster's gossip protocol.
public struct ClusterIdentity: Sendable {
  /// The MDS's member ID.
  public var member: MemberID
  /// The MDS's UDP gossip port; 0 if it does not gossip.
  public var gossipPort: UInt16
  /// The 33-byte P-256 public key that verifies the signatures of manifests.
  public var signingKey: [UInt8]

  public init(member: MemberID = 0, gossipPort: UInt16 = 0, signingKey: [UInt8] = []) {
    self.member = member
    self.gossipPort = gossipPort
    self.signingKey = signingKey
  }
}
