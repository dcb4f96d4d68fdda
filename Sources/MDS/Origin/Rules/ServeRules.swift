import Exports
import Linux
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import VFS

/// The peers that may have a file, a directory object or a bundle.
public enum Audience: Hashable, Sendable {
  /// All peers that the export admits.
  case everyone
  /// One peer, because of a grant or a `warm` job.
  case member(MemberID)
  /// The peers that have been admitted to the permission class with this ID.
  case admitted(to: UInt64)
}

/// Applies the exports' `serve` rules, which decide the files that peers may cache.
public final class ServeRules: Sendable {
  package let tree: ExportTree
  /// The files that a rule excludes under at least one of their names.
  public let excludedNames = Mutex(ExcludedNames())
  /// The number of directory renames in exports with `serve` rules. A rename may exclude the
  /// directory's files from peers.
  public let movedDirectories = Atomic<Int>(0)
  /// The files whose blocks peers may hold.
  public let distributed: DistributedFiles

  /// Loads the list of distributed files, and becomes the tree's observer.
  package init(_ tree: ExportTree) {
    self.tree = tree
    distributed = DistributedFiles(store: tree.store, problems: tree.problems)
    tree.observer = self
  }

  package var tableSizes: [TableSize] {
    excludedNames.withLock { $0.tableSizes } + distributed.tableSizes
  }

  public func mayBeServedByPeers(_ object: ExportedObject) -> Bool {
    if object.isRemote, let inode = object.inode { distributed.recordUse(inodes: [inode]) }
    return isSelected(object) && (object.servesPrivateFiles || isPublic(object))
  }

  /// Whether every user of the export may read a file or list a directory, taking ACLs and the
  /// directories above it into account. False if that cannot be established.
  public func isPublic(_ object: ExportedObject) -> Bool { (try? publicPath(of: object)) != nil }

  /// Returns a path below the export by which every user can read an object; nil if it is private.
  /// - Throws: I/O errors.
  public func publicPath(of object: ExportedObject) throws(Nfsstat4) -> [UInt8]? {
    try tree.shared.publicPath(of: object) { recordedPath(of: object) }
  }

  /// Returns an object's permission classes, one for each of its known paths.
  /// - Throws: I/O errors, and NFS4ERR_STALE if it was deleted.
  public func classes(of object: ExportedObject) throws(Nfsstat4) -> [PermissionClass] {
    try names(of: object).map(\.permissionClass)
  }

  private func names(of object: ExportedObject) throws(Nfsstat4) -> [ClassifiedPath] {
    try tree.shared.names(of: object) { recordedPath(of: object) }
  }

  private func recordedPath(of object: ExportedObject) -> [UInt8]? {
    distributed.entry(FileID(hashing: object.handle.bytes).high)?.source?.path
  }

  /// Records that peers receive blocks of `version`, which reveal the contents of `object`.
  /// - Parameters:
  ///   - audience: which peers may have them.
  ///   - pack: for bundles, what `DistributionCheck.run` needs to find their files in `object`.
  /// - Throws: NFS4ERR_STALE if the object was deleted, NFS4ERR_ACCESS if the audience may not
  ///   have it.
  public func recordDistributed(
    _ version: FileVersion, of object: ExportedObject, to audience: Audience = .everyone,
    pack: [UInt8] = []
  ) throws(Nfsstat4) {
    var record = Distributed(id: version.file.high, export: version.file.export, pack: pack)
    if audience != .everyone { record.privateChange = version.change }
    if case .member(let holder) = audience { record.holders = [holder] }
    if case .admitted(let id) = audience { record.permissionClass = id }
    record.source = try source(object, for: record)
    distributed.apply(record)
  }

  /// Returns the current state of a record's source.
  func source(_ object: ExportedObject, for record: Distributed) throws(Nfsstat4)
    -> Distributed.Source
  {
    let status = try tree.shared.status(of: object)
    guard status.linkCount > 0 else { throw .NFS4ERR_STALE }
    var source = Distributed.Source(
      handle: Array(object.handle.bytes.readableBytesView), path: [], inode: status.inode,
      changed: status.changed)
    if object.isRemote {
      source.checkedDay = HostClock.day
      source.path = tree.relativePath(of: object) ?? []
    }
    guard record.pack.isEmpty else { return source }
    if let id = record.permissionClass {
      guard let name = try names(of: object).first(where: { $0.permissionClass.id == id }),
        let guards = try tree.shared.guards(above: name.path, of: object)
      else { throw .NFS4ERR_ACCESS }
      source.path = name.path
      source.guards = guards.reduce(0, ^)
      return source
    }
    let path = try publicPath(of: object)
    guard record.privateChange != nil || path != nil else { throw .NFS4ERR_ACCESS }
    source.path = path ?? tree.relativePath(of: object) ?? []
    return source
  }

