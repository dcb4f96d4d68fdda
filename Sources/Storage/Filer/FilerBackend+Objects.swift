import Exports
import Linux
import NFSv4

extension ExportedObject {
  /// Nil for an object of another back end.
  var filer: FilerObject? { base as AnyObject as? FilerObject }
}

extension BackendExport {
  /// Nil for an export of another back end.
  var filer: FilerExport? { self as AnyObject as? FilerExport }
}

extension FilerExport: BackendExport {
  package var storage: StorageKind { .filer }
  package var filerTraffic: FilerTraffic? { traffic }
  package var isMountPoint: Bool { true }
  package var lineage: [ExportTable.Place] { [] }

  /// Whether it is connected as a definition says.
  package func serves(_ other: ExportDefinition) -> Bool {
    other.exportID == id && other.filer == address
  }
}

extension FilerObject: BackendObject {
  package var storage: StorageKind { .filer }
  package var definition: ExportDefinition? { export.definition }
  package var inodeNumber: UInt64? { fileid }
  package var isRemote: Bool { true }
  package var belongsToNestedExport: Bool { false }
  package var filerTraffic: FilerTraffic? { export.traffic }
  package var isYoung: Bool { writeBackTime != nil }
  package var watchableDescriptor: Descriptor? { nil }
}

extension FilerFile: BackendFile {
  package var storage: StorageKind { .filer }

  package func hasOverdueLocks(after silence: Duration) -> Bool {
    export.locker.isOverdue(self, after: silence)
  }

  package func reportLostLock(because detail: String) -> Bool {
    export.locker.reportLoss(on: object, because: detail)
    return true
  }
}
