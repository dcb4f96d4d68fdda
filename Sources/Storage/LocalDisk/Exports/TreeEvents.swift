import Exports
import Linux
import NFSv4

/// Passes the changes to a tree on to its cached permissions and its observer.
package final class TreeEvents: Sendable {
  private let visibility: DiskVisibility
  private let catalog: ExportCatalog

  package init(visibility: DiskVisibility, catalog: ExportCatalog) {
    self.visibility = visibility
    self.catalog = catalog
  }

  package var observer: (any TreeObserver)? { catalog.observer }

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
