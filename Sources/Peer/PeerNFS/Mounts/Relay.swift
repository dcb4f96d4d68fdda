import ClusterWire
import Logging
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import XDR

/// The connection to the MDS that belongs to one connection of a mount. It carries the calls that
/// the peer cannot answer, and the MDS's callbacks to the client.
///
/// Like a hard mount, it waits for an absent MDS and then sends the unanswered calls again. The
/// session's reply cache at the MDS keeps them from running twice.
///
/// With `nconnect`, a session has several relays. Their small calls take the session's
/// ``SharedConnection``. Each opens a connection of its own only while it carries file data, so
/// that several threads encrypt it. Otherwise the MDS would have `nconnect` TLS connections from
/// every node.
///
/// It is `@unchecked Sendable` because only the client connection's event loop accesses it, apart
/// from `hasOwnConnection`.
final class Relay: @unchecked Sendable {
  /// The MDS's reply to a call, and the time at which the call was last sent.
  struct Response: Sendable {
    let statement: RelayStatement1
    let results: ByteBuffer
    let sentAt: Instant
  }

  typealias Completion = @Sendable (Result<Response, RPCCallError>) -> Void

  /// Identifies a message. Later ones have higher numbers.
  typealias Number = FastKey<UInt64>

  /// The connection to the MDS that carries a session's callbacks.
  struct SharedConnection: Sendable {
    let connection: RPCConnection
    /// The client for which the MDS takes every call on the connection.
    let origin: RELAY1args
  }

  /// The connection to the MDS that a call should take.
  enum Path {
    case any
    /// The relay's own, or the shared connection until that is open.
    case preferablyOwn
    /// The relay's own, because the call may bind it to a session.
    case own
  }

  private final class Message {
    /// Nil for a COMPOUND.
    let procedure: BlockProtocol.Procedure?
    let arguments: [ByteBuffer]
    let credential: OpaqueAuth
    let path: Path
    let completion: Completion
    /// Whether the MDS may have received the call.
    var wasSent = false
    /// The connection that waits for the reply, and since when.
    var flight: (carrier: RPCConnection, start: Instant)?

    var isInFlight: Bool { flight != nil }

    init(
      _ arguments: [ByteBuffer], to procedure: BlockProtocol.Procedure?, as credential: OpaqueAuth,
      over path: Path, completion: @escaping Completion
    ) {
      self.procedure = procedure
      self.arguments = arguments
      self.credential = credential
      self.path = path
      self.completion = completion
    }
  }

  /// How long a call may wait for its storage at an MDS that responds; see `watchSlowCalls`.
  private static let callTimeout = TimeAmount.hours(24)
  /// How often slow calls are looked for, and the age at which a call is slow.
  private static let probeInterval = Duration.seconds(15)
  /// With two intervals, a silent MDS loses the connection within Linux's default `timeo` of 60 s.
  private static let probeTimeout = TimeAmount.seconds(30)
  /// How long sent data may remain unacknowledged before the connection is replaced.
  private static let silenceLimit = TimeAmount.seconds(10)
  /// How long calls wait for an unreachable MDS on one connection; see `watchForOutage`.
  private static let outageInterval = TimeAmount.seconds(1)
  /// How long a connection that the shared one could replace stays open, at least. A shorter time
  /// costs a program that writes in bursts more handshakes.
  private static let idleLimit = TimeAmount.seconds(10)

  /// The size from which a call counts towards `MountSession.isFullOfData`.
  private static let largeCallBytes = 64 << 10

  /// The client's connection.
  let connection: RPCConnection
  /// The client's calls that are parked or relayed.
  private var waiting: [FastKey<UInt>: WaitingCall] = [:]
  /// The number of relayed calls outside a session, or in one that has ended.
  var sessionlessCount = 0 { didSet { watchForOutage() } }
  /// Whether the peer has answered a call from its cache since the last check for an outage.
  var hasAnswered = false
  /// When a WRITE may next cause a report of `mountWritesMayHang`.
  var nextWarning = Instant.zero
  /// Whether the connection is exempt from the listener's memory budget.
  var isExempt = false
  /// Whether the peer has closed the connection because the MDS is unreachable.
  private(set) var isCutOff = false
  private var isWatching = false
  private var isWatchingSlowCalls = false
  /// The session that the connection has used last.
  var session: MountSession?
  private let client: MetadataClient
  private let delegator: Delegator
  private var upstream: RPCConnection? {
    didSet { hasUpstream.store(upstream != nil, ordering: .relaxed) }
  }
  private let hasUpstream = Atomic(false)
  private var connecting: Task<Void, Never>?
  private var messages: [Number: Message] = [:]
  private var lastMessage: UInt64 = 0
  /// The number of large calls in flight, and those that wait here so that small ones can overtake.
  private var largeCount = 0
  private var heldBack: [Number] = []
  private var isClosed = false
  /// Whether the MDS has answered any call. Sending one proves nothing, because the shared
  /// connection may have closed unnoticed.
  private(set) var hasHadReply = false
  private let origin: RELAY1args
  /// Whether `upstream` is the shared connection of a session.
  private var isUpstreamShared = false
  /// Whether a call has needed `upstream` since the last check.
  private var wasNeeded = false
  private var idleCheck: Scheduled<Void>?

