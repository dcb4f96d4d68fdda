import Exports
import Glibc
import Linux
import NFSv4
import Synchronization
import VFS

/// LINK, REMOVE and RENAME.
///
/// Errors are limited to those that RFC 8881 §15.2 lists for these operations. EPERM (a sticky
/// directory) becomes NFS4ERR_ACCESS, and EBUSY (a mount point) becomes NFS4ERR_FILE_OPEN. The
/// latter is meant for files (§18.25.4), but it is the only error that a Linux client reports as
/// EBUSY.
struct NamespaceMutator: NamespaceMutation {
  let host: HostFiles
  let cache: DescriptorCache
  let removedFiles: RemovedFiles
  let index: PathIndex
  let codec: FilehandleCodec
  let mountTracker: MountTracker
  let registry: DiskExports
  let resolver: ObjectResolver
  let permissions: AccessControl
  let changes: ChangeTracker
  let events: TreeEvents
  let storage: StableStorage
  let names: NameResolver
  let opener: FileOpener
  let writer: FileWriter
  let nameLocks = NameLocks()

  typealias Object = PosixObject
  typealias OpenFile = PosixFile

  func link(
    _ object: PosixObject, as name: [UInt8], in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let (parent, identity) = try self.directory(directory, forNew: name, caller)
    if object.type == .NF4DIR { throw .NFS4ERR_ISDIR }
    let (file, _) = try permissions.checkModifiable(object, caller)
    let status = try host.liveStatus(of: object, file)
    guard file.export.id == parent.export.id, file.mount.id == parent.mount.id else {
      throw .NFS4ERR_XDEV
    }
    guard !registry.isCovered(name, in: directory) else { throw .NFS4ERR_EXIST }
    let above = try host.status(of: parent.descriptor)
    let change = try changes.changing([.create(name)], in: parent) { () throws(Nfsstat4) in
      try changes.changing(file.descriptor, file.mount) { () throws(Nfsstat4) in
        try attemptNaming(as: identity) { () throws(Errno) in
          try host.callers.checkCreatingName(in: parent.descriptor, above, for: identity)
          try host.callers.checkLinking(file.descriptor, status, for: identity)
          try Linux.link(
            file.descriptor, as: name, in: parent.descriptor, descriptors: host.procFD)
        }
      }
    }.change
    if let indexed = (try? registry.decode(object.handle))?.indexed {
      record(name, in: parent, of: indexed)
    }
    events.observer?.named(
      object.handle, ObjectStatus(status),
      at: [file.export.relativePath(of: file.descriptor, host.procFD), path(of: name, in: parent)],
      in: file.export.definition)
    try storage.synchronize(file, object.type, for: caller)
    try storage.synchronize(parent, .NF4DIR, for: caller)
    return checkingReload(change, of: directory)
  }

  func remove(
    _ name: [UInt8], in directory: PosixObject, expecting expected: ExpectedEntry,
    for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let (parent, identity) = try permissions.checkModifiableDirectory(directory, [name], caller)
    guard !registry.isCovered(name, in: directory) else { throw .NFS4ERR_FILE_OPEN }
    let above = try host.status(of: parent.descriptor)
    let entry = try self.entry(name, parent, above, as: identity)
    try check(entry, expected)
    try checkNoExport(entry)
    let removed = entry.status
    let change = try changes.changing([.remove(name)], in: parent) { () throws(Nfsstat4) in
      try changes.changing(entry.descriptor, parent.mount) { () throws(Nfsstat4) in
        try unlinking(entry, from: parent, [above]) { () throws(Nfsstat4) in
          try attemptNaming(as: identity, taken: .NFS4ERR_NOTEMPTY) { () throws(Errno) in
            try host.callers.checkRemoving(removed, in: parent.descriptor, above, for: identity)
            try expect(name, in: parent, toBe: removed)
            if removed.isDirectory { removedFiles.removeHiddenDirectory(in: entry.descriptor) }
            try Linux.remove(name, in: parent.descriptor, isDirectory: removed.isDirectory)
          }
        }
      }
    }.change
    forget(name, in: parent, of: entry)
    try storage.synchronize(parent, .NF4DIR, for: caller)
    return checkingReload(change, of: directory)
  }

