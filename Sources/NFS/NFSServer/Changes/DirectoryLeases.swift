import Coherence
import NFSv4
import NIOCore
import Support
import Synchronization
import VFS

/// A thread-safe wrapper around the `DirectoryLog`. It notifies the peers that hold a lease of new
/// entries, and resumes the changes that wait for their acknowledgements.
public final class DirectoryLeases<FileSystem: VirtualFileSystem>: StateAccess {
  /// A change in progress, with the affected file IDs if the log tracks them.
  enum Change: Sendable {
    case untracked
    case tracked(fileids: [UInt64])
  }

  /// The result of `beginChange`.
  enum Attempt {
    /// The change may go ahead. Pass the value to `endChange`.
    case begun(Change)
    /// Peers must first acknowledge the position in the log that the token encodes.
    case blocked(token: NfsFh4)
  }

  private struct Table {
    var log: DirectoryLog
    /// The points in the log that requests wait for.
    var awaited: Set<DirectoryLog.Serial> = []
  }

  public let serverState: ServerState<FileSystem>
  private let table: TableLock<Table>
  private let waits = Atomic<UInt64>(0)

  init(serverState: ServerState<FileSystem>, leaseSeconds: UInt32) {
    self.serverState = serverState
    let log = DirectoryLog(epoch: .random(in: 1...(.max)), leaseSeconds: leaseSeconds)
    table = TableLock(Table(log: log))
  }

  /// Calls `body` with the log locked. The closure must not block or call other components.
  public func withLog<Value: Sendable>(_ body: (inout DirectoryLog) -> Value) -> Value {
    table.withLock { body(&$0.log) }
  }

  /// Like `withLog`, but then notifies the lease holders of any new log entries.
  public func logging<Value: Sendable>(_ body: (inout DirectoryLog) -> Value) -> Value {
    let (value, lagging) = withLog { log in (body(&log), log.takeLagging()) }
    issue(lagging.map { .announceDirectories(to: $0) })
    return value
  }

  /// Whether a peer reads the log and accepts new mounts. Never blocks.
  public func acceptsMounts(_ clientid: Clientid4) -> Bool {
    let now = now()
    return withLog { $0.acceptsMounts(clientid, now: now) }
  }

  /// See `DirectoryLog.leaseEnd`.
  func leaseEnd(of clientid: Clientid4) -> Instant? {
    let now = now()
    return withLog { $0.leaseEnd(of: clientid, now: now) }
  }

  /// The number of times that an operation had to wait for lease holders.
  public var waitCount: UInt64 { waits.load(ordering: .relaxed) }

  /// See `DirectoryLog.sync`.
  func sync(
    _ request: PROXY_SYNC4args, from clientid: Clientid4, as peer: DirectoryLog.Peer?,
    granting leases: [PROXY_SYNC4resok.Lease] = []
  ) -> PROXY_SYNC4resok {
    let now = now()
    defer { resumeWaiters(now: now) }
    return withLog { $0.sync(request, from: clientid, as: peer, granting: leases, now: now) }
  }

  /// Ends the leases that have run out. Call it about once a second.
  func advanceTime() {
    let now = now()
    logging { $0.expire(now: now) }
    resumeWaiters(now: now)
  }

  // MARK: Changes

  /// Whether changes must consult the log.
  var isTracking: Bool { withLog { $0.isTracking } }

  /// Invalidates the directory objects that contain attributes of files that are about to change.
  /// - Parameters:
  ///   - directories: those that gain or lose a name.
  ///   - check: throws if the change is bound to fail. Called before peers are affected.
  func beginChange(
    of objects: [FileSystem.Object], in directories: [FileSystem.Object] = [],
    _ context: Context,
    check: (Context) throws(Nfsstat4) -> Void
  ) throws(Nfsstat4) -> Attempt {
    if withLog({ $0.beginUntrackedChange() }) { return .begun(.untracked) }
    let permissions = try fileids(of: objects.filter { $0.type == .NF4DIR })
      .map(DirectoryLog.permissions)
    let files = try fileids(of: objects) + permissions
    let parents = try fileids(of: directories)
    let fileids = files + parents
    var isChecked = false
    while true {
      let now = now()
      let outcome = table.withLock {
        [isChecked] table -> (isTried: Bool, awaited: DirectoryLog.Serial?) in
        guard isChecked || !table.log.isAffected(by: fileids) else { return (false, nil) }
        let awaited = table.log.beginChange(of: files, in: parents, now: now)
        if let awaited { table.awaited.insert(awaited) }
        return (true, awaited)
      }
      guard outcome.isTried else {
        try check(context)
        isChecked = true
        continue
      }
      guard let awaited = outcome.awaited else { return .begun(.tracked(fileids: fileids)) }
      waits.add(1, ordering: .relaxed)
      logging { _ in }
      return .blocked(token: Self.token(for: awaited))
    }
  }

  func endChange(_ change: Change) {
    switch change {
    case .untracked: withLog { $0.endUntrackedChange() }
    case .tracked(let fileids): withLog { $0.endChange(of: fileids) }
    }
  }

  private func fileids(of objects: [FileSystem.Object]) throws(Nfsstat4) -> [UInt64] {
    var fileids: [UInt64] = []
    for object in objects {
      do throws(Nfsstat4) {
        let attributes = try serverState.fileSystem.attributes(
          of: object, mask: Bitmap4(attributes: [FATTR4.FILEID]))
        if let fileid = attributes.fileid { fileids.append(fileid) }
      } catch {
        // The operation itself reports an object that no longer exists.
        guard error == .NFS4ERR_STALE else { throw error }
      }
    }
    return fileids
  }

  // MARK: Waiting

  /// The first byte of a token. No filehandle starts with it.
  private static var tokenMark: UInt8 { 0xd0 }

  /// Encodes a log position as a pseudo filehandle, because waiting requests are keyed by
  /// filehandle.
  private static func token(for serial: DirectoryLog.Serial) -> NfsFh4 {
    var bytes = ByteBuffer(integer: tokenMark)
    bytes.writeInteger(serial)
    return NfsFh4(bytes)
  }

  /// Whether all lease holders have acknowledged the log position that `awaited` encodes; nil if
  /// `awaited` is a real filehandle.
  public func isAcknowledged(_ awaited: NfsFh4) -> Bool? {
    var bytes = awaited.bytes
    guard bytes.readableBytes == 9, bytes.readInteger(as: UInt8.self) == Self.tokenMark,
      let serial = bytes.readInteger(as: UInt64.self)
    else { return nil }
    let now = now()
    return withLog { $0.isAcknowledged(serial, now: now) }
  }

  private func resumeWaiters(now: Instant) {
    let cleared = table.withLock { table -> [DirectoryLog.Serial] in
      let cleared = table.awaited.sorted().filter { table.log.isAcknowledged($0, now: now) }
      table.awaited.subtract(cleared)
      return cleared
    }
    if !cleared.isEmpty { serverState.events?.filesCleared(cleared.map(Self.token)) }
  }
}