  init(for connection: RPCConnection, client: MetadataClient, delegator: Delegator) {
    self.connection = connection
    self.delegator = delegator
    self.client = client
    origin = RELAY1args(
      address: connection.isFromThisHost ? .unknown : connection.remoteHost,
      isPrivileged: connection.identity.hasReservedPort, transport: connection.identity.transport,
      mounted: connection.localAddress?.hostAddress ?? .unknown)
  }

  var waitingCalls: [WaitingCall] { Array(waiting.values) }

  func add(_ call: WaitingCall) {
    waiting[FastKey(UInt(bitPattern: ObjectIdentifier(call)))] = call
    watchForOutage()
  }

  func remove(_ call: WaitingCall) {
    waiting[FastKey(UInt(bitPattern: ObjectIdentifier(call)))] = nil
  }

  var hasOwnConnection: Bool { hasUpstream.load(ordering: .relaxed) }
  /// Whether a call in the session can be sent without waiting for a connection.
  var isConnected: Bool { upstream != nil || sharedConnection != nil }

  /// The session's shared connection, unless it would give the client another's address, port or
  /// transport.
  private var sharedConnection: RPCConnection? {
    session?.sharedConnection.flatMap { $0.origin == origin ? $0.connection : nil }
  }

  /// Keeps the relay's connection open, and shares it with the other relays of a session.
  func shareConnection(with session: MountSession?) {
    guard let upstream else { return }
    isUpstreamShared = true
    session?.setSharedConnection(SharedConnection(connection: upstream, origin: origin))
  }

  /// Sends a COMPOUND to the MDS, or a call of another procedure on behalf of the client.
  /// - Parameter completion: called once on the event loop, unless the call is cancelled.
  /// - Returns: a number for `cancel`.
  func send(
    _ arguments: [ByteBuffer], to procedure: BlockProtocol.Procedure? = nil,
    as credential: OpaqueAuth, over path: Path = .any,
    completion: @escaping Completion
  ) -> Number {
    connection.eventLoop.assertInEventLoop()
    lastMessage += 1
    let number = Number(lastMessage)
    let message = Message(
      arguments, to: procedure, as: credential, over: path, completion: completion)
    // A client starts a connection with its unanswered calls, which another relay may have sent.
    message.wasSent = !hasHadReply
    messages[number] = message
    if isClosed { fail(.closed) } else { transmit(number) }
    return number
  }

  /// Gives up a call.
  /// - Returns: false if the call continues, because the MDS may have received it.
  func cancel(_ number: Number, evenIfSent: Bool) -> Bool {
    guard evenIfSent || messages[number]?.wasSent == false else { return false }
    messages[number] = nil
    return true
  }

  /// Ends the relay, because the client's connection has closed.
  func close() {
    isClosed = true
    session = nil
    connecting?.cancel()
    idleCheck.take()?.cancel()
    upstream.take()?.close()
    fail(.closed)
  }

  /// Fails all calls, except those whose reply can still arrive on the shared connection.
  private func fail(_ error: RPCCallError) {
    for (number, message) in messages where isClosed || !message.isInFlight {
      messages.removeValue(forKey: number)?.completion(.failure(error))
    }
  }

  /// Closes the client's connection while it only waits for an unreachable MDS. Linux ends the
  /// calls of a `soft` mount only while it has no connection, and a hard mount sends them again.
  private func watchForOutage() {
    guard waiting.count + sessionlessCount > 0, !isClosed, !exchange(&isWatching, with: true) else {
      return
    }
    hasAnswered = false
    connection.eventLoop.scheduleTask(in: Self.outageInterval) { [self] in
      isWatching = false
      guard waiting.count + sessionlessCount > 0, !hasAnswered, client.isUnreachable, mayBeSoft
      else {
        return watchForOutage()
      }
      isCutOff = true
      connection.close()
    }
  }

