import DequeModule
import Linux
import NFSv4
import Support
import Synchronization

/// Tracks the objects that this server is changing, and the highest change attribute that it has
/// reported for each.
///
/// The kernel sets the ctime when a write begins and then copies the data. A reader in between sees
/// the new change attribute with the old contents, and would cache them indefinitely. A change is
/// therefore complete only when the attribute exceeds every value reported while it was in
/// progress: see `ChangeTracker.changing`.
///
/// An entry outlives the last change by a second. Otherwise a thread that read the timestamps
/// during a change, and gets here after its end, could report the attribute of an older version.
/// (Where changes are counted in the mtime, a write resets the count to the start of the tick.)
///
/// After the clock was set back, new timestamps are lower than the values already reported. Changes
/// of such an object are then counted here until its timestamp catches up, for at most `lateLimit`
/// objects. Beyond that limit, or after a restart, the attribute can decrease.
final class ChangesInFlight: Sendable {
  private struct Entry {
    var count = 0
    var highest: Changeid4 = 0
    /// The kernel's latest value, if it is below `highest` because the clock was set back.
    var late: Changeid4?
    /// The value of `highest` when the last change ended.
    var own: Changeid4 = 0
    /// When the last change ended. Meaningless while a change is in progress.
    var endedAt = ContinuousClock.now

    /// Records the change attribute that the kernel reports now.
    mutating func saw(_ change: Changeid4) {
      if let last = late, change < highest {
        if change != last { highest += 1 }
        late = change
      } else {
        late = nil
        highest = max(highest, change)
      }
    }
  }

  private struct State {
    var entries: [InodeKey: Entry] = [:]
    /// The entries whose last change has ended. Some may have started another one since.
    var ended: Deque<(key: InodeKey, at: ContinuousClock.Instant)> = []
    /// The number of entries with `late` set.
    var lateCount = 0

    mutating func dropOld(at now: ContinuousClock.Instant, keptFor: Duration) {
      while let first = ended.first, now - first.at >= keptFor {
        ended.removeFirst()
        guard let entry = entries[first.key], entry.count == 0, entry.endedAt == first.at,
          entry.late == nil
        else { continue }
        entries[first.key] = nil
      }
    }
  }

  private static let lateLimit = 65_536

  private let state = Mutex(State())
  private let keptFor: Duration
  /// The number of entries. It lets most lookups skip the lock.
  private let entryCount = Atomic<Int>(0)

  /// - Parameter keptFor: how long an entry outlives its last change.
  init(keptFor: Duration = .seconds(1)) { self.keptFor = keptFor }

  /// Starts a change. Call it before reading the "before" change attribute.
  func begin(_ key: InodeKey) {
    state.withLock { state in
      state.entries[key, default: Entry()].count += 1
      entryCount.store(state.entries.count, ordering: .sequentiallyConsistent)
    }
  }

  /// Returns the change attribute to report, given the value just read from the kernel.
  func seen(_ change: Changeid4, _ key: InodeKey) -> Changeid4 {
    guard entryCount.load(ordering: .sequentiallyConsistent) != 0 else { return change }
    return state.withLock { state in
      if !state.ended.isEmpty {
        state.dropOld(at: .now, keptFor: keptFor)
        entryCount.store(state.entries.count, ordering: .sequentiallyConsistent)
      }
      guard var entry = state.entries[key] else { return change }
      let wasLate = entry.late != nil
      entry.saw(change)
      if wasLate, entry.late == nil {
        // The clock has caught up, so the entry can expire.
        state.lateCount -= 1
        if entry.count == 0 { state.ended.append((key, entry.endedAt)) }
      }
      state.entries[key] = entry
      return entry.highest
    }
  }

  /// Whether a change attribute stems from a change by this server, or one is in progress.
  func isOwn(_ change: Changeid4, _ key: InodeKey) -> Bool {
    state.withLock { $0.entries[key].map { $0.count > 0 || $0.own == change } == true }
  }

  /// Whether any of these inodes is being modified or was within the last second. Also returns true
  /// if there are too many changes to check quickly.
  /// - Parameter inodes: in ascending order.
  func hasAny(of inodes: [UInt64]) -> Bool {
    guard entryCount.load(ordering: .sequentiallyConsistent) != 0 else { return false }
    return state.withLock { state in
      state.dropOld(at: .now, keptFor: keptFor)
      entryCount.store(state.entries.count, ordering: .sequentiallyConsistent)
      return state.entries.count > 1024
        || state.entries.keys.contains { inodes.hasSorted($0.inode) }
    }
  }

  /// Ends a change if `change`, read after it, is higher than every value seen before, or so much
  /// lower that the clock must have been set back.
  /// - Parameter isForced: ends the change regardless, because nothing was modified or the
  ///   attribute cannot be raised.
  /// - Returns: nil if the change has ended, otherwise the highest value seen.
  func end(_ key: InodeKey, at change: Changeid4, isForced: Bool = false) -> Changeid4? {
    state.withLock { state in
      guard var entry = state.entries[key] else { return nil }
      if !isForced, change <= entry.highest {
        // More than a second behind means that the clock was set back, and waiting could take
        // hours.
        guard entry.highest - change > 1 << 30 else { return entry.highest }
        if entry.late == nil {
          guard state.lateCount < Self.lateLimit else { return entry.highest }
          state.lateCount += 1
        }
        entry.late = change
        entry.highest += 1
      } else if entry.late != nil, change > entry.highest {
        entry.late = nil
        state.lateCount -= 1
      }
      entry.count -= 1
      entry.highest = max(entry.highest, change)
      entry.own = entry.highest
      if entry.count == 0 {
        entry.endedAt = .now
        state.ended.append((key, entry.endedAt))
      }
      state.entries[key] = entry
      state.dropOld(at: .now, keptFor: keptFor)
      entryCount.store(state.entries.count, ordering: .sequentiallyConsistent)
      return nil
    }
  }

  /// The number of objects being modified.
  var count: Int { state.withLock { $0.entries.values.count { $0.count > 0 } } }
}

extension ChangesInFlight {
  var tableSizes: [TableSize] {
    [TableSize("changing_objects", state.withLock { $0.entries.count })]
  }
}
