import Etcd
import Settings
import Telemetry

/// The keys of the election in etcd, and the requests that read and change them.
package struct ElectionKeys: Sendable {
  /// The keys at one revision.
  package struct Snapshot: Sendable {
    var term: Election.Term?
    /// The revision at which the term was last written, or 0.
    var termRevision: Int64 = 0
    var leader: EtcdEntry?
    package var standbys: [EtcdEntry] = []
    var isServing = false
    var isHandoverRequested = false
  }

  /// The maximum number of keys that are read. The standbys sort last.
  private static let limit = 64

  private let prefix: String

  init(_ settings: FailoverSettings) { prefix = settings.keyPrefix + "election/" }

  /// Holds the leader's name, under its lease.
  package var leader: String { prefix + "leader" }
  /// Holds an `Election.Term` in JSON.
  private var term: String { prefix + "epoch" }
  /// Exists under the leader's lease if an operator has asked it to hand over.
  var handover: String { prefix + "handover" }
  /// Exists under the leader's lease once it has loaded its state.
  var serving: String { prefix + "serving" }
  /// The key that holds an eligible standby's name. It is attached to that standby's lease.
  func standby(_ server: String) -> String { prefix + "standbys/" + server }

  var list: EtcdCall<[EtcdEntry]> { .list(prefix: prefix, limit: Self.limit) }

  /// Interprets the reply to `list`.
  func snapshot(_ entries: [EtcdEntry]) throws -> Snapshot {
    var snapshot = Snapshot()
    snapshot.leader = entries.first { $0.key == leader }
    let lease = snapshot.leader?.lease
    snapshot.standbys = entries.filter { $0.key.hasPrefix(standby("")) && $0.lease != lease }
    snapshot.isServing = entries.contains { $0.key == serving && $0.lease == lease }
    snapshot.isHandoverRequested = entries.contains { $0.key == handover && $0.lease == lease }
    guard let entry = entries.first(where: { $0.key == term }) else { return snapshot }
    guard let value = try? JSONText.decoded(Election.Term.self, from: entry.value),
      (1...3600).contains(value.leaseSeconds)
    else { throw StartError("the key \(term) is corrupt; stop every MDS and delete the key") }
    snapshot.term = value
    snapshot.termRevision = entry.modRevision
    return snapshot
  }

  func campaign(_ next: Election.Term, lease: Int64, after snapshot: Snapshot) throws
    -> EtcdCall<EtcdOutcome>
  {
    let record = try JSONText.encoded(next)
    return .transaction(
      if: [.created(leader, at: 0), .modified(term, at: snapshot.termRevision)],
      then: [
        .put(leader, Array(next.name.utf8), lease: lease), .put(term, record),
        .delete(standby(next.server)),
      ])
  }

  func endTerm(of snapshot: Snapshot) throws -> EtcdCall<EtcdOutcome> {
    var ended = snapshot.term
    ended?.hasEnded = true
    let record = try JSONText.encoded(ended)
    return .transaction(
      if: [.modified(term, at: snapshot.termRevision)], then: [.put(term, record), .delete(leader)])
  }

  /// Creates `serving` or `handover` for a leader, if it still leads.
  func mark(_ key: String, for holder: EtcdEntry) -> EtcdCall<EtcdOutcome> {
    .transaction(
      if: [.created(leader, at: holder.createRevision)],
      then: [.put(key, holder.value, lease: holder.lease)])
  }
}

extension EtcdClient {
  package static func make(_ settings: FailoverSettings) throws -> EtcdClient {
    try EtcdClient(
      endpoints: settings.endpoints.map(\.description), caFile: settings.caFile,
      certFile: settings.certificateFile, keyFile: settings.keyFile)
  }
}