  /// Whether the connection may carry a `soft` mount. Cutting a client off also delays other
  /// connections to the port, so hard mounts are left alone where they are visible.
  private var mayBeSoft: Bool {
    guard connection.isFromThisHost, let address = connection.localAddress?.ipAddress else {
      return true
    }
    return Self.mayHaveSoftMount(of: address, in: "/proc/self/mounts")
  }

  /// Whether a file in the format of fstab(5) lists a soft mount of a server, or no mount of it.
  static func mayHaveSoftMount(of address: String, in path: String) -> Bool {
    let wanted = "addr=\(address.trimmingPrefix("::ffff:"))"
    let options = String(decoding: (try? WholeFile.read(path)) ?? [], as: UTF8.self)
      .split(separator: "\n")
      .compactMap { $0.split(separator: " ").dropFirst(3).first?.split(separator: ",") }
      .filter { $0.contains { $0 == wanted } }
    return options.isEmpty || options.contains { !$0.contains("hard") }
  }

  /// Sends a call if there is a connection for it, and opens one if it needs that.
  private func transmit(_ number: Number) {
    guard let message = messages[number], !message.isInFlight else { return }
    let shared = message.path == .own ? nil : sharedConnection
    if shared == nil || message.path != .any {
      wasNeeded = true
      if upstream == nil { connect() }
    }
    guard let carrier = upstream ?? shared else { return }
    let byteCount = message.arguments.reduce(0) { $0 + $1.readableBytes }
    let charged = byteCount >= Self.largeCallBytes ? session : nil
    if let charged {
      // Only the end of one of its own calls makes a relay try again.
      guard largeCount == 0 || !charged.isFullOfData else { return heldBack.append(number) }
      largeCount += 1
      charged.addData(byteCount)
    }
    message.wasSent = true
    let sentAt = MonotonicClock.now()
    message.flight = (carrier, sentAt)
    watchSlowCalls()
    // An MDS of another version makes no statements. The peer then relays all calls.
    let isStated = message.procedure == nil && !client.state.withLock { $0.isIncompatible }
    let (program, version, procedure) =
      message.procedure.map { (BlockProtocol.program, BlockProtocol.baseVersion, $0.rawValue) }
      ?? (NFS4.program, NFS4.version, isStated ? RelayStatement1.procedure : NFS4.PROC_COMPOUND)
    let hasRun =
      !isStated && message.procedure == nil
      && SessionService.isOutsideSession(message.arguments[0])
    carrier.call(
      program: program, version: version, procedure: procedure,
      credential: message.credential, arguments: ByteBuffer(), payload: message.arguments,
      timeout: Self.callTimeout
    ).hop(to: connection.eventLoop).whenComplete { [self] reply in
      if let charged {
        largeCount -= 1
        charged.addData(-byteCount)
      }
      let result = reply.mapError { $0 as? RPCCallError ?? .closed }.flatMap { bytes in
        var (decoder, statement) = (XDRDecoder(bytes), RelayStatement1?.some(RelayStatement1()))
        if isStated { statement = try? RelayStatement1(from: &decoder) }
        if hasRun { statement?.hasRun = true }
        return statement.map {
          .success(Response(statement: $0, results: decoder.remainder, sentAt: sentAt))
        } ?? .failure(.closed)
      }
      switch result {
      case .success, .failure(.refused):
        hasHadReply = true
        messages.removeValue(forKey: number)?.completion(result)
        transmitHeldBack()
      case .failure:
        carrier.close()
        carrier.channel.closeFuture.hop(to: connection.eventLoop).whenComplete { [self] _ in
          forget(carrier)
          messages[number]?.flight = nil
          transmit(number)
          transmitHeldBack()
        }
      }
    }
  }

  private func transmitHeldBack() {
    guard !heldBack.isEmpty else { return }
    transmitInOrder(Set(exchange(&heldBack, with: [])))
  }

  private func transmitInOrder(_ numbers: some Sequence<Number>) {
    for number in numbers.sorted(by: { $0.number < $1.number }) { transmit(number) }
  }

  /// Replaces the connection of a slow call only if the MDS sends nothing on it, even after a NULL
  /// call. A new connection has no backchannel, and Linux then holds back all calls of the session
  /// until the slow one has ended, even those that the peer could answer.
  private func watchSlowCalls() {
    guard !messages.isEmpty, !exchange(&isWatchingSlowCalls, with: true) else { return }
    connection.eventLoop.scheduleTask(in: TimeAmount(Self.probeInterval)) { [weak self] in
      guard let self else { return }
      isWatchingSlowCalls = false
      let limit = MonotonicClock.now() - Self.probeInterval
      var probed: Set<ObjectIdentifier> = []
      for (carrier, start) in messages.values.compactMap(\.flight)
      where start <= limit && probed.insert(ObjectIdentifier(carrier)).inserted {
        // On a slow link, the probe can queue behind the data of all slots.
        let heardBytes = carrier.lastHeard?.byteCount
        carrier.call(
          program: NFS4.program, version: NFS4.version, procedure: NFS4.PROC_NULL,
          arguments: ByteBuffer(), timeout: Self.probeTimeout
        ).whenFailure {
          guard case .timedOut = $0 as? RPCCallError else { return }
          if carrier.lastHeard?.byteCount == heardBytes { carrier.close() }
        }
      }
      watchSlowCalls()
    }
  }

