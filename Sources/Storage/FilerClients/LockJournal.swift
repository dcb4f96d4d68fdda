import Exports
import Synchronization

/// A document that grows by one record for each change of a lock. It is written anew when the
/// records outweigh its start, so the cost of a change does not depend on the number of locks.
package final class LockJournal: Sendable {
  /// The bytes that may be appended to a small document.
  private static let leastRoom = 64 << 10

  package let name: String
  private let store: any StateStore
  /// The bytes that may still be appended. It is locked during a write, because the writes to a
  /// document must not overlap.
  private let room = Mutex(0)

  package init(_ name: String, in store: any StateStore) {
    self.name = name
    self.store = store
  }

  /// Returns what the previous run has written. A crash may have cut the last record short.
  /// - Throws: if the store cannot be read.
  package func read() throws(StateStoreError) -> [UInt8]? { try store.read(name) }

  /// Stores a change.
  /// - Parameters:
  ///   - record: nil to write the document anew.
  ///   - durably: whether it must also survive a crash of the host.
  ///   - whole: returns the whole document, including the change; no bytes remove it.
  /// - Throws: if the store cannot be written.
  package func write(_ record: [UInt8]?, durably: Bool = false, whole: () -> [UInt8])
    throws(StateStoreError)
  {
    try room.withLock { room throws(StateStoreError) in
      // After a failure, the document may end within a record.
      let left = exchange(&room, with: 0)
      if let record, record.count <= left {
        try store.append(record, to: name)
        if durably { try store.flush(name) }
        room = left - record.count
        return
      }
      let bytes = whole()
      guard !bytes.isEmpty else { return try store.remove(name) }
      try store.replace(name, with: bytes)
      room = max(bytes.count, Self.leastRoom)
    }
  }
}
