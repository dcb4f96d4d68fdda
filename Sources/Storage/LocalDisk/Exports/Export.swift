import Accounts
import Exports
import Glibc
import Linux
import NFSv4
import ONCRPC
import Support
import Synchronization
import VFS

/// An exported directory. Its rules may change while it is being served.
///
/// Once an export is withdrawn, requests for its objects fail with NFS4ERR_STALE.
public final class Export: Sendable {
  package final class Rules: Sendable {
    package let definition: ExportDefinition
    /// The exports of directories within this one, innermost first, with their relative paths.
    let nested: [(path: [ArraySlice<UInt8>], rules: Rules)]

    init(_ definition: ExportDefinition, among others: [ExportDefinition] = []) {
      self.definition = definition
      nested = others.compactMap { other in definition.path(to: other).map { ($0, Rules(other)) } }
        .sorted { $0.path.count > $1.path.count }
    }

    /// The nested exports that include the file system at a mount point.
    func owners(at point: [ArraySlice<UInt8>]) -> some Sequence<Rules> {
      nested.lazy.filter { path, rules in
        rules.definition.crossesMounts ? point.starts(with: path) : point == path
      }.map(\.rules)
    }
  }

  private let rules: Mutex<Rules>
  /// Runs maintenance that must not wait for a file system that has stalled.
  let timedCalls = Export.newTimedCalls()
  private let isWithdrawnFlag = Atomic<Bool>(false)
  /// The uptime before which the export is not probed, unless it is used.
  private let nextProbe = Atomic<Int64>(0)
  /// The ID in filehandles and fsids: see `ExportDefinition.exportID`.
  public let id: UInt32
  /// The exported directory, opened with `O_PATH`.
  package let root: Descriptor
  package let rootMount: FileSystemMount
  package let rootIdentity: FileIdentity
  /// Its root and the directories above it, as many as the pseudo path has.
  package let lineage: [ExportTable.Place]
  /// Whether a file system is mounted exactly at its path.
  package let isMountPoint: Bool
  /// See ``ExportGenerations``. It is set before the export is published.
  package let generation = Atomic<UInt32>(0)
  /// The filehandle of the export's root, once it is known.
  let rootHandle = Mutex<NfsFh4?>(nil)
  private let mounts: Mutex<[UInt32: FileSystemMount]>
  /// Whether a subdirectory may lead to another export.
  let hasDeepExports = Atomic<Bool>(false)

  package init(
    definition: ExportDefinition, options: DiskOptions, generations: FileSystemGenerations
  ) throws(StorageError) {
    rules = Mutex(Rules(definition))
    id = definition.exportID
    var entry: FilerEntry?
    do throws(Errno) {
      guard definition.path.hasPrefix("/") else {
        throw Errno(EINVAL)
      }
      root = try Linux.open(
        path: definition.path, flags: Linux.pathFlag | O_DIRECTORY | O_CLOEXEC)
      let status = try Linux.status(of: root)
      guard status.mask & Linux.mountMask != 0 else { throw Errno(ENOSYS) }
      guard definition.isMounted(status) else { throw Errno(ENOMEDIUM) }
      if KernelFileSystem.contains(try Linux.fileSystemStatus(of: root).type) {
        throw Errno(EXDEV)
      }
      let descriptors = try Linux.open(path: "/proc/self/fd", flags: Linux.pathFlag | O_CLOEXEC)
      let path = try? Linux.linkText("\(root.number)", in: descriptors.number)
      let probe = MountProbe(root: root, status: status, hasOtherServer: options.isTrial)
      if probe.traits.isFiler {
        entry = FilerEntry(
          probe.info, directory: path ?? [], pseudo: definition.pseudo,
          hasLocalLocks: options.hasLocalLocks)
        throw Errno(EREMOTE)
      }
      rootMount = FileSystemMount(
        id: 0, path: [], probe: probe, coveredFileid: nil, options: options,
        isWritable: definition.isWritable, export: definition, generations: generations)
      rootIdentity = rootMount.rootIdentity
      lineage = sequence(first: root) {
        try? Linux.open([0x2e, 0x2e], in: $0, flags: Linux.pathFlags)
      }
      .prefix(definition.pseudo.count { $0 == "/" } + 1)
      .compactMap { try? ExportTable.Place(Linux.status(of: $0, asLastSeen: true)) }
      isMountPoint = rootMount.info.map { $0.point == path && $0.effective.point == path } == true
    } catch {
      if let entry {
        let keys = definition.mountPoint == nil ? "'path'" : "'path' and 'mountpoint'"
        throw StorageError(
          "it is on an NFS mount; remove \(keys), write \(entry), and mount it again on the clients"
        )
      }
      let hint =
        switch error.code {
        case ENOENT: "does not exist"
        case ENOTDIR: "is not a directory"
        case EINVAL: "the path must be absolute"
        case EXDEV: "is a kernel pseudo file system, which cannot be exported"
        case ENOMEDIUM: "its file system is not mounted"
        case ENOSYS: "Linux 5.8 or newer is needed"
        default: "cannot be opened: \(error.text)"
        }
      let isMissing = error.code == ENOENT || error.code == ENOTDIR
      throw StorageError("\(definition.path): \(hint)", isMissing ? .missingDirectory : .other)
    }
    mounts = Mutex([0: rootMount])
  }

