import ClusterRPC
import Logging
import NIOCore
import PeerNFS
import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let mdsAddressUnreachable = Self(
    .addressUnreachable,
    summary:
      "the MDS announces an address at which peers cannot reach it")
}

/// Verifies that the MDS is reachable at the address it announces in gossip.
///
/// Behind NAT, the MDS announces a private address unless `advertise` is set. It may differ from
/// the address that this peer connects to and still work, as it does behind a Kubernetes Service.
final class MDSAddressCheck: Sendable {
  /// The pause after a failed probe, and after a successful one.
  private static let retryPause = Duration.seconds(3)
  private static let successPause = Duration.seconds(20)

  private let announced = Mutex<Endpoint?>(nil)
  private let client: MetadataClient
  private let problems: ProblemTracker

  init(client: MetadataClient, problems: ProblemTracker) {
    self.client = client
    self.problems = problems
  }

  /// Sets the gossip-announced address that the MDS has reported to this peer.
  func setAnnounced(_ address: String?) {
    let endpoint = address.flatMap { Endpoint($0) }
    let previous = announced.withLock { announced in
      defer { announced = endpoint }
      return announced
    }
    if let previous, previous != endpoint {
      problems.resolve(.mdsAddressUnreachable, subject: "\(previous)")
    }
  }

  /// Probes until the task is cancelled. Reports a problem after two consecutive failures.
  func run() async throws {
    var hasFailed = false
    while true {
      try await client.control.tick(every: Self.retryPause)
      let remote = client.session.connection?.remoteAddress
      let member = client.state.withLock { $0.registration?.member }
      guard let endpoint = announced.withLock({ $0 }), let member, let port = remote?.port,
        let host = remote?.hostAddress.flatMap({ IPAddress(bytes: $0) }),
        case let used = Endpoint(host: "\(host)", port: port), used != endpoint
      else {
        hasFailed = false
        continue
      }
      let reason: String
      switch await AddressProbe.identify(
        host: endpoint.host, port: endpoint.port, security: client.configuration.security,
        group: client.group, logger: client.logger)
      {
      case .inconclusive: continue
      case .replied(let identity) where identity.member == MemberID(member):
        hasFailed = false
        problems.resolve(.mdsAddressUnreachable, subject: "\(endpoint)")
        try await Task.sleep(for: Self.successPause)
        continue
      case .replied: reason = "a different member listens there"
      case .failed(let failure): reason = failure
      }
      if hasFailed {
        problems.report(
          Problem(
            .mdsAddressUnreachable, subject: "\(endpoint)",
            detail: "\(reason); this peer reaches the MDS at \(used)"), for: .seconds(30))
      }
      hasFailed = true
    }
  }
}
