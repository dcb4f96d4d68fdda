import AdminAPI
import Telemetry

/// The reason why an admin request is rejected.
public enum AdminRefusal: Error, Hashable, Sendable {
  /// The request is invalid; the message states what was expected. HTTP status 400.
  case invalid(String)
  /// The requested object does not exist. HTTP status 404.
  case absent(String)
  /// The request is not possible in the current state or configuration. HTTP status 409.
  case conflict(String)
  /// The request is too large. HTTP status 413.
  case tooLarge(String)

  /// The error for an empty `peers` list, which must not be taken to mean all peers.
  public static var emptyPeerList: AdminRefusal {
    .invalid("'peers' must not be empty; omit it to select all peers")
  }

  /// The one-line message, truncated to 400 characters because it may quote the request.
  public var reason: String {
    switch self {
    case .invalid(let reason), .absent(let reason), .conflict(let reason), .tooLarge(let reason):
      reason.count > 400 ? "\(reason.prefix(400))…" : reason
    }
  }
}

/// The cluster-wide queries and actions of the MDS. Methods that access the file system are
/// asynchronous and do that work off the event loops.
public protocol ClusterSource: TuningSource {
  /// Handles `GET /v1/cluster`.
  func cluster() async -> ClusterDocument
  /// Handles `GET /v1/map`: returns which peers cache which blocks of a file.
  func map(_ path: String) async throws(AdminRefusal) -> FileMapDocument
  /// Handles `GET /v1/why`: returns the data server that a client would use for a file, and why.
  func why(_ path: String, client: String) async throws(AdminRefusal) -> ChoiceDocument
  /// Handles `GET /v1/clients`.
  func clients() -> [ClientDocument]
  /// Handles `DELETE /v1/clients/ADDRESS`: revokes all state of the clients at that address.
  func expire(client: String) throws(AdminRefusal)
  /// Handles `POST /v1/jobs`: starts a job.
  func issue(_ request: JobRequest) async throws(AdminRefusal) -> JobDocument
  /// Handles `GET /v1/jobs`: returns all jobs, newest first.
  func jobs() async throws(AdminRefusal) -> [JobDocument]
  /// Handles `DELETE /v1/jobs/ID`: cancels a job.
  func cancel(_ id: String) async throws(AdminRefusal) -> JobDocument
}
