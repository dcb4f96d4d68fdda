import Coherence
import NFSClient
import NFSServer
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// The user of a session: a client or a peer.
protocol CoherenceParty: AnyObject {
  /// Called when the server has restarted or has otherwise lost this party's state.
  func sessionReplaced()
  /// Called when the server reports that it revoked state.
  func stateRevoked()
  /// Handles a callback.
  func callback(_ directive: MetadataDirective) -> Nfsstat4
  /// Called before `sessionReplaced` if the server is a new leader.
  /// - Returns: true if the party keeps its lease and has handled the new session itself.
  func leaderChanged() -> Bool
}

extension CoherenceParty {
  func leaderChanged() -> Bool { false }
}

/// A client's session with the simulated MDS. A request without a reply is retransmitted with the
/// same sequence ID on a new connection.
final class CoherenceSession {
  typealias Completion = (CompoundResults?) -> Void

  private final class Request: SessionRequest {
    let isRepeatable = true
    let build: (inout CompoundBuilder) -> Void
    let completion: Completion
    /// The COMPOUND, encoded when the request gets its slot.
    var bytes = ByteBuffer()
    var isDone = false

    init(_ build: @escaping (inout CompoundBuilder) -> Void, _ completion: @escaping Completion) {
      self.build = build
      self.completion = completion
    }
  }

  /// Where the connection leads.
  enum Route {
    case current
    /// To a leader that has ended without resetting its connections.
    case silent
    /// To a leader that has been replaced but is still running.
    case deposed(CoherenceServer)
  }

  private typealias Machine = ClientStateMachine<Request>

  let world: CoherenceWorld
  let host: CoherenceHost
  let caller: Caller
  let lease: LeaseClock
  private(set) var connection: ConnectionID
  private(set) var isConnected = false
  var route = Route.current
  /// The earliest time at which the server's messages on this connection arrive.
  var heldUntil = Instant.zero
  var epoch = LeaderEpoch()
  weak var party: (any CoherenceParty)?
  private let server: () -> CoherenceServer?
  private var machine: Machine

  var parameters: SessionParameters { machine.parameters }
  var owner: ClientOwner4 { machine.parameters.owner }
  var clientid: Clientid4 { machine.clientid }
  var bindConnection: BIND_CONN_TO_SESSION4args? { machine.bindConnection }

  init(
    _ world: CoherenceWorld, name: String, caller: Caller, host: CoherenceHost,
    lease: LeaseClock, server: @escaping () -> CoherenceServer?
  ) {
    self.world = world
    self.host = host
    self.caller = caller
    self.lease = lease
    self.server = server
    connection = world.newConnection()
    var parameters = SessionParameters(
      owner: ClientOwner4(verifier: 1, ownerid: Array(name.utf8)), minorversion: 2)
    parameters.exchangeFlags = []
    parameters.sessionFlags = .CONN_BACK_CHAN
    parameters.foreChannel = ChannelAttrs4(
      requestBytes: 65_536, replyBytes: 65_536, cachedBytes: 4096, operations: 8, slots: 4)
    parameters.backChannel = parameters.foreChannel
    parameters.callbackProgram = 1
    parameters.callbackSecurity = .none
    parameters.cachesReplies = true
    parameters.claimsAllSlots = true
    machine = Machine(parameters)
  }

  // MARK: The network

  /// Delivers `body` to the server, unless the connection breaks first.
  func send(_ connection: ConnectionID, _ body: @escaping (CoherenceServer) -> Void) {
    let target: CoherenceServer? =
      switch route {
      case .current: self.server()
      case .silent: nil
      case .deposed(let deposed): deposed
      }
    guard let server = target else { return }
    let delay = max(world.latency, host.sendingCutUntil - world.now)
    world.post(after: delay, on: server.host) { [weak self] in
      if self?.connection == connection { body(server) }
    }
  }

  /// Delivers `body` to this host, unless the connection breaks first.
  func receive(_ connection: ConnectionID, _ body: @escaping () -> Void) {
    let delay = max(world.latency, host.receivingCutUntil - world.now, heldUntil - world.now)
    world.post(after: delay, on: host) { [weak self] in
      if self?.connection == connection { body() }
    }
  }

