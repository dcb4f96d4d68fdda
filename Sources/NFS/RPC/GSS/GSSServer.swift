import Dispatch
import Kerberos
import NIOCore
import ONCRPC
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let kerberosCallRefused = Self(
    "kerberos_call_refused", summary: "refused an invalid, altered or replayed Kerberos call",
    remedy: "if this repeats, look for a faulty device or an attacker on the path from that client")
  static let kerberosContextsEvicted = Self(
    "kerberos_contexts_evicted",
    summary: "the table of Kerberos contexts is full, so a principal has to authenticate again",
    remedy: "check whether this principal creates Kerberos contexts in a loop")
  static let kerberosClientLockedOut = Self(
    .kerberosKeytabUnusable,
    summary:
      "a client can no longer renew its lease with Kerberos, so its mounts of this server hang")
}

/// The server side of RPCSEC_GSS version 1 with Kerberos (RFC 2203). Thread-safe.
///
/// Contexts belong to the server and not to a connection, because rpc.gssd creates each one on a
/// connection of its own, from an ordinary port and without TLS.
public final class GSSServer: Sendable {
  private final class Context: Sendable {
    private static let count = Atomic(0)
    let number = count.add(1, ordering: .relaxed).newValue
    let security: SecurityContext
    let client: [UInt8]
    let expiry: Instant
    let window = Mutex(SequenceWindow())

    init(_ accepted: SecurityContext.Accepted) {
      security = accepted.context
      client = accepted.client
      expiry = MonotonicClock.now() + accepted.lifetime
    }
  }

  public let keys: KeytabMonitor
  private let program: UInt32
  private let problems: ProblemTracker
  private let isEnabled = Atomic<Bool>(false)
  private let table = TableLock(ContextTable<Context>())
  /// The hosts that have presented an unknown context, as the clients of a previous process do.
  private let returningHosts = TableLock(BoundedCache<HostAddress, Bool>(capacity: 65_536))
  private let acceptor = DispatchQueue(label: "p2pnfs.GSSAccept")

  /// - Parameters:
  ///   - program: the only RPC program that may be called with RPCSEC_GSS. Its service must answer
  ///     with ``RPCConnection/reply(to:_:results:promise:)``.
  ///   - keytab: a path, or nil for the system's keytab.
  public init(program: UInt32, keytab: String?, problems: ProblemTracker) {
    self.program = program
    self.problems = problems
    keys = KeytabMonitor(Keytab(path: keytab), problems: problems)
  }

  /// Starts to accept new clients. A Linux client with a keytab then renews its lease with
  /// Kerberos, even if all its mounts have `sec=sys`, and never changes back. The clients of a
  /// previous process are therefore accepted without this call.
  public func enable() { isEnabled.store(true, ordering: .relaxed) }

  /// Removes unused contexts. Call it about once a second.
  public func expire() { table.withLock { $0.expire(now: MonotonicClock.now()) } }

  public var tableSizes: [TableSize] {
    table.withLock { $0.tableSizes } + [
      TableSize("gss_returning_hosts", returningHosts.withLock { $0.count })
    ]
  }

  /// Answers an RPCSEC_GSS call, or verifies it and passes it on. Call it on the event loop.
  func received(_ call: RPCCall, on connection: RPCConnection, for service: any RPCService) {
    do throws(AuthStat) {
      guard call.prog == program, connection.identity.member == nil else {
        throw .AUTH_REJECTEDCRED
      }
      guard let credential = try? RpcGssCred(xdr: call.cred.body),
        credential.procedure == .RPCSEC_GSS_DATA || call.proc == 0
      else { throw .AUTH_BADCRED }
      switch credential.procedure {
      case .RPCSEC_GSS_INIT:
        guard isEnabled.load(ordering: .relaxed) || isReturning(connection) else {
          throw .AUTH_REJECTEDCRED
        }
        acceptor.async { self.createContext(call, on: connection) }
      // Kerberos needs only one round trip.
      case .RPCSEC_GSS_CONTINUE_INIT: throw .AUTH_REJECTEDCRED
      case .RPCSEC_GSS_DATA:
        deliver(
          call, try verifyHeader(of: call, credential, connection), on: connection, to: service)
      case .RPCSEC_GSS_DESTROY:
        var call = call
        call.protection = try verifyHeader(of: call, credential, connection)
        connection.reply(to: call, .success)
      }
    } catch {
      connection.reply(xid: call.xid, .authError(error))
    }
  }

  private func isReturning(_ connection: RPCConnection) -> Bool {
    returningHosts.withLock { $0.use(connection.remoteHost) != nil }
  }

