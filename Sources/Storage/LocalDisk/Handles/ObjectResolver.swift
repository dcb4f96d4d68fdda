import CLinux
import Exports
import Linux
import NFSv4
import Synchronization
import VFS

/// Turns filehandles and newly opened descriptors into cached objects.
package final class ObjectResolver: Sendable {
  private let host: HostFiles
  private let cache: DescriptorCache
  private let index: PathIndex
  private let codec: FilehandleCodec
  private let mountTracker: MountTracker
  private let registry: DiskExports
  private let indexResolver: IndexResolver
  let pseudo: PseudoBackend

  package init(
    host: HostFiles, cache: DescriptorCache, index: PathIndex, codec: FilehandleCodec,
    mountTracker: MountTracker, registry: DiskExports, pseudo: PseudoBackend
  ) {
    self.host = host
    self.cache = cache
    self.index = index
    self.codec = codec
    self.mountTracker = mountTracker
    self.registry = registry
    self.pseudo = pseudo
    indexResolver = IndexResolver(
      host: host, cache: cache, index: index, mountTracker: mountTracker)
  }

  /// Opens the object that a verified handle names.
  /// - Parameters:
  ///   - mayBeRemoved: whether to accept a regular file that has no name.
  ///   - user: returns the caller, whose rights a remote file system may require.
  package func resolve(
    _ filehandle: Filehandle, _ handle: NfsFh4, _ export: Export, mayBeRemoved: Bool = false,
    user: () throws(Nfsstat4) -> CallerIdentity? = { () throws(Nfsstat4) in nil }
  ) throws(Nfsstat4) -> PosixObject {
    let descriptor: Descriptor
    let mount: FileSystemMount
    switch filehandle.body {
    case .kernel(let type, let bytes):
      mount = try mountTracker.mount(id: filehandle.mountID, export)
      // Checked before opening where possible: a FUSE daemon may crash on another mount's handle.
      guard let handleMount = mount.handleMount,
        mount.traits.hasStableBirthTimes
          || mount.incarnation(of: filehandle.body, nil) == filehandle.incarnation
      else { throw .NFS4ERR_STALE }
      func open(as identity: CallerIdentity?) throws(Nfsstat4) -> Descriptor? {
        do throws(Nfsstat4) {
          return try cache.withDescriptors { () throws(Errno) in
            try host.callers.attempt(as: identity) { () throws(Errno) in
              if identity != nil { clinux_allow_handles() }
              return try Linux.open(handleType: type, bytes: bytes, mount: handleMount)
            }
          }
        } catch {
          // Errors such as EINVAL mean that the handle is from a previous file system.
          if error == .NFS4ERR_DELAY || error == .NFS4ERR_IO { throw error }
          return nil
        }
      }
      let isByPath = mount.needsPath(forHandleType: type)
      var found =
        isByPath ? openStoredPath(of: filehandle, export, mount, as: nil) : try open(as: nil)
      // The kernel finds an uncached directory by listing those above it, which squashed root may
      // not do.
      if found == nil, !isByPath, mount.remote != nil, let user = try user() {
        found = try open(as: user) ?? openStoredPath(of: filehandle, export, mount, as: user)
      }
      guard let found else { throw .NFS4ERR_STALE }
      descriptor = found
    case .indexed(let identity):
      (descriptor, mount) = try indexResolver.open(identity, export)
    case .exportRoot:
      descriptor = export.root
      mount = export.rootMount
    case .pseudo, .filer, .filerDigest:
      throw .NFS4ERR_BADHANDLE
    }
    let status =
      mount.remote == nil
      ? try host.status(of: descriptor) : try host.lastSeenStatus(of: descriptor)
    guard let type = status.type,
      mount.incarnation(of: filehandle.body, status) == filehandle.incarnation
    else { throw .NFS4ERR_STALE }
    if host.isGone(status, handle), !mayBeRemoved || type != .NF4REG { throw .NFS4ERR_STALE }
    if status.isDirectory, !export.contains(descriptor, host.procFD) { throw .NFS4ERR_STALE }
    storePath(of: descriptor, status, filehandle, export, mount)
    return cache.remember(
      PosixObject(
        handle: handle.detached(), type: type,
        backing: PosixObject.File(
          descriptor: descriptor, export: export, mount: mount,
          identity: mount.identity(of: descriptor, status))))
  }

  /// Stores the path of a remote object if the kernel might not find it by its handle.
  private func storePath(
    of descriptor: Descriptor, _ status: FileStatus, _ filehandle: Filehandle, _ export: Export,
    _ mount: FileSystemMount
  ) {
    guard let remote = mount.remote, case .kernel(let type, let bytes) = filehandle.body else {
      return
    }
    if status.isDirectory, (status.mode & 0o111) << 2 & ~status.mode != 0 {
      remote.needsPaths.store(true, ordering: .relaxed)
    }
    let mayBeHidden =
      status.isDirectory && (remote.needsPaths.load(ordering: .relaxed) || index.exists)
    guard mayBeHidden || mount.needsPath(forHandleType: type),
      let path = export.relativePath(of: descriptor, host.procFD)
    else { return }
    index.record(path: path, ofHandle: bytes, exportID: export.id)
  }

  /// Opens an object by a stored path, if that still leads to the same handle.
  private func openStoredPath(
    of filehandle: Filehandle, _ export: Export, _ mount: FileSystemMount, as user: CallerIdentity?
  ) -> Descriptor? {
    guard index.exists, case .kernel(_, let bytes) = filehandle.body else { return nil }
    for path in index.paths(ofHandle: bytes, exportID: export.id) {
      let found = try? host.callers.attempt(as: user) { () throws(Errno) in
        try Linux.openBeneath(path, in: export.root)
      }
      guard let found,
        let handle = try? Linux.handle(of: found, limitBytes: Filehandle.kernelLimitBytes)
      else { continue }
      if handle.bytes == bytes, handle.mountID == mount.kernelID { return found }
    }
    return nil
  }

  /// Returns the object for a descriptor that was just opened by name.
  package func object(
    _ descriptor: Descriptor, _ status: FileStatus, _ export: Export, _ mount: FileSystemMount,
    seenAs location: PathIndex.Location?
  ) throws(Nfsstat4) -> PosixObject {
    guard let type = status.type else { throw .NFS4ERR_SERVERFAULT }
    // Only kernel handles distinguish a snapshot's objects from their originals.
    if mount.handleMount == nil, mount.isOtherSubvolume(status) { throw .NFS4ERR_ACCESS }
    let filehandle: Filehandle
    do throws(Errno) {
      filehandle = try codec.filehandle(of: descriptor, name: nil, status, export, mount)
    } catch {
      throw Nfsstat4(error)
    }
    if let identity = filehandle.indexed, let location {
      index.record([PathIndex.Entry(identity: identity, location: location)], exportID: export.id)
    }
    storePath(of: descriptor, status, filehandle, export, mount)
    let object = cache.remember(
      PosixObject(
        handle: codec.encode(filehandle), type: type,
        backing: PosixObject.File(
          descriptor: descriptor, export: export, mount: mount,
          identity: filehandle.indexed ?? mount.identity(of: descriptor, status))),
      // Without index=on, a copy-up of another name turns the cached object into another file.
      replacing: mount.traits.isLayered && type == .NF4REG && status.nlink > 1)
    // Remember this path for the visibility check. The cached descriptor may refer to a hard link
    // in a private directory, or have no known path.
    if type == .NF4REG, object.backing.descriptor !== descriptor,
      object.visibility.withLock({ $0.publicPath == nil })
    {
      let path = export.relativePath(of: descriptor, host.procFD)
      object.visibility.withLock {
        $0.stamp = nil
        $0.names = nil
        $0.otherPath = path
      }
    }
    return object
  }

  /// Returns an export's root without accessing it, so that a hung file system does not block
  /// clients that list the exports or use another one.
  func rootObject(of export: Export) throws(Nfsstat4) -> PosixObject {
    cache.remember(
      PosixObject(
        handle: try codec.rootHandle(of: export), type: .NF4DIR,
        backing: PosixObject.File(
          descriptor: export.root, export: export, mount: export.rootMount,
          identity: export.rootIdentity)))
  }

  /// Returns an empty directory if an entry is a mount that is not exported. The kernel's server
  /// shows the covered directory, which only a process with CAP_SYS_ADMIN can open.
  package func placeholder(for name: [UInt8], _ status: FileStatus, in directory: PosixObject.File)
    -> PseudoObject?
  {
    guard status.isDirectory, mountTracker.isUnexported(status, in: directory) else { return nil }
    let hash = stableHash("\(directory.export.id)/\(directory.identity.inode)/".utf8 + name)
    return pseudo.object(at: registry.table.placeholder(hash: hash))
  }
}
