import Linux
import NFSv4
import Synchronization

/// The versions that have ended without a new ctime: those of one file system's regular files, of
/// its directories, or of a filer's export.
///
/// The change attribute of such a file includes a count, which never falls. That needs no write
/// access, and programs see no new timestamp. Each back end stores the table in its own document.
package final class EndedVersions: Sendable {
  package struct Table: Codable, Hashable, Sendable {
    /// The maximum numbers of single versions and of periods. Beyond them, entries are combined
    /// into a period, which also ends the other versions from that time. Higher limits make that
    /// rarer and the stored document larger.
    package static let fileLimit = 1024
    package static let periodLimit = 16

    package struct Version: Codable, Hashable, Sendable {
      package var inode: UInt64
      var ctime: Changeid4
    }

    fileprivate struct Period: Codable, Hashable {
      var ctimes: ClosedRange<Changeid4>
      var count: UInt64
    }

    package private(set) var files: [Version: UInt64] = [:]
    fileprivate var periods: [Period] = []
    /// Whether peers may have blocks from the file system.
    package var isShared = false
    /// The time during which write-backs may have failed.
    package var losses: ClosedRange<Changeid4>?

    package init() {}

    package var size: Int { files.count + periods.count }

    /// Returns how often a version has ended by itself, and how often with its period.
    package func counts(inode: UInt64, ctime: Changeid4) -> (own: UInt64, period: UInt64) {
      let period: UInt64 = periods.reduce(0) { $0 &+ ($1.ctimes.contains(ctime) ? $1.count : 0) }
      return (files[Version(inode: inode, ctime: ctime)] ?? 0, period)
    }

    package func count(inode: UInt64, ctime: Changeid4) -> UInt64 {
      let (own, period) = counts(inode: inode, ctime: ctime)
      return own &+ period
    }

    /// Whether a file may have cached pages that the disk lacks. A later change keeps such pages.
    package func mayHaveLostPages(_ status: FileStatus) -> Bool {
      guard let losses, losses.upperBound >= HostClock.bootChange else { return false }
      return status.change >= losses.lowerBound && status.btime.change <= losses.upperBound
    }

    package mutating func end(
      inode: UInt64, ctime: Changeid4, count: UInt64 = 1, limit: Int = fileLimit
    ) {
      files[Version(inode: inode, ctime: ctime), default: 0] &+= count
      guard files.count > limit else { return }
      let ctimes = files.keys.map(\.ctime)
      end((ctimes.min() ?? ctime)...(ctimes.max() ?? ctime), count: files.values.max() ?? 1)
      files = [:]
    }

    package mutating func end(_ ctimes: ClosedRange<Changeid4>, count: UInt64 = 1) {
      var new = Period(ctimes: ctimes, count: count)
      if periods.count >= Self.periodLimit, let last = periods.popLast() {
        let start = min(last.ctimes.lowerBound, ctimes.lowerBound)
        new.ctimes = start...max(last.ctimes.upperBound, ctimes.upperBound)
        new.count &+= last.count
      }
      periods.append(new)
    }
  }

  private let type: NfsFtype4
  private let state: Mutex<(table: Table, isStored: Bool)>
  /// Lets the usual lookup skip the lock.
  private let isEmpty: Atomic<Bool>
  private let hasNewPeriod = Atomic(false)
  /// When this process began to use the table, in the format of a change attribute.
  package let loadedAt = HostClock.change()

  package init(_ table: Table, isStored: Bool, type: NfsFtype4 = .NF4REG) {
    self.type = type
    state = Mutex((table, isStored))
    isEmpty = Atomic(table.size == 0)
  }

  package var table: Table { state.withLock { $0.table } }

  /// Whether a restart would keep all counts.
  package var isStored: Bool { state.withLock { $0.isStored } }

  /// Returns what is added to an object's change attribute.
  package func count(of status: FileStatus) -> UInt64 {
    guard !isEmpty.load(ordering: .acquiring), status.type == type else { return 0 }
    return state.withLock { $0.table.count(inode: status.ino, ctime: status.change) }
  }

  /// See `Table.counts`.
  package func counts(inode: UInt64, ctime: Changeid4) -> (own: UInt64, period: UInt64) {
    guard !isEmpty.load(ordering: .acquiring) else { return (0, 0) }
    return state.withLock { $0.table.counts(inode: inode, ctime: ctime) }
  }

  package func update(_ body: (inout Table) -> Void) {
    state.withLock { state in
      let periods = state.table.periods
      body(&state.table)
      if state.table.periods != periods { hasNewPeriod.store(true, ordering: .releasing) }
      state.isStored = false
      isEmpty.store(state.table.size == 0, ordering: .releasing)
    }
  }

  /// Returns whether the versions of a whole period have ended since the last call.
  package func takeNewPeriod() -> Bool {
    hasNewPeriod.exchange(false, ordering: .acquiringAndReleasing)
  }

  package func recordStored(_ table: Table) { state.withLock { $0.isStored = $0.table == table } }
}
