import Exports
import NFSv4
import Support

/// The files that peers may not serve because at least one of their known names is excluded.
///
/// A file can have several hard links, and an open does not go through a name. Checking the `serve`
/// rules against the name that it was reached by is therefore not enough. The walks of
/// `RuleScanner` find all names, and names that clients create between two walks are added
/// here.
public struct ExcludedNames: Sendable {
  /// The maximum number of files that clients gave an excluded name between two walks. If one more
  /// cannot be recorded, peers serve no file with several names until the next walk.
  private let limit: Int
  private var hasOverflowed = false

  /// The exports that have been walked under their current rules.
  private var known: Set<UInt32> = []
  /// The upper halves of the IDs of all excluded files that the last walk found, sorted.
  private var files: [UInt64] = []
  private var named: Set<UInt64> = []
  /// The files inserted since the last `takeNew`.
  private var new: [UInt64] = []
  /// The number of rule changes so far.
  private var changes = 0

  init(limit: Int = 1 << 20) { self.limit = limit }

  /// Whether a walk should start ahead of schedule, because only a walk releases entries.
  public var needsWalk: Bool { hasOverflowed || named.count > limit / 2 }

  /// Whether every name of a file allows peers to serve it. False while the names are unknown.
  func allow(_ file: FileID) -> Bool {
    known.contains(file.export) && !files.hasSorted(file.high) && !named.contains(file.high)
  }

  /// Records that a file has gained an excluded name or has grown too large.
  mutating func insert(_ file: FileID) {
    guard !files.hasSorted(file.high), !named.contains(file.high) else { return }
    new.append(file.high)
    if named.count < limit {
      named.insert(file.high)
    } else {
      hasOverflowed = true
      forget()
    }
  }

  /// Returns the files inserted since the last call.
  public mutating func takeNew() -> [UInt64] {
    defer { new = [] }
    return new
  }

  /// Records the result of a walk.
  /// - Parameters:
  ///   - files: the excluded files that it found, sorted.
  ///   - previous: a copy of this table from when the walk began.
  public mutating func found(
    _ files: [UInt64], in exports: Set<UInt32>, since previous: ExcludedNames
  ) {
    // If the result is discarded, `known` stays empty until a later walk has seen these names.
    named.subtract(previous.named)
    guard changes == previous.changes else { return }
    self.files = files
    known = exports
    hasOverflowed = false
  }

  /// Invalidates the last walk because the rules have changed.
  mutating func forget() {
    known = []
    changes += 1
  }
}

extension ExcludedNames {
  var tableSizes: [TableSize] {
    [TableSize("excluded_files", files.count + named.count)]
  }
}
