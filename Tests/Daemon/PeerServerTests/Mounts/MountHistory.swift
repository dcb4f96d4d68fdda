import Support

/// A random tree and a sequence of changes to it, determined by a seed.
struct MountHistory {
  /// A change in one directory. It may fail, for example because its file does not exist.
  enum Change {
    /// Creates or overwrites a file.
    case write(String, byteCount: Int)
    case remove(String)
    case rename(String, to: String)
    case link(String, as: String)
    /// The empty name stands for the directory itself.
    case chmod(String, mode: UInt32)
  }

  enum Step {
    case throughNFS(Change, directory: Int)
    case onServer(Change, directory: Int)
    case restartPeer
    case restartMDS
  }

  /// The names that may exist in each directory.
  static let names = ["a", "b", "c", "d"]
  /// A changed directory is not distributed for two seconds, so the steps take turns among many.
  static let directoryCount = 24

  /// The changes that create the files of each directory.
  var tree: [[Change]] = []
  var steps: [Step] = []

  init(seed: UInt64, stepCount: Int) {
    var random = SplitMix64(seed: seed)
    func pick<Element>(_ elements: [Element]) -> Element {
      elements[Int.random(in: elements.indices, using: &random)]
    }
    // A file is empty, in a bundle, one block, or several.
    let sizes = [0, 10, 10, 5000, 5000, 100_000, 300_000]
    let modes: [UInt32] = [0o600, 0o604, 0o644, 0o744, 0o755]
    func change() -> Change {
      let (name, other) = (pick(Self.names), pick(Self.names))
      return pick([
        .write(name, byteCount: pick(sizes)), .write(other, byteCount: pick(sizes)), .remove(name),
        .rename(name, to: other), .link(name, as: other),
        .chmod(name, mode: pick(modes)),
        .chmod("", mode: pick([0o700, 0o711, 0o755, 0o775])),
      ])
    }
    tree = (0..<Self.directoryCount).map { _ in
      Self.names.dropLast().map { .write($0, byteCount: pick(sizes)) }
        + [.chmod("a", mode: pick(modes)), change()]
    }
    steps = (0..<stepCount).map { index in
      let (change, directory) = (change(), index % Self.directoryCount)
      return pick([
        .throughNFS(change, directory: directory), .onServer(change, directory: directory),
      ])
    }
    for fault in [Step.restartPeer, .restartMDS] {
      steps.insert(fault, at: pick(Array(steps.indices)))
    }
  }

  /// Removes steps for as long as the history still fails: first halves, then quarters, and so on.
  mutating func shrink(while fails: (MountHistory) async throws -> Bool) async rethrows {
    var length = steps.count
    while length > 1 {
      length = (length + 1) / 2
      var start = 0
      while start < steps.count {
        var shorter = self
        shorter.steps.removeSubrange(start..<min(start + length, steps.count))
        if try await fails(shorter) { self = shorter } else { start += length }
      }
    }
  }
}
