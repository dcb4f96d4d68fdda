import Exports
import NFSv4

/// The mount points of the exports that another back end serves.
extension PosixTree {
  /// Returns the export whose mount point an object is. Never blocks.
  package func foreignExport(at object: PosixObject) -> ExportDefinition? {
    guard case .pseudo(let node) = object.backing, node.entry?.isForeign == true else { return nil }
    return node.definition
  }

  /// Returns the mount points in a directory by their names. Never blocks.
  package func mountPoints(in directory: PosixObject) -> [[UInt8]: PosixObject] {
    let children = registry.node(of: directory)?.children.filter { $0.entry?.isForeign == true }
    return Dictionary(
      uniqueKeysWithValues: (children ?? []).map { ($0.directory.name, resolver.pseudoObject($0)) })
  }

  /// Returns an export's directory in the pseudo file system. Never blocks.
  /// - Throws: NFS4ERR_STALE if the export is not configured.
  package func mountPoint(ofExport id: UInt32) throws(Nfsstat4) -> PosixObject {
    guard let node = registry.table.node(id: id) else { throw .NFS4ERR_STALE }
    return resolver.pseudoObject(node)
  }
}
