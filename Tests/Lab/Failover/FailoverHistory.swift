import Glibc

/// The operations of applications on several machines, on one clock, and the rules that they obey.
public struct FailoverHistory: Sendable {
  /// What an operation does, and what its value means.
  public enum Kind: String, Sendable {
    /// Opens a file for reading at the MDS, and closes it.
    case open
    /// Starts a cached program.
    case start
    /// Reads a cached, open file. The value is the lowest version seen.
    case cachedRead
    /// Reads a file after opening or locking it. The value is the lowest version seen.
    case read
    /// Overwrites a file, and syncs or closes it. The value is the new version; files start at 1.
    case write
    /// Adds a page to a file, and syncs or closes it. The value is the page's number, from 1.
    case append
    /// Creates, renames and removes names.
    case change
    /// Runs git and tar, and checks their results.
    case script
    /// Tries a lock. The value is 1 if the lock was granted.
    case lock
    /// Takes a lock for the rest of the run. The value is 1.
    case hold
    /// Releases a lock.
    case unlock
    /// Records that an MDS process was observed as the leader. `worker` names the process.
    case lead
  }

  /// One finished operation. It took effect at some time between `start` and `end`.
  public struct Operation: Sendable, CustomStringConvertible {
    public var worker: String
    public var kind: Kind
    public var file: String
    /// Seconds since the recording began.
    public var start: Double
    /// Seconds since the recording began.
    public var end: Double
    public var value: Int
    /// The `errno` that the application saw, or 0.
    public var error: Int32

    public init(
      _ worker: String, _ kind: Kind, _ file: String, from start: Double, to end: Double,
      value: Int = 0, error: Int32 = 0
    ) {
      self.worker = worker
      self.kind = kind
      self.file = file
      self.start = start
      self.end = end
      self.value = value
      self.error = error
    }

    public var description: String {
      let (from, to) = ((start * 1000).rounded() / 1000, (end * 1000).rounded() / 1000)
      let result = error == 0 ? "\(value)" : String(cString: strerror(error))
      return "\(from) to \(to) s: \(worker) \(kind.rawValue) \(file) = \(result)"
    }
  }

  /// The operations in the order in which they ended.
  public private(set) var operations: [Operation] = []
  /// When each worker began its latest successful operation of each kind that it repeats.
  private var latestStarts: [String: Double] = [:]

  public init() {}

  /// Adds an operation, which must not have ended before the previous one.
  public mutating func add(_ operation: Operation) {
    operations.append(operation)
    // A script takes seconds, so only the end of a run waits for it.
    guard operation.error == 0, ![.hold, .lead, .script].contains(operation.kind) else { return }
    latestStarts["\(operation.worker) \(operation.kind.rawValue)"] = operation.start
  }

  /// Returns the repeated operations, as `WORKER KIND`, that have not begun and succeeded since
  /// `time`.
  public func stalled(since time: Double) -> [String] {
    latestStarts.filter { $0.value < time }.keys.sorted()
  }

  /// Returns the seconds taken by the slowest operation of some kinds that ended after `time`.
  public func longest(_ kinds: Kind..., since time: Double) -> Double {
    operations.reversed().prefix { $0.end >= time }.filter { kinds.contains($0.kind) }
      .map { $0.end - $0.start }.max() ?? 0
  }

  /// Describes each application error, stale read, lock held twice and overlap of two leaders.
  public func violations() -> [String] {
    let errors = operations.filter { $0.error != 0 }.map { "application error: \($0)" }
    return errors + staleReads() + doubleLocks() + overlappingLeaders()
  }

  /// Describes each acknowledged write that the exported files lack.
  /// - Parameter pages: the version in each page of each file, read after the last operation.
  public func lostWrites(in pages: [String: [Int]]) -> [String] {
    operations.filter { operation in
      guard operation.error == 0 else { return false }
      let stored = pages[operation.file] ?? []
      let value = operation.value
      switch operation.kind {
      case .write: return (stored.min() ?? 0) < value
      case .append: return !stored.indices.contains(value - 1) || stored[value - 1] != value
      default: return false
      }
    }.map { "lost write: \($0)" }
  }

  /// A read returns at least the version that was acknowledged before it began.
  private func staleReads() -> [String] {
    var writes: [String: [Operation]] = [:]
    var found: [String] = []
    for operation in operations where operation.error == 0 {
      if operation.kind == .write { writes[operation.file, default: []].append(operation) }
      guard operation.kind == .read || operation.kind == .cachedRead else { continue }
      let earlier = writes[operation.file] ?? []
      let oldest = earlier.last { $0.end < operation.start }?.value ?? 1
      // One more write may be in progress.
      let newest = (earlier.last?.value ?? 1) + 1
      if operation.value < oldest {
        found.append("stale read: \(operation), after version \(oldest) was acknowledged")
      } else if operation.value > newest {
        found.append("read of a version that was never written: \(operation)")
      }
    }
    return found
  }

  /// A worker certainly holds a lock from the end of its request to the start of its unlock.
  private func doubleLocks() -> [String] {
    func time(_ change: Operation) -> Double { change.kind == .unlock ? change.start : change.end }
    let changes = operations.filter {
      $0.kind == .unlock || ($0.value == 1 && ($0.kind == .lock || $0.kind == .hold))
    }
    var holders: [String: String] = [:]
    var found: [String] = []
    for change in changes.sorted(by: { time($0) < time($1) }) {
      if change.kind == .unlock {
        if holders[change.file] == change.worker { holders[change.file] = nil }
      } else if let holder = holders.updateValue(change.worker, forKey: change.file),
        holder != change.worker
      {
        found.append("lock held twice: \(change), while \(holder) held it")
      }
    }
    return found
  }

  /// A process leads at most once, so it must not be seen to lead after its successor was.
  private func overlappingLeaders() -> [String] {
    var leaders: [String] = []
    var found: [String] = []
    for operation in operations where operation.kind == .lead {
      guard operation.worker != leaders.last else { continue }
      if let latest = leaders.last, leaders.contains(operation.worker) {
        found.append("two leaders: \(operation), after \(latest) took over")
      } else {
        leaders.append(operation.worker)
      }
    }
    return found
  }
}
