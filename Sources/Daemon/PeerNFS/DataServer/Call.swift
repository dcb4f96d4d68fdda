import ClusterWire
import Coherence
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import PeerCache
import RPC
import Support
import VFS

/// Why an operation cannot produce its results now.
enum Detour: Error {
  /// It fails with this status.
  case fail(Nfsstat4)
  /// It runs again when something has arrived. No thread waits meanwhile.
  indirect case park(Awaited)
  /// The MDS runs the whole COMPOUND.
  case relay(RelayReason)
  /// The data is not available here. A READ with a layout fails with the status, which makes the
  /// client read from the MDS. A mount's call is relayed.
  case fallBack(ReadFallback, Nfsstat4 = .NFS4ERR_PNFS_NO_LAYOUT)
}

/// What a parked call waits for.
enum Awaited: Sendable {
  case grant(GrantKey, seqid: UInt32)
  case data(ObjectRead)
  case directory(ObjectName)
  case lease
  /// The MDS has to reply to an earlier READ of this file. See `DirectWindows`.
  case window(NfsFh4)
  /// The MDS has to decide the caller's rights to a permission class.
  case verdict(ADMIT1args)
  /// The MDS has to check a remote directory, unless it has done so since this time.
  case revalidation(ObjectName, since: Instant)
  /// The MDS has to make a statement on this open.
  case reopening(MountOpen.Key)
}

/// The sender of a call.
struct Requester: Sendable {
  let caller: Caller
  let clientid: Clientid4
  /// The session, if the call came through a peer's mount. The MDS created that session.
  let mount: MountSession?
}

/// The file that a READ may be served from.
struct ReadSource: Sendable {
  let contents: FileContents
  /// Identifies the reader for read-ahead; nil if the file needs none.
  let reader: UInt64?
}

/// A COMPOUND that runs in a session.
struct Call: Sendable {
  /// The state that passes from one operation to the next. Nearly every step needs it, and copies
  /// of a struct would cost a tenth of a call.
  ///
  /// It is `@unchecked Sendable` because only the connection's event loop accesses it.
  final class Context: @unchecked Sendable {
    let requester: Requester
    /// When the call arrived.
    let began: Instant
    /// When the call arrived or was last resumed.
    var now: Instant
    /// When the call last got data that it had waited for.
    var loadedAt: Instant?
    /// The current filehandle, which is checked only when an operation uses it.
    var handle: NfsFh4?
    /// Whether `handle` comes from a layout.
    var hasLayout = false
    /// The directory entry for `handle`, if it has been found since the call was last resumed.
    var file: ListedFile?
    /// The caller's rights to `handle`, if the peer has just opened it.
    var access: Access4?
    /// The current stateid (RFC 8881 §16.2.3.1.2).
    var stateid: Stateid4?
    /// The data that the current operation has waited for. It may no longer be in RAM.
    var loaded: ObjectRead? { didSet { hasLoaded = loaded != nil } }
    /// Whether `loaded` is set, which is cheaper to ask than to clear that after each operation.
    private(set) var hasLoaded = false
    /// Whether the current operation has had a grant, or has asked for one.
    var hasUsedGrant = false
    /// When that grant expires.
    var grantExpiry: Instant?
    /// What the current operation needs from directory objects.
    var use = Revalidation.Use.metadata
    /// The opens on which the MDS has made a statement since the call arrived.
    var asked: [MountOpen.Key] = []
    /// Whether the session's state is uncertain, so that the call must be relayed. A call on a
    /// pinned file is exempt, because the MDS does not have that version.
    var isInDoubt = false
    /// Whether the call has opened or closed a file.
    var hasOpened = false, hasClosed = false
    /// Whether it has opened a file that the client already knew.
    var hasOpenedByHandle = false
    /// The number of READs by their most distant source.
    var reads = SourceCounts()

    init(requester: Requester, began: Instant) {
      self.requester = requester
      self.began = began
      now = began
    }

    var caller: Caller { requester.caller }

    /// Whether the client would have sent this call to a server without peers. There, a delegation
    /// can save it a CLOSE and a further OPEN, so those do not count.
    var replacesServerCall: Bool {
      hasLayout ? reads.total > 0 : handle != nil && !hasClosed && !hasOpenedByHandle
    }

