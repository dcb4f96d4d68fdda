import Exports
import Glibc
import Linux
import NFSv4
import Support
import VFS

/// Filehandles and names. `StorageBackend` describes the methods.
extension PosixTree {
  package func root(of export: any BackendExport) throws(Nfsstat4) -> ExportedObject {
    guard let export = export.disk else { throw .NFS4ERR_STALE }
    return ExportedObject(try resolver.rootObject(of: export))
  }

  package func resolve(_ handle: NfsFh4, in entry: ExportTable.Entry, for caller: Caller?)
    throws(Nfsstat4) -> ExportedObject
  {
    if let object = cache.objects.withLock({ $0.object(handle) }) {
      if object.backing.isRetired {
        // The same pseudo path may be exported again, from another directory.
        _ = try entry.served()
      } else {
        if let caller { try permissions.checkAllowed(object, caller) }
        return ExportedObject(object)
      }
    }
    let filehandle = try registry.decode(handle)
    // A reload may have replaced the entry, and with it the generation that `decode` has checked.
    guard let export = try entry.served().disk,
      export.generation.load(ordering: .relaxed) == filehandle.generation
    else { throw .NFS4ERR_DELAY }
    let mount = try mountTracker.mount(id: filehandle.mountID, export)
    if let caller {
      try permissions.checkAdmitted(caller, by: export.rules(on: mount, for: caller))
    }
    let object = try resolver.resolve(filehandle, handle, export) { () throws(Nfsstat4) in
      guard let caller else { return nil }
      return try permissions.identity(of: caller, on: mount, of: export)
    }
    return ExportedObject(object)
  }