  func rename(
    _ name: [UInt8], in directory: PosixObject, to newName: [UInt8],
    in newDirectory: PosixObject, expecting expectedSource: ExpectedEntry,
    replacing expectedTarget: ExpectedEntry, for caller: Caller
  ) throws(Nfsstat4) -> RenameResult {
    let (from, identity) = try permissions.checkModifiableDirectory(directory, [name], caller)
    let (to, _) = try permissions.checkModifiableDirectory(newDirectory, [newName], caller)
    guard from.export.id == to.export.id, from.mount.id == to.mount.id else {
      throw .NFS4ERR_XDEV
    }
    guard !registry.isCovered(name, in: directory) else { throw .NFS4ERR_FILE_OPEN }
    try checkReplaceable(newName, in: newDirectory, for: caller)
    let above = (from: try host.status(of: from.descriptor), to: try host.status(of: to.descriptor))
    let source = try entry(name, from, above.from, as: identity)
    try check(source, expectedSource)
    try checkNoExport(source)
    let target = try existingEntry(newName, to, above.to, as: identity)
    if let target {
      try check(target, expectedTarget)
      try checkNoExport(target)
      if InodeKey(source.status) == InodeKey(target.status) {
        return RenameResult(
          source: unchanged(above.from, from), target: unchanged(above.to, to))
      }
    } else if case .object = expectedTarget {
      throw .NFS4ERR_DELAY
    }
    let replaced = target?.status
    // Index the new name before renaming, so that the filehandle resolves at every moment.
    var isMoved = false
    let indexed = source.indexed
    if let indexed { record(newName, in: to, of: indexed) }
    defer { if !isMoved, let indexed { forgetLocation(newName, in: to, of: indexed) } }
    let isMismatch = replaced.map { $0.isDirectory != source.status.isDirectory } ?? false
    let result = try moving(source.status, from: (name, from), to: (newName, to)) {
      () throws(Nfsstat4) in
      try changes.changing(source.descriptor, from.mount) { () throws(Nfsstat4) in
        try changingIfAny(target?.descriptor, to.mount) { () throws(Nfsstat4) in
          try unlinking(target, from: to, [above.from, above.to]) { () throws(Nfsstat4) in
            try attemptNaming(
              as: identity, mismatch: isMismatch ? .NFS4ERR_EXIST : .NFS4ERR_DELAY
            ) { () throws(Errno) in
              try host.callers.checkRemoving(
                source.status, in: from.descriptor, above.from, for: identity)
              if from.identity != to.identity {
                try host.callers.checkMoving(source.descriptor, source.status, for: identity)
              }
              try host.callers.checkCreatingName(in: to.descriptor, above.to, for: identity)
              if let replaced {
                try host.callers.checkRemoving(replaced, in: to.descriptor, above.to, for: identity)
              }
              try expect(name, in: from, toBe: source.status)
              try expect(newName, in: to, toBe: replaced)
              if let target, target.status.isDirectory {
                removedFiles.removeHiddenDirectory(in: target.descriptor)
              }
              try Linux.rename(name, in: from.descriptor, to: newName, in: to.descriptor)
            }
          }
        }
      }.result
    }
    isMoved = true
    events.permissionsChanged(
      of: source.status,
      at: path(of: name, in: from))
    if let target { forget(newName, in: to, of: target) }
    if let indexed {
      record(newName, in: to, of: indexed)
      forgetLocation(name, in: from, of: indexed)
    }
    events.observer?.named(
      source.handle, ObjectStatus(source.status),
      at: [to.export.relativePath(of: source.descriptor, host.procFD)], in: to.export.definition)
    try storage.synchronize(to, .NF4DIR, for: caller)
    if from.identity != to.identity { try storage.synchronize(from, .NF4DIR, for: caller) }
    return RenameResult(
      source: checkingReload(result.source, of: directory),
      target: checkingReload(result.target, of: newDirectory))
  }

  /// Returns a change that is not atomic if a reload has added or removed exports in the directory
  /// since its previous change. The new ctime would hide that from the client.
  func checkingReload(_ change: ChangeInfo4, of directory: PosixObject) -> ChangeInfo4 {
    let file = directory.backing
    guard change.atomic, let reloaded = registry.node(of: directory)?.directory.reloaded,
      reloaded != 0
    else { return change }
    let isEarlier = (try? host.status(of: file.descriptor)).map {
      file.mount.generation.changeAttribute(reloaded, of: $0) <= change.before
    }
    return ChangeInfo4(atomic: isEarlier == true, before: change.before, after: change.after)
  }

