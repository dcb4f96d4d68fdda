import Exports
import Linux
import NFSv4

/// Opens objects without a kernel filehandle, by following the names recorded in the `PathIndex`.
struct IndexResolver: Sendable {
  let host: HostFiles
  let cache: DescriptorCache
  let index: PathIndex
  let mountTracker: MountTracker

  /// Opens an indexed object through one of its recorded names.
  func open(
    _ identity: FileIdentity, _ export: Export
  ) throws(Nfsstat4) -> (Descriptor, FileSystemMount) {
    if identity == export.rootIdentity { return (export.root, export.rootMount) }
    for location in index.locations(of: identity, exportID: export.id) {
      if let (directory, mount) = try directory(location.parent, export),
        let found = try child(
          identity, location.name, in: directory, location.parent, mount, export)
      {
        return found
      }
      index.forget(identity, at: location, exportID: export.id)
    }
    throw .NFS4ERR_STALE
  }

  /// - Returns: nil if the directory is at none of its recorded locations.
  private func directory(
    _ identity: FileIdentity, _ export: Export
  ) throws(Nfsstat4) -> (Descriptor, FileSystemMount)? {
    // Each failed attempt removes one outdated location, provided that the index is writable.
    for _ in 0..<Self.attemptLimit {
      var steps: [PathIndex.Entry] = []
      var current = identity
      while current != export.rootIdentity {
        guard steps.count < 2048, let location = index.location(of: current, exportID: export.id)
        else {
          return nil
        }
        steps.append(PathIndex.Entry(identity: current, location: location))
        current = location.parent
      }
      if let found = try walk(steps.reversed(), export) { return found }
    }
    return nil
  }

  private static var attemptLimit: Int { 64 }

  /// - Returns: nil if one of the steps no longer exists. That step is removed from the index.
  private func walk(
    _ steps: [PathIndex.Entry], _ export: Export
  ) throws(Nfsstat4) -> (Descriptor, FileSystemMount)? {
    var found = (export.root, export.rootMount)
    for step in steps {
      let next = try child(
        step.identity, step.location.name, in: found.0, step.location.parent, found.1, export)
      guard let next else {
        index.forget(step.identity, at: step.location, exportID: export.id)
        return nil
      }
      found = next
    }
    return found
  }

  /// Opens one path component. If it was renamed, searches the same directory for it.
  /// - Returns: nil if it is not in that directory.
  private func child(
    _ identity: FileIdentity, _ name: [UInt8], in directory: Descriptor, _ parent: FileIdentity,
    _ near: FileSystemMount, _ export: Export
  ) throws(Nfsstat4) -> (Descriptor, FileSystemMount)? {
    if let found = try openChild(identity, name, in: directory, near, export) { return found }
    var candidates: [[UInt8]] = []
    do throws(Errno) {
      try Linux.scan(directory, descriptors: host.procFD) { record in
        if record.ino == identity.inode, !record.isHidden { candidates.append(record.nameBytes) }
        return true
      }
    } catch {
      throw Nfsstat4(error)
    }
    for candidate in candidates {
      guard let found = try openChild(identity, candidate, in: directory, near, export) else {
        continue
      }
      let location = PathIndex.Location(parent: parent, name: candidate)
      index.record([PathIndex.Entry(identity: identity, location: location)], exportID: export.id)
      return found
    }
    return nil
  }

  /// - Returns: nil if the name no longer exists or refers to another object.
  private func openChild(
    _ identity: FileIdentity, _ name: [UInt8], in directory: Descriptor,
    _ near: FileSystemMount, _ export: Export
  ) throws(Nfsstat4) -> (Descriptor, FileSystemMount)? {
    let descriptor: Descriptor
    do {
      descriptor = try cache.withDescriptors { () throws(Errno) in
        try Linux.openBeneath(name, in: directory)
      }
    } catch {
      if error == .NFS4ERR_NOENT || error == .NFS4ERR_NOTDIR || error == .NFS4ERR_SYMLINK {
        return nil
      }
      throw error
    }
    let status = try host.status(of: descriptor)
    let mount = try mountTracker.mount(of: status, export, near: near)
    return mount.identity(of: descriptor, status) == identity ? (descriptor, mount) : nil
  }
}