  /// The current rules.
  public var definition: ExportDefinition { rules.withLock { $0 }.definition }

  func isAllowed(_ address: HostAddress) -> Bool {
    rules.withLock { $0 }.definition.isClientAllowed(address)
  }

  /// Whether access can depend on rules that the server cannot see, such as a FUSE daemon's own.
  var checksEachFile: Bool { rootMount.traits.hasHiddenSource || definition.checksEachFile }

  package func admits(_ caller: Caller) -> Bool { rules.withLock { $0 }.definition.admits(caller) }

  /// Returns the rules that decide a caller's request on one of the export's file systems.
  ///
  /// A handle names the export through which it was found. A nested export may have been added
  /// since, or the file system may have been mounted at its path, and then that export decides.
  package func rules(on mount: FileSystemMount, for caller: Caller) -> Rules {
    let own = rules.withLock { $0 }
    guard mount.id != 0, !own.nested.isEmpty else { return own }
    let owners = own.owners(at: mount.path.withLock { $0 })
    if let claiming = owners.first(where: { $0.definition.claims(caller) }) { return claiming }
    return includes(mount) ? own : owners.first { _ in true } ?? own
  }

  /// Whether a lookup in this export may cross into a mount. A directory that is bound to itself,
  /// as for systemd's `ReadWritePaths=`, does not count as another file system.
  func includes(_ mount: FileSystemMount) -> Bool {
    mount.id == 0 || mount.device == rootMount.device && mount.rootInode == mount.coveredFileid
      || rules.withLock { $0 }.definition.crossesMounts
  }

  /// Whether a nested export decides on a mount, at least for some clients. Peers do not serve it
  /// under this export's handles then, because they know only of whole exports.
  package func leavesToNestedExport(_ mount: FileSystemMount) -> Bool {
    mount.id != 0 && leavesToNestedExport(mountAt: mount.path.withLock { $0 })
  }

  package func leavesToNestedExport(mountAt point: [ArraySlice<UInt8>]) -> Bool {
    rules.withLock { $0 }.owners(at: point).contains { _ in true }
  }

  /// Whether a relative path lies in the directory of a nested export.
  package func hasNestedExport(at path: [UInt8]) -> Bool {
    rules.withLock { $0 }.nested.contains {
      path.split(separator: UInt8(ascii: "/")).starts(with: $0.path)
    }
  }

  /// Whether at least some clients may write.
  package var isWritable: Bool { rules.withLock { $0 }.definition.isWritable }

  package var updatesAccessTimes: Bool { rules.withLock { $0 }.definition.updatesAccessTimes }

  /// The identity under which a caller's requests are carried out.
  /// - Throws: NFS4ERR_ACCESS if it has no entry, and the errors of `NameService.user`.
  package func identity(of caller: Caller, on mount: FileSystemMount, accounts: NameService)
    throws(Nfsstat4) -> CallerIdentity
  {
    let rules = rules(on: mount, for: caller)
    guard let rule = rules.definition.rule(for: caller) else { throw .NFS4ERR_ACCESS }
    guard rule.squash != .all else { return CallerIdentity(.none, rule) }
    let user = try accounts.user(caller, managesGroups: rules.definition.managesGroups)
    return CallerIdentity(user, rule)
  }

  /// Applies new rules.
  /// - Parameter all: the configured exports.
  func adopt(_ definition: ExportDefinition, among all: [ExportDefinition]) {
    if definition.isWritable, !self.definition.isWritable {
      for mount in knownMounts { mount.prepareForWriting() }
    }
    for mount in knownMounts { mount.remote?.setLifetime(definition.revalidateTime) }
    rules.withLock { $0 = Rules(definition, among: all) }
  }

  var isWithdrawn: Bool { isWithdrawnFlag.load(ordering: .acquiring) }

  func withdraw() { isWithdrawnFlag.store(true, ordering: .releasing) }

