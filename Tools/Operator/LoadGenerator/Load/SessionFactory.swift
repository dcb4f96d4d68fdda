import NFSClient
import NFSv4

/// Creates the sessions of one client ID at any server, each on its own connection. It is confined
/// to one thread.
///
/// The sessions offer no backchannel, so servers do not grant them delegations.
public final class SessionFactory {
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
    let client = try PlainSession(
      socket, parameters: parameters, sequence: createSequence, protection: .none,
      as: identity.machine)
    createSequence = client.session.createSequence &+ 1
    client.credential = identity.user
    let status = try client.completeReclaims()
    guard status == .NFS4_OK else {
      throw ClientError(CompoundError.status(status, operation: .OP_RECLAIM_COMPLETE))
    }
    return client
  }

  /// Makes a server drop a client's state, by simulating a client restart and then destroying the
  /// client ID.
  /// - Throws: `ClientError` if the server refuses or its reply is malformed, or a socket error.
  public static func forget(
    _ identity: ClientIdentity, at server: ServerAddress, role: ServerRole = .metadata
  ) throws {
    var identity = identity
    identity.owner.verifier &+= 1
    let client = try SessionFactory(server, as: identity, role: role).session(slotCount: 1)
    client.credential = identity.machine
    try client.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session.id))
    try client.alone(
      DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: client.session.clientid))
  }
}
