import Accounts
import CLinux
import Exports
import Glibc
import Linux
import NFSv4
import VFS

/// Creates regular files (OPEN) and other objects (CREATE).
///
/// If the file system supports O_TMPFILE (ext4, xfs, btrfs, tmpfs), a file is created unnamed, gets
/// its attributes and is then linked. It is never visible half-initialized, and a crash leaves
/// nothing behind. Otherwise it is created by name and removed again on failure.
///
/// The verifier of an exclusive create is stored in the file's atime and mtime, 32 bits in each.
/// These are written with the inode, survive restarts, cost nothing and need no privilege. An
/// extended attribute would remain permanently and is not supported everywhere. After the reply the
/// client sets the real times, as `attributesSet` tells it to (RFC 8881 §18.16.3). From then on, or
/// once the file has been written, it no longer matches a retry.
extension NamespaceMutator {
  /// The maximum number of attempts when a name is concurrently created and removed.
  private static let createAttemptLimit = 16

  func create(
    _ name: [UInt8], in directory: PosixObject, _ mode: CreateMode, attributes: FileAttributes,
    access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<PosixObject, PosixFile> {
    let (parent, identity): (PosixObject.File, CallerIdentity)
    do throws(Nfsstat4) {
      (parent, identity) = try self.directory(directory, forNew: name, caller)
    } catch {
      // An existing file can be opened even in a read-only export.
      guard error == .NFS4ERR_EXIST, case .unchecked = mode else { throw error }
      let change = try changes.version(of: directory).change
      guard let found = try names.lookup(name, in: directory, for: caller).disk else {
        throw .NFS4ERR_ISDIR
      }
      return CreateResult(
        object: found, file: nil, attributesSet: Bitmap4(),
        directoryChange: ChangeInfo4(atomic: false, before: change, after: change))
    }
    let new = try NewAttributes(
      attributes, supported: parent.mount.supportedAttributes, type: .NF4REG,
      isNew: true)
    var verifier: Verifier4?
    if case .exclusive(let value) = mode {
      guard new.asked.isSubset(of: parent.mount.exclusiveCreateAttributes) else {
        throw .NFS4ERR_INVAL
      }
      verifier = value
    }
    for _ in 0..<Self.createAttemptLimit {
      if mayExist(name, in: directory, parent),
        let found = try existing(name, in: directory, for: caller)
      {
        guard let object = found.disk else {
          throw mode == .unchecked ? .NFS4ERR_ISDIR : .NFS4ERR_EXIST
        }
        return try resultForExisting(object, directory, parent, mode, new)
      }
      // The name belongs to a nested export that this client cannot see.
      guard !registry.isCovered(name, in: directory) else { throw .NFS4ERR_EXIST }
      let made: Descriptor
      let change: ChangeInfo4
      do throws(Nfsstat4) {
        (made, change) = try changes.changing([.create(name)], in: parent) {
          () throws(Nfsstat4) in
          try makeFile(name, parent, new, verifier, as: identity)
        }
      } catch {
        // Another process created the name first.
        if error == .NFS4ERR_EXIST { continue }
        throw error
      }
      if !parent.isAsync(for: caller) { try storage.synchronize(made) }
      try storage.synchronize(parent, .NF4DIR, for: caller)
      let (object, file) = try objectForNewFile(name, parent, made)
      return CreateResult(
        object: object,
        file: opener.openCreated(made, object, file, access: access, as: identity),
        attributesSet: verifier == nil ? new.asked : new.asked.union(NewAttributes.times),
        directoryChange: checkingReload(change, of: directory))
    }
    throw .NFS4ERR_DELAY
  }

  /// Returns a directory and the caller's identity if the caller may try to create a name in it.
  /// - Throws: NFS4ERR_EXIST instead of NFS4ERR_ROFS if the name exists, as Linux does.
  func directory(
    _ directory: PosixObject, forNew name: [UInt8], _ caller: Caller
  ) throws(Nfsstat4) -> (PosixObject.File, CallerIdentity) {
    do throws(Nfsstat4) {
      return try permissions.checkModifiableDirectory(directory, [name], caller)
    } catch {
      guard error == .NFS4ERR_ROFS, try existing(name, in: directory, for: caller) != nil else {
        throw error
      }
      throw .NFS4ERR_EXIST
    }
  }

  /// Returns false if the name certainly does not exist. This is much cheaper than a lookup as the
  /// caller, whose permissions the creation checks anyway.
  private func mayExist(_ name: [UInt8], in directory: PosixObject, _ parent: PosixObject.File)
    -> Bool
  {
    guard parent.mount.traits.isLocal, registry.node(of: directory)?.child(name) == nil else {
      return true
    }
    do throws(Errno) {
      _ = try Linux.status(of: name, in: parent.descriptor)
      return true
    } catch {
      return error.code != ENOENT
    }
  }

  /// - Returns: nil if there is no such entry.
  private func existing(
    _ name: [UInt8], in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> LookupResult? {
    do {
      return try names.lookup(name, in: directory, for: caller)
    } catch {
      if error == .NFS4ERR_NOENT { return nil }
      throw error
    }
  }

  /// Returns the result of a create whose name already exists.
  private func resultForExisting(
    _ found: PosixObject, _ directory: PosixObject, _ parent: PosixObject.File,
    _ mode: CreateMode, _ new: NewAttributes
  ) throws(Nfsstat4) -> CreateResult<PosixObject, PosixFile> {
    var set = Bitmap4()
    switch mode {
    case .unchecked:
      break
    case .guarded:
      throw .NFS4ERR_EXIST
    case .exclusive(let verifier):
      guard found.type == .NF4REG else { throw .NFS4ERR_EXIST }
      let status = try host.liveStatus(of: found, found.backing)
      let (access, modify) = Self.times(keeping: verifier)
      guard status.size == 0, Self.isTime(access, status.atime), Self.isTime(modify, status.mtime)
      else { throw .NFS4ERR_EXIST }
      set = new.asked.union(NewAttributes.times)
    }
    let change = changes.change(try host.status(of: parent.descriptor), parent.mount)
    return CreateResult(
      object: found, file: nil, attributesSet: set,
      directoryChange: ChangeInfo4(atomic: false, before: change, after: change))
  }

  private static func times(keeping verifier: Verifier4) -> (Linux.NewTime, Linux.NewTime) {
    (
      time(keeping: UInt32(truncatingIfNeeded: verifier >> 32)),
      time(keeping: UInt32(truncatingIfNeeded: verifier))
    )
  }

  /// Encodes half a verifier as a time: 30 bits in whole seconds, which every file system stores,
  /// and 2 bits in fifths of a second.
  ///
  /// The seconds are never 0 or 2^31 - 1, because the kernel drops the fraction at the ends of a
  /// file system's range (as in an older xfs).
  private static func time(keeping half: UInt32) -> Linux.NewTime {
    .at(seconds: Int64(half & 0x3fff_ffff) + 1, nanoseconds: ((half >> 30) + 1) * 200_000_000)
  }

  /// Whether a time matches. On file systems without fractions, only the seconds are compared.
  private static func isTime(_ wanted: Linux.NewTime, _ time: clinux_time) -> Bool {
    guard case .at(let seconds, let nanoseconds) = wanted else { return false }
    return time.seconds == seconds && [0, nanoseconds].contains(time.nanoseconds)
  }

  /// Creates a file with all its attributes.
  /// - Returns: its descriptor, open for reading and writing.
  private func makeFile(
    _ name: [UInt8], _ parent: PosixObject.File, _ new: NewAttributes, _ verifier: Verifier4?,
    as identity: CallerIdentity
  ) throws(Nfsstat4) -> Descriptor {
    let directory = try host.status(of: parent.descriptor)
    let mode = newMode(new, parent, without: 0o600)
    let nameless = try cache.withDescriptors { () throws(Errno) -> Descriptor? in
      do throws(Errno) {
        return try host.callers.attempt(as: identity) { () throws(Errno) in
          try host.callers.checkCreating(in: parent.descriptor, directory, for: identity)
          return try Linux.createUnnamed(in: parent.descriptor, mode: mode)
        }
      } catch {
        // O_TMPFILE is unsupported. Before Linux 3.11, and on some stacked file systems, that
        // appears as an open of the directory.
        if error.code == EOPNOTSUPP || error.code == EISDIR || error.code == EINVAL { return nil }
        throw error
      }
    }
    if let nameless {
      try complete(nameless, new, mode, verifier, directory, as: identity)
      try host.callers.run(as: identity) { () throws(Errno) in
        try Linux.link(
          nameless, as: name, in: parent.descriptor, descriptors: host.procFD)
      }
      return nameless
    }
    let made = try cache.withDescriptors { () throws(Errno) in
      try host.callers.attempt(as: identity) { () throws(Errno) in
        try Linux.create(name, in: parent.descriptor, mode: mode)
      }
    }
    do throws(Nfsstat4) {
      try complete(made, new, mode, verifier, directory, as: identity)
    } catch {
      rollBack(name, parent, isDirectory: false, as: identity)
      throw error
    }
    return made
  }

  /// Returns a new object's mode before the kernel applies the directory's default ACL.
  private func newMode(
    _ new: NewAttributes, _ parent: PosixObject.File, without standard: UInt32
  ) -> UInt32 {
    guard let mode = new.mode?.applied(to: 0) else { return standard }
    if new.umask == 0 { return mode }
    // The umask is ignored if the directory has a default ACL (RFC 8275 §4).
    let hasDefault =
      (try? Linux.extendedAttribute(PosixACL.defaultName, of: parent.descriptor)) != nil
    return hasDefault ? mode : mode & ~new.umask
  }

  /// Sets the owner and attributes of a new object.
  private func complete(
    _ descriptor: Descriptor, _ new: NewAttributes, _ mode: UInt32, _ verifier: Verifier4?,
    _ directory: FileStatus, as identity: CallerIdentity
  ) throws(Nfsstat4) {
    try assignOwner(descriptor, mode, in: directory, to: identity)
    if let size = new.size, size != 0 {
      do throws(Errno) {
        try host.callers.attempt(as: identity) { () throws(Errno) in
          try Linux.setSize(of: descriptor, to: size)
        }
      } catch {
        throw error.code == EINVAL ? .NFS4ERR_FBIG : Nfsstat4(error)
      }
    }
    if new.uid != nil || new.gid != nil {
      let status = try host.status(of: descriptor)
      try host.callers.run(as: identity) { () throws(Errno) in
        try host.callers.checkChown(status, uid: new.uid, gid: new.gid, for: identity)
        try Linux.setOwner(of: descriptor, uid: new.uid, gid: new.gid)
      }
    }
    if mode & 0o6000 != 0, new.size ?? 0 != 0 || new.uid != nil || new.gid != nil {
      try restoreSpecialBits(mode, of: descriptor, as: identity)
    }
    if let acl = new.acl { try writer.setACL(acl, of: descriptor, as: identity) }
    var (access, modify) = (new.access, new.modify)
    if let verifier { (access, modify) = Self.times(keeping: verifier) }
    if access != .unchanged || modify != .unchanged {
      try host.callers.run(as: identity) { () throws(Errno) in
        try Linux.setTimes(of: descriptor, access: access, modify: modify)
      }
    }
  }

  /// Gives a new object to the caller if the server created it with its own identity.
  private func assignOwner(
    _ descriptor: Descriptor, _ mode: UInt32, in directory: FileStatus,
    to identity: CallerIdentity
  ) throws(Nfsstat4) {
    guard case .checking = host.callers else { return }
    let status = try host.status(of: descriptor)
    let gid = directory.mode & 0o2000 != 0 ? status.gid : identity.gid
    let kept = UInt32(status.mode) & 0o7777
    do throws(Errno) {
      if status.uid != identity.uid || status.gid != gid {
        try Linux.setOwner(of: descriptor, uid: identity.uid, gid: gid)
      }
    } catch {
      // An unprivileged server cannot set a group that it is not in, so the file keeps the
      // server's.
      guard status.uid == identity.uid else { throw .NFS4ERR_ACCESS }
    }
    guard status.type != .NF4LNK, !status.isDirectory else { return }
    let wanted = host.callers.settable(kept, gid: gid, by: identity)
    do throws(Errno) {
      try Linux.setMode(of: descriptor, to: wanted, descriptors: host.procFD)
    } catch {
      throw Nfsstat4(error)
    }
  }

  /// Restores the set-user-ID and set-group-ID bits, which the kernel clears when the size or owner
  /// changes.
  private func restoreSpecialBits(
    _ mode: UInt32, of descriptor: Descriptor, as identity: CallerIdentity
  ) throws(Nfsstat4) {
    let status = try host.status(of: descriptor)
    let wanted = UInt32(status.mode) & 0o7777 | mode & 0o6000
    try host.callers.run(as: identity) { () throws(Errno) in
      try Linux.setMode(
        of: descriptor, to: host.callers.settable(wanted, gid: status.gid, by: identity),
        descriptors: host.procFD)
    }
  }

  private func rollBack(
    _ name: [UInt8], _ parent: PosixObject.File, isDirectory: Bool, as identity: CallerIdentity
  ) {
    try? host.callers.run(as: identity) { () throws(Errno) in
      try Linux.remove(name, in: parent.descriptor, isDirectory: isDirectory)
    }
  }

  /// Reopens a new file by name, so that the kernel knows a path for it.
  private func objectForNewFile(
    _ name: [UInt8], _ parent: PosixObject.File, _ made: Descriptor
  ) throws(Nfsstat4) -> (PosixObject, PosixObject.File) {
    let status = try host.status(of: made)
    let descriptor: Descriptor
    if let found = try? host.open(name, parent, as: nil), let named = try? host.status(of: found),
      InodeKey(named) == InodeKey(status)
    {
      descriptor = found
    } else {
      // The entry has already been renamed or removed.
      descriptor = try host.reopen(made, flags: Linux.pathFlag | O_CLOEXEC, as: nil)
    }
    let mount = try mountTracker.mount(of: status, parent.export, near: parent.mount)
    let object = try resolver.object(
      descriptor, status, parent.export, mount,
      seenAs: PathIndex.Location(parent: parent.identity, name: name))
    return (object, object.backing)
  }

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: PosixObject,
    attributes: FileAttributes, for caller: Caller
  ) throws(Nfsstat4) -> CreateResult<PosixObject, PosixFile> {
    let node = try Node(type)
    let (parent, identity) = try self.directory(directory, forNew: name, caller)
    let new = try NewAttributes(
      attributes, supported: parent.mount.supportedAttributes, type: node.type,
      isNew: true)
    guard !registry.isCovered(name, in: directory) else { throw .NFS4ERR_EXIST }
    let (made, change) = try changes.changing([.create(name)], in: parent) {
      () throws(Nfsstat4) in
      try make(node, name, parent, new, as: identity)
    }
    let status = try host.status(of: made)
    let mount = try mountTracker.mount(of: status, parent.export, near: parent.mount)
    if status.isDirectory, mount.remote == nil { changes.recordNew(status, mount) }
    let object = try resolver.object(
      made, status, parent.export, mount,
      seenAs: PathIndex.Location(parent: parent.identity, name: name))
    try storage.synchronize(object.backing, node.type, for: caller)
    try storage.synchronize(parent, .NF4DIR, for: caller)
    return CreateResult(
      object: object, file: nil, attributesSet: new.asked,
      directoryChange: checkingReload(change, of: directory))
  }

  /// The validated type and parameters of an object for CREATE.
  private struct Node {
    var type: NfsFtype4
    /// The file type bits of `st_mode`.
    var typeBits: UInt32 = 0
    var device = Specdata4(specdata1: 0, specdata2: 0)
    var text: [UInt8] = []

    init(_ type: Createtype4) throws(Nfsstat4) {
      switch type {
      case .dir: self.type = .NF4DIR
      case .lnk(let text):
        guard !text.isEmpty, !text.contains(0) else { throw .NFS4ERR_INVAL }
        guard text.count < NFS4.linktextLimitBytes else { throw .NFS4ERR_NAMETOOLONG }
        self.type = .NF4LNK
        self.text = text
      case .fifo:
        self.type = .NF4FIFO
        typeBits = S_IFIFO
      case .sock:
        self.type = .NF4SOCK
        typeBits = S_IFSOCK
      case .blk(let device):
        self.type = .NF4BLK
        typeBits = S_IFBLK
        self.device = device
      case .chr(let device):
        self.type = .NF4CHR
        typeBits = S_IFCHR
        self.device = device
      case .reg, .attrdir, .namedattr, .undefined: throw .NFS4ERR_BADTYPE
      }
      // The kernel's device numbers have 12 major bits and 20 minor bits.
      guard device.specdata1 < 1 << 12, device.specdata2 < 1 << 20 else { throw .NFS4ERR_INVAL }
    }
  }

  private func make(
    _ node: Node, _ name: [UInt8], _ parent: PosixObject.File, _ new: NewAttributes,
    as identity: CallerIdentity
  ) throws(Nfsstat4) -> Descriptor {
    let directory = try host.status(of: parent.descriptor)
    let mode = newMode(new, parent, without: node.type == .NF4DIR ? 0o700 : 0o600)
    try host.callers.run(as: identity) { () throws(Errno) in
      try host.callers.checkCreating(in: parent.descriptor, directory, for: identity)
      switch node.type {
      case .NF4DIR: try Linux.makeDirectory(name, in: parent.descriptor, mode: mode)
      case .NF4LNK: try Linux.makeLink(name, in: parent.descriptor, text: node.text)
      default:
        let isDevice = node.type == .NF4BLK || node.type == .NF4CHR
        if case .checking = host.callers, isDevice, identity.uid != 0 { throw Errno(EPERM) }
        try Linux.makeNode(
          name, in: parent.descriptor, mode: node.typeBits | mode, device: node.device)
      }
    }
    do throws(Nfsstat4) {
      let made = try host.open(name, parent, as: identity)
      guard try host.status(of: made).type == node.type else { throw .NFS4ERR_DELAY }
      try complete(made, new, mode, nil, directory, as: identity)
      // mkdir(2) ignores these bits unless they are inherited from the parent directory.
      if node.type == .NF4DIR, mode & 0o6000 & ~UInt32(try host.status(of: made).mode) != 0 {
        try restoreSpecialBits(mode, of: made, as: identity)
      }
      return made
    } catch {
      rollBack(name, parent, isDirectory: node.type == .NF4DIR, as: identity)
      throw error
    }
  }
}