  package func resolveCached(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject?
  {
    guard let object = cache.objects.withLock({ $0.object(handle) }),
      case let file = object.backing,
      // A pinned object may belong to a withdrawn export that has since been replaced.
      file.mount.traits.isLocal, !file.isRetired,
      // Left to the slow path, which would otherwise count the refusal a second time.
      caller.isPrivileged || file.admits(caller)
    else { return nil }
    try permissions.checkAllowed(object, caller)
    return ExportedObject(object)
  }

  package func defersReclaims(in entry: ExportTable.Entry, for caller: Caller) -> Bool { false }

  package func node(of object: ExportedObject) -> PseudoNode? { registry.node(of: own(object)) }

  package func nodes(in directory: ExportedObject, for caller: Caller) -> [PseudoNode]? {
    node(of: directory)?.children.filter { registry.covers($0, in: own(directory), for: caller) }
  }

  package func find(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> LookupResult
  {
    try names.lookup(name, in: own(directory), for: caller)
  }

  package func checkChange(
    of name: [UInt8], in directory: ExportedObject, isNew: Bool, for caller: Caller
  ) throws(Nfsstat4) {
    _ =
      isNew
      ? try mutator.directory(own(directory), forNew: name, caller)
      : try permissions.checkModifiableDirectory(own(directory), [name], caller)
  }

  package func findCached(_ name: [UInt8], in directory: ExportedObject, for caller: Caller)
    throws(Nfsstat4) -> ExportedObject?
  {
    try names.cachedLookup(name, in: own(directory), for: caller).map { ExportedObject($0) }
  }

  package func findParent(of directory: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> ExportedObject
  {
    ExportedObject(try names.parent(of: own(directory), for: caller))
  }

  package func otherHandles(of object: ExportedObject) -> [NfsFh4] {
    registry.otherHandles(of: own(object))
  }

  /// - Throws: NFS4ERR_WRONG_TYPE if the object is not a symbolic link.
  package func readLink(_ link: ExportedObject, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    let object = own(link)
    let file = object.backing
    guard object.type == .NF4LNK else { throw .NFS4ERR_WRONG_TYPE }
    try permissions.checkAllowed(object, caller)
    _ = try host.liveStatus(of: object, file)
    do throws(Errno) {
      return try Linux.linkText(of: file.descriptor)
    } catch {
      throw Nfsstat4(error)
    }
  }

  package func readEntries(
    of directory: ExportedObject, except hidden: [[UInt8]], after cookie: UInt64, mask: Bitmap4,
    for caller: Caller, _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try directoryReader.readDirectory(
      own(directory), except: hidden, after: cookie, mask: mask, for: caller, body)
  }

  package func listingVersion(of object: ExportedObject, for caller: Caller) throws(Nfsstat4)
    -> Int64?
  {
    let directory = own(object)
    let file = directory.backing
    guard directory.type == .NF4DIR, file.mount.traits.isLocal, file.admits(caller),
      registry.node(of: directory)?.children.isEmpty ?? true
    else { return nil }
    let changed = try host.liveStatus(of: directory, file).changed
    // Another change within the same clock tick would have the same ctime.
    return HostClock.realtimeNanoseconds &- changed < ClockTick.fineNanoseconds
      ? nil : changed
  }

  public func wasChanged(anyOf fileids: [UInt64]) -> Bool { changes.inFlight.hasAny(of: fileids) }
}

extension PosixTree: AttributeReading {
  public func attributes(
    of object: PosixObject, mask: Bitmap4
  ) throws(Nfsstat4) -> FileAttributes {
    let isConstant = object.isRemote && mask == Bitmap4(attributes: [FATTR4.FILEID])
    return try attributeReader.attributes(of: object, mask: mask, asLastSeen: isConstant)
  }

  package func lastKnownAttributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try attributeReader.attributes(of: own(object), mask: mask, asLastSeen: true)
  }

  public func attributesAfterWrite(of object: PosixObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    var attributes = try attributeReader.attributes(
      of: object, mask: mask, asLastSeen: object.isRemote)
    if object.isRemote { attributes.change = RemoteChange.transient() }
    return attributes
  }

  public func supportedAttributes(of object: PosixObject) throws(Nfsstat4) -> Bitmap4 {
    object.backing.mount.supportedAttributes
  }

  public func exclusiveCreateAttributes(of object: PosixObject) throws(Nfsstat4) -> Bitmap4 {
    object.backing.mount.exclusiveCreateAttributes
  }

  public func access(
    to object: PosixObject, wanted: UInt32, for caller: Caller
  ) throws(Nfsstat4) -> UInt32 {
    try permissions.access(to: object, wanted: wanted, for: caller)
  }

  public func version(of object: PosixObject) throws(Nfsstat4) -> ContentVersion {
    try changes.version(of: object)
  }
}

/// What the exports' definitions and the files' permissions allow.
extension PosixTree {
  package func isWorldReadable(_ object: ExportedObject, change: UInt64) -> Bool {
    permissions.isWorldReadable(own(object), change: change)
  }

  package func flavors(of object: ExportedObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    let file = own(object).backing
    let isChild = entry?.elementsEqual("..".utf8) == false
    // The directories on the way to a nested export belong to the enclosing one.
    if let node = node(of: object)?.following(entry),
      isChild ? !node.yields(to: file.export, for: caller) : file.isExportRoot
    {
      return node.flavors(for: caller)
    }
    return file.rules(for: caller).definition.flavors(for: caller)
  }

  package func clientOptions(of object: ExportedObject, for caller: Caller) -> ClientOptions? {
    own(object).backing.rules(for: caller).definition.rule(for: caller)
  }

  package func hasWriters(_ export: UInt32) -> Bool { registry.hasWriters(export) }

  /// Returns a caller's ACCESS bits for an object, with its permission class.
  /// - Parameter directory: the one that lists the object, or the object itself if it is one.
  /// - Returns: also whether the caller may read the object and search all directories above it.
  /// - Throws: the errors of ACCESS; NFS4ERR_DELAY if the permissions have changed meanwhile.
  public func rights(
    to object: PosixObject, in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool) {
    let above = try PosixInspector(directory, in: self).path
    let file = object.backing
    guard object.exportID == directory.exportID else { throw .NFS4ERR_ACCESS }
    try permissions.checkAdmitted(caller, by: file.rules(for: caller))
    let status = try host.liveStatus(of: object, file)
    let wanted = Access4(rawValue: .max).applicable(to: object.type)
    let access = Access4(rawValue: try access(to: object, wanted: wanted.rawValue, for: caller))
    let (value, isReachable) = try visibility.classify(
      file, status,
      at: object.handle == directory.handle ? above : DiskVisibility.path(ofEntryIn: above),
      for: permissions.identity(of: caller, on: file))
    guard try host.status(of: file.descriptor).changed == status.changed else {
      throw .NFS4ERR_DELAY
    }
    return (value, access, isReachable && Visibility.allowsReading(access, of: object.type))
  }
}
