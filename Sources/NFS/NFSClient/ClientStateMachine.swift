import DequeModule
import NFSv4
import NIOCore

/// A request as ``ClientStateMachine`` sees it. The driver decides what else it holds.
public protocol SessionRequest {
  /// Whether executing the request twice is harmless. `retransmit` recovery ignores it.
  var isRepeatable: Bool { get }
}

/// The client's side of an NFSv4.1 session (RFC 8881 §2.10), without I/O, clock or randomness.
///
/// A driver sends the calls that `begin`, `next` and `resume` return, passes the outcome of each
/// to `handle`, and carries out the resulting directive. A request stays in the queue or in a slot
/// until a directive or `endSession` returns it, so it is completed exactly once.
public struct ClientStateMachine<Request: SessionRequest> {
  /// A request that occupies a slot.
  public struct Call {
    /// The request, or nil for a lone SEQUENCE that probes a slot in doubt.
    public let request: Request?
    /// The arguments of the call's SEQUENCE, which also identify the call.
    public let sequence: SEQUENCE4args
    let minorversion: UInt32
    /// Whether an earlier transmission may have reached the server.
    var isRepeated = false

    /// Encodes the COMPOUND: SEQUENCE, followed by the operations that `build` appends.
    public func encode(_ build: (inout CompoundBuilder) -> Void) -> ByteBuffer {
      CompoundBuilder.encode(SEQUENCE.self, sequence, minorversion: minorversion, then: build)
    }
  }

  /// The action that the driver must take after a call completes.
  public enum Directive {
    /// Do nothing, because the call is no longer outstanding.
    case ignore
    /// The lease was renewed. Give the results to the request, if any, and send waiting requests.
    case complete(Request?, Seq4Status)
    /// Fail the request and send waiting requests.
    case fail(Request, ClientError)
    /// A slot is free again. Send waiting requests.
    case sendWaiting
    /// Send the same call again after `retryDelay`.
    case retry(Call)
    /// Bind the connection to the session, then proceed as for `retry`.
    case bindAndRetry(Call)
    /// Close the connection and fail the request, if any.
    case disconnect(Request?, ClientError)
    /// Call `resume` as soon as there is another connection.
    case awaitConnection
    /// The server has lost the session. Call `endSession` or `startSession`.
    case sessionLost(Nfsstat4)
  }

  /// How long to wait before sending a call again whose slot is still busy on the server.
  public static var retryDelay: Duration { .milliseconds(50) }

  /// The parameters of the next session and of the calls that begin from now on.
  public var parameters: SessionParameters
  /// The requests that wait for a slot, oldest first. The driver bounds their number.
  public var waiting = Deque<Request>()
  /// The current session, if there is one.
  public private(set) var sessionid: Sessionid4?
  /// The client ID of the current or most recent session.
  public private(set) var clientid: Clientid4 = 0
  private var slots = SlotTable(count: 1)
  /// The outstanding call of each slot.
  private var calls: [Call?] = []
  var backSlots = BackSlotTable()

  /// Creates a client that has no session yet.
  public init(_ parameters: SessionParameters) { self.parameters = parameters }

  // MARK: Sessions

  /// The arguments of BIND_CONN_TO_SESSION for calls and callbacks, if there is a session.
  public var bindConnection: BIND_CONN_TO_SESSION4args? {
    sessionid.map {
      BIND_CONN_TO_SESSION4args(sessid: $0, dir: .CDFC4_FORE_OR_BOTH, useConnInRdmaMode: false)
    }
  }

  /// Starts to use a session that CREATE_SESSION returned. Requests that were outstanding in the
  /// previous session move to the front of the queue.
  public mutating func startSession(_ id: Sessionid4, clientid: Clientid4, slotCount: UInt32) {
    waiting = Deque(endSession())
    sessionid = id
    self.clientid = clientid
    slots = SlotTable(count: Int(min(parameters.foreChannel.maxrequests, slotCount)))
    calls = Array(repeating: nil, count: slots.count)
    backSlots = BackSlotTable()
  }

  /// Forgets the session.
  /// - Returns: the outstanding requests in slot order, followed by the waiting ones.
  public mutating func endSession() -> [Request] {
    defer {
      sessionid = nil
      calls = []
      waiting = []
    }
    return outstanding.compactMap(\.request) + waiting
  }

  // MARK: Sending

  /// The calls that have not completed, in slot order.
  public var outstanding: [Call] { calls.compactMap { $0 } }

  /// The number of slots that new requests may use. It follows the server's target.
  public var slotLimit: Int { slots.limit }

  /// Puts a request into a slot, ahead of the queue. Returns nil without a session or a free slot.
  public mutating func begin(_ request: Request) -> Call? {
    guard let sessionid, let use = slots.take() else { return nil }
    return occupy(use, of: sessionid, with: request)
  }

  /// Moves the oldest waiting request into a slot, if there is a request and a free slot.
  public mutating func next() -> Call? {
    guard !waiting.isEmpty, let sessionid, let use = slots.take() else { return nil }
    return occupy(use, of: sessionid, with: waiting.removeFirst())
  }

  /// Returns the calls to send first on a new connection: one for each slot in doubt.
  public mutating func resume() -> [Call] {
    guard let sessionid else { return [] }
    return slots.takeInDoubt().map { use in
      calls[Int(use.slotid)] ?? occupy(use, of: sessionid, with: nil)
    }
  }

