import Glibc
import NIOCore
import RPC
import Support

/// Detects that a leader which still reaches etcd is cut off from all its clients and peers.
///
/// NFS traffic cannot show this in time, because an idle client sends nothing for two thirds of its
/// lease. The evidence is therefore whether any other host acknowledges TCP keepalive probes. A
/// leader that never had a connection does not count as isolated, so an outage of all clients does
/// not cause one handover after another.
struct Isolation {
  enum Contact {
    case responsive
    /// There are connections from other hosts, and none of them responds.
    case unresponsive
    case noConnections
  }

  /// A connection counts as unresponsive after this long without a TCP acknowledgment. Keepalive
  /// probes are sent every second.
  private static let replyLimitMilliseconds: UInt32 = 2000
  /// How long all connections must stay unresponsive. The sum of both limits must be under a third
  /// of the NFS lease, or the state of idle clients expires before the handover.
  private static let confirmation = Duration.seconds(2)

  private let lease: Duration
  private var since: Instant?

  /// - Parameter lease: the NFS lease.
  init(lease: Duration) { self.lease = lease }

  /// Records an observation and returns whether the leader is isolated.
  mutating func update(_ contact: Contact, now: Instant) -> Bool {
    switch contact {
    case .responsive: since = nil
    case .unresponsive: since = since ?? now
    case .noConnections:
      // The server closes the connections of unresponsive peers, which is no sign of recovery.
      if let start = since, now - start > lease { since = nil }
    }
    return since.map { now - $0 >= Self.confirmation } ?? false
  }

  /// Examines connections until one responds, so normally only a few are ever probed.
  static func contact(over connections: some Sequence<RPCConnection>) async -> Contact {
    var contact = Contact.noConnections
    for connection in connections {
      let channel = connection.channel
      guard channel.remoteAddress?.ipAddress != channel.localAddress?.ipAddress,
        let socket = channel as? any SocketOptionProvider,
        let age = try? await socket.getTCPInfo().map({ $0.tcpi_last_ack_recv }).get()
      else { continue }
      // The connections of peers are probed already. 127 is the highest count that Linux accepts.
      if age >= 500, connection.identity.member == nil { connection.probeHost(failureLimit: 127) }
      if age < replyLimitMilliseconds { return .responsive }
      contact = .unresponsive
    }
    return contact
  }
}
