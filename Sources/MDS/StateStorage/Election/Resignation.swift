import Etcd
import Logging
import Settings

/// Lets the supervisor of an MDS withdraw its process from the election, so that a standby need not
/// wait for the lease to end.
public struct Resignation: Sendable {
  /// The timeout of one request. While etcd is unreachable, it delays the next process.
  private static let limit = Duration.seconds(1)

  private let client: EtcdClient
  private let keys: ElectionKeys

  /// Loads the TLS files without contacting etcd.
  /// - Throws: `EtcdError` if the files or the endpoints are unusable.
  public init(_ settings: FailoverSettings) throws {
    client = try EtcdClient.make(settings)
    keys = ElectionKeys(settings)
  }

  /// Ends the term of `server` if it leads, and removes it from the standbys. Call it only after
  /// its process has been reaped and before the next one starts. It blocks for up to three seconds.
  public func submit(server: String, logger: Logger) {
    do {
      let snapshot = try keys.snapshot(client.wait(for: keys.list, timeout: Self.limit))
      if snapshot.term?.server == server, snapshot.term?.hasEnded == false {
        _ = try client.wait(for: keys.endTerm(of: snapshot), timeout: Self.limit)
      }
      let removal = EtcdCall<EtcdOutcome>.transaction(then: [.delete(keys.standby(server))])
      _ = try client.wait(for: removal, timeout: Self.limit)
    } catch {
      logger.warning(
        "cannot tell etcd that the MDS process has ended; a standby may have to wait for its lease",
        metadata: ["error": "\(error)"])
    }
  }
}
