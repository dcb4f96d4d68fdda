import Exports
import Linux
import NFSv4
import Synchronization

/// Passes the changes to a tree on to its cached permissions and its observer.
package final class TreeEvents: Sendable {
  private struct Reference {
    weak var observer: (any TreeObserver)?
  }

  private let visibility: DiskVisibility
  private let reference = Mutex(Reference())

  package init(visibility: DiskVisibility) { self.visibility = visibility }

  /// The observer, which is not retained.
  package var observer: (any TreeObserver)? {
    get { reference.withLock { $0.observer } }
    set { reference.withLock { $0.observer = newValue } }
  }

  package func permissionsChanged(
    of status: FileStatus?, at path: @autoclosure () -> [UInt8]? = nil
  ) {
    visibility.invalidate()
    observer?.permissionsChanged(of: status.map(ObjectStatus.init), at: path())
  }
}

extension ObjectStatus {
  package init(_ status: FileStatus) {
    self.init(
      inode: status.ino, type: status.type, linkCount: status.nlink, size: status.size,
      changed: status.changed)
  }
}
