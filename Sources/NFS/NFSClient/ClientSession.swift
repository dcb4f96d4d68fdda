import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import XDR

/// The owner of a ``ClientSession``, which decides when to connect, renew and recover.
///
/// The methods are called on the connection's event loop and must not block.
public protocol SessionDelegate: AnyObject, Sendable {
  /// A request that was sent at `sentAt` renewed the lease. Called before the request completes.
  func leaseRenewed(sentAt: Instant)
  /// The server reported that the connection is not bound to the session or its backchannel.
  func bindingLost(on connection: RPCConnection)
  /// The server rejected the session with `status`. Its requests stay pending until the delegate
  /// ends the session or creates a new one.
  func sessionRejected(_ sessionid: Sessionid4, status: Nfsstat4, on connection: RPCConnection)
}

/// Runs a ``ClientStateMachine`` over the RPC connections that its owner attaches.
///
/// Requests may be submitted on any thread. They wait in order for a connection and a free slot.
public final class ClientSession: Sendable {
  /// The credential, limits and timeouts of a session.
  public struct Configuration: Sendable {
    /// The credential of the operations that manage the session, and the default for requests.
    public var credential: OpaqueAuth
    /// The maximum number of requests that wait for a slot. Further requests fail.
    public var waitingLimit: Int
    /// The default timeout of requests.
    public var requestTimeout: TimeAmount
    /// The timeout of the operations that manage the session.
    public var setupTimeout: TimeAmount
    /// How often the `async` methods repeat an operation that fails with NFS4ERR_DELAY, at
    /// intervals of 100 ms.
    public var delayRetries = 0

    /// Creates a configuration with the same timeout for all operations.
    public init(credential: OpaqueAuth, waitingLimit: Int, timeout: TimeAmount) {
      self.credential = credential
      self.waitingLimit = waitingLimit
      requestTimeout = timeout
      setupTimeout = timeout
    }
  }

  /// The operations that follow SEQUENCE in one COMPOUND.
  public struct Request: SessionRequest, Sendable {
    public let isRepeatable: Bool
    /// A further connection of the session on which to send it, for as long as that is open. If it
    /// fails during the call, the attached connection is closed too.
    public var carrier: RPCConnection?
    let credential: OpaqueAuth?
    let timeout: TimeAmount?
    let build: @Sendable (inout CompoundBuilder) -> Void
    let completion: @Sendable (Result<CompoundResults, ClientError>) -> Void

    /// Creates a request. The credential and the timeout default to those of the configuration.
    /// - Parameters:
    ///   - build: appends the operations. It is called for every transmission.
    ///   - completion: receives the results that follow SEQUENCE on the connection's event loop,
    ///     before any callback that follows the reply. A failure may be reported on any thread.
    public init(
      credential: OpaqueAuth? = nil, isRepeatable: Bool = false, timeout: TimeAmount? = nil,
      build: @escaping @Sendable (inout CompoundBuilder) -> Void,
      completion: @escaping @Sendable (Result<CompoundResults, ClientError>) -> Void
    ) {
      self.credential = credential
      self.isRepeatable = isRepeatable
      self.timeout = timeout
      self.build = build
      self.completion = completion
    }
  }

  typealias Machine = ClientStateMachine<Request>

  struct State: Sendable {
    var machine: Machine
    var connection: RPCConnection?
    /// Set by `shutDown`. No session is started afterwards.
    var finalError: ClientError?
    var statusFlags: Seq4Status = []
    weak var delegate: (any SessionDelegate)?
  }

  private static let noSession = ClientError.disconnected("there is no session")

  let state: Mutex<State>
  let configuration: Configuration
  private let now: @Sendable () -> Instant

  /// Creates a client that has neither a connection nor a session.
  /// - Parameter now: the monotonic clock on which the delegate measures the lease.
  public init(
    _ parameters: SessionParameters, configuration: Configuration,
    now: @escaping @Sendable () -> Instant
  ) {
    state = Mutex(State(machine: Machine(parameters)))
    self.configuration = configuration
    self.now = now
  }

  /// Sets the delegate, which is not retained.
  public func setDelegate(_ delegate: any SessionDelegate) {
    state.withLock { $0.delegate = delegate }
  }

  /// The ID of the current session, if there is one.
  public var id: Sessionid4? { state.withLock { $0.machine.sessionid } }
  /// The connection on which requests are sent, if one is attached.
  public var connection: RPCConnection? { state.withLock { $0.connection } }
  /// The number of requests that wait for a connection or a slot.
  public var waitingCount: Int { state.withLock { $0.machine.waiting.count } }
  /// See ``ClientStateMachine/slotLimit``.
  public var slotLimit: Int { state.withLock { $0.machine.slotLimit } }
  /// The flags of the latest successful SEQUENCE (RFC 8881 §18.46.3).
  public var statusFlags: Seq4Status { state.withLock { $0.statusFlags } }
  /// Whether `shutDown` was called.
  public var isShutDown: Bool { state.withLock { $0.finalError != nil } }

