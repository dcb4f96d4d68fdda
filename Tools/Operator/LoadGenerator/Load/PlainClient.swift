import Glibc
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC

/// A synchronous NFSv4.1 client on blocking sockets, which sets up the state for a load on any
/// server. It is confined to one thread.
///
/// It offers no backchannel, so servers do not grant it delegations.
public final class PlainClient {
  let server: ServerAddress
  let identity: ClientIdentity
  private let role: ServerRole
  private var clientid: Clientid4 = 0
  /// `csa_sequence` of the next CREATE_SESSION; nil before the first.
  private var createSequence: UInt32?

  public init(
    _ server: ServerAddress, as identity: ClientIdentity, role: ServerRole = .metadata
  ) {
    self.server = server
    self.identity = identity
    self.role = role
  }

  /// Creates a session on a new connection.
  /// - Parameter slotCount: the number of slots to request. The server may grant fewer.
  /// - Throws: `ClientError` if the server refuses or its reply is malformed, or a socket error.
  public func session(slotCount: Int) throws -> PlainSession {
    let channel = PlainChannel(
      socket: try PlainSocket(to: server), minorversion: identity.minorversion)
    if let (server, cache, service) = identity.kerberos {
      channel.kerberos = try GSSClient(server: server, cache: cache, service: service) {
        try channel.exchange(NFS4.PROC_NULL, $1, as: $0)
      }
    }
    var parameters = SessionParameters(owner: identity.owner, minorversion: identity.minorversion)
    parameters.exchangeFlags = role == .data ? .USE_PNFS_DS : []
    parameters.sessionFlags = []
    parameters.foreChannel.maxoperations = 16
    parameters.foreChannel.maxrequests = UInt32(clamping: slotCount)
    parameters.backChannel.maxrequests = 1
    if createSequence == nil {
      let client = try channel.call(EXCHANGE_ID.self, parameters.exchangeId, as: identity.machine)
      clientid = client.clientid
      createSequence = client.sequenceid
    }
    let sequence = createSequence ?? 0
    let made = try channel.call(
      CREATE_SESSION.self, parameters.createSession(clientid, sequence: sequence),
      as: identity.machine)
    createSequence = sequence &+ 1
    let session = PlainSession(
      channel: channel, identity: identity, sessionid: made.sessionid,
      slotCount: min(slotCount, Int(made.foreChanAttrs.maxrequests)))
    try session.reclaimComplete()
    return session
  }

  /// Destroys the client's only session and then its client ID.
  private func leave(_ session: PlainSession) throws {
    _ = try session.channel.call(
      DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: session.sessionid),
      as: identity.machine)
    _ = try session.channel.call(
      DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: clientid), as: identity.machine)
  }
}

extension PlainClient {
  /// Makes a server drop a client's state, by simulating a client restart and then destroying the
  /// client ID.
  /// - Throws: `ClientError` if the server refuses or its reply is malformed, or a socket error.
  public static func forget(
    _ identity: ClientIdentity, at server: ServerAddress, role: ServerRole = .metadata
  ) throws {
    var identity = identity
    identity.owner.verifier &+= 1
    let client = PlainClient(server, as: identity, role: role)
    try client.leave(try client.session(slotCount: 1))
  }
}

/// Calls and replies over one socket, one at a time.
final class PlainChannel {
  let socket: PlainSocket
  var kerberos: GSSClient?
  private let minorversion: UInt32
  private var xid: UInt32 = 1

  init(socket: PlainSocket, minorversion: UInt32) {
    self.socket = socket
    self.minorversion = minorversion
  }

  /// Sends an operation without SEQUENCE and returns its result.
  func call<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, as credential: OpaqueAuth
  ) throws -> Op.Resok {
    try call(as: credential) { builder in
      builder.append(operation, arguments)
    } read: { results throws(CompoundError) in
      try results.next(operation)
    }
  }

  /// Sends one COMPOUND, and retries on NFS4ERR_DELAY and NFS4ERR_GRACE.
  func call<Value>(
    as credential: OpaqueAuth, _ build: (inout CompoundBuilder) -> Void,
    read: (inout CompoundResults) throws(CompoundError) -> Value
  ) throws -> Value {
    for _ in 0..<600 {
      var builder = CompoundBuilder(minorversion: minorversion)
      build(&builder)
      var results = try CompoundResults(
        exchange(NFS4.PROC_COMPOUND, builder.finish(), as: credential))
      do throws(CompoundError) {
        return try read(&results)
      } catch {
        guard case .status(let status, _) = error,
          status == .NFS4ERR_DELAY || status == .NFS4ERR_GRACE
        else { throw ClientError(error) }
        usleep(100_000)
      }
    }
    throw ClientError.status(.NFS4ERR_DELAY, operation: "COMPOUND")
  }

  /// Calls a procedure and returns its results.
  func exchange(_ procedure: UInt32, _ arguments: ByteBuffer, as credential: OpaqueAuth) throws
    -> ByteBuffer
  {
    xid &+= 1
    var call = RPCCall(
      xid: xid, prog: NFS4.program, vers: NFS4.version, proc: procedure, cred: credential,
      arguments: arguments)
    let unwrap = try kerberos?.protect(&call) ?? { $0 }
    try socket.send(LoadStep.record(of: call))
    return try unwrap(reply())
  }

  private func reply() throws -> ByteBuffer {
    // Reads no further than the end of the record, because a load takes over the socket.
    var assembler = RecordAssembler(recordLimitBytes: 2 << 20)
    var record: ByteBuffer?
    while record == nil {
      let missing = assembler.missingBytes
      assembler.append(ByteBuffer(bytes: try socket.receive(missing == 0 ? 4 : missing)))
      do { record = try assembler.next() } catch { throw ClientError.malformed("\(error)") }
    }
    guard let record, case .reply(let reply) = try RPCMessage(record: record), reply.xid == xid
    else { throw ClientError.malformed("the reply does not match the call") }
    guard reply.status == .success else { throw ClientError.malformed("\(reply.status)") }
    return reply.results
  }
}
