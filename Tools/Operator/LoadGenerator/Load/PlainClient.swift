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
    let channel = PlainChannel(socket: try PlainSocket(to: server))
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
    let raw = try withClientErrors {
      try RawSession(parameters, sequence: createSequence) {
        try channel.send($0, as: identity.machine)
      }
    }
    createSequence = raw.createSequence &+ 1
    let session = PlainSession(raw, channel: channel, identity: identity)
    try session.reclaimComplete()
    return session
  }

  /// Destroys the client's only session and then its client ID.
  private func leave(_ session: PlainSession) throws {
    func send<Op: NfsOperation>(_ operation: Op.Type, _ arguments: Op.Arguments) throws {
      _ = try RawSession.alone(operation, arguments, minorversion: identity.minorversion) {
        try session.channel.send($0, as: identity.machine)
      }
    }
    try withClientErrors {
      try send(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: session.raw.id))
      try send(DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: session.raw.clientid))
    }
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

/// Runs `body`, and converts the failure of an operation to a `ClientError`.
func withClientErrors<Value>(_ body: () throws -> Value) throws -> Value {
  do { return try body() } catch let error as CompoundError { throw ClientError(error) }
}

/// Calls and replies over one socket, one at a time.
final class PlainChannel {
  let socket: PlainSocket
  var kerberos: GSSClient?
  private var xid: UInt32 = 1

  init(socket: PlainSocket) {
    self.socket = socket
  }

  /// Sends one COMPOUND. After NFS4ERR_DELAY or NFS4ERR_GRACE, it is encoded and sent again.
  func send(_ compound: @autoclosure () -> ByteBuffer, as credential: OpaqueAuth) throws
    -> ByteBuffer
  {
    for _ in 0..<600 {
      let reply = try exchange(NFS4.PROC_COMPOUND, compound(), as: credential)
      let status = try CompoundResults(reply).status
      guard status == .NFS4ERR_DELAY || status == .NFS4ERR_GRACE else { return reply }
      usleep(100_000)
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
