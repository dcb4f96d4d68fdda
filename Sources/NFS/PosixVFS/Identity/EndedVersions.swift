import NFSv4
import Synchronization

/// The versions of one file system's regular files that have ended without a new ctime.
///
/// The change attribute of such a file is increased by a count, which never falls. That needs no
/// write access, and programs see no new timestamp. ``FileSystemGenerations`` stores the counts.
final class EndedVersions: Sendable {
  struct Table: Codable, Hashable {
    /// The maximum numbers of single versions and of periods. Beyond them, entries are combined
    /// into a period, which also ends the other versions from that time. Higher limits make that
    /// rarer and the stored document larger.
    static let fileLimit = 1024
    static let periodLimit = 16

    private struct Version: Codable, Hashable {
      var inode: UInt64
      var ctime: Changeid4
    }

    private struct Period: Codable, Hashable {
      var ctimes: ClosedRange<Changeid4>
      var count: UInt64
    }

    private var files: [Version: UInt64] = [:]
    private var periods: [Period] = []
    /// Whether peers may have blocks from the file system.
    var isShared = false
    /// The earliest ctime of a file whose write-back may have failed.
    var lostSince: Changeid4?

    var size: Int { files.count + periods.count }

    func count(inode: UInt64, ctime: Changeid4) -> UInt64 {
      periods.reduce(files[Version(inode: inode, ctime: ctime)] ?? 0) {
        $0 &+ ($1.ctimes.contains(ctime) ? $1.count : 0)
      }
    }

    mutating func end(inode: UInt64, ctime: Changeid4) {
      files[Version(inode: inode, ctime: ctime), default: 0] &+= 1
      guard files.count > Self.fileLimit else { return }
      let ctimes = files.keys.map(\.ctime)
      end((ctimes.min() ?? ctime)...(ctimes.max() ?? ctime), count: files.values.max() ?? 1)
      files = [:]
    }

    mutating func end(_ ctimes: ClosedRange<Changeid4>, count: UInt64 = 1) {
      var new = Period(ctimes: ctimes, count: count)
      if periods.count >= Self.periodLimit, let last = periods.popLast() {
        let start = min(last.ctimes.lowerBound, ctimes.lowerBound)
        new.ctimes = start...max(last.ctimes.upperBound, ctimes.upperBound)
        new.count &+= last.count
      }
      periods.append(new)
    }
  }

  private let state: Mutex<(table: Table, isStored: Bool)>
  /// Lets the usual lookup skip the lock.
  private let isEmpty: Atomic<Bool>

  init(_ stored: Table) {
    state = Mutex((stored, true))
    isEmpty = Atomic(stored.size == 0)
  }

  var table: Table { state.withLock { $0.table } }

  /// Whether a restart would keep all counts.
  var isStored: Bool { state.withLock { $0.isStored } }

  /// Returns what is added to an object's change attribute.
  func count(of status: FileStatus) -> UInt64 {
    guard !isEmpty.load(ordering: .acquiring), status.type == .NF4REG else { return 0 }
    return state.withLock { $0.table.count(inode: status.ino, ctime: status.change) }
  }

  func update(_ body: (inout Table) -> Void) {
    state.withLock { state in
      body(&state.table)
      state.isStored = false
      isEmpty.store(state.table.size == 0, ordering: .releasing)
    }
  }

  func recordStored(_ table: Table) { state.withLock { $0.isStored = $0.table == table } }
}
