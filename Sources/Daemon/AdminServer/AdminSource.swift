import AdminAPI
import Telemetry

/// The result of a health or readiness check.
public enum Health: Hashable, Sendable {
  /// The check passed.
  case healthy
  /// The check failed. `reason` is one line for the operator.
  case unhealthy(reason: String)
}

/// The data and actions that a role exposes through the admin API. The methods are called once per
/// request, from any thread, and must not block.
public protocol AdminSource: Sendable {
  /// Returns the response to `GET /v1/status`.
  func status() -> StatusDocument
  /// Returns the metrics for `GET /metrics`, in output order. They are public, so their labels must
  /// not name paths or clients.
  func metrics() -> [MetricFamily]
  /// Returns the response to `GET /v1/traffic`.
  func traffic() -> TrafficDocument
  /// The paths that clients mount, by export ID. Only an MDS knows them.
  var exportPaths: [UInt32: String] { get }
  /// Returns the liveness for `GET /healthz`. An unavailable dependency does not make the process
  /// unhealthy, because a restart would not fix it.
  func health() -> Health
  /// Returns the readiness for `GET /readyz`: whether the node is serving clients.
  func readiness() -> Health
  /// The current problems. They appear in the status, the health checks and the metrics.
  func problems() -> [Problem]
  /// The log of recent events.
  var events: EventLog { get }
  /// Returns the effective settings by configuration key. They contain no secrets.
  func configuration() -> [String: String]
  /// The cluster-wide queries and actions of an MDS; nil for a peer.
  var cluster: (any ClusterSource)? { get }
  /// The node identities of an MDS; nil for a peer.
  var identities: (any IdentitySource)? { get }
  /// Handles `POST /v1/NAME`. The caller has already been authorized.
  func perform(_ action: AdminAction) async -> AdminOutcome
}

extension AdminSource {
  /// By default, the node serves no NFS requests.
  public func traffic() -> TrafficDocument { TrafficDocument() }
  /// By default, the node knows no exports.
  public var exportPaths: [UInt32: String] { [:] }
  /// By default, readiness equals health.
  public func readiness() -> Health { health() }
  /// By default, there are no problems.
  public func problems() -> [Problem] { [] }
  /// By default, the event log is empty.
  public var events: EventLog { EventLog(limit: 1) }
  /// By default, no settings are exposed.
  public func configuration() -> [String: String] { [:] }
  /// By default, the node has no cluster view.
  public var cluster: (any ClusterSource)? { nil }
  /// By default, the node keeps no identities.
  public var identities: (any IdentitySource)? { nil }
  /// By default, the node supports no actions.
  public func perform(_ action: AdminAction) async -> AdminOutcome { .unknown }
}
