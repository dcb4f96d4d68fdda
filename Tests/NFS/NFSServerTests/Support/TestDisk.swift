import NFSServer
import NFSSessions
import NFSState
import Synchronization

/// A fake store for recovery records, which can be made to reject writes.
final class TestDisk: Sendable {
  private let state = Mutex<(records: [ReclaimKey: ReclaimRecord], isFull: Bool)>(([:], false))

  var records: [ReclaimRecord] { state.withLock { Array($0.records.values) } }
  func setFull(_ isFull: Bool) { state.withLock { $0.isFull = isFull } }

  func commit(_ changes: [ReclaimChange]) -> Bool {
    state.withLock { state in
      if state.isFull { return false }
      for change in changes {
        switch change {
        case .put(let record): state.records[record.key] = record
        case .remove(let key): state.records[key] = nil
        }
      }
      return true
    }
  }

  /// Starts a server that recovers from these records and stores its own here.
  func startServer(seenChanges: UInt64 = .max, isLost: Bool = false) -> TestServer {
    let history = ReclaimHistory(
      records: records, leaseSeconds: TestServer.leaseSeconds, seenChanges: seenChanges,
      isLost: isLost)
    return TestServer(past: TestPast(history: history, store: commit))
  }
}