  private mutating func occupy(
    _ use: SlotTable.Use, of sessionid: Sessionid4, with request: Request?
  ) -> Call {
    let needsReply = parameters.recovery == .sameSlot && request?.isRepeatable == false
    let sequence = SEQUENCE4args(
      sessionid: sessionid, sequenceid: use.sequenceid, slotid: use.slotid,
      highestSlotid: max(
        parameters.claimsAllSlots ? UInt32(slots.limit - 1) : 0, slots.highestInUse),
      cachethis: parameters.cachesReplies || needsReply)
    let call = Call(request: request, sequence: sequence, minorversion: parameters.minorversion)
    calls[Int(use.slotid)] = call
    return call
  }

  // MARK: Outcomes

  /// Processes the outcome of the call that was sent with `sequence` (RFC 8881 §18.46.3).
  public mutating func handle(_ outcome: CallOutcome, of sequence: SEQUENCE4args) -> Directive {
    guard sequence.slotid < calls.count, let call = calls[Int(sequence.slotid)],
      call.sequence == sequence
    else { return .ignore }
    calls[Int(sequence.slotid)]?.isRepeated = true
    if case .accepted(_, _, let target) = outcome { slots.setTarget(highest: target) }
    switch (outcome, parameters.recovery) {
    case (.denied, .sameSlot) where !call.isRepeated && call.request != nil:
      return fail(call, .status(.NFS4ERR_ACCESS, operation: "RPC"))
    case (.denied, _):
      return handle(.rpcFailed("the server has rejected the credential"), of: sequence)
    case (.accepted(let flags, .NFS4ERR_RETRY_UNCACHED_REP, _), .retransmit):
      // The first transmission was executed, but its results are lost.
      requeue(call)
      return .complete(nil, flags)
    case (.accepted(let flags, _, _), _):
      release(call, wasUsed: true)
      return .complete(call.request, flags)
    case (.refused(let status), _):
      return refused(call, status)
    case (.notSent, _):
      return fail(call, .tooManyRequests)
    case (.connectionClosed, .retransmit), (.connectionClosed, .sameSlot):
      slots.doubt(call.use)
      return .awaitConnection
    case (.malformed(let reason), .retransmit), (.rpcFailed(let reason), .retransmit):
      release(call, wasUsed: false)
      return .disconnect(call.request, .malformed(reason))
    case (.connectionClosed, .probe):
      return interrupt(call, "closed")
    case (.rpcFailed(let reason), .probe):
      return interrupt(call, reason)
    case (.malformed(let reason), .probe), (.malformed(let reason), .sameSlot),
      (.rpcFailed(let reason), .sameSlot):
      abandon(call)
      return .disconnect(call.request, .malformed(reason))
    }
  }

  private mutating func refused(_ call: Call, _ status: Nfsstat4) -> Directive {
    switch (status, parameters.recovery) {
    case (.NFS4ERR_DELAY, _):
      return .retry(call)
    case (.NFS4ERR_SEQ_FALSE_RETRY, .probe) where call.request == nil,
      (.NFS4ERR_SEQ_FALSE_RETRY, .sameSlot) where call.request == nil:
      // The server had received the request that the probe replaces.
      release(call, wasUsed: true)
      return .sendWaiting
    case (.NFS4ERR_CONN_NOT_BOUND_TO_SESSION, .probe):
      return interrupt(call, "\(status)")
    case (.NFS4ERR_CONN_NOT_BOUND_TO_SESSION, _):
      return .bindAndRetry(call)
    case (.NFS4ERR_RETRY_UNCACHED_REP, .retransmit):
      requeue(call)
      return .sendWaiting
    case (.NFS4ERR_RETRY_UNCACHED_REP, .sameSlot):
      release(call, wasUsed: true)
      return call.request.map { .fail($0, .status(status, operation: "SEQUENCE")) } ?? .sendWaiting
    case (.NFS4ERR_EXPIRED, .sameSlot), (.NFS4ERR_STALE_CLIENTID, .sameSlot),
      (_, .probe), (.NFS4ERR_BADSESSION, _), (.NFS4ERR_DEADSESSION, _), (.NFS4ERR_BADSLOT, _),
      (.NFS4ERR_BAD_HIGH_SLOT, _), (.NFS4ERR_SEQ_MISORDERED, _), (.NFS4ERR_SEQ_FALSE_RETRY, _):
      slots.doubt(call.use)
      return .sessionLost(status)
    default:
      return fail(call, .status(status, operation: "SEQUENCE"))
    }
  }

  private mutating func release(_ call: Call, wasUsed: Bool) {
    slots.release(call.use, wasUsed: wasUsed)
    calls[Int(call.sequence.slotid)] = nil
  }

  private mutating func requeue(_ call: Call) {
    release(call, wasUsed: true)
    if let request = call.request { waiting.prepend(request) }
  }

  private mutating func fail(_ call: Call, _ error: ClientError) -> Directive {
    release(call, wasUsed: false)
    return call.request.map { .fail($0, error) } ?? .sendWaiting
  }

  /// Takes a call out of its slot, which stays in doubt until `resume` probes it.
  private mutating func abandon(_ call: Call) {
    slots.doubt(call.use)
    calls[Int(call.sequence.slotid)] = nil
  }

  private mutating func interrupt(_ call: Call, _ reason: String) -> Directive {
    abandon(call)
    guard let request = call.request, request.isRepeatable else {
      return .disconnect(call.request, .disconnected(reason))
    }
    waiting.prepend(request)
    return .disconnect(nil, .disconnected(reason))
  }
}

extension ClientStateMachine.Call {
  fileprivate var use: SlotTable.Use {
    SlotTable.Use(slotid: sequence.slotid, sequenceid: sequence.sequenceid)
  }
}

extension ClientStateMachine: Sendable where Request: Sendable {}
extension ClientStateMachine.Call: Sendable where Request: Sendable {}
extension ClientStateMachine.Directive: Sendable where Request: Sendable {}
