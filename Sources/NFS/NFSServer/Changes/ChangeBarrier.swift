import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// Delays a change to a file until other clients and data servers have returned their state on it,
/// and keeps new delegations, layouts and grants from being issued until the change ends. A
/// change to an object of any type also waits until no peer replies from a directory object that
/// describes it.
final class ChangeBarrier<FileSystem: VirtualFileSystem>: StateAccess {
  /// A change that has begun. `endChange` must follow.
  struct Change: Sendable {
    /// The regular files on which no state is granted until the change ends.
    var files: [NfsFh4] = []
    var logged: DirectoryLeases<FileSystem>.Change?
  }

  let serverState: ServerState<FileSystem>
  private let fileSystem: FileSystem
  private let admission: ReclaimAdmission<FileSystem>
  private let directories: DirectoryLeases<FileSystem>

  init(
    serverState: ServerState<FileSystem>, admission: ReclaimAdmission<FileSystem>,
    directories: DirectoryLeases<FileSystem>
  ) {
    self.serverState = serverState
    self.fileSystem = serverState.fileSystem
    self.admission = admission
    self.directories = directories
  }

  /// Recalls other clients' state on files that are about to change, and grants no new state on
  /// them until `endChange`.
  /// - Parameters:
  ///   - objects: everything that changes, apart from `parents`.
  ///   - parents: the directories that gain or lose a name.
  ///   - logsDirectories: false if no directory object can describe the result.
  ///   - isAdmitted: whether the grace period has already been checked.
  ///   - check: throws if the change is bound to fail. Called only if others would be affected.
  /// - Throws: NFS4ERR_DELAY until the state has been returned; the errors of `admitChange` and
  ///   `check`.
  func beginChange(
    of objects: [FileSystem.Object] = [], in parents: [FileSystem.Object] = [],
    isAdmitted: Bool = false, logsDirectories: Bool = true, _ context: inout Context,
    check: (Context) throws(Nfsstat4) -> Void = { _ throws(Nfsstat4) in }
  ) throws(Nfsstat4) -> Change {
    if !isAdmitted { try admission.admitChange() }
    var begun = Change()
    var awaited: NfsFh4?
    let clientid = context.clientid
    let now = now()
    let regular = objects.filter { $0.type == .NF4REG }
    let files = regular.flatMap { [$0.handle.detached()] + fileSystem.otherHandles(of: $0) }
    func checkAll(_ context: Context) throws(Nfsstat4) {
      if context.mayBlock { try requireReach(of: objects + parents) }
      try check(context)
    }
    if withState({ state in
      files.contains { state.delegations.isHeld($0, beside: clientid, in: state.index) }
    }) {
      try checkAll(context)
    }
    if logsDirectories {
      switch try directories.beginChange(of: objects, in: parents, context, check: checkAll) {
      case .begun(let logged): begun.logged = logged
      case .blocked(let token): awaited = token
      }
    }
    for file in files {
      guard !begun.files.contains(file), file != awaited else { continue }
      let (isReady, directives) = withState {
        $0.beginChange(file, by: clientid, now: now)
      }
      issue(directives)
      // Keep going after the first conflict, so that all recalls run in parallel.
      if isReady { begun.files.append(file) } else { awaited = awaited ?? file }
    }
    guard let awaited else { return begun }
    endChange(of: begun)
    throw context.parking.park(until: .cleared(awaited))
  }

  /// Keeps a change that has to wait for its filer from ending what peers have cached. They could
  /// not get it again during the outage.
  /// - Throws: NFS4ERR_DELAY. The change itself reports any other failure.
  private func requireReach(of objects: [FileSystem.Object]) throws(Nfsstat4) {
    for object in objects {
      do throws(Nfsstat4) { try fileSystem.revalidate(object, maxAge: .seconds(1)) } catch {
        if error == .NFS4ERR_DELAY { throw error }
      }
    }
  }

  /// Recalls other clients' delegations on a file that is about to get an idle open.
  /// - Throws: NFS4ERR_DELAY until they have been returned.
  func recallClients(of object: FileSystem.Object, _ context: inout Context) throws(Nfsstat4) {
    let file = object.handle.detached()
    let clientid = context.clientid
    let now = now()
    let (isReady, directives) = withState {
      $0.delegations.recallClients(of: file, for: clientid, now: now, in: &$0.index)
    }
    issue(directives)
    guard !isReady else { return }
    throw context.parking.park(until: .cleared(file))
  }

  /// If a stateid belongs to an idle open, stops peers from serving the file and makes the open
  /// ready for writing. Call it before any use of the stateid that needs write access.
  /// - Parameter isAdmitted: true to skip the wait for the peers of the previous run.
  /// - Throws: the errors of `admitChange`, `beginChange` and `FileWriting.prepareWriting`.
  func beginWriting(
    _ object: FileSystem.Object, under stateid: Stateid4, isAdmitted: Bool = false,
    _ context: inout Context
  ) throws(Nfsstat4) {
    let file = object.handle
    let clientid = context.clientid
    let idle = withState {
      $0.opens.idle(under: stateid, clientid: clientid, file: file, locks: $0.locks, in: &$0.index)
    }
    guard let open = idle else { return }
    guard context.mayBlock else { throw .wouldBlock }
    if !isAdmitted { try admission.admitChange(.firstWrite) }
    let change = try beginChange(of: [object], isAdmitted: true, &context)
    defer { endChange(of: change) }
    // Any remaining delegation is the caller's. Its kernel lease would fail the open below.
    _ = serverState.stopWatching(object)
    let writable = try serverState.capabilities.writing.prepareWriting(open.openFile)
    withState { $0.opens.beginWriting(open.stateid.other, through: writable, in: &$0.index) }
  }

  /// Checks, after a change made under an open for writing, that no state on the file has been
  /// granted since the open was validated. A change can be slow, and its open may be closed or its
  /// client dropped before it completes.
  /// - Throws: NFS4ERR_DELAY if the change must be repeated before it is acknowledged.
  func confirmExclusive(with object: FileSystem.Object, _ context: inout Context) throws(Nfsstat4) {
    let file = object.handle
    let clientid = context.clientid
    guard withState({ $0.delegations.isAlone(clientid, with: file, in: $0.index) }) else {
      return endChange(of: try beginChange(of: [object], isAdmitted: true, &context))
    }
    guard directories.isTracking else { return }
    switch try directories.beginChange(of: [object], context, check: { _ in }) {
    case .begun(let logged): directories.endChange(logged)
    case .blocked(let token): throw context.parking.park(until: .cleared(token))
    }
  }

  func endChange(of change: Change?) {
    if let logged = change?.logged { directories.endChange(logged) }
    guard let files = change?.files, !files.isEmpty else { return }
    withState { state in
      for file in files { state.index.files.endChange(file) }
    }
  }
}