  // MARK: Connections

  /// Sends requests on `connection` from now on, after the calls that recover interrupted slots.
  /// After `shutDown`, it closes the connection instead.
  public func attach(_ connection: RPCConnection) {
    let calls = state.withLock { state -> [Machine.Call]? in
      guard state.finalError == nil else { return nil }
      state.connection = connection
      return state.machine.resume()
    }
    guard let calls else { return connection.close() }
    for call in calls { transmit(call, on: connection) }
    sendWaiting()
  }

  /// Stops sending requests on `connection`.
  /// - Returns: whether it was the attached connection.
  @discardableResult
  public func detach(_ connection: RPCConnection) -> Bool {
    state.withLock { state in
      guard state.connection === connection else { return false }
      state.connection = nil
      return true
    }
  }

  // MARK: Ending

  /// Forgets the session without telling the server, fails all requests and closes the connection.
  /// - Parameters:
  ///   - sessionid: the session to end, or nil for any. Nothing happens if another one is current.
  ///   - discardState: called when new requests are already refused, before pending ones fail.
  public func end(_ sessionid: Sessionid4? = nil, discardState: () -> Void = {}) {
    let ended = state.withLock { state -> ([Request], RPCConnection?, ClientError)? in
      if let sessionid, let current = state.machine.sessionid, current != sessionid { return nil }
      defer { state.connection = nil }
      return (state.machine.endSession(), state.connection, state.finalError ?? Self.noSession)
    }
    guard let (requests, connection, error) = ended else { return }
    discardState()
    for request in requests { request.completion(.failure(error)) }
    connection?.close()
  }

  /// Ends the session permanently. Pending and future requests fail with the first `error` given.
  public func shutDown(_ error: ClientError) {
    state.withLock { $0.finalError = $0.finalError ?? error }
    end()
  }

  /// Fails the requests that have not been sent yet.
  public func failWaiting() {
    let requests = state.withLock { state in
      defer { state.machine.waiting = [] }
      return state.machine.waiting
    }
    for request in requests { request.completion(.failure(.closed)) }
  }

  // MARK: Requests

  /// Sends a request as soon as there is a connection and a free slot. It fails immediately if
  /// there is no session or the queue is full.
  public func submit(_ request: Request) {
    let error = state.withLock { state -> ClientError? in
      guard state.machine.sessionid != nil else { return state.finalError ?? Self.noSession }
      guard state.machine.waiting.count < configuration.waitingLimit else {
        return .tooManyRequests
      }
      state.machine.waiting.append(request)
      return nil
    }
    if let error { return request.completion(.failure(error)) }
    sendWaiting()
  }

  /// Renews the lease with a lone SEQUENCE.
  public func renewLease() { submit(Request(build: { _ in }, completion: { _ in })) }

  /// Sends a request and returns what `read` decodes from its results.
  /// - Parameter read: called on the event loop, before any callback that follows the reply.
  /// - Throws: ``ClientError``.
  public func call<Value: Sendable>(
    as credential: OpaqueAuth? = nil, timeout: TimeAmount? = nil,
    _ build: @escaping @Sendable (inout CompoundBuilder) -> Void,
    read: @escaping @Sendable (inout CompoundResults) throws(CompoundError) -> Value
  ) async throws -> Value {
    try await retryingDelays {
      try await withCheckedThrowingContinuation { continuation in
        submit(
          Request(credential: credential, timeout: timeout, build: build) { result in
            continuation.resume(with: result.decode(read))
          })
      }
    }
  }

  /// Sends a request that consists of one operation and returns its result.
  /// - Throws: ``ClientError``.
  public func call<Op: NfsOperation & SendableMetatype>(
    _ operation: Op.Type, _ arguments: Op.Arguments, timeout: TimeAmount? = nil
  ) async throws -> Op.Resok {
    try await call(timeout: timeout) { builder in
      builder.append(Op.self, arguments)
    } read: { results throws(CompoundError) in
      try results.next(Op.self)
    }
  }

  /// Repeats `body` while the server replies NFS4ERR_DELAY (RFC 8881 §15.1.1.3).
  func retryingDelays<Value>(_ body: () async throws -> Value) async throws -> Value {
    for _ in 0..<configuration.delayRetries {
      do {
        return try await body()
      } catch ClientError.status(.NFS4ERR_DELAY, operation: _) {
        try await Task.sleep(for: .milliseconds(100))
      }
    }
    return try await body()
  }

