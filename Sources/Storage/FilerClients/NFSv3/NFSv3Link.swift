import Accounts
import Dispatch
import Exports
import Glibc
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import Telemetry
import XDR

/// The ports, time limits and name service, which only tests change.
package struct NFSv3Environment: Sendable {
  var filerRpcbindPort = 111
  var hostRpcbindPort = 111
  /// The time limit for all calls that set a client up.
  var setupLimit = Duration.seconds(5)
  /// The time limit for connecting to one address, and for a call to an optional service. A
  /// firewall may drop either, and the setup must have time left afterwards.
  var probeLimit = Duration.milliseconds(1500)
  /// How long an NFSv3 call waits before it is sent again, as on Linux. A filer may drop a call.
  var retransmissionDelay = Duration.seconds(60)
  /// For how long nothing may move on a connection before it is replaced. A shorter time notices a
  /// dead address sooner, and interrupts more calls of a filer whose threads are all busy.
  var silenceLimit: Duration { min(retransmissionDelay, .seconds(15)) }
  var resolve: @Sendable (String) -> Set<String> = { SystemHosts.lookUp(.addresses(of: $0)) ?? [] }

  package static let standard = Self()
}

/// A TCP connection to one RPC program, which is established again when it is needed.
///
/// A call keeps its XID when it is sent again, and a new connection has the old one's addresses and
/// source port if possible, because a duplicate request cache compares all of them.
final class NFSv3Link: Sendable {
  enum Host: Sendable {
    /// A numeric address.
    case named(String)
    /// The address of the export's `FilerRoute`.
    case filer
    /// The address that another link uses. A cluster's name can stand for several hosts.
    case sameAs(NFSv3Link)
  }

  enum Failure: Error {
    case unreachable(String)
    case refused(RPCReplyStatus)
    /// The caller has withdrawn the call.
    case withdrawn(Nfsstat4)
  }

  /// How long a call is pursued.
  enum Effort {
    /// One attempt.
    case once(DispatchTime)
    /// It is repeated after a lost connection and after NFS3ERR_JUKEBOX.
    case until(DispatchTime)

    static var forever: Effort { .until(.distantFuture) }

    var deadline: DispatchTime {
      switch self {
      case .once(let time), .until(let time): time
      }
    }
  }

  private struct Observer { let closed: @Sendable () -> Void }

  private struct State {
    var connection: RPCConnection?
    var attempt: Outcome<RPCConnection>?
    var observer: Observer?
    var isFailing = false
  }

  /// The calls in flight, for all threads together. Linux's client allows more, but filers that
  /// limit them for each connection do so at 128.
  private static let callLimit = 64
  /// The bytes that the slowest expected link carries within `retransmissionDelay`.
  private static let bytesPerDelay = 4 << 20
  private static let addressLimit = 8

  let options: FilerOptions
  let environment: NFSv3Environment
  private let program: NFSv3Program
  private let host: Host
  private let port: @Sendable (_ address: String) throws -> Int
  private let state = Mutex(State())
  private let nextXid = Atomic<UInt32>(.random(in: 0...(.max)))
  private let replyCount = Atomic<Int>(0)
  private let bytesInFlight = Atomic<Int>(0)
  private let slots = DispatchSemaphore(value: callLimit)
  private let executor = Executor()
  private let hasEnded = Atomic<Bool>(false)

  /// - Parameter port: finds the port for each new connection. It may block.
  init(
    _ program: NFSv3Program, at host: Host, _ options: FilerOptions,
    _ environment: NFSv3Environment, port: @escaping @Sendable (_ address: String) throws -> Int
  ) {
    self.program = program
    self.host = host
    self.options = options
    self.environment = environment
    self.port = port
  }

  /// The latest connection, which may be closed.
  var latest: RPCConnection? { state.withLock { $0.connection } }
  var isClosed: Bool { hasEnded.load(ordering: .sequentiallyConsistent) }

  /// Sets a function that an event loop calls whenever a connection ends.
  func whenDisconnected(_ body: @escaping @Sendable () -> Void) {
    state.withLock { $0.observer = Observer(closed: body) }
  }

  /// Ends all calls, now and later.
  func close() {
    guard !hasEnded.exchange(true, ordering: .sequentiallyConsistent) else { return }
    if let latest, latest.channel.isActive { latest.close() }
  }

  // MARK: Calls

  /// Makes a call, and decodes its results.
  /// - Throws: ``Failure``, or the error of `decode`.
  func call<Value>(
    _ request: NFSv3Request, _ effort: Effort, _ decode: (inout XDRDecoder) throws -> Value
  ) throws -> Value {
    var reply = XDRDecoder(try send([request], effort)[0].get())
    return try decode(&reply)
  }

