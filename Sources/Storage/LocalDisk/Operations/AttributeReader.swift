import Accounts
import CLinux
import Exports
import Glibc
import Linux
import NFSv4
import Synchronization

/// Attributes for GETATTR and READDIR (RFC 8881 §5).
///
/// The major part of an fsid combines the export ID and the mount ID. The minor part is 0, or the
/// ID of a part of the file system with its own device number (a btrfs subvolume). An fsid is
/// therefore stable across restarts whatever device numbers the kernel assigns, and no two exports
/// share one. Owners are numeric strings. Named attributes are not supported; ACLs and
/// extended attributes are if the file system supports them.
final class AttributeReader: Sendable {
  private let host: HostFiles
  private let removedFiles: RemovedFiles
  private let codec: FilehandleCodec
  private let mountTracker: MountTracker
  private let registry: DiskExports
  private let changes: ChangeTracker

  init(
    host: HostFiles, removedFiles: RemovedFiles, codec: FilehandleCodec, mountTracker: MountTracker,
    registry: DiskExports, changes: ChangeTracker
  ) {
    self.host = host
    self.removedFiles = removedFiles
    self.codec = codec
    self.mountTracker = mountTracker
    self.registry = registry
    self.changes = changes
  }

  /// - Parameter asLastSeen: whether to accept cached attributes on a network file system.
  func attributes(
    of object: PosixObject, mask: Bitmap4, asLastSeen: Bool
  ) throws(Nfsstat4) -> FileAttributes {
    let file = object.backing
    func read() throws(Nfsstat4) -> FileStatus {
      asLastSeen
        ? try host.lastSeenStatus(of: file.descriptor) : try host.liveStatus(of: object, file)
    }
    let (status, change) = try changes.consistentStatus(try read(), file.mount, read)
    var mountedOn: UInt64?
    let node = registry.node(of: object)
    if file.isExportRoot {
      mountedOn = node?.isRoot == false ? node?.directory.fileid : nil
    } else if file.isMountRoot {
      mountedOn = file.mount.coveredFileid
    }
    var attributes = try attributes(
      status, change, file.export, file.mount, file.descriptor, mask: mask, mountedOn: mountedOn)
    attributes.filehandle = object.handle
    // The directory also lists nested exports, which a reload can add or remove.
    if let reloaded = node?.directory.reloaded, reloaded > change {
      attributes.change = file.mount.generation.changeAttribute(reloaded, of: status)
    }
    if mask.contains(bit: FATTR4.ACL), file.mount.hasACLs {
      attributes.acl = try acl(of: file.descriptor, status)
    }
    return attributes
  }

  /// Returns an object's ACL, including a directory's inheritable entries.
  private func acl(of descriptor: Descriptor, _ status: FileStatus) throws(Nfsstat4) -> [Nfsace4] {
    func list(_ name: [UInt8]) throws(Nfsstat4) -> PosixACL? {
      do throws(Errno) {
        let encoded = try Linux.extendedAttribute(name, of: descriptor)
        guard let acl = PosixACL(encoded: encoded) else { throw Errno(EIO) }
        return acl
      } catch {
        if error.code == ENODATA || error.code == EOPNOTSUPP { return nil }
        throw Nfsstat4(error)
      }
    }
    let isDirectory = status.isDirectory
    let ofMode = PosixACL(mode: UInt32(status.mode))
    // A symbolic link has no ACL, and not every kernel reports that for its descriptor.
    guard status.type != .NF4LNK else { return ofMode.aces(isDirectory: false) }
    var aces = (try list(PosixACL.accessName) ?? ofMode).aces(isDirectory: isDirectory)
    if isDirectory, let inherited = try list(PosixACL.defaultName) {
      aces += inherited.aces(isDirectory: true, isDefault: true)
    }
    return aces
  }

  /// Returns the attributes of a directory entry.
  /// - Parameter seen: collects the entries that must be added to the path index.
  /// - Parameter placeholder: returns the attributes of what is shown instead of the entry, if any.
  func attributes(
    of record: DirectoryRecord, _ name: [UInt8], in directory: PosixObject.File, mask: Bitmap4,
    seen: inout [PathIndex.Entry], placeholder: (FileStatus) throws(Nfsstat4) -> FileAttributes?
  ) throws(Nfsstat4) -> FileAttributes {
    guard !mask.isSubset(of: Self.withoutStatus) else {
      var attributes = FileAttributes()
      attributes.rdattrError = .NFS4_OK
      return attributes
    }
    func read() throws(Nfsstat4) -> FileStatus {
      do throws(Errno) {
        return removedFiles.asClientsSee(
          try host.asReader(of: directory.descriptor) { () throws(Errno) in
            try Linux.status(of: record.name, in: directory.descriptor)
          })
      } catch {
        throw Nfsstat4(error)
      }
    }
    let first = try read()
    if let empty = try placeholder(first) { return empty }
    let mount = try mountTracker.mount(of: first, directory.export, near: directory.mount)
    let (status, change) = try changes.consistentStatus(first, mount, read)
    let isCrossing = mount.kernelID != directory.mount.kernelID
    var attributes = try attributes(
      status, change, directory.export, mount, directory.descriptor, named: name, mask: mask,
      mountedOn: isCrossing ? record.ino : nil)
    if mask.contains(bit: FATTR4.ACL), mount.hasACLs {
      attributes.acl = try acl(of: try host.open(name, directory, as: nil), status)
    }
    // Without a filehandle the client sends LOOKUP, which mounts the file system.
    if mask.contains(bit: FATTR4.FILEHANDLE), !mount.isAutomount(status) {
      let filehandle: Filehandle
      do throws(Errno) {
        filehandle = try host.asReader(of: directory.descriptor) { () throws(Errno) in
          try codec.filehandle(
            of: directory.descriptor, name: record.name, status, directory.export, mount)
        }
      } catch {
        throw Nfsstat4(error)
      }
      if let identity = filehandle.indexed {
        seen.append(
          PathIndex.Entry(
            identity: identity, location: PathIndex.Location(parent: directory.identity, name: name)
          ))
      }
      attributes.filehandle = codec.encode(filehandle)
    }
    return attributes
  }

