import Etcd
import Exports
import Support
import Synchronization

/// Applies the writes of one leader to etcd in order, at most once, and only while it leads.
///
/// Each transaction stores a sequence number and requires the stored one to be lower. A duplicate,
/// or a write that timed out and arrives after a newer one, therefore changes nothing.
final class EtcdWriter: Sendable {
  private let client: EtcdClient
  private let sequenceKey: String
  private let isLeader: EtcdCondition
  /// Distinguishes this leader's sequence numbers from equal ones of its successor.
  private let identity = UInt64.random(in: 0...UInt64.max)
  /// The sequence number of the latest write. The lock is held during a write to serialize writes.
  private let sequence = Mutex<UInt64>(0)
  private let heads = Mutex(BoundedCache<String, EtcdStateStore.Head>(capacity: 16))

  /// Resets the sequence number of the previous leader. It blocks.
  /// - Parameter leaderRevision: the revision at which this process created `leaderKey`.
  init(client: EtcdClient, prefix: String, leaderKey: String, leaderRevision: Int64) throws {
    self.client = client
    sequenceKey = prefix + "sequence"
    isLeader = .created(leaderKey, at: leaderRevision)
    _ = try client.wait(
      for: .transaction(
        if: [isLeader, .modifiedBefore(sequenceKey, leaderRevision)],
        then: [.put(sequenceKey, [0])]), timeout: EtcdStateStore.timeout)
  }

  /// Runs operations atomically. After an error they may still run, but not after a later write.
  /// - Returns: the revision at which they ran.
  @discardableResult
  func write(_ operations: [EtcdOperation], if conditions: [EtcdCondition] = []) throws -> Int64 {
    try sequence.withLock { sequence in
      sequence += 1
      let call = transaction(sequence, operations, if: conditions)
      let outcome = try client.wait(for: call, timeout: EtcdStateStore.timeout)
      guard outcome.succeeded || outcome.entries.first?.value == stamp(sequence) else {
        throw StateStoreError("this MDS is no longer the leader, or the document has changed")
      }
      return outcome.succeeded ? outcome.revision : outcome.entries.first?.modRevision ?? 0
    }
  }

  /// Remembers the head of a document after a successful write, which saves the next append a read.
  func keep(_ head: EtcdStateStore.Head, of name: String) { heads.withLock { $0[name] = head } }

  /// Returns and forgets a remembered head. It is out of date as soon as another write begins.
  func takeHead(of name: String) -> EtcdStateStore.Head? {
    heads.withLock { $0.removeValue(forKey: name) }
  }

  func transaction(
    _ number: UInt64, _ operations: [EtcdOperation], if conditions: [EtcdCondition] = []
  ) -> EtcdCall<EtcdOutcome> {
    .transaction(
      if: [isLeader, .valueBelow(sequenceKey, stamp(number))] + conditions,
      then: [.put(sequenceKey, stamp(number))] + operations, else: [.get(sequenceKey)])
  }

  private func stamp(_ number: UInt64) -> [UInt8] {
    var writer = ByteWriter()
    writer.uint64(number)
    writer.uint64(identity)
    return writer.bytes
  }
}
