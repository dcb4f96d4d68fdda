import AdminAPI
import AdminServer
import Dispatch
import Exports
import Logging
import Origin
import Placement
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let jobsNotSaved = Self(
    .stateNotSaved, summary: "jobs or the placement policy cannot be read or recorded")
}

/// Keeps the jobs and the applied placement policy of a `MetadataCluster` in the `StateStore`.
///
/// Jobs are read and written on a queue of their own, so that large ones delay neither a takeover
/// nor the peers' reports. The policy is stored only with failover: a single MDS returns to its
/// configuration file when it restarts.
package final class ClusterDocuments: Sendable {
  private struct Stored: Sendable {
    var jobs: JobArchive
    var policy: Policy?
    /// Whether a write of the policy has failed, so that either version may be stored.
    var isPolicyInDoubt = false
  }

  private static let policyName = "policy.json"

  /// The policy that the previous leader applied.
  let initialPolicy: Policy?
  private let store: any StateStore
  private let queue = DispatchQueue(label: "p2pnfs.ClusterDocuments")
  /// Only the queue uses it.
  private let stored: Mutex<Stored>
  /// The time at which job progress is next saved; nil while a save is running.
  private let due = Mutex<Instant?>(.zero)

  /// Reads the policy, and blocks meanwhile.
  package init(store: any StateStore, logger: Logger) throws(StateStoreError) {
    var policy: Policy?
    if store.isShared, let bytes = try store.read(Self.policyName) {
      policy = try? JSONText.decoded(Policy.self, from: bytes)
      if policy == nil {
        logger.error("the stored placement policy is corrupt and is ignored; apply it again")
      }
    }
    self.store = store
    initialPolicy = policy
    stored = Mutex(Stored(jobs: JobArchive(store: store), policy: policy))
  }

  /// Returns the CA, the identities, the distributed files and the jobs by document name, for
  /// copying to another store.
  package static func all(in store: any StateStore) throws(StateStoreError) -> [String: [UInt8]] {
    let names = [
      ServerCertificate.documentName, NodeAuthority.documentName, DistributedFiles.document,
    ]
    let jobs = try JobArchive(store: store).documentNames()
    var documents: [String: [UInt8]] = [:]
    for name in names + jobs {
      documents[name] = try store.read(name)
    }
    return documents
  }

  /// Starts to load the jobs, or to save their progress. Call it about once a second.
  func tick(_ cluster: MetadataCluster) {
    let now = cluster.now
    let isDue = due.withLock { due in
      guard let time = due, now >= time else { return false }
      due = nil
      return true
    }
    guard isDue else { return }
    queue.async {
      _ = self.synchronize(cluster)
      // A job's record grows with the number of peers, and etcd keeps every version for a while.
      let peerCount = cluster.state.withLock { $0.reports.entries.count }
      self.due.withLock { $0 = now + .milliseconds(10 * peerCount) }
    }
  }

  /// Waits until the jobs of the previous run are in the table.
  func load(_ cluster: MetadataCluster) async throws(AdminRefusal) {
    if cluster.state.withLock({ $0.hasLoadedJobs }) { return }
    try? await save(cluster)
    guard cluster.state.withLock({ $0.hasLoadedJobs }) else {
      throw .conflict("cannot read the jobs from \(store.location); see 'p2pnfs status'")
    }
  }

  /// Waits until all changes so far are stored.
  func save(_ cluster: MetadataCluster) async throws(AdminRefusal) {
    let isSaved = await withCheckedContinuation { (done: CheckedContinuation<Bool, Never>) in
      queue.async { done.resume(returning: self.synchronize(cluster)) }
    }
    guard isSaved else {
      throw .conflict(
        "cannot write to \(store.location); the change is in effect, but a restart may undo it")
    }
  }

  /// Waits until a policy change is stored. Without failover, the policy is not stored.
  func savePolicy(_ cluster: MetadataCluster) async throws(AdminRefusal) {
    if store.isShared { try await save(cluster) }
  }

  /// Saves the latest progress before the server stops, and blocks meanwhile.
  package func flush(_ cluster: MetadataCluster) { queue.sync { _ = self.synchronize(cluster) } }

  private func synchronize(_ cluster: MetadataCluster) -> Bool {
    var stored = self.stored.withLock { $0 }
    defer { self.stored.withLock { [stored] in $0 = stored } }
    let problems = cluster.service.problems
    do {
      try synchronize(cluster, &stored)
      problems.resolve(.jobsNotSaved, subject: store.location)
      return true
    } catch {
      problems.report(Problem(.jobsNotSaved, subject: store.location, detail: "\(error)"))
      return false
    }
  }

  private func synchronize(_ cluster: MetadataCluster, _ stored: inout Stored) throws {
    let now = cluster.now
    let clockStart = Duration.seconds(EventLog.wallClock()) - now.sinceOrigin
    if !cluster.state.withLock({ $0.hasLoadedJobs }) {
      let (jobs, corrupt) = try stored.jobs.load(clockStart: clockStart)
      cluster.state.withLock { $0.restore(jobs, now: now) }
      if !corrupt.isEmpty {
        cluster.service.logger.error(
          "stored jobs are corrupt and were dropped; start them again",
          metadata: ["documents": "\(corrupt.joined(separator: ","))"])
      }
    }
    let (jobs, policy) = cluster.state.withLock { ($0.jobs, $0.policies.kept) }
    if store.isShared, policy != stored.policy || stored.isPolicyInDoubt {
      stored.isPolicyInDoubt = true
      if let policy {
        try store.replace(Self.policyName, with: JSONText.encoded(policy))
      } else {
        try store.remove(Self.policyName)
      }
      stored.policy = policy
      stored.isPolicyInDoubt = false
    }
    try stored.jobs.save(jobs, clockStart: clockStart)
  }
}