  private static let withoutStatus = Bitmap4(attributes: [FATTR4.RDATTR_ERROR])

  /// Builds the requested attributes of an object from its status.
  /// - Parameters:
  ///   - change: the result of `ChangeTracker.consistentStatus`.
  ///   - descriptor: the descriptor of the object, or of its parent directory.
  ///   - name: the object's name, if `descriptor` is its parent directory.
  ///   - mountedOn: the fileid of the mount point, or nil if the object is not the root of a mount.
  private func attributes(
    _ status: FileStatus, _ change: Changeid4, _ export: Export, _ mount: FileSystemMount,
    _ descriptor: Descriptor, named name: [UInt8]? = nil, mask: Bitmap4, mountedOn: UInt64?
  ) throws(Nfsstat4) -> FileAttributes {
    guard let type = status.type else { throw .NFS4ERR_SERVERFAULT }
    var attributes = FileAttributes.constant
    attributes.type = type
    attributes.change = mount.generation.changeAttribute(change, of: status)
    attributes.size = status.size
    attributes.fsid = Fsid4(
      major: UInt64(export.id) << 32 | UInt64(mount.id),
      minor: status.device == mount.device ? 0 : part(of: mount, descriptor, named: name, status))
    attributes.fileid = mount.fileid(status)
    attributes.mountedOnFileid = mountedOn ?? mount.fileid(status)
    attributes.mode = UInt32(status.mode) & 0o7777
    attributes.numlinks = status.nlink
    // A directory's link count includes one per subdirectory, so subtract the server's hidden one.
    if status.isDirectory, status.nlink > 2, status.ino == mount.rootInode,
      mount.hasHiddenDirectory.load(ordering: .relaxed)
    {
      attributes.numlinks = status.nlink - 1
    }
    attributes.owner = .id(status.uid)
    attributes.ownerGroup = .id(status.gid)
    attributes.rawdev = Specdata4(specdata1: status.rdev_major, specdata2: status.rdev_minor)
    attributes.spaceUsed = status.blocks.multipliedReportingOverflow(by: 512).partialValue
    attributes.timeAccess = status.atime.nfsTime
    attributes.timeMetadata = status.ctime.nfsTime
    attributes.timeModify = status.mtime.nfsTime
    if status.mask & UInt32(CLINUX_STATX_BTIME) != 0 {
      attributes.timeCreate = status.btime.nfsTime
    }
    attributes.maxlink = mount.linkLimit
    // A client then caches no missing names, which it could not match with later ones.
    attributes.caseInsensitive = mount.ignoresCase
    attributes.maxfilesize = mount.maxFileBytes
    attributes.aclsupport =
      mount.hasACLs ? ACE4.SUPPORT_ALLOW_ACL | ACE4.SUPPORT_DENY_ACL : 0
    attributes.xattrSupport = mount.hasExtendedAttributes
    attributes.cloneBlksize = mount.cloneBlockBytes
    // A transient change attribute is followed by a lower one.
    if mount.remote != nil { attributes.changeAttrType = .NFS4_CHANGE_TYPE_IS_UNDEFINED }
    if !mask.intersection(FileAttributes.ofFileSystem).isEmpty {
      let fileSystem: clinux_statfs
      do throws(Errno) {
        fileSystem = try Linux.fileSystemStatus(of: mount.id == 0 ? descriptor : mount.root)
      } catch {
        throw Nfsstat4(error)
      }
      func bytes(_ blocks: UInt64) -> UInt64 {
        let (bytes, overflow) = blocks.multipliedReportingOverflow(by: fileSystem.block_bytes)
        return overflow ? .max : bytes
      }
      attributes.filesAvail = fileSystem.files_free
      attributes.filesFree = fileSystem.files_free
      attributes.filesTotal = fileSystem.files
      attributes.spaceAvail = bytes(fileSystem.blocks_available)
      attributes.spaceFree = bytes(fileSystem.blocks_free)
      attributes.spaceTotal = bytes(fileSystem.blocks)
      attributes.maxname = UInt32(
        min(fileSystem.name_limit_bytes, UInt64(NFS4.nameLimitBytes)))
    }
    return attributes
  }

  /// Returns a stable ID for a btrfs subvolume, whose device number changes with every mount.
  private func part(
    of mount: FileSystemMount, _ descriptor: Descriptor, named name: [UInt8]?,
    _ status: FileStatus
  ) -> UInt64 {
    guard mount.traits.hasSubvolumes else { return status.device }
    var local: Descriptor?
    // Every object except a subvolume's root is in the same subvolume as its parent.
    if let name, mount.isOtherSubvolume(status) {
      local = try? Linux.open(name, in: descriptor, flags: Linux.pathFlags)
    }
    let id = UInt64(Linux.fileSystemID(of: local ?? descriptor))
    return id == 0 ? status.device : id
  }
}

extension clinux_time {
  var nfsTime: Nfstime4 { Nfstime4(seconds: seconds, nseconds: nanoseconds) }
}
