import Coherence
import NFSSessions
import NFSv4
import Support
import VFS

/// What a peer knows about a mount's session at the MDS. This class is thread-safe.
final class MountSession: Sendable {
  /// How long none of a session's waiting calls may end before they count as stalled.
  static let stallTime = Duration.seconds(1)

  /// How long the MDS's reply on the properties of a file system is used. It only has to last for
  /// one mount(2), in which Linux asks for them up to six times.
  private static let propertiesLifetime = Duration.seconds(1)

  /// The MDS's latest reply on `Forwarding.properties`.
  private struct Properties: Sendable {
    let values: FileAttributes
    let handle: NfsFh4
    let caller: Caller
    let until: Instant
  }

  private struct State: Sendable {
    /// The time until which the client's lease at the MDS is sure to last.
    var validUntil = Instant.zero
    var renewAt = Instant.zero
    /// When a reply last had something that the client has to see; nil if a later one had nothing.
    var newsAt: Instant?
    var hasEnded = false
    var isRenewing = false
    var relay: Relay?
    var sharedConnection: Relay.SharedConnection?
    var waitingCount = 0
    /// The size of the large calls in flight.
    var dataBytes = 0
    var progressedAt = Instant.zero
    /// The sequence ID of the peer's slot. An earlier process may have left it at any value.
    var sequenceid = UInt32.random(in: 0...(.max))
    var isAdmitted = false
    var properties: Properties?

    var openSharedConnection: Relay.SharedConnection? {
      sharedConnection?.connection.channel.isActive == true ? sharedConnection : nil
    }

    func mayAnswer(at now: Instant) -> Bool {
      newsAt == nil && now + DirectoryLease.margin < validUntil
    }
  }

  let id: Sessionid4
  let clientid: Clientid4
  let minorversion: UInt32
  /// The slot in which the peer renews the client's lease. It follows those of the client.
  let peerSlot: UInt32
  private let state = TableLock(State())

  init(_ session: MountClient.Session, of clientid: Clientid4) {
    id = session.id
    self.clientid = clientid
    minorversion = session.minorversion
    peerSlot = session.channel.maxrequests
  }

  // MARK: The client's lease

  /// Whether the peer may answer a call, with `DirectoryLease.margin` to spare. If not,
  /// the MDS may have revoked the client's locks, or has something to tell it.
  func mayAnswer(at now: Instant) -> Bool {
    state.withLock { $0.mayAnswer(at: now) }
  }

  /// Like `mayAnswer`, and makes the call's relay the one for the session's renewals.
  func admitCall(on relay: Relay, at now: Instant) -> Bool {
    state.withLock { state in
      if state.relay !== relay { state.relay = relay }
      return state.mayAnswer(at: now)
    }
  }

  /// Records that a request has renewed the client's lease at the MDS.
  func confirm(sentAt: Instant, lease: Duration, flags: Seq4Status, isAdmitted: Bool) {
    state.withLock { state in
      if isAdmitted { state.isAdmitted = true }
      state.validUntil = max(state.validUntil, sentAt + lease * (1 - LeaseClock.margin))
      state.renewAt = max(state.renewAt, sentAt + lease / 3)
      // A client that has asked for no backchannel always gets CB_PATH_DOWN.
      if !flags.subtracting(.CB_PATH_DOWN).isEmpty {
        state.newsAt = MonotonicClock.now()
      } else if let newsAt = state.newsAt, sentAt >= newsAt {
        // The reply to an earlier request may have been overtaken on another connection.
        state.newsAt = nil
      }
    }
  }

  /// Makes the peer relay all calls until a later request is confirmed.
  func doubt() { state.withLock { $0.newsAt = MonotonicClock.now() } }

  /// Whether an export has admitted a call in this session.
  var isAdmitted: Bool { state.withLock { $0.isAdmitted } }

