import Exports
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import Origin
import Support
import Synchronization

/// The surroundings of an NFS server that has no sockets, threads or stored state.
final class OriginHost: ClusterQueries, ExportScheduler, RecoveryStore {
  let identity = ClusterIdentity()
  let history = ReclaimHistory()
  let clock = Mutex(Instant.zero)

  func member(on connection: ConnectionID) -> MemberIdentity? {
    MemberIdentity(role: .peer, name: "peer", id: 7)
  }
  func isHeldByPeers(_ file: NfsFh4, change: Changeid4) -> Bool { false }
  func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void) { work() }
  func commit(_ changes: [ReclaimChange]) -> Bool { true }
  func setLease(_ seconds: UInt32) {}
  func setSeenChanges(_ change: Changeid4) {}

  func operations(_ serveRules: ServeRules) -> MetadataOperations<ExportTree> {
    let now: @Sendable () -> Instant = { self.clock.withLock { $0 } }
    return MetadataOperations(
      fileSystem: serveRules.tree, servePolicy: serveRules,
      policy: MetadataPolicy(leaseSeconds: 90) { _ in Locality() },
      identity: ServerIdentity(
        owner: ServerOwner4(minorId: 0, majorId: [1]), scope: [2], roles: .USE_PNFS_MDS,
        implementation: nil, instance: 1, leaseSeconds: 90),
      recovery: Recovery(
        ledger: ReclaimLedger(history: history, leaseSeconds: 90, now: .zero), now: now,
        store: self),
      cluster: self, scheduler: self, now: now)
  }
}
