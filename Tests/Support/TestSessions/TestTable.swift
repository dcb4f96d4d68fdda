import NFSClient
import NFSSessions
import NFSv4
import ONCRPC
import Support
import Testing
import VFS

/// A session table with helper methods that supply default arguments.
public struct TestTable {
  public static let leaseSeconds: UInt32 = 90

  public var table: SessionTable
  public var now = Instant.seconds(1000)
  public var random = SystemRandomNumberGenerator()

  public init(limits: SessionLimits = SessionLimits()) {
    table = SessionTable(identity: .test(), limits: limits)
  }

  public mutating func exchange(
    _ name: String = "client", verifier: Verifier4 = 1, uid: UInt32 = 0,
    flags: Exchgid4Flags = [], address: HostAddress = [10, 0, 0, 1],
    hasState: (Clientid4) -> Bool = { _ in false }
  ) throws(Nfsstat4) -> EXCHANGE_ID4resok {
    try table.exchangeId(
      .test(ClientOwner4(verifier: verifier, ownerid: Array(name.utf8)), flags: flags),
      principal: sys(uid), address: address, now: now, isPrivileged: true, hasState: hasState)
  }

  public mutating func create(
    _ arguments: CREATE_SESSION4args, uid: UInt32 = 0, connection: ConnectionID = 1
  ) throws(Nfsstat4) -> CREATE_SESSION4resok {
    try table.createSession(
      arguments, minorversion: 1, principal: sys(uid), connection: connection, now: now,
      random: &random)
  }

  /// Sends DESTROY_SESSION on the connection on which the session was created.
  public mutating func destroy(_ session: CREATE_SESSION4resok) throws(Nfsstat4) {
    try table.destroySession(
      DESTROY_SESSION4args(sessionid: session.sessionid),
      by: Caller(principal: .none, address: [], isPrivileged: true), connection: 1)
  }

  /// Creates a confirmed client with one session.
  public mutating func client(
    _ name: String = "client", verifier: Verifier4 = 1, uid: UInt32 = 0,
    flags: CreateSession4Flags = .CONN_BACK_CHAN, connection: ConnectionID = 1
  ) throws(Nfsstat4) -> CREATE_SESSION4resok {
    let identity = try exchange(name, verifier: verifier, uid: uid)
    return try create(
      .test(identity.clientid, sequence: identity.sequenceid, flags: flags), uid: uid,
      connection: connection)
  }
}

extension SessionParameters {
  public static func test(_ owner: ClientOwner4) -> SessionParameters {
    var parameters = SessionParameters(owner: owner, minorversion: 1)
    parameters.exchangeFlags = []
    parameters.sessionFlags = .CONN_BACK_CHAN
    parameters.foreChannel = ChannelAttrs4(
      requestBytes: 1 << 20, replyBytes: 1 << 20, cachedBytes: 4096, operations: 8, slots: 4)
    parameters.backChannel.maxrequests = 2
    return parameters
  }
}

extension EXCHANGE_ID4args {
  public static func test(_ owner: ClientOwner4, flags: Exchgid4Flags = [], member: MemberID? = nil)
    -> EXCHANGE_ID4args
  {
    EXCHANGE_ID4args(clientowner: owner, flags: flags, stateProtect: .none, clientImplId: nil)
  }
}

extension CREATE_SESSION4args {
  public static func test(
    _ clientid: Clientid4, sequence: UInt32, flags: CreateSession4Flags = .CONN_BACK_CHAN,
    slots: UInt32 = 4
  ) -> CREATE_SESSION4args {
    var parameters = SessionParameters.test(ClientOwner4(verifier: 0, ownerid: []))
    parameters.sessionFlags = flags
    parameters.foreChannel.maxrequests = slots
    return parameters.createSession(clientid, sequence: sequence)
  }
}

extension ServerIdentity {
  public static func test(instance: UInt32 = 0x0a0b_0c0d) -> ServerIdentity {
    ServerIdentity(
      owner: ServerOwner4(minorId: 0, majorId: [1, 2, 3]), scope: [4, 5],
      roles: .USE_PNFS_MDS, implementation: nil, instance: instance,
      leaseSeconds: TestTable.leaseSeconds)
  }
}

public func sys(_ uid: UInt32) -> RPCPrincipal { .sys(uid: uid, gid: uid, gids: []) }

/// Runs `body` and returns the NFS status with which it ended.
public func status(
  _ body: () throws -> Void, sourceLocation: SourceLocation = #_sourceLocation
) -> Nfsstat4 {
  do {
    try body()
    return .NFS4_OK
  } catch let status as Nfsstat4 {
    return status
  } catch CompoundError.status(let status, _) {
    return status
  } catch {
    Issue.record(error, sourceLocation: sourceLocation)
    return .NFS4ERR_SERVERFAULT
  }
}
