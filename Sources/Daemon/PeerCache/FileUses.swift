import NFSv4
import Synchronization

/// Estimates the most heavily read files by sampling one in every `sampling` READs.
///
/// When the table is full, a new file replaces the least read one and inherits its count, so hot
/// files stay in the table (Space-Saving: Metwally, Agrawal and El Abbadi, 2005).
package final class FileUses: Sendable {
  static let sampling = 16
  private static let limit = 256

  private let uses = Mutex<[NfsFh4: Int]>([:])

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
  package func take(_ count: Int) -> [(file: NfsFh4, byteCount: Int)] {
    let uses = uses.withLock { uses in
      defer { uses = [:] }
      return uses
    }
    return uses.sorted { $0.value > $1.value }.prefix(count).map { ($0.key, $0.value) }
  }
}
