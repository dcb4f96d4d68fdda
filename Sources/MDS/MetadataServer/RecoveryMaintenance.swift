import Exports
import Linux
import Logging
import NFSServer
import NFSv4
import Origin
import StateStorage
import Synchronization

/// The periodic work of recovery: it ends the grace period, polls for local changes and flushes
/// recovery records. It runs about once a second and may block.
final class RecoveryMaintenance: Sendable {
  /// How often the progress of polling is stored: four seconds, in change attribute units.
  private static let seenInterval: UInt64 = 4 << 30

  /// The change attribute of a file modified one second ago. Any change from now on gets a later
  /// one, even with a coarse kernel clock.
  static var settledChange: Changeid4 { HostClock.change(secondsAgo: 1) }

  private struct State {
    var isInGrace = true
    var hasLoggedExtension = false
    var storedSeen: Changeid4 = 0
    var seen: Changeid4 = 0
  }

  private let operations: MetadataOperations<ExportTree>
  private let rounds: ExportMaintenance
  private let revalidator: Revalidator
  private let store: TimedRecoveryStore
  private let leaseSeconds: UInt32
  private let logger: Logger
  private let state = Mutex(State())

  init(
    operations: MetadataOperations<ExportTree>, rounds: ExportMaintenance, revalidator: Revalidator,
    store: TimedRecoveryStore,
    leaseSeconds: UInt32, logger: Logger
  ) {
    self.operations = operations
    self.rounds = rounds
    self.revalidator = revalidator
    self.store = store
    self.leaseSeconds = leaseSeconds
    self.logger = logger
    let standing = operations.recovery.standing
    if standing.graceLeft > .zero {
      logger.notice(
        "grace period begins",
        metadata: [
          "clients": "\(standing.pending)",
          "seconds": "\(Int(standing.graceSecondsLeft.rounded(.up)))",
        ])
    }
  }

  func tick() {
    operations.recovery.advance()
    operations.admission.forgetIdleClients()
    endGrace()
    operations.fileSystem.maintain(
      mayReclaim: operations.admission.mayReclaimLocks,
      hasMissedLocks: { operations.admission.hasMissedLocks },
      isInGrace: operations.admission.isInGrace)
    rounds.begin()
    checkDelegatedFiles()
    operations.recovery.flush()
  }

  private func endGrace() {
    let standing = operations.recovery.standing
    if standing.isGraceExtended, !state.withLock({ $0.hasLoggedExtension }) {
      state.withLock { $0.hasLoggedExtension = true }
      logger.notice("grace period extended because clients are still reclaiming")
    }
    guard standing.graceLeft == .zero else { return }
    // This is repeated, because a reload may add a back end at any time.
    rounds.settleRemovedFiles()
    guard state.withLock({ $0.isInGrace }) else { return }
    state.withLock { $0.isInGrace = false }
    // All state from the previous run has expired now, however long its lease was.
    store.setLease(leaseSeconds)
    logger.notice("grace period is over", metadata: ["reclaimed": "\(standing.reclaimed)"])
  }

  /// Starts a polling round. A file is known to have no unnoticed change up to some time once it
  /// has been checked after that time and all delegations on older versions have been returned.
  /// Files whose delegations are yet to be reclaimed are not checked.
  private func checkDelegatedFiles() {
    let settled = Self.settledChange
    revalidator.begin { self.recordSeenChanges(settled) }
  }

  /// Stores the final recovery data. Removing departed clients keeps a restart from waiting for
  /// them, and the polling progress lets clients reclaim delegations on recently changed files.
  func stop() {
    // The first pass only marks the clients that the second one examines.
    for _ in 0..<2 { operations.admission.forgetIdleClients() }
    operations.recovery.flush()
    let seen = state.withLock { $0.seen > $0.storedSeen ? $0.seen : 0 }
    if seen > 0 { store.setSeenChanges(seen) }
  }

  private func recordSeenChanges(_ settled: Changeid4) {
    guard store.isResponsive, operations.recovery.standing.pending == 0,
      !operations.withState({ $0.delegations.hasRecalledDelegations })
    else { return }
    let isDue = state.withLock { state in
      state.seen = settled
      // Also store it if the clock was set back.
      guard settled < state.storedSeen || settled - state.storedSeen >= Self.seenInterval else {
        return false
      }
      state.storedSeen = settled
      return true
    }
    if isDue { store.setSeenChanges(settled) }
  }
}