  private func createContext(_ call: RPCCall, on connection: RPCConnection) {
    guard connection.channel.isActive, let arguments = try? RpcGssInitArg(xdr: call.arguments)
    else {
      return connection.reply(xid: call.xid, .garbageArgs)
    }
    do throws(GSSError) {
      let accepted = try SecurityContext.accept(arguments.token, keytab: keys.keytab)
      guard accepted.client.count <= KerberosPrincipal.nameLimitBytes else {
        throw GSSError("the principal is longer than \(KerberosPrincipal.nameLimitBytes) bytes")
      }
      let verifier = try accepted.context.sign([ByteBuffer(integer: SequenceWindow.size)])
      // Each call signs its handle, so no captured call is valid in a context with a new one.
      let handle = UInt128.random(in: .min ... .max)
      table.withLock { $0.add(Context(accepted), as: handle, of: accepted.client) }
      for kind: Problem.Kind in [
        .kerberosClientLockedOut, .kerberosKeytabUnusable, .kerberosPrincipalMissing,
        .kerberosKeyStale, .kerberosClockSkew,
      ] {
        problems.resolve(kind, subject: Self.subject(connection))
      }
      let results = RpcGssInitRes(
        handle: ByteBuffer(integer: handle), window: SequenceWindow.size, token: accepted.token)
      connection.reply(xid: call.xid, .success, verifier: .gss(verifier), results: [results.xdr])
    } catch {
      // Do not report this if the monitor already reports the keytab, or no export uses Kerberos.
      if keys.isUsable, keys.isRequired {
        report(error.cause ?? .kerberosCallRefused, connection, error.description)
      } else if isReturning(connection) {
        report(.kerberosClientLockedOut, connection, error.description)
      }
      if error.cause != nil { keys.scheduleRetest(after: error) }
      let results = RpcGssInitRes(major: error.major, minor: error.minorForClient)
      connection.reply(xid: call.xid, .success, results: [results.xdr])
    }
  }

  /// Checks a call's context, verifier and sequence number (RFC 2203 §5.3.3). The client creates a
  /// new context after RPCSEC_GSS_CREDPROBLEM and RPCSEC_GSS_CTXPROBLEM.
  private func verifyHeader(
    of call: RPCCall, _ credential: RpcGssCred, _ connection: RPCConnection
  ) throws(AuthStat) -> GSSCall {
    guard let service = RpcGssSvc(rawValue: credential.service) else { throw .AUTH_BADCRED }
    guard let handle: UInt128 = credential.handle.peekInteger(),
      let context = table.withLock({ $0[handle] })
    else {
      returningHosts.withLock { $0[connection.remoteHost] = true }
      throw .RPCSEC_GSS_CREDPROBLEM
    }
    guard call.verf.flavor == AuthFlavor.rpcsecGss,
      (try? context.security.verify(call.verf.body, of: call.signedHeader)) != nil
    else {
      report(.kerberosCallRefused, connection, "the header does not match its checksum")
      throw .RPCSEC_GSS_CREDPROBLEM
    }
    guard MonotonicClock.now() < context.expiry, credential.sequence < RpcGssCred.MAXSEQ else {
      table.withLock { $0.remove(handle) }
      throw .RPCSEC_GSS_CTXPROBLEM
    }
    guard context.window.withLock({ $0.admit(credential.sequence) }) else {
      report(.kerberosCallRefused, connection, "the sequence number is repeated or too old")
      // Such a call gets no reply, and a client retries only on a new connection (RFC 8881 §2.9.2).
      connection.close()
      throw .AUTH_REJECTEDVERF
    }
    let principal = KerberosPrincipal(name: context.client, service: service)
    if credential.procedure == .RPCSEC_GSS_DESTROY {
      table.withLock { $0.remove(handle) }
    } else if let evicted = table.withLock({ $0.confirm(handle) }) {
      report(.kerberosContextsEvicted, connection, String(decoding: evicted.client, as: UTF8.self))
    }
    return GSSCall(
      principal, context: context.security, number: context.number, sequence: credential.sequence)
  }

  private func deliver(
    _ call: RPCCall, _ protection: GSSCall, on connection: RPCConnection, to service: any RPCService
  ) {
    @Sendable func finish(_ arguments: ByteBuffer?) {
      var call = call
      call.protection = protection
      guard let arguments else {
        report(.kerberosCallRefused, connection, "the arguments do not match their checksum")
        connection.reply(to: call, .garbageArgs)
        return
      }
      guard connection.channel.isActive else { return connection.reply(xid: call.xid, .systemErr) }
      call.arguments = arguments
      service.received(call, on: connection)
    }
    guard let queue = GSSCall.queue(for: call.arguments.readableBytes, protection.principal.service)
    else { return finish(try? protection.unwrap(call.arguments)) }
    queue.async {
      let arguments = try? protection.unwrap(call.arguments)
      connection.eventLoop.execute { finish(arguments) }
    }
  }

  private func report(_ kind: Problem.Kind, _ connection: RPCConnection, _ detail: String) {
    problems.report(
      Problem(kind, subject: Self.subject(connection), detail: detail), for: .seconds(120))
  }

  private static func subject(_ connection: RPCConnection) -> String {
    "client \(connection.remoteAddress?.ipAddress ?? "unknown")"
  }
}