  private func sendWaiting() {
    while true {
      let next = state.withLock { state -> (Machine.Call, RPCConnection)? in
        guard let connection = state.connection, let call = state.machine.next() else { return nil }
        return (call, connection)
      }
      guard let (call, connection) = next else { return }
      transmit(call, on: connection)
    }
  }

  private func transmit(_ call: Machine.Call, on connection: RPCConnection) {
    let arguments = call.encode { call.request?.build(&$0) }
    let sequence = call.sequence
    let sentAt = now()
    let carrier = call.request?.carrier.flatMap { $0.channel.isActive ? $0 : nil } ?? connection
    carrier.call(
      program: NFS4.program, version: NFS4.version, procedure: NFS4.PROC_COMPOUND,
      credential: call.request?.credential ?? configuration.credential, arguments: arguments,
      timeout: call.request?.timeout ?? configuration.requestTimeout
    ).whenComplete { reply in
      if carrier !== connection, case .failure(RPCCallError.closed) = reply { connection.close() }
      self.received(reply, to: sequence, sentAt: sentAt, on: connection)
    }
  }

  private func received(
    _ reply: Result<ByteBuffer, any Error>, to sequence: SEQUENCE4args, sentAt: Instant,
    on connection: RPCConnection
  ) {
    var reply = reply
    if case .failure(RPCCallError.timedOut) = reply,
      state.withLock({ $0.machine.parameters.recovery }) == .sameSlot
    {
      // A request is repeated only on a new connection (RFC 8881 §2.9.2).
      connection.close()
      reply = .failure(RPCCallError.closed)
    }
    let (outcome, results): (CallOutcome, CompoundResults?) =
      switch reply {
      case .success(let bytes): CallOutcome.decode(bytes, to: sequence)
      case .failure(RPCCallError.closed): (.connectionClosed, nil)
      case .failure(RPCCallError.tooManyCalls): (.notSent, nil)
      case .failure(RPCCallError.refused(.authError)): (.denied, nil)
      case .failure(let error): (.rpcFailed("\(error)"), nil)
      }
    let (directive, delegate) = state.withLock { state in
      (state.machine.handle(outcome, of: sequence), state.delegate)
    }
    switch directive {
    case .ignore: break
    case .complete(let request, let flags):
      state.withLock { $0.statusFlags = flags }
      if !flags.isDisjoint(with: [.CB_PATH_DOWN, .CB_PATH_DOWN_SESSION]) {
        delegate?.bindingLost(on: connection)
      }
      delegate?.leaseRenewed(sentAt: sentAt)
      if let results { request?.completion(.success(results)) }
      sendWaiting()
    case .fail(let request, let error):
      request.completion(.failure(error))
      sendWaiting()
    case .sendWaiting: sendWaiting()
    case .retry(let call): retry(call, on: connection)
    case .bindAndRetry(let call):
      delegate?.bindingLost(on: connection)
      retry(call, on: connection)
    case .disconnect(let request, let error):
      connection.close()
      request?.completion(.failure(error))
    case .awaitConnection: resume(unlessOn: connection)
    case .sessionLost(let status):
      delegate?.sessionRejected(sequence.sessionid, status: status, on: connection)
      resume(unlessOn: connection)
    }
  }

  private func retry(_ call: Machine.Call, on connection: RPCConnection) {
    connection.eventLoop.scheduleTask(in: TimeAmount(Machine.retryDelay)) {
      self.transmit(call, on: connection)
    }
  }

  /// Sends interrupted calls again if `failed` has already been replaced by another connection.
  private func resume(unlessOn failed: RPCConnection) {
    let next = state.withLock { state -> ([Machine.Call], RPCConnection)? in
      guard let current = state.connection, current !== failed else { return nil }
      return (state.machine.resume(), current)
    }
    guard let (calls, connection) = next else { return }
    for call in calls { transmit(call, on: connection) }
  }
}

// MARK: Session management

extension ClientSession {
  /// Obtains a client ID with EXCHANGE_ID.
  /// - Throws: ``ClientError`` if the server refuses, the reply is malformed or the connection
  ///   fails.
  public func exchangeId(on connection: RPCConnection) async throws -> EXCHANGE_ID4resok {
    let arguments = state.withLock { $0.machine.parameters.exchangeId }
    return try await callAlone(EXCHANGE_ID.self, arguments, on: connection)
  }

  /// Creates a session and makes it the current one. The caller then attaches the connection.
  /// - Throws: ``ClientError`` if the server refuses, the reply is malformed or the connection
  ///   fails.
  @discardableResult
  public func create(
    for clientid: Clientid4, sequence: UInt32, on connection: RPCConnection
  ) async throws -> CREATE_SESSION4resok {
    let parameters = state.withLock { $0.machine.parameters }
    let session = try await callAlone(
      CREATE_SESSION.self, parameters.createSession(clientid, sequence: sequence), on: connection)
    state.withLock { state in
      guard state.finalError == nil else { return }
      state.machine.startSession(
        session.sessionid, clientid: clientid, slotCount: session.foreChanAttrs.maxrequests)
    }
    return session
  }

