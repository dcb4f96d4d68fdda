import Exports
import Linux
import NFSv4

extension ExportedObject {
  /// Nil for an object of another back end.
  var filer: FilerObject? { base as AnyObject as? FilerObject }
}

extension ExportedFile {
  /// Nil for a file of another back end.
  var filer: FilerFile? { base as AnyObject as? FilerFile }
}

extension FilerObject: BackendObject {
  package var definition: ExportDefinition? { export.definition }
  package var inodeNumber: UInt64? { fileid }
  package var isRemote: Bool { true }
  package var belongsToNestedExport: Bool { false }
  package var filerTraffic: FilerTraffic? { export.traffic }
  package var isYoung: Bool { writeBackTime != nil }
  package var isMountedRoot: Bool { isExportRoot }
  package var watchableDescriptor: Descriptor? { nil }
}

extension FilerFile: BackendFile {
  package func hasOverdueLocks(after silence: Duration) -> Bool {
    export.locker.isOverdue(self, after: silence)
  }

  package func reportLostLock(because detail: String) -> Bool {
    export.locker.reportLoss(on: object, because: detail)
    return true
  }
}

extension FilerInspector: BackendInspector {
  package var fileid: UInt64 { directory.fileid }
  package var recordsAccessTimes: Bool { true }

  package func entry(named name: [UInt8]) throws(Nfsstat4) -> ExportedObject {
    ExportedObject(try object(named: name))
  }

  package func observe(_ name: [UInt8]) throws(Nfsstat4) -> EntryObservation {
    try observe(object(named: name))
  }

  package func observe(entry: ExportedObject) throws(Nfsstat4) -> EntryObservation {
    guard let object = entry.filer else { throw .NFS4ERR_ACCESS }
    return try observe(object)
  }

  package func listedAttributes(of entry: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes?
  {
    guard let object = entry.filer, !object.isExportRoot else { return nil }
    return try attributes(of: object, mask: mask)
  }

  package mutating func details(ofEntry entry: ExportedObject) throws(Nfsstat4) -> EntryDetails? {
    guard let object = entry.filer else { return nil }
    return try details(of: object)
  }

  package func confirmPublic(entries: [ExportedObject]) throws(Nfsstat4) {
    try confirmPublic(entries.compactMap(\.filer))
  }

  package func advanceChange() { _ = try? directory.export.attributes.endVersion(of: directory) }
}
