import NFSv4
import Support
import VFS

/// Joins the back ends at their mount points in the pseudo file system. A lookup crosses a mount
/// point as the kernel's does.
struct Namespace: Sendable {
  let backends: BackendTable

  /// Returns the root of the export that is mounted on an object, or else the object itself.
  /// - Parameter caller: nil for the server itself.
  func entering(_ object: ExportedObject, for caller: Caller?) throws(Nfsstat4) -> ExportedObject {
    guard let definition = backends.root.mountedExport(at: object),
      caller.map(definition.admits) != false
    else { return object }
    do throws(Nfsstat4) {
      let id = definition.exportID
      guard let backend = backends.mounted(ofExport: id) else { throw .NFS4ERR_DELAY }
      return try backend.root(ofExport: id)
    } catch {
      throw error == .NFS4ERR_STALE ? .NFS4ERR_NOENT : error
    }
  }

  /// Returns what stands for an object in the root back end; nil below a mounted export's root.
  private func place(of object: ExportedObject) -> ExportedObject? {
    if backends.root.owns(object) { return object }
    return object.base.isMountedRoot
      ? try? backends.root.mountPoint(ofExport: object.exportID) : nil
  }

  func root() throws(Nfsstat4) -> ExportedObject {
    try entering(backends.root.root(), for: nil)
  }

  func lookup(_ name: [UInt8], in directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    try entering(
      backends.backend(of: directory).lookup(name, in: directory, for: caller), for: caller)
  }

  func parent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4) -> ExportedObject {
    guard directory.base.isMountedRoot else {
      return try backends.backend(of: directory).parent(of: directory, for: caller)
    }
    let point = try backends.root.mountPoint(ofExport: directory.exportID)
    return try backends.root.parent(of: point, for: caller)
  }

  func readDirectory(
    _ directory: ExportedObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    let points = backends.root.mountPoints(in: directory)
    let backend = backends.backend(of: directory)
    return try backend.readDirectory(directory, after: cookie, mask: mask, for: caller) { entry in
      guard !points.isEmpty, let point = points[entry.name] else { return body(entry) }
      var entry = entry
      do throws(Nfsstat4) {
        // A filer that is down must not keep clients from the other exports.
        entry.attributes = try attributes(
          of: entering(point, for: caller), mask: mask, mayBeOld: true)
      } catch {
        if error == .NFS4ERR_NOENT { return true }
        entry.attributes = .refused(error)
      }
      return body(entry)
    }
  }

  /// - Parameter mayBeOld: whether a mounted back end may answer with any attributes that it has.
  func attributes(of object: ExportedObject, mask: Bitmap4, mayBeOld: Bool = false) throws(Nfsstat4)
    -> FileAttributes
  {
    guard let backend = backends.mounted(of: object) else {
      return try backends.root.attributes(of: object, mask: mask)
    }
    var attributes =
      try mayBeOld
      ? backend.lastKnownAttributes(of: object, mask: mask)
      : backend.attributes(of: object, mask: mask)
    if object.base.isMountedRoot, object.definition?.pseudo != "/" {
      let point = try backends.root.mountPoint(ofExport: object.exportID)
      attributes.mountedOnFileid = try backends.root.attributes(of: point, mask: mask).fileid
    }
    return attributes
  }

  func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor] {
    let isBelow = !backends.root.owns(object) && entry?.elementsEqual("..".utf8) == false
    guard !isBelow, let place = place(of: object) else {
      return object.definition?.flavors(for: caller) ?? []
    }
    return backends.root.flavors(of: place, entry: entry, for: caller)
  }

  func referralPaths(
    of object: ExportedObject, foundIn directory: ExportedObject, for caller: Caller
  ) -> ReferralPaths? {
    guard backends.root.owns(directory), let place = place(of: object) else { return nil }
    return backends.root.referralPaths(of: place, foundIn: directory, for: caller)
  }
}