  /// Runs a rename as a change of its one or two directories.
  func moving(
    _ object: FileStatus, from: (name: [UInt8], parent: PosixObject.File),
    to: (name: [UInt8], parent: PosixObject.File), _ body: () throws(Nfsstat4) -> Void
  ) throws(Nfsstat4) -> RenameResult {
    func arriving(_ steps: [NameWatch.Step]) throws(Nfsstat4) -> ChangeInfo4 {
      var change = try changes.changing(steps, in: to.parent, body).change
      // inotify merges equal consecutive events. Only a move to the same name causes such a pair.
      if change.atomic, (try? expect(to.name, in: to.parent, toBe: object)) == nil {
        change.atomic = false
      }
      return change
    }
    guard from.parent.identity != to.parent.identity else {
      let change = try arriving([.move(from: from.name), .move(to: to.name)])
      return RenameResult(source: change, target: change)
    }
    let (target, source) = try changes.changing([.move(from: from.name)], in: from.parent) {
      () throws(Nfsstat4) in try arriving([.move(to: to.name)])
    }
    return RenameResult(source: source, target: target)
  }

  /// Refuses to replace a nested export: as busy if the caller can see it, and otherwise as an
  /// existing name, like LINK.
  private func checkReplaceable(
    _ name: [UInt8], in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) {
    guard let node = registry.node(of: directory)?.child(name) else { return }
    throw node.isVisible(to: caller) ? .NFS4ERR_FILE_OPEN : .NFS4ERR_EXIST
  }

  private func unchanged(_ status: FileStatus, _ file: PosixObject.File) -> ChangeInfo4 {
    let change = changes.change(status, file.mount)
    return ChangeInfo4(atomic: false, before: change, after: change)
  }

  private func changingIfAny(
    _ descriptor: Descriptor?, _ mount: FileSystemMount, _ body: () throws(Nfsstat4) -> Void
  ) throws(Nfsstat4) {
    guard let descriptor else { return try body() }
    _ = try changes.changing(descriptor, mount, body)
  }

  /// Runs an operation that unlinks a name. If it is the last link of an open file, the file first
  /// gets a hidden link; see `RemovedFiles`.
  /// - Parameters:
  ///   - directories: the status of the directories being modified.
  ///   - body: must fail if the name no longer refers to that file; see `expect`.
  private func unlinking(
    _ entry: Entry?, from parent: PosixObject.File, _ directories: [FileStatus],
    _ body: () throws(Nfsstat4) -> Void
  ) throws(Nfsstat4) {
    let entry = entry?.status.type == .NF4REG ? entry : nil
    try nameLocks.holding(directories, entry?.status) { () throws(Nfsstat4) in
      // With the index, treat every link as the last one, because it may not know the others.
      guard let entry,
        try host.status(of: entry.descriptor).nlink == 1 || parent.mount.handleMount == nil
      else { return try body() }
      try preservingIfOpen(entry, of: parent, body)
    }
  }

  /// - Parameter body: removes the entry's last link.
  private func preservingIfOpen(
    _ entry: Entry, of parent: PosixObject.File, _ body: () throws(Nfsstat4) -> Void
  ) throws(Nfsstat4) {
    let mount = parent.mount
    let file = PosixObject.File.Key(mount.identity(of: entry.descriptor, entry.status), mount)
    let isKept =
      cache.objects.withLock { $0.beginRemoval(file) }
      && removedFiles.preserve(entry.descriptor, entry.status, on: mount, of: parent.export)
    var isRemoved = false
    defer {
      let isOpen = cache.objects.withLock { $0.endRemoval(file) }
      // If a local process has just removed the name, the hidden link is the last one and must
      // stay.
      let isNamed = !isRemoved && (try? Linux.status(of: entry.descriptor).nlink) ?? 0 > 1
      if isKept, !isOpen || isNamed { removedFiles.discard(entry.status) }
    }
    try body()
    isRemoved = true
  }

  /// - Throws: EAGAIN if the name no longer refers to `entry`.
  private func expect(
    _ name: [UInt8], in parent: PosixObject.File, toBe entry: FileStatus?
  ) throws(Errno) {
    let found: FileStatus?
    do throws(Errno) {
      found = try Linux.status(of: name, in: parent.descriptor)
    } catch {
      guard error.code == ENOENT, entry == nil else { throw error }
      found = nil
    }
    guard found.map(InodeKey.init) == entry.map(InodeKey.init)
    else { throw Errno(EAGAIN) }
  }

  /// A directory entry, opened with the caller's identity.
  private struct Entry {
    var descriptor: Descriptor
    var status: FileStatus
    var handle: NfsFh4
    var indexed: FileIdentity?
  }

