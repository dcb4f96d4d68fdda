import ClusterWire
import Coherence
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import PeerCache
import PeerDirectories
import RPC
import Support
import VFS
import XDR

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

/// A `Caller` that calls and opens share, because a copy of that costs a twentieth of a call.
final class Sender: Equatable, Sendable {
  let caller: Caller
  let usesKerberos: Bool

  init(_ caller: Caller) {
    self.caller = caller
    usesKerberos = caller.usesKerberos
  }

  static func == (a: Sender, b: Sender) -> Bool { a === b || a.caller == b.caller }
}

/// The file that a READ may be served from.
struct ReadSource: Sendable {
  let contents: FileContents
  /// Identifies the reader for read-ahead; nil if the file needs none.
  let reader: UInt64?
}

/// A COMPOUND on its way from the receive buffer to its reply.
///
/// A connection uses the same object for each call that is answered at once, so those allocate
/// nothing. A call that waits takes the object along.
///
/// It is `@unchecked Sendable` because only the connection's event loop accesses it.
final class Call: @unchecked Sendable {
  /// The state that passes from one operation to the next.
  final class Context: @unchecked Sendable {
    let sender: Sender
    var clientid: Clientid4 = 0
    /// The session, if the call came through a peer's mount. The MDS created that session.
    var mount: MountSession?
    /// When the call arrived.
    private(set) var began = Instant.zero
    /// When the call arrived or was last resumed.
    var now = Instant.zero
    /// When the call last got data that it had waited for.
    var loadedAt: Instant?
    /// The current filehandle, which is checked only when an operation uses it.
    private(set) var handle: NfsFh4?
    /// The ID of `handle`, unless that comes from a layout.
    private(set) var id = FileID(high: 0, low: 0)
    /// Whether `handle` comes from a layout.
    private(set) var hasLayout = false
    /// The directory entry for `handle`, if it has been found since the call was last resumed.
    var file: ListedFile?
    /// The caller's rights to `handle`, if the peer has just opened it.
    var access: Access4?
    /// The current stateid (RFC 8881 §16.2.3.1.2).
    var stateid: Stateid4?
    /// The name that the current operation looks up.
    var name: Component4 = []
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

    init(_ sender: Sender) { self.sender = sender }

    var caller: Caller { sender.caller }

    /// Whether the client would have sent this call to a server without peers. There, a delegation
    /// can save it a CLOSE and a further OPEN, so those do not count.
    var replacesServerCall: Bool {
      hasLayout ? reads.total > 0 : handle != nil && !hasClosed && !hasOpenedByHandle
    }

    /// Forgets the previous call.
    fileprivate func begin(at arrival: Instant) {
      release()
      began = arrival
      now = arrival
      loadedAt = nil
      hasLayout = false
      access = nil
      stateid = nil
      hasUsedGrant = false
      grantExpiry = nil
      isInDoubt = false
      hasOpened = false
      hasClosed = false
      hasOpenedByHandle = false
      reads = SourceCounts()
    }

    /// Drops all that can refer to a buffer.
    fileprivate func release() {
      handle = nil
      file = nil
      if hasLoaded { loaded = nil }
      if !asked.isEmpty { asked = [] }
      if name.capacity > 2 * NFS4.nameLimitBytes { name = [] }
    }

    /// Prepares for the operation that has waited to start again.
    func resume(at time: Instant) {
      now = time
      file = nil
    }

    func set(_ handle: NfsFh4, hasLayout: Bool = false) {
      if !hasLayout { id = FileID(hashing: handle.bytes) }
      move(to: handle, nil, hasLayout: hasLayout)
    }

    func set(_ file: ListedFile) {
      id = file.id
      move(to: file.handle, file, hasLayout: false)
    }

    private func move(to handle: NfsFh4, _ file: ListedFile?, hasLayout: Bool) {
      self.handle = handle
      self.file = file
      self.hasLayout = hasLayout
      stateid = nil
      access = nil
    }

    /// - Throws: NFS4ERR_NOFILEHANDLE.
    @inline(__always) func currentHandle() throws(Detour) -> NfsFh4 {
      guard let handle else { throw .fail(.NFS4ERR_NOFILEHANDLE) }
      return handle
    }
  }

  var run: CompoundRun
  let context: Context
  private(set) var request: RPCCall
  let connection: RPCConnection
  /// The way to the MDS, if the session is a mount's.
  var relay: Relay?

  init(_ request: RPCCall, by caller: Caller, on connection: RPCConnection, in run: CompoundRun) {
    self.run = run
    context = Context(Sender(caller))
    self.request = request
    self.connection = connection
  }

  /// Starts at the first operation of a request.
  /// - Returns: false if its header is malformed.
  func begin(_ request: RPCCall) -> Bool {
    self.request = request
    context.begin(at: MonotonicClock.now())
    return run.begin(request.arguments)
  }

  /// Releases the receive buffer, so that NIO can use it again.
  func end() {
    request.arguments = ByteBuffer()
    context.release()
    run.decoder = XDRDecoder(request.arguments)
  }

  /// Ends the COMPOUND with a failure of its next operation.
  func fail(_ status: Nfsstat4) {
    guard run.remainingOperations > 0 else { return }
    run.step { _, _, _ throws(OperationFailure) in throw OperationFailure(status) }
  }

  func reply(_ status: RPCReplyStatus, _ results: [ByteBuffer] = []) {
    connection.reply(to: request, status, results: results)
  }
}