  // MARK: Connecting

  private func connect() {
    guard connecting == nil else { return }
    connecting = Task {
      let result = await open()
      // The event loop may have ended with the client's connection.
      guard !Task.isCancelled else { return result?.close() ?? () }
      connection.eventLoop.execute { self.connected(result) }
    }
  }

  /// Connects until the MDS has accepted or refused the client, or the task is cancelled.
  private func open() async -> RPCConnection? {
    var hasFailed = false
    while !Task.isCancelled {
      // The MDS may need the registration to know that another address is on this node.
      if client.session.connection != nil, origin.address.isEmpty || !client.isRegistering {
        var opened: RPCConnection?
        do {
          opened = try await client.connectForRelay(
            service: Callbacks(client: connection, delegator: delegator), on: connection.eventLoop)
          if try await opened?.relay(origin).get() == .NFS4_OK { return opened }
          opened?.close()
          return nil
        } catch {
          opened?.close()
          client.complain(of: error, at: client.address, isNews: !hasFailed)
          hasFailed = true
        }
      }
      try? await Task.sleep(for: hasFailed ? .seconds(1) : .milliseconds(100))
    }
    return nil
  }

  private func connected(_ opened: RPCConnection?) {
    connecting = nil
    guard let opened, !isClosed else {
      opened?.close()
      return fail(.refused(.authError(.AUTH_TOOWEAK)))
    }
    upstream = opened
    opened.resetUnlessConfirmed(within: Self.silenceLimit)
    transmitInOrder(messages.keys)
    closeWhenUnneeded(opened)
    opened.channel.closeFuture.whenComplete { _ in self.forget(opened) }
  }

  private func forget(_ closed: RPCConnection) {
    guard upstream === closed else { return }
    upstream = nil
    isUpstreamShared = false
  }

  private func closeWhenUnneeded(_ opened: RPCConnection) {
    wasNeeded = false
    idleCheck?.cancel()
    idleCheck = connection.eventLoop.scheduleTask(in: Self.idleLimit) { [self] in
      idleCheck = nil
      guard upstream === opened, !isUpstreamShared else { return }
      guard !wasNeeded, messages.isEmpty else { return closeWhenUnneeded(opened) }
      upstream.take()?.close()
    }
  }

  /// Passes the MDS's callbacks on to the client unchanged.
  private struct Callbacks: RPCService {
    let client: RPCConnection
    let delegator: Delegator

    func opened(_ connection: RPCConnection) {}
    func closed(_ connection: RPCConnection) {}

    func received(_ call: RPCCall, on connection: RPCConnection) {
      let adjust = delegator.observe(call.arguments)
      client.call(
        program: call.prog, version: call.vers, procedure: call.proc, credential: call.cred,
        arguments: ByteBuffer(), payload: [call.arguments], timeout: MetadataClient.requestTimeout
      ).whenComplete { connection.reply(to: call, with: $0.map { [adjust($0)] }) }
    }
  }
}

extension RPCConnection {
  /// Whether the remote end is in this process's network namespace.
  var isFromThisHost: Bool { remoteHost.scope == .host || localAddress?.hostAddress == remoteHost }

  /// Passes on the reply to a relayed call or callback.
  func reply(to call: RPCCall, with result: Result<[ByteBuffer], some Error>) {
    switch result {
    case .success(let results): reply(to: call, .success, results: results)
    case .failure(let error):
      guard case .refused(let refusal) = error as? RPCCallError else {
        return reply(to: call, .systemErr)
      }
      reply(to: call, refusal)
    }
  }

  /// Calls RELAY at the MDS.
  func relay(_ arguments: RELAY1args) -> EventLoopFuture<Nfsstat4> {
    call(
      program: BlockProtocol.program, version: BlockProtocol.baseVersion,
      procedure: BlockProtocol.Procedure.RELAY.rawValue, arguments: arguments.xdr,
      timeout: MetadataClient.requestTimeout
    ).flatMapThrowing { try Nfsstat4(xdr: $0) }
  }
}
