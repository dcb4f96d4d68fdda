import NFSClient
import NFSv4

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
    let socket = try PlainSocket(to: server)
    if let (server, cache, service) = identity.kerberos {
      try socket.authenticate(to: server, cache: cache, service)
    }
    var parameters = SessionParameters(owner: identity.owner, minorversion: identity.minorversion)
    parameters.exchangeFlags = role == .data ? .USE_PNFS_DS : []
    parameters.sessionFlags = []
    parameters.foreChannel.maxoperations = 16
    parameters.foreChannel.maxrequests = UInt32(clamping: slotCount)
    parameters.backChannel.maxrequests = 1
    let raw = try withClientErrors {
      try RawSession(parameters, sequence: createSequence) {
        try socket.compound($0, as: identity.machine)
      }
    }
    createSequence = raw.createSequence &+ 1
    let session = PlainSession(raw, socket: socket, identity: identity)
    try session.reclaimComplete()
    return session
  }

  /// Destroys the client's only session and then its client ID.
  private func leave(_ session: PlainSession) throws {
    func send<Op: NfsOperation>(_ operation: Op.Type, _ arguments: Op.Arguments) throws {
      _ = try RawSession.alone(operation, arguments, minorversion: identity.minorversion) {
        try session.socket.compound($0, as: identity.machine)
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
