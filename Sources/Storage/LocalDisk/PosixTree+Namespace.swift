import Exports
import Glibc
import Linux
import NFSv4
import Support
import VFS

extension PosixTree: NamespaceReading {
  public func root() throws(Nfsstat4) -> PosixObject {
    try resolver.root()
  }

  public func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> PosixObject {
    try object(handle, allowedTo: caller)
  }

  public func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> PosixObject {
    try object(handle, allowedTo: nil)
  }

  /// - Parameter caller: nil skips the export's access check.
  private func object(
    _ handle: NfsFh4, allowedTo caller: Caller?
  ) throws(Nfsstat4) -> PosixObject {
    if let object = cache.objects.withLock({ $0.object(handle) }) {
      if case .file(let file) = object.backing, file.isRetired {
        // The same pseudo path may be exported again, from another directory.
        _ = try registry.servedExport(id: file.export.id)
      } else {
        if let caller { try permissions.checkAllowed(object, caller) }
        return object
      }
    }
    let filehandle = try registry.decode(handle)
    if case .pseudo(let fileid) = filehandle.body {
      guard let node = registry.table.node(fileid: fileid) else { throw .NFS4ERR_STALE }
      let object = resolver.pseudoObject(node)
      if let caller { try permissions.checkAllowed(object, caller) }
      return object
    }
    let export = try registry.servedExport(id: filehandle.exportID)
    let mount = try mountTracker.mount(id: filehandle.mountID, export)
    if let caller {
      try permissions.checkAdmitted(caller, by: export.rules(on: mount, for: caller))
    }
    return try resolver.resolve(filehandle, handle, export) { () throws(Nfsstat4) in
      guard let caller else { return nil }
      return try permissions.identity(of: caller, on: mount, of: export)
    }
  }

  public func cachedObject(
    _ handle: NfsFh4, for caller: Caller
  ) throws(Nfsstat4) -> PosixObject? {
    guard let object = cache.objects.withLock({ $0.object(handle) }),
      case .file(let file) = object.backing,
      // A pinned object may belong to a withdrawn export that has since been replaced.
      file.mount.traits.isLocal, !file.isRetired,
      // Left to the slow path, which would otherwise count the refusal a second time.
      caller.isPrivileged || file.admits(caller)
    else { return nil }
    try permissions.checkAllowed(object, caller)
    return object
  }

  public func exportID(of handle: NfsFh4) -> UInt32 {
    guard let id = Filehandle.exportID(claimedBy: handle), registry.export(id: id) != nil
    else {
      return 0
    }
    return id
  }

