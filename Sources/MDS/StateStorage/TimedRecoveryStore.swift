import Logging
import NFSState
import NFSv4
import Support

/// Returns the runner for writes of recovery records. A write that times out may still complete
/// when the disk recovers. The ledger then repeats it in the same order, which is harmless.
package final class TimedRecoveryStore: RecoveryStore {
  private let store: any RecoveryStore
  private let calls: TimedBlockingCalls

  package init(_ store: any RecoveryStore, logger: Logger) {
    self.store = store
    let location = store is EtcdRecoveryStore ? "etcd" : "the disk of state_dir"
    calls = TimedBlockingCalls(timeLimit: .seconds(2)) { isSilent in
      if isSilent {
        logger.warning(
          """
          \(location) is not responding; writes by new clients are delayed, and all \
          writes once a client has been dropped
          """)
      } else {
        logger.notice("\(location) is responding again")
      }
    }
  }

  /// False while calls fail immediately because an earlier one has not returned.
  package var isResponsive: Bool { !calls.areOff }

  package var history: ReclaimHistory { store.history }

  package func commit(_ changes: [ReclaimChange]) -> Bool {
    calls.run { [store] in store.commit(changes) } ?? false
  }

  package func setLease(_ seconds: UInt32) {
    _ = calls.run { [store] in store.setLease(seconds) }
  }

  package func setSeenChanges(_ change: Changeid4) {
    _ = calls.run { [store] in store.setSeenChanges(change) }
  }
}
