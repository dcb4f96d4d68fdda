import Crypto
import Linux
import NFSv4
import Support
import VFS

/// A directory of the pseudo file system, or the empty one that replaces an unexported mount.
package final class PseudoObject: BackendObject {
  package let handle: NfsFh4
  let node: PseudoNode

  fileprivate init(_ node: PseudoNode, handle: NfsFh4) {
    self.node = node
    self.handle = handle
  }

  package var storage: StorageKind { .pseudo }
  package var type: NfsFtype4 { .NF4DIR }
  package var exportID: UInt32 { 0 }
  package var definition: ExportDefinition? { nil }
  package var inodeNumber: UInt64? { nil }
  package var isRemote: Bool { false }
  package var belongsToNestedExport: Bool { false }
  package var filerTraffic: FilerTraffic? { nil }
  package var isYoung: Bool { false }
  package var isExportRoot: Bool { false }
  package var watchableDescriptor: Descriptor? { nil }
}

/// The read-only file system that joins the exports (RFC 8881 §7.3). It has only directories, and
/// its fsid is (0, 0). It keeps no state of its own, and never blocks.
package final class PseudoBackend: Backend {
  package typealias Object = PseudoObject
  package typealias OpenFile = Never

  private let catalog: ExportCatalog
  private let hmac: HMAC<SHA256>
  private var admission: Admission { Admission(problems: catalog.problems) }

  package init(_ catalog: ExportCatalog) {
    self.catalog = catalog
    hmac = HMAC(key: catalog.key.secret)
  }

  package var storage: StorageKind { .pseudo }

  // MARK: Objects

  package func object(at node: PseudoNode) -> PseudoObject {
    let filehandle = Filehandle(exportID: 0, mountID: 0, body: .pseudo(fileid: node.handleID))
    return PseudoObject(node, handle: filehandle.encoded(with: hmac))
  }

  /// Resolves a filehandle that names no configured export.
  /// - Parameter caller: nil skips the access check.
  func resolve(_ handle: NfsFh4, for caller: Caller?) throws(Nfsstat4) -> ExportedObject {
    guard case .pseudo(let fileid) = try Filehandle(handle, hmac: hmac, generation: 0).body,
      let node = catalog.table.node(fileid: fileid)
    else { throw .NFS4ERR_STALE }
    if let caller { try checkAllowed(node, caller) }
    return ExportedObject(object(at: node))
  }

  /// - Throws: NFS4ERR_ACCESS if the caller may not see the directory.
  private func checkAllowed(_ node: PseudoNode, _ caller: Caller) throws(Nfsstat4) {
    try node.checkLookups(.pending, for: caller)
    if node.isVisible(to: caller) { return }
    try admission.checkPort(of: caller, for: node.exports)
    guard node.isRoot else { throw .NFS4ERR_ACCESS }
  }

  /// Returns the error for a call that no pseudo directory supports: `status`, unless the caller
  /// may not see the directory.
  func refusal(_ status: Nfsstat4, of object: ExportedObject, for caller: Caller) -> Nfsstat4 {
    do throws(Nfsstat4) {
      try checkAllowed(own(object).node, caller)
      return status
    } catch {
      return error
    }
  }

  /// Returns the error for the creation of a name.
  /// - Parameter existing: replaces NFS4ERR_ROFS if the name exists, as in Linux.
  func refusal(
    toCreate name: [UInt8], in directory: ExportedObject, for caller: Caller,
    existing: Nfsstat4 = .NFS4ERR_EXIST
  ) -> Nfsstat4 {
    do throws(Nfsstat4) {
      try NFS4.checkName(name)
      try checkAllowed(own(directory).node, caller)
      _ = try find(name, in: directory, for: caller)
      return existing
    } catch {
      return error == .NFS4ERR_NOENT ? .NFS4ERR_ROFS : error
    }
  }

  package func checkChange(
    of name: [UInt8], in directory: ExportedObject, isNew: Bool, for caller: Caller
  ) throws(Nfsstat4) {
    if isNew { throw refusal(toCreate: name, in: directory, for: caller) }
    try NFS4.checkName(name)
    throw refusal(.NFS4ERR_ROFS, of: directory, for: caller)
  }

  // MARK: Names

  /// Returns what a caller finds when it looks up a pseudo directory or an export by its name.
  /// - Throws: the errors of LOOKUP.
  package func enter(_ child: PseudoNode, for caller: Caller) throws(Nfsstat4) -> LookupResult {
    try child.checkLookups(.pending, for: caller)
    try child.checkLookups(.failed, for: caller, else: .NFS4ERR_ACCESS)
    guard child.isVisible(to: caller) else {
      try admission.checkPort(of: caller, for: child.exports)
      try admission.checkTransport(of: caller, for: child.exports, else: .NFS4ERR_WRONGSEC)
      throw .NFS4ERR_NOENT
    }
    return try occupant(of: child, for: caller)
  }

  /// Returns what a caller sees at a pseudo directory: the export's root if the caller may use the
  /// export, otherwise the pseudo directory itself.
  /// - Parameter caller: nil for the server itself.
  /// - Throws: NFS4ERR_WRONGSEC if the export would admit the caller with another flavor;
  ///   NFS4ERR_DELAY if it is of a disk and has not started.
  package func occupant(of node: PseudoNode, for caller: Caller?) throws(Nfsstat4) -> LookupResult {
    if let caller, let export = node.definition, !node.isRoot, !export.admits(caller) {
      if export.admits(caller.withAnyFlavor) { throw .NFS4ERR_WRONGSEC }
    } else if let entry = node.entry, !entry.isHidden {
      if let export = entry.export { return .root(of: export) }
      guard let waiting = entry.waiting, entry.storage.isExternal else { throw .NFS4ERR_DELAY }
      return .waiting(waiting)
    }
    return .object(ExportedObject(object(at: node)))
  }

  private func node(named name: [UInt8], in directory: ExportedObject) throws(Nfsstat4)
    -> PseudoNode
  {
    try NFS4.checkName(name)
    guard let child = own(directory).node.child(name) else { throw .NFS4ERR_NOENT }
    return child
  }

  package func find(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> LookupResult
  {
    try enter(node(named: name, in: directory), for: caller)
  }

  package func child(_ name: [UInt8], of directory: ExportedObject) throws(Nfsstat4) -> LookupResult
  {
    try occupant(of: node(named: name, in: directory), for: nil)
  }

  package func childNames(of directory: ExportedObject) -> [[UInt8]] {
    own(directory).node.children.map(\.directory.name)
  }

  package func node(of object: ExportedObject) -> PseudoNode? { own(object).node }

  package func nodes(in directory: ExportedObject, for caller: Caller) -> [PseudoNode]? {
    own(directory).node.children
  }

  package func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    own(object).node.following(entry)?.flavors(for: caller) ?? [.sys]
  }

  // MARK: Attributes

  package func attributes(of object: PseudoObject, mask: Bitmap4) -> FileAttributes {
    let node = object.node
    let directory = node.directory
    let birth = catalog.key.birth
    var attributes = FileAttributes.constant
    attributes.type = .NF4DIR
    attributes.change = directory.change
    attributes.changeAttrType = .NFS4_CHANGE_TYPE_IS_UNDEFINED
    attributes.size = 4096
    attributes.fsid = Fsid4(major: 0, minor: 0)
    attributes.fileid = directory.fileid
    attributes.mountedOnFileid = directory.fileid
    attributes.mode = 0o555
    attributes.numlinks = UInt32(clamping: 2 + directory.children.count)
    attributes.owner = .id(0)
    attributes.ownerGroup = .id(0)
    attributes.rawdev = Specdata4(specdata1: 0, specdata2: 0)
    attributes.spaceUsed = 0
    attributes.timeAccess = birth
    attributes.timeCreate = birth
    attributes.timeMetadata = birth
    attributes.timeModify = birth
    attributes.filesAvail = 0
    attributes.filesFree = 0
    attributes.filesTotal = UInt64(node.table.pseudo.directories.count)
    attributes.spaceAvail = 0
    attributes.spaceFree = 0
    attributes.spaceTotal = 0
    attributes.maxname = UInt32(NFS4.nameLimitBytes)
    attributes.maxlink = 255
    attributes.filehandle = object.handle
    return attributes
  }

  package func lastKnownAttributes(of object: ExportedObject, mask: Bitmap4) -> FileAttributes {
    attributes(of: own(object), mask: mask)
  }

  package func supportedAttributes(of object: PseudoObject) -> Bitmap4 { FileAttributes.provided }

  package func exclusiveCreateAttributes(of object: PseudoObject) -> Bitmap4 { Bitmap4() }

  package func access(to object: PseudoObject, wanted: UInt32, for caller: Caller) throws(Nfsstat4)
    -> UInt32
  {
    try checkAllowed(object.node, caller)
    return wanted & Access4([.READ, .LOOKUP]).rawValue
  }

  package func version(of object: PseudoObject) -> ContentVersion {
    ContentVersion(change: object.node.directory.change, size: 0, isSettled: true)
  }
}
