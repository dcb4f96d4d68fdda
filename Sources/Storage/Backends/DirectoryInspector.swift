import Exports
import Filer
import LocalDisk
import NFSv4

/// Reads a directory in order to describe it to peers. May block.
///
/// An empty name stands for the directory itself.
package struct DirectoryInspector {
  private enum Kind {
    case disk(PosixInspector)
    case filer(FilerInspector)
  }

  package let directory: ExportedObject
  private let tree: ExportTree
  private var kind: Kind

  /// - Throws: NFS4ERR_NOTDIR; NFS4ERR_ACCESS if the directory's path is not known; I/O errors.
  package init(_ directory: ExportedObject, in tree: ExportTree) throws(Nfsstat4) {
    self.directory = directory
    self.tree = tree
    kind =
      switch directory.kind {
      case .disk(let directory): .disk(try PosixInspector(directory, in: tree.disk))
      case .filer(let directory): .filer(try FilerInspector(directory))
      }
  }

  /// The directory's path below the export.
  package var path: [UInt8] {
    switch kind {
    case .disk(let inspector): inspector.path
    case .filer(let inspector): inspector.path
    }
  }

  /// The classes of the entries that have been inspected.
  package var classes: [EntryClass] {
    switch kind {
    case .disk(let inspector): inspector.classes
    case .filer(let inspector): inspector.classes
    }
  }

  /// Whether clients may write to the directory's export.
  package var isWritable: Bool { directory.definition?.isWritable == true }

  /// Whether the MDS must hear of reads in order to update access times.
  package var updatesAccessTimes: Bool {
    guard case .disk(let inspector) = kind, !inspector.recordsAccessTimes else {
      return directory.definition?.updatesAccessTimes == true
    }
    return false
  }

  package var fileid: UInt64 {
    switch kind {
    case .disk(let inspector): inspector.fileid
    case .filer(let inspector): inspector.directory.fileid
    }
  }

  /// The file ID of the parent directory; nil for an export's root.
  package var parentFileid: UInt64? {
    switch kind {
    case .disk(let inspector): inspector.parentFileid
    case .filer(let inspector): inspector.parentFileid
    }
  }

  /// Lists the directory from a READDIR cookie on. Calls `body` with each name and its cookie,
  /// until that returns false.
  /// - Throws: I/O errors.
  package func list(after cookie: UInt64, _ body: ([UInt8], UInt64) -> Bool) throws(Nfsstat4) {
    switch kind {
    case .disk(let inspector): try inspector.list(after: cookie, body)
    case .filer(let inspector): try inspector.list(after: cookie, body)
    }
  }

  /// Looks up a name.
  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func object(named name: [UInt8]) throws(Nfsstat4) -> ExportedObject {
    switch kind {
    case .disk(let inspector): ExportedObject(try inspector.object(named: name))
    case .filer(let inspector): ExportedObject(try inspector.object(named: name))
    }
  }

  /// Observes the entry with a name.
  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func observe(_ name: [UInt8]) throws(Nfsstat4) -> EntryObservation {
    switch kind {
    case .disk(let inspector): try inspector.observe(name)
    case .filer(let inspector): try inspector.observe(inspector.object(named: name))
    }
  }

  /// Observes an object that was found in the directory.
  /// - Throws: I/O errors.
  package func observe(_ object: ExportedObject) throws(Nfsstat4) -> EntryObservation {
    switch (kind, object.kind) {
    case (.disk(let inspector), .disk(let object)): try inspector.observe(object)
    case (.filer(let inspector), .filer(let object)): try inspector.observe(object)
    default: throw .NFS4ERR_ACCESS
    }
  }

  /// Returns the attributes of such an object, which are no older than its last observation.
  /// - Throws: I/O errors.
  package func attributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    guard case .filer(let inspector) = kind, case .filer(let entry) = object.kind,
      !entry.isExportRoot
    else { return try tree.attributes(of: object, mask: mask) }
    return try inspector.attributes(of: entry, mask: mask)
  }

  /// Reads what peers need to know about an object. Observe it before and afterwards.
  /// - Returns: nil for a directory of the pseudo file system.
  /// - Throws: NFS4ERR_ACCESS if its permissions cannot be read; I/O errors.
  package mutating func details(of object: ExportedObject) throws(Nfsstat4) -> EntryDetails? {
    switch (kind, object.kind) {
    case (.disk(var inspector), .disk(let object)):
      defer { kind = .disk(inspector) }
      return try inspector.details(of: object)
    case (.filer(var inspector), .filer(let object)):
      defer { kind = .filer(inspector) }
      return try inspector.details(of: object)
    default: return nil
    }
  }

  /// Makes `details` exact about which of these entries are public. At a filer, it otherwise leaves
  /// that to the first read.
  /// - Throws: I/O errors.
  package func confirmPublic(_ objects: [ExportedObject]) throws(Nfsstat4) {
    if case .filer(let inspector) = kind {
      try inspector.confirmPublic(objects.compactMap(\.filer))
    }
  }

  /// Gives the directory a new change attribute, so that clients look its names up again.
  package func advanceChange() {
    switch kind {
    case .disk(let inspector): inspector.advanceChange()
    case .filer: _ = try? tree.shared.endVersion(of: directory)
    }
  }
}