    func set(_ handle: NfsFh4, file: ListedFile? = nil, hasLayout: Bool = false) {
      self.handle = handle
      self.file = file
      self.hasLayout = hasLayout
      stateid = nil
      access = nil
    }

    /// - Throws: NFS4ERR_NOFILEHANDLE.
    func currentHandle() throws(Detour) -> NfsFh4 {
      guard let handle else { throw .fail(.NFS4ERR_NOFILEHANDLE) }
      return handle
    }
  }

  var run: CompoundRun
  let context: Context
  let request: RPCCall
  let connection: RPCConnection
  /// The way to the MDS, if the session is a mount's.
  let relay: Relay?
  /// What the connections of its event loop share.
  let clients: ClientConnections

  /// Ends the COMPOUND with a failure of its next operation.
  mutating func fail(_ status: Nfsstat4) {
    guard run.remainingOperations > 0 else { return }
    run.step { _, _, _ throws(OperationFailure) in throw OperationFailure(status) }
  }
}

/// A call that waits for data or for the MDS. It ends with the first of its result, its timeout and
/// the loss of its connection.
///
/// It is `@unchecked Sendable` because only the connection's event loop accesses it.
final class WaitingCall: @unchecked Sendable {
  private var call: Call?
  private let loop: any EventLoop
  private var timers: [Scheduled<Void>] = []
  /// The session among whose waiting calls this one counts.
  private var session: MountSession?

  init(_ call: Call) {
    self.call = call
    loop = call.connection.eventLoop
    call.relay?.waiting[ObjectIdentifier(self)] = self
  }

  /// Continues with the call on its event loop, unless it has ended. Thread-safe.
  func resume(_ body: @escaping @Sendable (inout Call) -> Void) {
    // Always enqueue, or a synchronous completion would re-enter the method that started the wait.
    loop.execute {
      guard var call = self.take(hasProgressed: true) else { return }
      body(&call)
    }
  }

  /// Continues with the call at a deadline, unless it has ended by then.
  /// - Parameter postponed: called whenever the deadline is reached, and returns the new one.
  func resume(
    at deadline: Instant, postponedTo postponed: @escaping @Sendable () -> Instant,
    _ body: @escaping @Sendable (inout Call) -> Void
  ) {
    // `limitStalls` expects its own timer to be the last.
    timers.insert(
      loop.scheduleTask(in: TimeAmount(deadline - MonotonicClock.now())) {
        if self.call != nil, case let next = postponed(), next > MonotonicClock.now() {
          return self.resume(at: next, postponedTo: postponed, body)
        }
        guard var call = self.take() else { return }
        body(&call)
      }, at: 0)
  }

  /// Keeps calls that wait for the network from taking all slots of a mount's session, which would
  /// stop the node's cached reads too.
  /// - Parameters:
  ///   - cancel: stops the wait, or returns false if the call has to keep waiting.
  ///   - giveUp: called if the call has to free its slot.
  func limitStalls(
    cancel: @escaping @Sendable () -> Bool,
    giveUp: @escaping @Sendable (inout Call) -> Void
  ) {
    guard let mount = call?.context.requester.mount else { return }
    if session == nil {
      session = mount
      guard mount.beginWait(now: MonotonicClock.now()) else { return }
    }
    guard mount.isStalled(now: MonotonicClock.now()), cancel() else {
      let check = loop.scheduleTask(in: TimeAmount(MountSession.stallTime / 4)) {
        // NIO still runs a cancelled task if it was due in the same tick.
        guard self.call != nil else { return }
        self.timers.removeLast()
        self.limitStalls(cancel: cancel, giveUp: giveUp)
      }
      return timers.append(check)
    }
    if var call = take() { giveUp(&call) }
  }

  /// Ends the wait.
  /// - Returns: the call to the first caller, and nil afterwards.
  func take(hasProgressed: Bool = false) -> Call? {
    loop.assertInEventLoop()
    guard let call = call.take() else { return nil }
    for timer in exchange(&timers, with: []) { timer.cancel() }
    call.relay?.waiting[ObjectIdentifier(self)] = nil
    call.context.now = MonotonicClock.now()
    call.context.file = nil
    session?.endWait(progressedAt: hasProgressed ? call.context.now : nil)
    return call
  }
}
