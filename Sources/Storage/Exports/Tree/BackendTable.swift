import NFSv4

/// Finds the back end of an object, a file or an export. Never blocks.
///
/// It is a class, because every request uses it and one reference is cheaper to count than three.
final class BackendTable: Sendable {
  let root: any RootBackend
  let mounted: [any MountedBackend]
  /// All back ends, with the root first.
  let all: [any Backend]

  init(root: any RootBackend, mounted: [any MountedBackend]) {
    self.root = root
    self.mounted = mounted
    all = [root] + mounted.map { $0 as any Backend }
  }

  func backend(of object: ExportedObject) -> any Backend { mounted(of: object) ?? root }

  func backend(of file: ExportedFile) -> any Backend { mounted(of: file) ?? root }

  /// Returns the back end of the export that a filehandle names, without verifying the handle.
  func backend(of handle: NfsFh4) -> any Backend {
    backend(ofExport: Filehandle.exportID(claimedBy: handle) ?? 0)
  }

  /// The root back end answers for an unknown export.
  func backend(ofExport id: UInt32) -> any Backend { mounted(ofExport: id) ?? root }

  /// Returns nil for an object of the root back end.
  func mounted(of object: ExportedObject) -> (any MountedBackend)? {
    root.owns(object) ? nil : mounted.first { $0.owns(object) }
  }

  /// Returns nil for a file of the root back end.
  func mounted(of file: ExportedFile) -> (any MountedBackend)? {
    root.owns(file) ? nil : mounted.first { $0.owns(file) }
  }

  /// Returns nil for an export of the root back end, and for an unknown one.
  func mounted(ofExport id: UInt32) -> (any MountedBackend)? {
    mounted.first { $0.hasExport(id: id) }
  }
}
