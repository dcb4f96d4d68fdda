import Exports
import Logging
import NFSState
import NIOCore
import XDR

/// Stores the journal of intents in one document, in etcd or in `state_dir`.
///
/// In `state_dir`, it only has to outlast the process, so no change waits for the disk or fails
/// because that is full. A crash of the host can cut off its end.
package struct IntentDocument: IntentStore {
  private static let documentName = "intents"

  package let inheritedIntents: [IntentRecord]
  private let store: any StateStore
  private let writes: RecoveryWriteLog

  /// A disk's clients get no more than from the kernel's server, unless they fail over.
  package var coversDisks: Bool { store.isShared }

  /// Loads the journal of the previous leader or run. It blocks.
  /// - Throws: `StateStoreError` if etcd's copy is unreadable.
  package init(store: any StateStore, logger: Logger) throws {
    let name = Self.documentName
    let bytes = store.isShared ? try store.read(name) : try? store.read(name)
    var decoder = XDRDecoder(ByteBuffer(bytes: bytes ?? []))
    var records: [IntentRecord] = []
    while decoder.remainingBytes > 0 {
      guard let record = try? IntentRecord(from: &decoder) else {
        guard let store = store as? EtcdStateStore else { break }
        throw StateStoreError(
          "\(store.key(Self.documentName)) in etcd is corrupt; delete that key to start without "
            + "it, in which case a change that was in progress can fail although it took effect")
      }
      records.append(record)
    }
    inheritedIntents = records
    self.store = store
    writes =
      store.isShared
      ? RecoveryWriteLog(
        location: "etcd", effect: "creating, renaming and removing files is delayed",
        remedy: "check etcd's health and alarms", logger: logger)
      : RecoveryWriteLog(
        location: "state_dir", effect: "after a crash, a change can fail although it took effect",
        remedy: "check that its disk has space", logger: logger)
  }

  package func write(_ records: [IntentRecord], replacing: Bool) -> Bool {
    var encoder = XDREncoder()
    for record in records { record.encode(to: &encoder) }
    let bytes = Array(encoder.finishContiguous().readableBytesView)
    func save() throws {
      if replacing { return try store.replace(Self.documentName, with: bytes) }
      try store.append(bytes, to: Self.documentName)
    }
    if store.isShared { return writes.perform(save) }
    // Later records would follow a gap, so the journal ends until it is next replaced.
    if !writes.perform(save) { try? store.remove(Self.documentName) }
    return true
  }
}
