import NFSSessions
import NFSState
import NFSv4
import ONCRPC
import Support
import VFS

/// Checks what a stateid and a caller's credentials permit.
///
/// The file system checks every change again. The `check…` methods run before anything is recalled,
/// so that a caller without permission cannot keep a file out of the caches by retrying a change.
final class PermissionChecker<FileSystem: VirtualFileSystem>: StateAccess {
  let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let admission: ReclaimAdmission<FileSystem>
  private let courtesy: CourtesyClients<FileSystem>
  private let capabilities: FileSystemCapabilities<FileSystem.Object, FileSystem.OpenFile>

  init(
    serverState: ServerState<FileSystem>, admission: ReclaimAdmission<FileSystem>,
    courtesy: CourtesyClients<FileSystem>
  ) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.admission = admission
    self.courtesy = courtesy
    self.capabilities = serverState.capabilities
  }

  /// Returns the open file through which a stateid lets this caller read or write.
  ///
  /// The caller's current permissions decide, as with the kernel's server. An open authorizes
  /// neither another user on the same client, nor its own user after a change of the export.
  /// - Returns: the file; whether the stateid is a special one, with no client state behind it; and
  ///   whether the file was opened for this request only.
  func fileForIO(
    _ object: FileSystem.Object, _ stateid: Stateid4, _ access: FileAccess, _ context: Context
  ) throws(Nfsstat4) -> (file: FileSystem.OpenFile, isSpecial: Bool, isBrief: Bool) {
    let file = object.handle
    let use = try checkStateid(of: object, stateid, access.rawValue, context)
    // The file may have been opened before a reload, or from another address of the same client.
    if access == .write, capabilities.writing.isReadOnly(object, for: context.caller) {
      throw .NFS4ERR_ROFS
    }
    var isSpecial = false
    switch use {
    case .open(let openFile, let opener):
      if try isOpener(opener, of: openFile, object, access, context) {
        return (try lockedFile(for: openFile, of: file, stateid, context), false, false)
      }
      // The writer's identity affects set-user-ID bits and reserved space, so reopen the file as
      // the caller.
      if access == .read, try mayRead(object, context) { return (openFile, false, false) }
    case .readDelegation(let openFile, let opener):
      // A delegation outlasts the replacement of its file system until the client returns it.
      guard !fileSystem.isReplaced(openFile) else { break }
      if try isOpener(opener, of: openFile, object, access, context) {
        return (openFile, false, false)
      }
      if try mayRead(object, context) { return (openFile, false, false) }
    case .delegation: break
    case .special:
      isSpecial = true
      if access == .read { try admission.admitUnopenedRead() }
    }
    guard context.mayBlock else { throw .wouldBlock }
    let opened: FileSystem.OpenFile
    do throws(Nfsstat4) {
      opened = try fileSystem.open(object, access: access, ownerOverride: true, for: context.caller)
    } catch {
      // I/O operations may not return these errors (RFC 8881 §15.2). They occur for an immutable
      // file and for a running program.
      throw [.NFS4ERR_PERM, .NFS4ERR_SHARE_DENIED].contains(error) ? .NFS4ERR_ACCESS : error
    }
    return (opened, isSpecial, true)
  }

  /// Whether the caller has opened a file, and may still use it.
  func isOpener(
    _ opener: RPCPrincipal?, of file: FileSystem.OpenFile, _ object: FileSystem.Object,
    _ access: FileAccess, _ context: Context
  ) throws(Nfsstat4) -> Bool {
    guard opener == context.caller.principal else { return false }
    return try fileSystem.mayUse(file, of: object, access, for: context.caller)
  }

  /// Returns the file that holds the locks of a stateid if they can be revoked, or else `open`.
  func lockedFile(
    for open: FileSystem.OpenFile, of file: NfsFh4, _ stateid: Stateid4, _ context: Context
  ) throws(Nfsstat4) -> FileSystem.OpenFile {
    let locking = capabilities.locking
    guard locking.separatesOwners(of: open),
      let lock = withState({ try? $0.locks.find(stateid, clientid: context.clientid, file: file) })
    else { return open }
    guard context.mayBlock else { throw .wouldBlock }
    guard let holder = serverState.rangeLocks.locks(of: lock.holder, on: file) else { return open }
    guard let locked = locking.lockedFile(of: holder, for: open) else { throw .NFS4ERR_IO }
    return locked
  }

  /// Returns the state through which a client may use a file. A special stateid is checked against
  /// the share reservations on all of the file's filehandles.
  func checkStateid(
    of object: FileSystem.Object, _ stateid: Stateid4, _ access: UInt32, _ context: Context
  ) throws(Nfsstat4) -> FileUse<FileSystem.OpenFile> {
    func use(_ file: NfsFh4) throws(Nfsstat4) -> FileUse<FileSystem.OpenFile> {
      let clientid = context.clientid
      return try withState { state throws(Nfsstat4) in
        try state.use(stateid, clientid: clientid, file: file, access: access)
      }
    }
    if stateid == .anonymous || stateid == .readBypass && access != OPEN4.SHARE_ACCESS_READ {
      try courtesy.yieldShares(on: object, access: access, mayBlock: context.mayBlock)
    }
    let found = try use(object.handle)
    // A write by the first client to return would cost the others their locks.
    if access != OPEN4.SHARE_ACCESS_READ,
      capabilities.locking.awaitsReclaims(object.handle), admission.mayReclaimLocks
    {
      throw .NFS4ERR_GRACE
    }
    if case .special = found {
      for other in fileSystem.otherHandles(of: object) { _ = try use(other) }
    }
    return found
  }

  /// Checks that the caller may create or remove a name in a directory.
  /// - Parameter victim: the object that would be unlinked or replaced.
  /// - Throws: NFS4ERR_ROFS, NFS4ERR_ACCESS.
  func checkDirectoryChange(
    in directory: FileSystem.Object, losing victim: FileSystem.Object? = nil, _ context: Context
  ) throws(Nfsstat4) {
    guard !capabilities.writing.isReadOnly(directory, for: context.caller) else {
      throw .NFS4ERR_ROFS
    }
    guard try mayModify(directory, context) else { throw .NFS4ERR_ACCESS }
    guard let victim else { return }
    let mode = try fileSystem.attributes(of: directory, mask: Bitmap4(attributes: [FATTR4.MODE]))
      .mode
    let isSticky = mode.map { $0 & 0o1000 != 0 } ?? false
    guard isSticky else { return }
    for object in [victim, directory] {
      if try capabilities.writing.isOwner(context.caller, of: object) { return }
    }
    throw .NFS4ERR_ACCESS
  }

  /// Checks that share reservations allow a file to be removed (RFC 8881 §18.25.4).
  /// - Throws: NFS4ERR_FILE_OPEN while an open of the file denies writing.
  func checkRemovable(_ victim: FileSystem.Object) throws(Nfsstat4) {
    guard victim.type == .NF4REG else { return }
    try courtesy.yieldShares(on: victim, access: OPEN4.SHARE_ACCESS_WRITE)
    let handles = [victim.handle] + fileSystem.otherHandles(of: victim)
    let isDenied = withState { state in
      handles.contains { state.index.files.isDenied($0, access: OPEN4.SHARE_ACCESS_WRITE, deny: 0) }
    }
    if isDenied { throw .NFS4ERR_FILE_OPEN }
  }

  /// Checks that the caller may set these attributes.
  /// - Parameter isOpen: whether the file is open for writing, which suffices to set its size.
  /// - Throws: NFS4ERR_ROFS, NFS4ERR_PERM, NFS4ERR_ACCESS.
  func checkSetAttributes(
    _ mask: Bitmap4, of object: FileSystem.Object, isOpen: Bool, _ context: Context
  ) throws(Nfsstat4) {
    guard !capabilities.writing.isReadOnly(object, for: context.caller) else { throw .NFS4ERR_ROFS }
    let others = Bitmap4(attributes: [
      FATTR4.SIZE, FATTR4.TIME_ACCESS_SET, FATTR4.TIME_MODIFY_SET,
    ])
    let isOwner = try capabilities.writing.isOwner(context.caller, of: object)
    guard isOwner || mask.isSubset(of: others) else { throw .NFS4ERR_PERM }
    let isResized = mask.contains(bit: FATTR4.SIZE) && !isOpen
    guard isResized || !isOwner && mask != Bitmap4(attributes: [FATTR4.SIZE]) else { return }
    guard try mayModify(object, context) else { throw .NFS4ERR_ACCESS }
  }

  /// Checks that the caller may set an object's extended attributes.
  /// - Throws: NFS4ERR_ROFS, NFS4ERR_ACCESS.
  func checkSetExtendedAttributes(of object: FileSystem.Object, _ context: Context) throws(Nfsstat4)
  {
    guard !capabilities.writing.isReadOnly(object, for: context.caller) else { throw .NFS4ERR_ROFS }
    guard try mayModify(object, context) else { throw .NFS4ERR_ACCESS }
  }

  /// Whether the caller may open a file for reading now.
  func mayRead(_ object: FileSystem.Object, _ context: Context) throws(Nfsstat4) -> Bool {
    let wanted: Access4 = [.READ, .EXECUTE]
    return try fileSystem.access(to: object, wanted: wanted.rawValue, for: context.caller) != 0
  }

  private func mayModify(_ object: FileSystem.Object, _ context: Context) throws(Nfsstat4) -> Bool {
    let wanted: Access4 = .MODIFY
    if try fileSystem.access(to: object, wanted: wanted.rawValue, for: context.caller) != 0 {
      return true
    }
    // If the mode does not explain the refusal, as in a snapshot, only the remote server knows the
    // error. An owner could cause the same recalls with chmod(2).
    guard fileSystem.revalidateTime(of: object) != nil,
      try capabilities.writing.isOwner(context.caller, of: object)
    else { return false }
    let mode = try fileSystem.attributes(of: object, mask: Bitmap4(attributes: [FATTR4.MODE])).mode
    return (mode ?? 0) & 0o200 != 0
  }
}