  /// Sends calls together, and waits for all of their results.
  /// - Parameter check: runs before each transmission, when a lost connection is already known.
  func send(_ requests: [NFSv3Request], _ effort: Effort, check: () throws(Nfsstat4) -> Void = {})
    -> [Result<ByteBuffer, Failure>]
  {
    options.meter.waiting { exchange(requests, effort, check: check) }
  }

  private func exchange(
    _ requests: [NFSv3Request], _ effort: Effort, check: () throws(Nfsstat4) -> Void
  ) -> [Result<ByteBuffer, Failure>] {
    let deadline = effort.deadline
    var results = [Result<ByteBuffer, Failure>](
      repeating: .failure(.unreachable("no reply")), count: requests.count)
    var pending = requests.indices.map { (index: $0, xid: newXid()) }
    var round = 0
    var wait = Wait(deadline: deadline)
    while !pending.isEmpty {
      do throws(Failure) {
        let connection = try connection(&wait)
        do throws(Nfsstat4) { try check() } catch {
          for (index, _) in pending { results[index] = .failure(.withdrawn(error)) }
          return results
        }
        var replies: [Outcome<ByteBuffer>] = []
        for (index, xid) in pending {
          try self.wait(&wait, for: slots.wait)
          replies.append(start(requests[index], xid: xid, on: connection))
        }
        var again: [(index: Int, xid: UInt32)] = []
        for ((index, xid), reply) in zip(pending, replies) {
          try self.wait(&wait, for: reply.done.wait)
          results[index] = reply.result
          switch results[index] {
          case .success(let bytes):
            // The old XID could bring the same reply from the duplicate request cache.
            let isJukebox = XDRDecoder(bytes).nextUInt32 == Nfsstat4.NFS4ERR_DELAY.rawValue
            if isJukebox, program == .nfs { again.append((index, newXid())) }
          case .failure(.refused(.progUnavail)) where requests[index].program == program:
            // The program is still starting, or has restarted on another port.
            connection.close()
            again.append((index, xid))
          case .failure(.refused), .failure(.withdrawn): break
          case .failure(.unreachable): again.append((index, xid))
          }
        }
        pending = again
      } catch {
        for (index, _) in pending { results[index] = .failure(error) }
      }
      guard case .until = effort, !pending.isEmpty else { break }
      guard !mustYield(&wait), pause(round, until: deadline) else {
        for (index, _) in pending { results[index] = .failure(.unreachable("no reply in time")) }
        break
      }
      round += 1
      // Only the first link follows the filer to another address, and only if it has calls.
      if case .sameAs(let first) = host, program == .nfs, latest?.channel.isActive != true {
        let end = min(deadline, Self.deadline(in: environment.setupLimit))
        _ = first.send([NFSv3Request(.nfs, 0)], .once(end))
      }
    }
    return results
  }

  /// Waits before another attempt, from 5 ms in the first round up to 1.3 s.
  /// - Returns: false if no further attempt may be made.
  func pause(_ round: Int, until deadline: DispatchTime) -> Bool {
    guard !isClosed else { return false }
    _ = DispatchSemaphore(value: 0)
      .wait(timeout: min(deadline, .now() + .milliseconds(5 << min(round, 8))))
    return !isClosed && .now() < deadline
  }

  private func newXid() -> UInt32 { nextXid.wrappingAdd(1, ordering: .relaxed).newValue }

  private func start(_ request: NFSv3Request, xid: UInt32, on connection: RPCConnection)
    -> Outcome<ByteBuffer>
  {
    let call = RPCCall(
      xid: xid, prog: request.program.number, vers: request.program.version,
      proc: request.procedure, cred: request.credential, arguments: ByteBuffer())
    let outcome = Outcome<ByteBuffer>()
    let heard = connection.lastHeard?.byteCount
    options.meter.requests.add(1, ordering: .relaxed)
    let size = request.arguments.reduce(0) { $0 + $1.readableBytes }
    // On a slow link, a call does not leave before those ahead of it.
    let ahead = bytesInFlight.add(size, ordering: .relaxed).oldValue
    let timeout = TimeAmount(environment.retransmissionDelay * (1 + ahead / Self.bytesPerDelay))
    let sentAt = MonotonicClock.now()
    connection.send(call, payload: request.arguments, timeout: timeout).whenComplete { result in
      self.slots.signal()
      self.bytesInFlight.subtract(size, ordering: .relaxed)
      switch result {
      case .success(let bytes):
        self.noteReply()
        let byteCount = (connection.lastHeard?.byteCount ?? 0) &- (heard ?? 0)
        if self.program == .nfs {
          self.options.meter.recordReply(sentAt: sentAt, byteCount: Int(clamping: byteCount))
        }
        outcome.finish(.success(bytes))
      case .failure(RPCCallError.refused(let status)):
        self.noteReply()
        outcome.finish(.failure(.refused(status)))
      case .failure(let error):
        // If other replies have arrived, the address is alive and only this call was dropped.
        if connection.lastHeard?.byteCount == heard { connection.close() }
        outcome.finish(
          .failure(.unreachable("the connection has failed (\(error.connectionReason))")))
      }
    }
    return outcome
  }