  /// Replaces the connection and retransmits all outstanding requests.
  func reconnect(to route: Route = .current) {
    self.route = route
    heldUntil = .zero
    let previous = connection
    connection = world.newConnection()
    isConnected = false
    let attempt = connection
    send(attempt) { [weak self] server in
      guard let self, let made = server.connect(self, previous: previous, attempt) else { return }
      self.receive(attempt) { self.connected(made, epoch: server.epoch) }
    }
    world.post(after: world.duration(1000...4000), on: host) { [weak self] in
      if let self, self.connection == attempt, !self.isConnected { self.reconnect() }
    }
  }

  private func connected(_ binding: CoherenceServer.Binding, epoch: UInt64) {
    let verdict = self.epoch.admit(epoch)
    guard verdict != .outdated else { return reconnect() }
    isConnected = true
    guard case .created(let session) = binding else {
      for call in machine.outstanding { transmit(call) }
      return
    }
    let lost = machine.endSession()
    // A session ID starts with its client ID.
    machine.startSession(
      session.sessionid, clientid: session.sessionid.high,
      slotCount: session.foreChanAttrs.maxrequests)
    if verdict != .newer || party?.leaderChanged() != true {
      lease.end()
      party?.sessionReplaced()
    }
    for request in lost { request.completion(nil) }
  }

  /// Simulates a process restart, which discards the session and changes the verifier.
  func restart() {
    machine.parameters.owner.verifier += 1
    epoch = LeaderEpoch()
    end()
    lease.end()
    reconnect()
  }

  /// Releases all pending completions.
  func end() {
    _ = machine.endSession()
    route = .current
  }

  // MARK: Requests

  /// Sends a COMPOUND as soon as a slot is free.
  /// - Parameter completion: called with the results after SEQUENCE. Nil means that the session was
  ///   lost and the request may or may not have been executed.
  func call(
    _ build: @escaping (inout CompoundBuilder) -> Void, _ completion: @escaping Completion
  ) {
    submit(Request(build, completion))
  }

  /// Sends PUTFH and one operation.
  /// - Parameter completion: called with nil if either fails or the session is lost.
  func perform<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on handle: NfsFh4,
    _ completion: @escaping (Op.Resok?) -> Void = { _ in }
  ) {
    call(operation, arguments, on: handle) { results in
      guard var results, (try? results.next(PUTFH.self)) != nil else { return completion(nil) }
      completion(try? results.next(operation))
    }
  }

  /// Sends PUTFH and one operation, and leaves their results undecoded.
  func call<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on handle: NfsFh4,
    _ completion: @escaping Completion
  ) {
    call(
      { builder in
        builder.append(PUTFH.self, PUTFH4args(object: handle))
        builder.append(operation, arguments)
      }, completion)
  }

  func completeReclaim() {
    call({ $0.append(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false)) }, { _ in })
  }

  private func submit(_ request: Request) {
    guard let call = machine.begin(request) else { return machine.waiting.append(request) }
    request.bytes = call.encode(request.build)
    if isConnected { transmit(call) }
  }

  private func transmit(_ call: Machine.Call) {
    guard let request = call.request, !request.isDone else { return }
    let connection = connection
    let caller = caller
    let sentAt = world.now
    send(connection) { [weak self] server in
      let reply = server.reply(to: request.bytes, caller, connection: connection)
      self?.receive(connection) { self?.received(reply, to: call.sequence, sentAt: sentAt) }
    }
  }

  private func received(_ reply: ByteBuffer, to sequence: SEQUENCE4args, sentAt: Instant) {
    let (outcome, results) = CallOutcome.decode(reply, to: sequence)
    switch machine.handle(outcome, of: sequence) {
    case .ignore: return
    case .retry(let call):
      return world.post(after: Machine.retryDelay, on: host) { [weak self] in self?.transmit(call) }
    case .sessionLost, .bindAndRetry, .awaitConnection:
      // The session is gone. Reconnecting creates a new one.
      return reconnect()
    case .complete(let request, let flags):
      request?.isDone = true
      lease.renewed(sentAt: sentAt)
      if flags.contains(.RECALLABLE_STATE_REVOKED) { party?.stateRevoked() }
      request?.completion(results)
    case .fail(let request, _): request.completion(nil)
    case .disconnect(let request, _):
      reconnect()
      request?.completion(nil)
    case .sendWaiting: break
    }
    if let next = machine.waiting.popFirst() { submit(next) }
  }
}