  public func lookup(
    _ name: [UInt8], in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> PosixObject {
    try names.lookup(name, in: directory, for: caller)
  }

  public func cachedLookup(
    _ name: [UInt8], in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> PosixObject? {
    try names.cachedLookup(name, in: directory, for: caller)
  }

  public func parent(
    of directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> PosixObject {
    try names.parent(of: directory, for: caller)
  }

  public func otherHandles(of object: PosixObject) -> [NfsFh4] {
    registry.otherHandles(of: object)
  }

  /// - Throws: NFS4ERR_WRONG_TYPE if the object is not a symbolic link.
  public func readLink(
    _ object: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> [UInt8] {
    guard object.type == .NF4LNK, case .file(let file) = object.backing else {
      throw .NFS4ERR_WRONG_TYPE
    }
    try permissions.checkAllowed(object, caller)
    _ = try host.liveStatus(of: object, file)
    do throws(Errno) {
      return try Linux.linkText(of: file.descriptor)
    } catch {
      throw Nfsstat4(error)
    }
  }

  public func readDirectory(
    _ directory: PosixObject, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    try directoryReader.readDirectory(directory, after: cookie, mask: mask, for: caller, body)
  }

  public func listingVersion(
    of directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> Int64? {
    guard directory.type == .NF4DIR, case .file(let file) = directory.backing,
      file.mount.traits.isLocal,
      file.admits(caller), registry.node(of: directory)?.children.isEmpty ?? true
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

  public func attributesAfterWrite(of object: PosixObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    var attributes = try attributeReader.attributes(
      of: object, mask: mask, asLastSeen: object.isRemote)
    if object.isRemote { attributes.change = RemoteChange.transient() }
    return attributes
  }

  public func supportedAttributes(of object: PosixObject) throws(Nfsstat4) -> Bitmap4 {
    guard case .file(let file) = object.backing else { return FileAttributes.provided }
    return file.mount.supportedAttributes
  }

  public func exclusiveCreateAttributes(of object: PosixObject) throws(Nfsstat4) -> Bitmap4 {
    guard case .file(let file) = object.backing else { return Bitmap4() }
    return file.mount.exclusiveCreateAttributes
  }

  public func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4) {
    try accounts.nameOwners(in: &attributes)
  }

  public func resolveOwners(in attributes: inout FileAttributes, for caller: Caller)
    throws(Nfsstat4)
  {
    try accounts.resolveOwners(in: &attributes, for: caller)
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
extension PosixTree: ExportPolicy {
  public func isWorldReadable(_ object: PosixObject, change: UInt64) -> Bool {
    permissions.isWorldReadable(object, change: change)
  }

  public func flavors(of object: PosixObject, entry: [UInt8]?, for caller: Caller)
    -> [SecurityFlavor]
  {
    var node = registry.node(of: object)
    if let entry { node = entry.elementsEqual("..".utf8) ? node?.parent : node?.child(entry) }
    if case .file(let file) = object.backing {
      // The directories on the way to a nested export belong to the enclosing one.
      let isChild = entry?.elementsEqual("..".utf8) == false
      if isChild ? node?.yields(to: file.export, for: caller) == true : !file.isExportRoot {
        node = nil
      }
    }
    if let node { return node.flavors(for: caller) }
    guard case .file(let file) = object.backing else { return [.sys] }
    return file.rules(for: caller).definition.flavors(for: caller)
  }

  public func clientOptions(of object: PosixObject, for caller: Caller) -> ClientOptions? {
    guard case .file(let file) = object.backing else { return nil }
    return file.rules(for: caller).definition.rule(for: caller)
  }

  public func isLookingUp(_ address: HostAddress) -> Bool {
    registry.definitions.contains { $0.match?(address) == .pending }
  }

  public func hasExports(for address: HostAddress) -> Bool {
    registry.definitions.contains { $0.isClientAllowed(address) }
  }

  /// Returns a caller's ACCESS bits for an object, with its permission class.
  /// - Parameter directory: the one that lists the object, or the object itself if it is one.
  /// - Returns: also whether the caller may read the object and search all directories above it.
  /// - Throws: the errors of ACCESS; NFS4ERR_DELAY if the permissions have changed meanwhile.
  public func rights(
    to object: PosixObject, in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool) {
    let above = try PosixInspector(directory, in: self).path
    guard case .file(let file) = object.backing, object.exportID == directory.exportID else {
      throw .NFS4ERR_ACCESS
    }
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

  /// Returns the exports that admit an address, except those that an enclosing one hides from it.
  public func exports(for address: HostAddress) -> [ExportDefinition] {
    let admitting = registry.definitions.filter { $0.isClientAllowed(address) }
    let paths = Set(admitting.map { $0.pseudo.split(separator: "/")[...] })
    return admitting.filter { export in
      let names = export.pseudo.split(separator: "/")
      return export.nesting != .outerFirst || export.filer != nil
        || registry.export(id: export.exportID)?.isMountPoint == true
        || !names.indices.contains { paths.contains(names[..<$0]) }
    }
  }

  /// Whether nested exports lie in a directory or include it, so that it depends on the caller.
  public func containsExports(_ directory: PosixObject) -> Bool {
    directory.belongsToNestedExport || registry.node(of: directory)?.children.isEmpty == false
  }

  public func metadataExports(forPeerAt address: HostAddress) -> [UInt32] {
    registry.exportIDs {
      $0.servesMetadata && $0.isClientAllowed(address) && $0.isPeerAllowed?(address) != false
    }
  }

  public func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32)
    -> Bool
  {
    registry.keepsRights(of: client, through: peer, in: export)
  }

  public func hasWriters(_ export: UInt32) -> Bool { registry.hasWriters(export) }

  public func referralPaths(
    of object: PosixObject, foundIn directory: PosixObject, for caller: Caller
  ) -> ReferralPaths? {
    registry.referralPaths(of: object, foundIn: directory, for: caller)
  }
}