  private func noteReply() {
    replyCount.wrappingAdd(1, ordering: .relaxed)
    if program == .nfs { options.meter.setStalled(false) }
  }

  /// The progress of one thread's waiting.
  private struct Wait {
    let deadline: DispatchTime
    let start = MonotonicClock.now()
    var heard: (replyCount: Int, byteCount: UInt64) = (-1, 0)
    var heardAt = Instant.zero
  }

  /// Notes a stall, and returns whether the call must end because of it.
  private func mustYield(_ wait: inout Wait) -> Bool {
    guard program == .nfs else { return false }
    // On a slow link, one reply can take longer than a stall.
    let heard = (replyCount.load(ordering: .relaxed), latest?.lastHeard?.byteCount ?? 0)
    let now = MonotonicClock.now()
    if heard.0 != wait.heard.replyCount || heard.1 > wait.heard.byteCount || options.meter.isMoving
    {
      wait.heardAt = now
    } else if now - wait.heardAt > FilerMeter.stallTime {
      options.meter.setStalled(true)
    }
    wait.heard = heard
    return wait.deadline != .distantFuture && options.meter.mustYield(since: wait.start)
  }

  private func wait(_ wait: inout Wait, for event: (DispatchTime) -> DispatchTimeoutResult)
    throws(Failure)
  {
    while !isClosed {
      var end = mustYield(&wait) ? .now() : wait.deadline
      // The caller would only ask again for data that is on its way.
      if case .sameAs = host, program == .nfs, options.meter.isMoving { end = .distantFuture }
      if event(min(end, .now() + .milliseconds(250))) == .success { return }
      guard .now() < end else { throw .unreachable("no reply in time") }
    }
    throw .unreachable("the export is shutting down")
  }

  // MARK: Connecting

  private func connection(_ wait: inout Wait) throws(Failure) -> RPCConnection {
    guard !isClosed else { throw .unreachable("the export is shutting down") }
    if let latest, latest.channel.isActive {
      if case .sameAs(let other) = host, other.latest?.remoteHost != latest.remoteHost {
        latest.close()
      }
      return latest
    }
    let attempt = state.withLock { state in
      if let attempt = state.attempt { return attempt }
      let attempt = Outcome<RPCConnection>()
      if let connection = state.connection, connection.channel.isActive {
        attempt.finish(.success(connection))
        return attempt
      }
      state.attempt = attempt
      Task.detached(executorPreference: executor) { attempt.finish(await self.reconnect()) }
      return attempt
    }
    try self.wait(&wait, for: attempt.done.wait)
    return try attempt.result.get()
  }

  private func reconnect() async -> Result<RPCConnection, Failure> {
    let previous = latest
    // The observer must have learned of the old connection's end before a call gets a reply.
    try? await previous?.channel.closeFuture.get()
    var result = Result<RPCConnection, Failure>.failure(.unreachable("its name has no address"))
    func attempt(_ addresses: some Sequence<String>) async {
      for address in addresses where (try? result.get()) == nil && !isClosed {
        do {
          result = .success(try await connect(to: address, after: previous))
        } catch {
          let reason = (error as? IOError)?.reasonText ?? "\(error)"
          result = .failure(error as? Failure ?? .unreachable(reason))
        }
      }
    }
    switch host {
    case .sameAs(let other):
      await attempt(other.latest?.remoteAddress?.ipAddress.map { [$0] } ?? [])
    case .named(let address): await attempt([address])
    case .filer:
      // Only the same host knows which calls it has run. One that has never replied comes last.
      let name = options.address.host
      let wasAlive = previous.map { $0.lastHeard != nil } ?? true
      let last = wasAlive ? options.route.chosen : previous?.remoteAddress?.ipAddress
      let old = last.map { [$0] } ?? []
      if wasAlive { await attempt(old) }
      if case .failure = result {
        let isNumeric = (try? SocketAddress(ipAddress: name, port: 0)) != nil
        let all = isNumeric ? [name] : environment.resolve(name)
        await attempt(all.subtracting(old).sorted().prefix(Self.addressLimit))
      }
      if !wasAlive { await attempt(old) }
      if let address = try? result.get().remoteAddress?.ipAddress {
        options.route.confirm(address, replacing: true)
      }
    }
    let connection = try? result.get()
    let wasFailing = state.withLock { state in
      defer { state.isFailing = connection == nil }
      state.attempt = nil
      state.connection = connection ?? previous
      return state.isFailing
    }
    // A first failure during the setup is thrown instead.
    let isSetUp = if case .sameAs = host { true } else { previous != nil }
    if isClosed {
      connection?.close()
    } else if case .failure(let error) = result, isSetUp, !wasFailing {
      options.logger.warning(
        "cannot connect to a filer; will retry",
        metadata: [
          "filer": "\(options.address)", "service": "\(program.name)", "error": "\(error)",
        ]
      )
    }
    return result
  }

