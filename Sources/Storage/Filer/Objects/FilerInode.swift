import FilerClients
import Glibc
import NFSv4
import Support
import Synchronization

/// The moment at which a call to a filer was sent. Its reply is at least that new.
struct Ticket: Sendable {
  private static let last = Atomic<UInt64>(0)

  var sentAt = MonotonicClock.now()
  /// Orders the call among the ends of the MDS's own changes, which a clock could not do exactly.
  var serial = Self.next()

  /// Returns a number that is higher than all earlier ones.
  static func next() -> UInt64 { last.add(1, ordering: .sequentiallyConsistent).newValue }
}

/// What the handles of one file share, in all exports of its filer. Hard links and overlapping
/// exports can give a file several handles, and a change through one must reach all of them.
///
/// It holds no attributes, because a filer may give a new file the number of a removed one.
final class FilerInode: Sendable {
  struct Key: Hashable, Sendable {
    let host: String
    let fsid: Fsid4
    let fileid: UInt64
  }

  struct State: Sendable {
    /// The `Ticket.serial`s of the MDS's own changes in progress, in the order of their beginnings.
    var running: [UInt64] = []
    /// The `Ticket.serial` from which replies include all of those that have ended.
    var changedSerial: UInt64
    /// The same for the changes of its contents that have succeeded.
    var modifiedSerial: UInt64 = 0
    /// Like `changedSerial`, but `invalidate` does not move it.
    var ownSerial: UInt64 = 0
    /// When the last of those changes, or a COMMIT, ended.
    var ownChangeAt = Instant.distantPast
    var objects: [Weak<FilerObject>] = []

    func includesOwnChanges(_ ticket: Ticket) -> Bool {
      running.isEmpty && ticket.serial >= changedSerial
    }
  }

  /// The longest time for which a change waits for those that it has overtaken.
  private static let overtakingTime: Duration = .milliseconds(100)

  let key: Key
  let state: Mutex<State>
  /// With `local_locks`, the ranges of each holder.
  let localLocks = Mutex<[ObjectIdentifier: [LockedRange]]>([:])
  private let table: InodeTable

  fileprivate init(_ key: Key, changedSerial: UInt64, in table: InodeTable) {
    self.key = key
    self.table = table
    state = Mutex(State(changedSerial: changedSerial))
  }

  deinit { table.forget(key, changedSerial: state.withLock { $0.changedSerial }) }

  var objects: [FilerObject] { state.withLock { $0.objects }.compactMap(\.value) }

  /// Starts a change. Nothing that is cached of the file is used from now on.
  func beginChange() -> Ticket {
    state.withLock { state in
      let begun: Ticket = Ticket()
      state.running.append(begun.serial)
      return begun
    }
  }

  /// Waits a short while for the end of the changes that have begun before a moment.
  func awaitChanges(begunBefore moment: Ticket) {
    let deadline: Instant = MonotonicClock.now() + Self.overtakingTime
    while state.withLock({ $0.running.first ?? .max }) < moment.serial,
      MonotonicClock.now() < deadline
    {
      usleep(200)
    }
  }

  /// Ends a change, whether or not it has succeeded.
  /// - Returns: the ticket for the attributes in its reply; nil if another change overlapped it.
  @discardableResult
  func endChange(_ begun: Ticket, isModified: Bool) -> Ticket? {
    state.withLock { state in
      state.running.removeAll { $0 == begun.serial }
      let isAlone = state.includesOwnChanges(begun)
      state.changedSerial = Ticket.next()
      state.ownSerial = state.changedSerial
      state.ownChangeAt = MonotonicClock.now()
      if isModified { state.modifiedSerial = state.changedSerial }
      return isAlone ? Ticket(sentAt: begun.sentAt, serial: state.changedSerial) : nil
    }
  }

  /// Makes the next call ask the filer for the file's attributes.
  func invalidate() { state.withLock { $0.changedSerial = Ticket.next() } }
}

/// The inodes that objects refer to. An entry ends with its last object.
final class InodeTable: Sendable {
  private struct State: Sendable {
    var inodes: [FilerInode.Key: Weak<FilerInode>] = [:]
    /// The last change of any forgotten inode. An older reply may still be on its way.
    var changedSerial: UInt64 = 0
  }

  private let state = Mutex(State())

  var count: Int { state.withLock { $0.inodes.count } }

  func inode(_ key: FilerInode.Key) -> FilerInode {
    state.withLock { state in
      if let known = state.inodes[key]?.value { return known }
      // The previous inode is being released, and has yet to report its last change.
      let serial = state.inodes[key] == nil ? state.changedSerial : Ticket.next()
      let inode = FilerInode(key, changedSerial: serial, in: self)
      state.inodes[key] = Weak(inode)
      return inode
    }
  }

  fileprivate func forget(_ key: FilerInode.Key, changedSerial: UInt64) {
    let successor = state.withLock { state in
      state.changedSerial = max(state.changedSerial, changedSerial)
      let successor = state.inodes[key]?.value
      if successor == nil { state.inodes[key] = nil }
      return successor
    }
    // Its release would take the lock again.
    withExtendedLifetime(successor) {}
  }
}

/// A reference that does not keep its object alive.
struct Weak<Value: AnyObject & Sendable>: Sendable {
  weak var value: Value?

  init(_ value: Value?) { self.value = value }
}
