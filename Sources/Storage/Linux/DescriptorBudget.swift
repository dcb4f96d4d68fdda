import Glibc
import Synchronization

/// Divides the process's file descriptors among their uses, and tracks how many are free.
///
/// Delegations may use two fifths of the limit and the caches one fifth. Opens, locks and
/// connections use the rest, and displace the other two when less than a quarter is free.
public final class DescriptorBudget: Sendable {
  /// The process's descriptor limit.
  public let limit: Int
  /// Descriptors that are not a `Descriptor`: sockets, event loops and databases.
  private let untracked = Atomic<Int>(0)
  /// The part of `untracked` that is not client connections; negative until it is measured.
  private let baseline = Atomic<Int>(-1)
  private let wasExhausted = Atomic<Bool>(false)

  /// Creates a budget for a process that may have `limit` descriptors open.
  public init(limit: Int) { self.limit = limit }

  /// The maximum number of delegated files. Each holds two descriptors.
  public var delegatedFiles: Int { limit / 5 }
  /// The maximum number of cached objects. Each holds one descriptor, or two after it was read.
  public var cachedObjects: Int { limit / 12 }
  /// The maximum number of cached directory streams.
  public var cachedStreams: Int { limit / 32 }

  /// Descriptors in use. Connections are counted as of the last `update`.
  public var used: Int { Descriptor.count + untracked.load(ordering: .relaxed) }

  /// How many opens and locks a host may hold; nil while more than a quarter of the limit is free.
  package var scarceShare: Int? {
    if wasExhausted.load(ordering: .relaxed) { return 0 }
    let free = limit - used
    return free > limit / 4 ? nil : max(0, free) / 8
  }

  /// Records that the kernel refused a descriptor although the caches were empty. Descriptors then
  /// count as scarce until the next `update`, whatever the estimate says.
  package func recordExhaustion() { wasExhausted.store(true, ordering: .relaxed) }

  /// Refreshes the estimate. Call about once a second.
  /// - Returns: whether descriptors were exhausted since the last call.
  public func update(connections: Int) -> Bool {
    if baseline.load(ordering: .relaxed) < 0, let open = Self.countOpen() {
      baseline.store(max(0, open - Descriptor.count - connections), ordering: .relaxed)
    }
    untracked.store(max(0, baseline.load(ordering: .relaxed)) + connections, ordering: .relaxed)
    return wasExhausted.exchange(false, ordering: .relaxed)
  }

  private static func countOpen() -> Int? {
    guard let directory = opendir("/proc/self/fd") else { return nil }
    defer { closedir(directory) }
    var count = 0
    while readdir(directory) != nil { count += 1 }
    // The listing includes ".", ".." and its own descriptor.
    return count - 3
  }
}
