import Glibc
import Logging
import Support

/// Pinned files. They persist across restarts in the file `pins` in the cache directory, one file
/// ID of 32 hexadecimal digits per line.
extension BlockStore {
  private var pinsPath: String { directory.path + "/pins" }

  /// Pins or unpins a file under each of its IDs. Blocks on disk I/O.
  /// - Returns: whether the change was persisted. If not, nothing changed.
  public func setPinned(_ isPinned: Bool, _ ids: FileID...) -> Bool {
    writer.dispatchQueue.sync {
      let before = state.withLock { $0.index.table.pinnedFiles }
      let after = isPinned ? before.union(ids) : before.subtracting(ids)
      guard after != before else { return true }
      guard keep(after) else { return false }
      for id in ids { state.withLock { $0.index.table.setPinned(isPinned, id) } }
      return true
    }
  }

  /// The total size of the cached blocks of pinned files. Iterates over all of them.
  public var pinnedBytes: Int { state.withLock { $0.index.table.pinnedBytes } }

  /// Restores the pins that were in effect when the cache was closed.
  func restorePins() {
    fchmodat(AT_FDCWD, pinsPath, 0o600, AT_SYMLINK_NOFOLLOW)
    let bytes = (try? WholeFile.read(pinsPath)) ?? []
    for line in bytes.split(separator: UInt8(ascii: "\n")) {
      let digits = Array(line.prefix { $0 > 32 })
      guard digits.count == 32,
        let high = UInt64(String(decoding: digits[..<16], as: UTF8.self), radix: 16),
        let low = UInt64(String(decoding: digits[16...], as: UTF8.self), radix: 16)
      else { continue }
      state.withLock { $0.index.table.setPinned(true, FileID(high: high, low: low)) }
    }
  }

  /// Writes the pinned files to a directory that was set up again. Runs on the writer's queue.
  func savePins() {
    let files = state.withLock { $0.index.table.pinnedFiles }
    guard !files.isEmpty, !keep(files) else { return }
    logger.warning(
      "cannot write the list of pinned files; pin them again after the next restart",
      metadata: ["path": "\(pinsPath)"])
  }

  private func keep(_ files: Set<FileID>) -> Bool {
    let text = files.map { Self.digits($0.high) + Self.digits($0.low) + "\n" }.sorted().joined()
    return (try? WholeFile.replace(pinsPath, with: Array(text.utf8))) != nil
  }

  private static func digits(_ number: UInt64) -> String {
    let digits = String(number, radix: 16)
    return String(repeating: "0", count: 16 - digits.count) + digits
  }
}
