import NFSv4
import Placement
import Support

/// A registered data server.
public struct RegisteredDataServer: Sendable {
  public let id: UInt64
  public let stateid: Stateid4
  public let clientid: Clientid4
  public let name: String
  public let addresses: [Netaddr4]
  /// The IP address of each of `addresses`.
  public let hosts: [HostAddress]
  /// The source address of its session; nil if unknown.
  public let origin: HostAddress?
  /// The result of probing each of `addresses`.
  public internal(set) var addressStates: [AddressState]
  /// The members of `hosts` at which a probe has reached this data server and no other since. A
  /// missed probe does not remove one, so a firewall does not change the data server's locality.
  var reachedHosts: Set<HostAddress>
  /// The locality in the peer's own configuration.
  public let declaredLocality: Locality
  /// `declaredLocality`, overridden by the `localities` of the MDS.
  public internal(set) var locality: Locality
  /// Its member ID in the cluster's gossip protocol.
  public let member: MemberID
  /// Distinguishes successive processes of the same member.
  public let boot: UInt64
  /// Its gossip address.
  public let gossip: Netaddr4
  /// When the data server registered.
  public let registered: Instant
  /// When the data server last had a fault of its own: a missed probe, a lost connection or
  /// draining.
  public internal(set) var lastFault: Instant?
  /// When a client last received a layout that refers to this data server.
  var lastLayout: Instant?
  /// The queueing delay of a new READ in seconds, as reported by gossip.
  public internal(set) var queueSeconds = 0.0
  /// When that delay rose above the overload threshold.
  var busySince: Instant?
  /// Whether its delay has stayed high. Other data servers are preferred until it recovers.
  public internal(set) var isOverloaded = false
  /// Whether it is stopping or untrusted. New layouts do not name a draining data server.
  public internal(set) var isDraining = false
  /// False while its connection is down. New layouts do not name an unreachable data server.
  public var isReachable = true
  /// Whether its last report said that it has a usable keytab.
  public internal(set) var acceptsKerberos = false

  /// The addresses that are known to be the data server's: those of `hosts` at which it has been
  /// reached, and then `origin`. The others are only claims.
  public var confirmedHosts: [HostAddress] {
    hosts.filter { $0 == origin || reachedHosts.contains($0) } + [origin].compactMap { $0 }
  }

  /// Whether all its addresses are verified, and it has had no fault and no new layout since
  /// `time`.
  public func isIdle(since time: Instant) -> Bool {
    max(registered, lastFault ?? registered, lastLayout ?? registered) < time
      && addressStates.allSatisfy { $0 == .verified }
  }

  /// This data server as an input to `Ranking`.
  public var candidate: Candidate {
    let verified =
      addressStates.allSatisfy(\.isUsable)
      ? hosts : zip(hosts, addressStates).filter(\.1.isUsable).map(\.0)
    return Candidate(
      id: id, addresses: verified, origin: origin, locality: locality,
      queueSeconds: queueSeconds, isOverloaded: isOverloaded)
  }
}