  private func connect(to address: String, after previous: RPCConnection?) async throws
    -> RPCConnection
  {
    let port = try port(address)
    let service = Service(closed: { [weak self] in self?.state.withLock { $0.observer }?.closed() })
    let timeout = TimeAmount(environment.probeLimit)
    // MOUNT, NLM and the other programs have no TLS (RFC 9289 §4.1).
    let security = program == .nfs ? try FilerTLS(options) : nil
    var reused: RPCConnection?
    if let source = previous?.localAddress, previous?.remoteAddress?.ipAddress == address {
      do {
        reused = try await RPCConnector.connect(
          host: address, port: port, from: source, group: options.group, service: service,
          limits: RPCConnectionLimits(), timeout: timeout, security: security, use: .callServer,
          logger: options.logger)
      } catch let error as IOError where [EADDRINUSE, EADDRNOTAVAIL].contains(error.errnoCode) {
        // Another program has taken the port, or this host has lost the address.
      }
    }
    let connection =
      if let reused {
        reused
      } else {
        try await RPCConnector.connectFromReservedPort(
          host: address, port: port, group: options.group, service: service,
          limits: RPCConnectionLimits(), timeout: timeout, security: security, use: .callServer,
          logger: options.logger)
      }
    // A connection in TIME_WAIT would keep its successor from using the port.
    connection.resetWhenClosed()
    ConnectionWatch.start(
      on: connection, program: program.number, version: program.version,
      limit: environment.silenceLimit, meter: program == .nfs ? options.meter : nil)
    if program == .nlm {
      // A filer that has rebooted resets the connection at a probe, well within its grace period.
      for option in [TCP_KEEPIDLE, TCP_KEEPINTVL] {
        try await connection.channel.setOption(.tcpOption(.init(rawValue: option)), value: 15).get()
      }
    }
    return connection
  }

  /// A result for which threads can wait with a time limit.
  private final class Outcome<Value: Sendable>: Sendable {
    let done = DispatchGroup()
    private let value = Mutex(Result<Value, Failure>.failure(.unreachable("no reply")))

    init() { done.enter() }

    var result: Result<Value, Failure> { value.withLock { $0 } }

    func finish(_ result: Result<Value, Failure>) {
      value.withLock { $0 = result }
      done.leave()
    }
  }

  /// Runs the task that connects outside Swift's cooperative pool, because the task blocks while it
  /// resolves a name, and because the threads that wait for it may be those of the pool.
  private final class Executor: TaskExecutor {
    private let queue = DispatchQueue(label: "filer-connect")

    func enqueue(_ job: consuming ExecutorJob) {
      let job = UnownedJob(job)
      queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
  }

  private struct Service: RPCService {
    let closed: @Sendable () -> Void

    func opened(_ connection: RPCConnection) {}
    func closed(_ connection: RPCConnection) { closed() }
    func received(_ call: RPCCall, on connection: RPCConnection) {
      connection.reply(to: call, .progUnavail)
    }
  }

  /// Returns the time at which a duration from now ends.
  static func deadline(in duration: Duration) -> DispatchTime {
    .now() + .nanoseconds(Int(TimeAmount(duration).nanoseconds))
  }

  /// The effort for a call that changes nothing.
  var reading: Effort { .until(Self.deadline(in: options.readTimeout)) }

  /// Converts any error of a call into a status, and reports an invalid reply.
  func status(for error: any Error, of request: NFSv3Request) -> Nfsstat4 {
    switch error {
    case let status as Nfsstat4: return status
    case Failure.withdrawn(let status): return status
    case Failure.unreachable: return .NFS4ERR_DELAY
    case Failure.refused(.authError): return .NFS4ERR_ACCESS
    case Failure.refused(.procUnavail): return .NFS4ERR_NOTSUPP
    case Failure.refused(.progUnavail) where request.program == .acl: return .NFS4ERR_NOTSUPP
    default:
      let detail = "procedure \(request.procedure) of \(request.program.name): \(error)"
      options.problems.report(
        Problem(.filerMisbehaves, subject: "\(options.address)", detail: detail))
      return .NFS4ERR_IO
    }
  }
}