  /// Binds a connection to the session, for calls and callbacks.
  /// - Throws: ``ClientError`` if there is no session, the server refuses or the connection fails.
  public func bind(_ connection: RPCConnection) async throws {
    guard let arguments = state.withLock({ $0.machine.bindConnection }) else {
      throw Self.noSession
    }
    let resok = try await callAlone(BIND_CONN_TO_SESSION.self, arguments, on: connection)
    guard resok.dir != .CDFS4_BACK else { throw ClientError.malformed("BIND_CONN_TO_SESSION") }
  }

  /// Tells the server that the client has no more state to reclaim (RFC 8881 §18.51).
  /// - Throws: ``ClientError``, except for NFS4ERR_COMPLETE_ALREADY, which counts as success.
  public func reclaimComplete() async throws {
    do {
      _ = try await call(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false))
    } catch ClientError.status(.NFS4ERR_COMPLETE_ALREADY, operation: _) {
      // The client ID already completed reclaim in an earlier session.
    }
  }

  /// Asks the server to destroy the session and the client ID, if a connection is attached.
  /// Failures are ignored, because the server drops both when the lease expires.
  /// - Parameter timeout: applies to each of the two operations.
  public func destroy(timeout: TimeAmount) async {
    let (connection, sessionid, clientid) = state.withLock {
      ($0.connection, $0.machine.sessionid, $0.machine.clientid)
    }
    guard let connection, let sessionid else { return }
    _ = try? await callAlone(
      DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: sessionid), on: connection,
      timeout: timeout)
    _ = try? await callAlone(
      DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: clientid), on: connection,
      timeout: timeout)
  }

  /// Sends an operation alone in its COMPOUND, without SEQUENCE (RFC 8881 §2.10.8.3).
  private func callAlone<Op: NfsOperation & SendableMetatype>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on connection: RPCConnection,
    timeout: TimeAmount? = nil
  ) async throws -> Op.Resok {
    let minorversion = state.withLock { $0.machine.parameters.minorversion }
    let compound = CompoundBuilder.encode(operation, arguments, minorversion: minorversion)
    return try await retryingDelays {
      do {
        let reply = try await connection.call(
          program: NFS4.program, version: NFS4.version, procedure: NFS4.PROC_COMPOUND,
          credential: configuration.credential, arguments: compound,
          timeout: timeout ?? configuration.setupTimeout
        ).get()
        var results = try CompoundResults(reply)
        return try results.next(Op.self)
      } catch let error as CompoundError {
        throw ClientError(error)
      } catch let error as XDRError {
        throw ClientError.malformed("\(error)")
      } catch let error as RPCCallError {
        throw ClientError.disconnected("\(Op.opnum): \(error)")
      }
    }
  }
}

// MARK: Callbacks

extension ClientSession {
  /// Executes a call that arrived on the backchannel (RFC 8881 §20). Invalid calls and retries get
  /// their reply immediately.
  /// - Returns: for a new callback, a function that sends the reply. The caller must call it once,
  ///   on any thread. Until then, the server's retries get NFS4ERR_DELAY.
  public func execute(
    _ call: RPCCall, on connection: RPCConnection, handler: (any CallbackHandler)?
  ) -> (@Sendable () -> Void)? {
    let xid = call.xid
    func reply(_ status: RPCReplyStatus, _ results: ByteBuffer...) -> (@Sendable () -> Void)? {
      connection.reply(xid: xid, status, results: results)
      return nil
    }
    let program = state.withLock { $0.machine.parameters.callbackProgram }
    guard call.prog == program else { return reply(.progUnavail) }
    guard call.vers == NFS4.cbVersion else {
      return reply(.progMismatch(low: NFS4.cbVersion, high: NFS4.cbVersion))
    }
    guard call.proc == NFS4.CB_COMPOUND else {
      return reply(call.proc == NFS4.CB_NULL ? .success : .procUnavail)
    }
    guard var run = try? CallbackRun(call.arguments) else { return reply(.garbageArgs) }
    let sequence = state.withLock { state in
      run.begin(session: state.machine.sessionid, slots: &state.machine.backSlots)
    }
    if let replay = run.replay { return reply(.success, replay) }
    guard let sequence else { return reply(.success, run.finish()) }
    while run.remainingOperations > 0 { run.step(handler) }
    let results = run.finish()
    return {
      self.state.withLock { state in
        guard state.machine.sessionid == sequence.sessionid else { return }
        state.machine.backSlots.complete(
          slotid: sequence.slotid, sequenceid: sequence.sequenceid, reply: results)
      }
      connection.reply(xid: xid, .success, results: [results])
    }
  }
}
