import NFSv4
import Synchronization

/// Estimates the most heavily read files from a sample of the READs.
///
/// When the table is full, a new file replaces the least read one and inherits its count, so hot
/// files stay in the table (Space-Saving: Metwally, Agrawal and El Abbadi, 2005).
package final class FileUses: Sendable {
  /// After each `take`, this many READs count exactly, so that a slow reader is not missed. Then
  /// one in this many does.
  private static let sampling = 16
  private static let limit = 256

  private let uses = Mutex<[NfsFh4: Int]>([:])
  private let readCount = Atomic(0)
  /// The files of the last `take`.
  private let taken = Mutex<[NfsFh4]>([])

  func read(_ byteCount: Int, of file: NfsFh4) {
    let number = readCount.wrappingAdd(1, ordering: .relaxed).newValue
    if number <= Self.sampling { return add(file, byteCount) }
    if number.isMultiple(of: Self.sampling) { add(file, byteCount * Self.sampling) }
  }

  func add(_ file: NfsFh4, _ byteCount: Int) {
    uses.withLock { uses in
      if let known = uses[file] {
        uses[file] = known + byteCount
      } else if uses.count < Self.limit {
        uses[file] = byteCount
      } else if let least = uses.min(by: { $0.value < $1.value }) {
        uses[least.key] = nil
        uses[file] = least.value + byteCount
      }
    }
  }

  /// Returns the `count` most read files since the last call, in descending order of bytes.
  /// - Parameter isWaiting: whether READs are waiting for blocks. If so, and no READ has finished
  ///   since the last call, the result repeats that call's files, which are still being read.
  package func take(_ count: Int, isWaiting: Bool = false) -> [(file: NfsFh4, byteCount: Int)] {
    readCount.store(0, ordering: .relaxed)
    let uses = uses.withLock { uses in
      defer { uses = [:] }
      return uses
    }
    return taken.withLock { taken in
      if !uses.isEmpty || !isWaiting {
        taken = uses.sorted { $0.value > $1.value }.prefix(count).map(\.key)
      }
      return taken.map { ($0, uses[$0] ?? 0) }
    }
  }
}