  /// Starts a renewal if one is due, or if the MDS may have restarted.
  /// - Parameter lastCall: when the client last called the peer.
  /// - Returns: the relay to send it on, and its arguments. `endRenewal` must follow.
  func beginRenewal(lastCall: Instant, now: Instant) -> (Relay, SEQUENCE4args)? {
    state.withLock { state in
      // Renew only a client that is alive, so that a dead one loses its locks in time.
      guard !state.isRenewing, now - lastCall < .seconds(Int64(PROXY_SYNC.shortLeaseSeconds)),
        let relay = state.relay,
        now >= state.renewAt || !relay.hasOwnConnection && state.openSharedConnection == nil
      else { return nil }
      state.isRenewing = true
      state.sequenceid &+= 1
      let arguments = SEQUENCE4args(
        sessionid: id, sequenceid: state.sequenceid, slotid: peerSlot, highestSlotid: peerSlot,
        cachethis: false)
      return (relay, arguments)
    }
  }

  /// - Parameter isBehind: whether the MDS has refused the sequence ID as too old.
  func endRenewal(isBehind: Bool) {
    state.withLock { state in
      state.isRenewing = false
      if isBehind { state.sequenceid &+= 1 << 31 }
    }
  }

  /// The connection to the MDS that the session's relays share; nil if it has closed.
  var sharedConnection: Relay.SharedConnection? { state.withLock { $0.openSharedConnection } }
  func setSharedConnection(_ sharedConnection: Relay.SharedConnection) {
    state.withLock { $0.sharedConnection = sharedConnection }
  }

  var hasEnded: Bool { state.withLock { $0.hasEnded } }
  func end() {
    state.withLock {
      $0.hasEnded = true
      $0.relay = nil
      $0.sharedConnection = nil
    }
  }

  // MARK: Properties of a file system

  /// Records the properties that the MDS has reported to a caller for a filehandle.
  func record(_ values: FileAttributes, of handle: NfsFh4, for caller: Caller, sentAt: Instant) {
    let properties = Properties(
      values: values, handle: handle.detached(), caller: caller,
      until: sentAt + Self.propertiesLifetime)
    state.withLock { $0.properties = properties }
  }

  /// Returns the properties that the MDS has just reported for a call's user and filehandle.
  func properties(for context: Call.Context) -> FileAttributes? {
    guard let known = state.withLock({ $0.properties }), known.handle == context.handle,
      known.caller == context.caller, context.now < known.until, !context.isInDoubt
    else { return nil }
    return known.values
  }

  // MARK: Large calls

  /// The data that a far node may have in flight. All later calls wait behind it on the link. It
  /// exceeds the 24 WRITEs that one hung export can hold.
  private static let farDataBytes = 32 << 20

  /// Whether further large calls should wait. Only a far node has the slots to need that.
  var isFullOfData: Bool {
    peerSlot > SessionLimits().maxSlots && state.withLock { $0.dataBytes } >= Self.farDataBytes
  }

  /// - Parameter byteCount: the size of a large call that is sent; negative when it has ended.
  func addData(_ byteCount: Int) { state.withLock { $0.dataBytes += byteCount } }

  // MARK: Stalled calls

  /// A quarter of the slots stays free for calls that need no network.
  private var waitingLimit: Int { max(1, Int(peerSlot) * 3 / 4) }
  var isWaiting: Bool { state.withLock { $0.waitingCount > 0 } }

  /// Counts a call that waits for the network.
  /// - Returns: whether it exceeds the limit on such calls.
  func beginWait(now: Instant) -> Bool {
    state.withLock { state in
      if state.waitingCount == 0 { state.progressedAt = now }
      state.waitingCount += 1
      return state.waitingCount > waitingLimit
    }
  }

  /// - Parameter progressedAt: the current time, if the call has got what it waited for.
  func endWait(progressedAt: Instant?) {
    state.withLock { state in
      state.waitingCount -= 1
      state.progressedAt = progressedAt ?? state.progressedAt
    }
  }

  /// Whether too many calls wait and make no progress. Calls on a slow link are left alone, because
  /// Linux sleeps for 15 s before it repeats a READ that got NFS4ERR_DELAY.
  func isStalled(now: Instant) -> Bool {
    state.withLock { $0.waitingCount > waitingLimit && now - $0.progressedAt >= Self.stallTime }
  }
}
