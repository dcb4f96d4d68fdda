import NFSv4

/// Reads a directory in order to describe it to peers. May block.
///
/// An empty name stands for the directory itself.
package struct DirectoryInspector {
  package let directory: ExportedObject
  private let tree: ExportTree
  private var base: any BackendInspector

  /// - Throws: NFS4ERR_NOTDIR; NFS4ERR_ACCESS if the directory's path is not known; I/O errors.
  package init(_ directory: ExportedObject, in tree: ExportTree) throws(Nfsstat4) {
    self.directory = directory
    self.tree = tree
    guard let backend = tree.backends.storage(of: directory) else { throw .NFS4ERR_NOTDIR }
    base = try backend.sharing.inspector(of: directory)
  }

  /// The directory's path below the export.
  package var path: [UInt8] { base.path }

  /// The classes of the entries that have been inspected.
  package var classes: [EntryClass] { base.classes }

  /// Whether clients may write to the directory's export.
  package var isWritable: Bool { directory.definition?.isWritable == true }

  /// Whether the MDS must hear of reads in order to update access times.
  package var updatesAccessTimes: Bool {
    base.recordsAccessTimes && directory.definition?.updatesAccessTimes == true
  }

  package var fileid: UInt64 { base.fileid }

  /// The file ID of the parent directory; nil for an export's root.
  package var parentFileid: UInt64? { base.parentFileid }

  /// Lists the directory from a READDIR cookie on. Calls `body` with each name and its cookie,
  /// until that returns false.
  /// - Throws: I/O errors.
  package func list(after cookie: UInt64, _ body: ([UInt8], UInt64) -> Bool) throws(Nfsstat4) {
    try base.list(after: cookie, body)
  }

  /// Looks up a name.
  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func object(named name: [UInt8]) throws(Nfsstat4) -> ExportedObject {
    ExportedObject(try base.object(named: name))
  }

  /// Observes the entry with a name.
  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func observe(_ name: [UInt8]) throws(Nfsstat4) -> EntryObservation {
    try base.observe(name)
  }

  /// Observes an object that was found in the directory.
  /// - Throws: I/O errors.
  package func observe(_ object: ExportedObject) throws(Nfsstat4) -> EntryObservation {
    try base.observe(any: object)
  }

  /// Returns the attributes of such an object, which are no older than its last observation.
  /// - Throws: I/O errors.
  package func attributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    if let listed = try base.listedAttributes(ofAny: object, mask: mask) { return listed }
    return try tree.attributes(of: object, mask: mask)
  }

  /// Reads what peers need to know about an object. Observe it before and afterwards.
  /// - Returns: nil for a directory of the pseudo file system.
  /// - Throws: NFS4ERR_ACCESS if its permissions cannot be read; I/O errors.
  package mutating func details(of object: ExportedObject) throws(Nfsstat4) -> EntryDetails? {
    try base.details(ofAny: object)
  }

  /// Makes `details` exact about which of these entries are public. At a filer, it otherwise leaves
  /// that to the first read.
  /// - Throws: I/O errors.
  package func confirmPublic(_ objects: [ExportedObject]) throws(Nfsstat4) {
    try base.confirmPublic(any: objects)
  }

  /// Gives the directory a new change attribute, so that clients look its names up again.
  package func advanceChange() {
    base.advanceChange()
  }
}
