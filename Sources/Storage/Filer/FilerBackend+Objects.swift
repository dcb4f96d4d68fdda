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
