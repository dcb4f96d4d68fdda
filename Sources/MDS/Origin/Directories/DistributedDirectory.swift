import ClusterWire
import Coherence
import NFSv4
import Support
import Synchronization

/// A directory object that peers may be using, with the data needed to revalidate it.
final class DistributedDirectory: Sendable {
  /// How often a directory is checked while it has entries that are still being changed.
  private static let settlingInterval = Duration.seconds(3)

  let name: ObjectName
  let key: UInt64
  let snapshot: DirectorySnapshot
  /// Whether an event has caused a full validation since the last periodic one.
  let isBusy = Atomic(false)
  /// Whether it has ended because no peer uses it.
  let isUnused = Atomic(false)
  /// When its build or its last revalidation began. It is locked during a revalidation.
  let checkedAt: Mutex<Instant>

  init(name: ObjectName, snapshot: DirectorySnapshot, builtAt: Instant) {
    self.name = name
    self.snapshot = snapshot
    key = name.key
    checkedAt = Mutex(builtAt)
  }

  /// The upper halves of the IDs of its packs.
  var packIDs: [UInt64] {
    snapshot.packs.map {
      let bundle = ObjectName(files: 0..<0, of: $0.id, directory: name.directory, part: name.part)
      return FileID(hashing: ObjectID.named(bundle).wire).high
    }
  }

  /// The amount that it counts toward `DirectoryScanner.entryLimit`.
  var weight: Int { snapshot.marks.count + (snapshot.paged?.index.count ?? 0) / 4 }

  func isCurrent(in log: DirectoryLog) -> Bool {
    log.isDistributed(key, head: key &- UInt64(name.part), epoch: name.high, version: name.low)
  }

  func interval(sweep: Duration) -> Duration {
    // No event tells a page of an incomplete directory that its file has got a further name.
    let isSettling = snapshot.hasUnstableEntries || snapshot.listed != nil
    return isSettling ? Self.settlingInterval : sweep
  }
}
