import Exports
import Logging
import NFSState
import NIOCore
import XDR

/// Stores the journal of intents in one document in etcd.
package struct EtcdIntentStore: IntentStore {
  private static let documentName = "intents"

  package let inheritedIntents: [IntentRecord]
  private let store: EtcdStateStore
  private let writes: RecoveryWriteLog

  /// Loads the previous leader's journal. It blocks.
  init(store: EtcdStateStore, logger: Logger) throws {
    var decoder = XDRDecoder(ByteBuffer(bytes: try store.read(Self.documentName) ?? []))
    var records: [IntentRecord] = []
    while decoder.remainingBytes > 0 {
      guard let record = try? IntentRecord(from: &decoder) else {
        throw StateStoreError(
          "\(store.key(Self.documentName)) in etcd is corrupt; delete that key to start without "
            + "it, in which case a change that was in progress can fail although it took effect")
      }
      records.append(record)
    }
    inheritedIntents = records
    self.store = store
    writes = RecoveryWriteLog(
      location: "etcd", effect: "creating, renaming and removing files is delayed",
      remedy: "check etcd's health and alarms", logger: logger)
  }

  package func write(_ records: [IntentRecord], replacing: Bool) -> Bool {
    var encoder = XDREncoder()
    for record in records { record.encode(to: &encoder) }
    let bytes = Array(encoder.finishContiguous().readableBytesView)
    return writes.perform {
      if replacing { return try store.replace(Self.documentName, with: bytes) }
      try store.append(bytes, to: Self.documentName)
    }
  }
}
