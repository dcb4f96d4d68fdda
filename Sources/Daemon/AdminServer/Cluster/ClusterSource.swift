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
  /// Handles `GET /v1/load`. The MDS counts for as long as this is polled.
  func load(by grouping: LoadDocument.Grouping) -> LoadDocument
  /// Handles `GET /v1/map`: returns which peers cache which blocks of a file.
  /// - Throws: `invalid` unless the path is absolute and names a regular file, or `absent` if it
  ///   cannot be resolved.
  func map(_ path: String) async throws(AdminRefusal) -> FileMapDocument
  /// Handles `GET /v1/why`: returns the data server that a client would use for a file, and why.
  /// - Parameter user: a uid, a gid and further gids, separated by commas.
  /// - Throws: `invalid` for a malformed argument, or `absent` if the path cannot be resolved.
  func why(_ path: String, client: String, user: String?) async throws(AdminRefusal)
    -> ChoiceDocument
  /// Handles `POST /v1/refresh`. It returns once all peers must have the path checked again.
  /// - Throws: `invalid` unless the path is absolute, `absent` if it does not exist, or `conflict`
  ///   if a peer does not respond.
  func refresh(_ path: String) async throws(AdminRefusal)
  /// Handles `GET /v1/clients`.
  func clients() -> [ClientDocument]
  /// Handles `DELETE /v1/clients/ADDRESS`: revokes all state of the clients at that address.
  /// - Throws: `invalid` if `client` is not an IP address, or `absent` if no client has it.
  func expire(client: String) throws(AdminRefusal)
  /// Handles `POST /v1/jobs`: starts a job.
  /// - Throws: `invalid` for a malformed request, `absent` if it matches no file or peer, or
  ///   `conflict` if no peer reports, there are too many files or jobs, or the job cannot be
  ///   stored.
  func issue(_ request: JobRequest) async throws(AdminRefusal) -> JobDocument
  /// Handles `GET /v1/jobs`: returns all jobs, newest first.
  /// - Throws: `conflict` if the stored jobs cannot be read.
  func jobs() async throws(AdminRefusal) -> [JobDocument]
  /// Handles `DELETE /v1/jobs/ID`: cancels a job.
  /// - Throws: `absent` if no running job has this ID, or `conflict` if the stored jobs cannot be
  ///   read or written.
  func cancel(_ id: String) async throws(AdminRefusal) -> JobDocument
}
