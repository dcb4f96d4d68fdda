import FilerClients
import NFSv4
import ONCRPC
import Support
import Synchronization
import VFS

/// An open regular file of a filer.
package final class FilerFile: Sendable {
  package let object: FilerObject
  let access: FileAccess
  /// The user who has opened it; nil for the MDS itself.
  let user: AuthsysParms?
  /// The open at the filer, which with NFSv4 keeps the file if it is removed. A reader may share
  /// that of another user.
  let open: (any FilerOpen)?
  let hasUnstableData = Atomic(false)
  /// Set if its I/O must fail once these locks are lost.
  let holder: FilerLockHolder?
  /// A result of `FilerDelegation.hold`.
  private let lease: (any Sendable)?

  init(
    _ object: FilerObject, access: FileAccess, user: AuthsysParms?, open: (any FilerOpen)? = nil,
    holder: FilerLockHolder? = nil, lease: (any Sendable)? = nil
  ) {
    self.object = object
    self.access = access
    self.user = user
    self.open = open
    self.holder = holder
    self.lease = lease
    count(1)
  }

  deinit {
    count(-1)
    if access.contains(.write), holder == nil { object.export.recordWritten(object) }
  }

  private func count(_ sign: Int) {
    guard user != nil else { return }
    object.state.withLock { $0.openCount += sign }
    object.export.openCount.add(sign, ordering: .relaxed)
  }

  package var export: FilerExport { object.export }

  /// See `FileWriting.isUncommitted`.
  package var isUncommitted: Bool { hasUnstableData.load(ordering: .acquiring) }

  /// Whether it is known to have no name. Never blocks.
  package var isRemoved: Bool { object.isRemoved }

  /// Returns its open at the filer, if a user can read through that.
  func openForReading(as user: AuthsysParms) -> (any FilerOpen)? {
    guard let open, !(open is AnonymousOpen), open.access.contains(.read) else { return nil }
    return open.user == user ? open : nil
  }

  /// Returns the open through which it is written.
  /// - Throws: NFS4ERR_OPENMODE if it is not open for writing; NFS4ERR_IO if its locks are lost.
  func writing() throws(Nfsstat4) -> any FilerOpen {
    guard access.contains(.write), let open else { throw .NFS4ERR_OPENMODE }
    guard holder?.isLost != true else { throw .NFS4ERR_IO }
    return open
  }
}

extension FilerObject {
  var isOpen: Bool { state.withLock { $0.openCount > 0 } }
}