  /// Whether `include`, `exclude` and `max_size` let peers serve a file.
  public func isSelected(_ object: ExportedObject) -> Bool {
    guard object.type == .NF4REG, let definition = object.definition,
      !object.belongsToNestedExport
    else { return false }
    guard definition.hasServeRules else { return true }
    guard let status = try? tree.shared.status(of: object) else { return false }
    let name = tree.relativePath(of: object)
    // A file that was removed while open has no valid path to check.
    if status.linkCount == 0 || name == nil && tree.shared.isRemoved(object) { return false }
    let path = name.flatMap { $0.isEmpty ? nil : String(decoding: $0, as: UTF8.self) }
    guard definition.mayServe(path, status.size) else {
      recordForbidden(object)
      return false
    }
    // Other names matter only if there are several and the rules depend on the path.
    return status.linkCount < 2 || definition.mayServe(nil, status.size)
      || isAllowedByAllNames(object)
  }

  /// Whether `exclude` keeps a directory's listing off the peers, or might if its path were known.
  public func isExcluded(directory: ExportedObject) -> Bool {
    guard let isExcluded = directory.definition?.isExcluded else { return false }
    return tree.relativePath(of: directory).map(isExcluded) ?? true
  }

  /// Whether peers may serve a file that has several names.
  private func isAllowedByAllNames(_ object: ExportedObject) -> Bool {
    let file = FileID(hashing: object.handle.bytes)
    return excludedNames.withLock { $0.allow(file) }
  }

  /// Records that the rules exclude a file that was checked for peers.
  private func recordForbidden(_ object: ExportedObject) {
    let file = FileID(hashing: object.handle.bytes)
    excludedNames.withLock { $0.insert(file) }
  }
}

extension ServeRules: TreeObserver {
  package func exportsWillChange() { excludedNames.withLock { $0.forget() } }

  package func permissionsChanged(of status: ObjectStatus?, at path: @autoclosure () -> [UInt8]?) {
    guard let status, status.type != .NF4DIR else {
      let path = path()
      return distributed.table.withLock { $0.suspectAll(below: path) }
    }
    distributed.suspect(inodes: [status.inode])
  }

  package func unlinked(_ status: ObjectStatus) { distributed.suspect(inodes: [status.inode]) }

  package func named(
    _ handle: NfsFh4, _ status: ObjectStatus, at paths: @autoclosure () -> [[UInt8]?],
    in definition: ExportDefinition
  ) {
    guard definition.hasServeRules else { return }
    if status.type == .NF4DIR { movedDirectories.wrappingAdd(1, ordering: .releasing) }
    guard status.type == .NF4REG else { return }
    let isAllowed = paths().allSatisfy { path in
      definition.mayServe(path.map { String(decoding: $0, as: UTF8.self) }, status.size)
    }
    if !isAllowed { excludedNames.withLock { $0.insert(FileID(hashing: handle.bytes)) } }
  }

  /// If the file has outgrown the size limit for peers, the check records it as excluded.
  package func written(_ object: ExportedObject) { _ = isSelected(object) }
}

extension ServeRules: ServePolicy {
  public func isServedPrivately(_ object: ExportedObject) -> Bool {
    object.servesPrivateFiles && !isPublic(object)
  }

  /// A peer must not receive what only the users of a more trusted entry can read.
  public func peersTrusted(with object: ExportedObject, readBy client: HostAddress)
    -> ((HostAddress) -> Bool)?
  {
    guard object.definition?.mapsUsersByClient == true, isServedPrivately(object) else {
      return nil
    }
    let reader = object.clientOptions(at: client)
    return { address in
      let peer = object.clientOptions(at: address)
      // A peer's options for Kerberos do not let its host act as a user without a ticket.
      let stated = peer.filter { $0.flavors.contains(.sys) }
      return !reader.isEmpty
        && reader.allSatisfy {
          ($0.flavors.contains(.sys) ? stated : peer).contains(where: $0.mapsUsers(within:))
        }
    }
  }

  public func holder(_ member: MemberID, at host: HostAddress, in export: UInt32) -> MemberID? {
    let all = tree.export(id: export)?.definition.options(at: host) ?? []
    guard let entry = all.first(where: { $0.flavors.contains(.sys) }) ?? all.first else {
      return nil
    }
    var users = ByteBuffer(string: entry.squash.rawValue)
    users.writeMultipleIntegers(
      entry.anonymousUID, entry.anonymousGID, UInt8(entry.flavors.contains(.sys) ? 1 : 0))
    return MemberID(xxh3Hash64(users, seed: member.rawValue))
  }

  public func peersAllowed(for object: ExportedObject) -> (@Sendable (HostAddress) -> Bool)? {
    object.definition?.isPeerAllowed
  }
}