  /// Whether a definition still refers to the directory being served, which may have been replaced
  /// or mounted over. If its file system fails, it is assumed to, so that open files are kept.
  package func serves(_ definition: ExportDefinition) -> Bool {
    guard definition.exportID == id, definition.path == self.definition.path else { return false }
    return Self.newTimedCalls().run {
      do throws(Errno) {
        guard try self.isAtItsPath() else { return false }
        return definition.isMounted(try Linux.status(of: self.root, asLastSeen: true))
      } catch {
        return error.code != ENOENT && error.code != ENOTDIR
      }
    } ?? true
  }

  static func newTimedCalls() -> TimedBlockingCalls {
    TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }
  }

  /// Whether the last of the periodic checks has returned in time.
  public var isResponsive: Bool { !timedCalls.areOff }

  /// Whether to check the export's response and path now. That costs a file server requests, so an
  /// unused one is probed only every two minutes.
  func takeProbe() -> Bool {
    guard rootMount.remote != nil, !rootMount.traits.hasHiddenSource, isResponsive else {
      return true
    }
    guard HostClock.uptime >= nextProbe.load(ordering: .relaxed) else { return false }
    nextProbe.store(HostClock.uptime + 120, ordering: .relaxed)
    return true
  }

  /// Makes the next probe due.
  func recordUse() { nextProbe.store(0, ordering: .relaxed) }

  /// Makes a call that no cache can answer, and waits up to two seconds for it.
  @discardableResult
  func checkResponse() -> Bool { timedCalls.run { Linux.fileSystemID(of: self.root) } != nil }

  /// Whether the configured path still leads to the directory that is served. May block.
  func isAtItsPath() throws(Errno) -> Bool {
    let found = try Linux.open(
      path: definition.path, flags: Linux.pathFlag | O_DIRECTORY | O_CLOEXEC)
    let status = try Linux.status(of: found, asLastSeen: true)
    return status.mnt_id == rootMount.kernelID && status.device == rootMount.device
      && rootMount.identity(of: found, status) == rootIdentity
  }

  package func mount(id: UInt32) -> FileSystemMount? { mounts.withLock { $0[id] } }

  package func mount(kernelID: UInt64) -> FileSystemMount? {
    mounts.withLock { $0.values.first { $0.kernelID == kernelID } }
  }

  /// The mounts that have been accessed.
  package var knownMounts: [FileSystemMount] { mounts.withLock { Array($0.values) } }

  /// Whether a file system mounted below the export is in use.
  public var hasNestedMounts: Bool { mounts.withLock { $0.count > 1 } }

  package func remove(_ mount: FileSystemMount) {
    mounts.withLock { if $0[mount.id] === mount { $0[mount.id] = nil } }
  }

  /// Adds a mount, replacing any previous one at the same mount point.
  /// - Returns: the mount now in use there, and the one that it replaced.
  package func add(_ mount: FileSystemMount) -> (
    current: FileSystemMount, replaced: FileSystemMount?
  ) {
    mounts.withLock { mounts in
      if let known = mounts[mount.id], known.kernelID == mount.kernelID { return (known, nil) }
      return (mount, mounts.updateValue(mount, forKey: mount.id))
    }
  }

  /// Returns an object's path relative to the export, without leading or trailing slash. Nil if it
  /// lies outside the export or the kernel does not know its path, as on some file systems for a
  /// file opened by handle.
  package func relativePath(of descriptor: borrowing Descriptor, _ procFD: Descriptor) -> [UInt8]? {
    guard let path = try? Linux.linkText("\(descriptor.number)", in: procFD.number),
      var top = try? Linux.linkText("\(root.number)", in: procFD.number)
    else { return nil }
    if path == top { return [] }
    if top.last != UInt8(ascii: "/") { top.append(UInt8(ascii: "/")) }
    return path.starts(with: top) ? Array(path.dropFirst(top.count)) : nil
  }

  /// Whether a directory lies in the export. False if it was moved out after its handle was issued.
  package func contains(_ directory: Descriptor, _ procFD: Descriptor) -> Bool {
    if relativePath(of: directory, procFD) != nil { return true }
    do throws(Errno) {
      _ = try Linux.linkText("\(directory.number)", in: procFD.number)
    } catch {
      return error.code == ENAMETOOLONG && isAncestor(of: directory)
    }
    return false
  }

  /// Checks containment by walking up "..", for directories whose path exceeds the kernel's limit.
  private func isAncestor(of directory: Descriptor) -> Bool {
    guard let top = try? Linux.status(of: root) else { return false }
    var current = directory
    for _ in 0..<65_536 {
      guard let status = try? Linux.status(of: current) else { return false }
      if status.mnt_id == top.mnt_id && status.ino == top.ino { return true }
      guard let above = try? Linux.open([0x2e, 0x2e], in: current, flags: Linux.pathFlags),
        let next = try? Linux.status(of: above),
        next.mnt_id != status.mnt_id || next.ino != status.ino
      else { return false }
      current = above
    }
    return false
  }
}