  /// - Throws: NFS4ERR_FILE_OPEN for a mount point.
  private func entry(
    _ name: [UInt8], _ parent: PosixObject.File, _ above: FileStatus,
    as identity: CallerIdentity
  ) throws(Nfsstat4) -> Entry {
    guard host.callers.permits(X_OK, of: parent.descriptor, above, to: identity) else {
      throw .NFS4ERR_ACCESS
    }
    let descriptor = try host.open(name, parent, as: identity)
    let status = try host.status(of: descriptor)
    guard status.mnt_id == parent.mount.kernelID else { throw .NFS4ERR_FILE_OPEN }
    do throws(Errno) {
      let filehandle = try codec.filehandle(
        of: descriptor, name: nil, status, parent.export, parent.mount)
      return Entry(
        descriptor: descriptor, status: status, handle: codec.encode(filehandle),
        indexed: filehandle.indexed)
    } catch {
      throw Nfsstat4(error)
    }
  }

  private func existingEntry(
    _ name: [UInt8], _ parent: PosixObject.File, _ above: FileStatus,
    as identity: CallerIdentity
  ) throws(Nfsstat4) -> Entry? {
    do {
      return try entry(name, parent, above, as: identity)
    } catch {
      if error == .NFS4ERR_NOENT { return nil }
      throw error
    }
  }

  /// Refuses to remove or rename an exported directory, as for a mount point, because the server
  /// could not restart without it.
  private func checkNoExport(_ entry: Entry) throws(Nfsstat4) {
    guard entry.status.isDirectory else { return }
    let isExported = registry.exports.contains {
      $0.rootIdentity.inode == entry.status.ino && $0.rootMount.device == entry.status.device
    }
    if isExported { throw .NFS4ERR_FILE_OPEN }
  }

  private func check(_ entry: Entry, _ expected: ExpectedEntry) throws(Nfsstat4) {
    switch expected {
    case .anything: return
    case .nothing: throw .NFS4ERR_DELAY
    case .object(let handle):
      guard entry.handle == handle else { throw .NFS4ERR_DELAY }
    }
  }

  private func record(_ name: [UInt8], in parent: PosixObject.File, of identity: FileIdentity) {
    let location = PathIndex.Location(parent: parent.identity, name: name)
    index.record(
      [PathIndex.Entry(identity: identity, location: location)], exportID: parent.export.id)
  }

  /// Returns the path of a directory's entry below its export.
  private func path(of name: [UInt8], in parent: PosixObject.File) -> [UInt8]? {
    parent.export.relativePath(of: parent.descriptor, host.procFD).map {
      $0.isEmpty ? name : $0 + "/".utf8 + name
    }
  }

  /// Updates the index and caches after a name was unlinked, and drops the object if that was its
  /// last link. An open file stays usable.
  private func forget(_ name: [UInt8], in parent: PosixObject.File, of entry: Entry) {
    events.observer?.unlinked(ObjectStatus(entry.status))
    guard let status = try? host.status(of: entry.descriptor) else { return }
    let isGone = status.nlink == 0 || status.isDirectory
    // A FUSE daemon may keep a removed file under a hidden name for as long as it is open here.
    if isGone || !parent.mount.traits.isLocal { cache.forget(entry.handle) }
    guard let indexed = entry.indexed else { return }
    if isGone, !removedFiles.contains(status) {
      index.forget(indexed, exportID: parent.export.id)
    } else {
      forgetLocation(name, in: parent, of: indexed)
    }
  }

  private func forgetLocation(
    _ name: [UInt8], in parent: PosixObject.File, of identity: FileIdentity
  ) {
    index.forget(
      identity, at: PathIndex.Location(parent: parent.identity, name: name),
      exportID: parent.export.id)
  }

  /// Runs a namespace change with the caller's identity and maps its errors.
  /// - Parameters:
  ///   - taken: the status for a name that already exists or a non-empty directory.
  ///   - mismatch: the status for a directory where a non-directory is expected, or the reverse.
  ///     Unless the types already differed, this means that the name was concurrently replaced.
  private func attemptNaming(
    as identity: CallerIdentity, taken: Nfsstat4 = .NFS4ERR_EXIST,
    mismatch: Nfsstat4 = .NFS4ERR_DELAY,
    _ body: () throws(Errno) -> Void
  ) throws(Nfsstat4) {
    do throws(Errno) {
      try host.callers.attempt(as: identity, body)
    } catch {
      switch error.code {
      case EPERM: throw .NFS4ERR_ACCESS
      case EBUSY: throw .NFS4ERR_FILE_OPEN
      case EEXIST, ENOTEMPTY: throw taken
      case EISDIR, ENOTDIR: throw mismatch
      default: throw Nfsstat4(error)
      }
    }
  }
}
