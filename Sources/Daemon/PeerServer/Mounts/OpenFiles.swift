import Glibc
import NFSv4
import Support
import Synchronization
import VFS

/// One open of a file by a mount of this peer. It ends when the last reference is released.
final class ReplicaFile: Sendable {
  let handle: NfsFh4
  /// The user under whose identity reads are forwarded.
  let opener: Caller
  /// The version that this open started with, if the MDS has not confirmed it.
  let assumed: AssumedVersion?
  private let table: OpenFiles

  fileprivate init(_ node: ReplicaNode, assumed: AssumedVersion?, table: OpenFiles) {
    (handle, opener, self.assumed, self.table) = (node.handle, node.caller, assumed, table)
  }

  deinit { table.close(handle) }
}

/// The version of a file that an OPEN took from a directory object, without asking the MDS.
struct AssumedVersion: Sendable {
  private let size: UInt64?
  private let modified: Nfstime4?
  private let openedAt: (seconds: Int64, nanoseconds: UInt32)

  init(_ node: ReplicaNode) {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    (size, modified) = (node.attributes.size, node.attributes.timeModify)
    openedAt = (Int64(now.tv_sec), UInt32(now.tv_nsec))
  }

  /// Whether newer attributes show that the file had been overwritten before it was opened. The
  /// client may have read part of the old contents, so it must not get the rest from the new ones.
  /// This compares the server's clock with the peer's.
  func wasAlreadyReplaced(by node: ReplicaNode) -> Bool {
    guard node.attributes.size != size || node.attributes.timeModify != modified,
      let changed = node.attributes.timeMetadata
    else { return false }
    return (changed.seconds, changed.nseconds) < openedAt
  }
}

/// The files that are open on this node. The MDS keeps them readable after they are removed, as
/// long as the peer keeps announcing them.
final class OpenFiles: Sendable {
  private struct Entry: Sendable {
    var openCount = 0
    /// The file's latest attributes. The PUTFH or LOOKUP before each READ updates them.
    var node: ReplicaNode
    var announcedAt: Instant?
    /// Reads go to the MDS until this time, because the file's blocks could not be fetched.
    var forwardsUntil = Instant.zero
  }

  private let entries = TableLock([NfsFh4: Entry]())

  func open(_ node: ReplicaNode, assuming version: AssumedVersion? = nil) -> ReplicaFile {
    entries.withLock { $0[node.handle, default: Entry(node: node)].openCount += 1 }
    update(node)
    return ReplicaFile(node, assumed: version, table: self)
  }

  fileprivate func close(_ handle: NfsFh4) {
    entries.withLock { entries in
      entries[handle]?.openCount -= 1
      if entries[handle]?.openCount == 0 { entries[handle] = nil }
    }
  }

  /// Returns the latest metadata of a file; nil if it is not open.
  func node(_ handle: NfsFh4) -> ReplicaNode? { entries.withLock { $0[handle]?.node } }

  /// Updates the metadata of an open file, unless the stored metadata is newer.
  func update(_ node: ReplicaNode) {
    entries.withLock { entries in
      guard let known = entries[node.handle]?.node, known.ticket < node.ticket else { return }
      entries[node.handle]?.node = node
    }
  }

  func isForwarded(_ handle: NfsFh4, now: Instant) -> Bool {
    entries.withLock { now < $0[handle]?.forwardsUntil ?? .zero }
  }

  func forward(_ handle: NfsFh4, until end: Instant) {
    entries.withLock { $0[handle]?.forwardsUntil = end }
  }

  // MARK: Reporting open files to the MDS

  var unannouncedCount: Int { entries.withLock { $0.values.count { $0.announcedAt == nil } } }

  /// Returns the files for the next PROXY_SYNC, starting with those that were never announced.
  func due(announcedBefore limit: Instant) -> [NfsFh4] {
    entries.withLock { entries in
      let new = entries.lazy.filter { $0.value.announcedAt == nil }.map(\.key)
      let old = entries.lazy.filter { $0.value.announcedAt.map { $0 < limit } == true }.map(\.key)
      let first = Array(new.prefix(PROXY_SYNC.openLimit))
      return first + old.prefix(PROXY_SYNC.openLimit - first.count)
    }
  }

  func markAnnounced(_ handles: [NfsFh4], at time: Instant) {
    entries.withLock { entries in
      for handle in handles { entries[handle]?.announcedAt = time }
    }
  }

  /// Marks all open files as unreported, because the MDS may have restarted.
  func forgetAnnouncements() {
    entries.withLock { entries in
      for handle in Array(entries.keys) { entries[handle]?.announcedAt = nil }
    }
  }

  var count: Int { entries.withLock { $0.count } }
}
