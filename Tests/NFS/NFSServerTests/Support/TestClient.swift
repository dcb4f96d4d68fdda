import NFSClient
import NFSServer
import NFSv4
import NIOCore
import ONCRPC
import Support
import Testing
import VFS

/// A client of a `TestServer`, with one session.
final class TestClient: BlockingClient {
  let server: TestServer
  let owner: ClientOwner4
  var connection: ConnectionID
  let clientid: Clientid4
  let session: Sessionid4
  var caller: Caller
  var minorversion: UInt32 = 2
  var raw: RawSession

  /// - Parameter isThrough: whether to send RECLAIM_COMPLETE, which is skipped during a grace
  ///   period.
  init(
    _ server: TestServer, _ name: String = "client", verifier: Verifier4 = 1, uid: UInt32 = 1000,
    address: HostAddress = [10, 0, 0, 1], back: Bool = true, maxResponseBytes: UInt32 = 1 << 20,
    maxCachedResponseBytes: UInt32 = 4096, isThrough: Bool = true, isPrivileged: Bool = true,
    flags: Exchgid4Flags = [], member: MemberID? = nil, relay: MemberID? = nil,
    maxOperations: UInt32 = 8
  ) throws {
    self.server = server
    owner = ClientOwner4(verifier: verifier, ownerid: Array(name.utf8))
    let connection = server.newConnection()
    var caller = Caller(
      principal: sys(uid), address: address, isPrivileged: isPrivileged, member: member)
    if let relay {
      caller.relay = Caller.RelayingPeer(member: relay, address: address, mounted: [127, 80, 0, 1])
      server.prove(connection, member: relay.rawValue)
    }
    var parameters = SessionParameters.test(owner)
    parameters.exchangeFlags = flags
    if !back { parameters.sessionFlags = [] }
    parameters.foreChannel.maxoperations = maxOperations
    parameters.foreChannel.maxresponsesize = maxResponseBytes
    parameters.foreChannel.maxresponsesizeCached = maxCachedResponseBytes
    raw = try RawSession(parameters) {
      try #require(server.reply($0, caller: caller, connection: connection))
    }
    self.connection = connection
    self.caller = caller
    clientid = raw.clientid
    session = raw.id
    guard isThrough, server.operations.recovery.standing.graceLeft == .zero else { return }
    let clientid = clientid
    _ = server.sessions.withTable {
      // This fails harmlessly if the client already existed.
      try? $0.reclaimComplete(RECLAIM_COMPLETE4args(oneFs: false), clientid: clientid)
    }
  }

  /// Runs an operation alone in its COMPOUND.
  @discardableResult
  func alone<Op: NfsOperation>(_ operation: Op.Type, _ arguments: Op.Arguments) throws -> Op.Resok {
    try RawSession.alone(operation, arguments, minorversion: 1) {
      try #require(server.reply($0, caller: caller, connection: connection))
    }
  }

  /// Encodes a COMPOUND that begins with the session's next SEQUENCE.
  func request(
    cachethis: Bool = false, _ build: (inout CompoundBuilder) -> Void
  ) -> ByteBuffer {
    raw.parameters.minorversion = minorversion
    return raw.request(cachethis: cachethis, build)
  }

  /// Runs operations after SEQUENCE, and returns the results that follow that of SEQUENCE.
  func compound(_ build: (inout CompoundBuilder) -> Void) throws -> CompoundResults {
    let reply = server.reply(request(build), caller: caller, connection: connection)
    var results = try CompoundResults(try #require(reply))
    _ = try results.next(SEQUENCE.self)
    return results
  }

  func call<Value>(_ build: (inout CompoundBuilder) -> Void, read: Reader<Value>) throws -> Value {
    var results = try compound(build)
    return try read(&results)
  }

  /// Sends SEQUENCE and returns its status flags.
  func flags() throws -> Seq4Status {
    let reply = server.reply(request { _ in }, caller: caller, connection: connection)
    var results = try CompoundResults(try #require(reply))
    return try results.next(SEQUENCE.self).statusFlags
  }

  /// Runs one operation on an object, or without a filehandle.
  @discardableResult
  func run<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on object: MemoryTree.Object? = nil
  ) throws -> Op.Resok {
    try perform(operation, arguments, on: object?.handle)
  }

  // MARK: Common setup

  func completeReclaim() throws {
    try run(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false))
  }

  @discardableResult
  func open(
    _ object: MemoryTree.Object, owner: String = "owner", access: UInt32 = 1, deny: UInt32 = 0,
    claim: OpenClaim4 = .fh
  ) throws -> OPEN4resok {
    try run(
      OPEN.self, .test(owner: owner, access: access, deny: deny, claim: claim), on: object)
  }

  @discardableResult
  func layout(
    _ object: MemoryTree.Object, _ stateid: Stateid4, iomode: Layoutiomode4 = .LAYOUTIOMODE4_READ
  ) throws -> LAYOUTGET4resok {
    try run(LAYOUTGET.self, .test(stateid, iomode: iomode), on: object)
  }

  /// Registers as a data server at 10.0.0.`host`.
  @discardableResult
  func register(_ host: UInt8) throws -> REGISTER_DS4resok {
    try register(["10.0.0.\(host).8.1"])
  }

  /// Registers as a data server with these universal addresses.
  @discardableResult
  func register(_ addresses: [String]) throws -> REGISTER_DS4resok {
    server.prove(connection)
    return try run(REGISTER_DS.self, .test(addresses: addresses))
  }

  /// Sends PROXY_OPEN as a data server, on behalf of `reader`.
  @discardableResult
  func proxyOpen(
    _ routed: NfsFh4, _ stateid: Stateid4, for reader: TestClient, uid: UInt32? = nil,
    access: UInt32 = 1
  ) throws -> PROXY_OPEN4resok {
    let parms = AuthsysParms(uid: uid ?? 1000, gid: uid ?? 1000)
    return try run(
      PROXY_OPEN.self,
      PROXY_OPEN4args(
        fh: routed, stateid: stateid, access: access, client: reader.owner,
        cred: parms.credential.xdr, from: .tcp("10.0.0.1.3.232")))
  }
}

extension TestServer {
  /// Connects a client named "peer" and registers it as a data server at 10.0.0.9.
  @discardableResult
  func addPeer(uid: UInt32 = 1000, address: HostAddress = [10, 0, 0, 1]) throws -> TestClient {
    let peer = try TestClient(self, "peer", uid: uid, address: address)
    try peer.register(9)
    return peer
  }
}

extension Netaddr4 {
  static func tcp(_ uaddr: String) -> Netaddr4 {
    Netaddr4(netid: uaddr.contains(":") ? Netaddr4.tcp6 : Netaddr4.tcp, addr: Array(uaddr.utf8))
  }
}

extension OPEN4args {
  static func test(
    owner: String = "owner", access: UInt32 = 1, deny: UInt32 = 0,
    openhow: Openflag4 = .nocreate, claim: OpenClaim4 = .fh
  ) -> OPEN4args {
    OPEN4args(
      seqid: 0, shareAccess: access, shareDeny: deny,
      owner: StateOwner4(clientid: 0, owner: Array(owner.utf8)), openhow: openhow, claim: claim)
  }
}

extension LAYOUTGET4args {
  static func test(
    _ stateid: Stateid4, iomode: Layoutiomode4 = .LAYOUTIOMODE4_READ,
    type: Layouttype4 = .NFSV4_1_FILES, offset: UInt64 = 0, length: UInt64 = .max,
    minlength: UInt64 = 4096, maxcount: UInt32 = 4096
  ) -> LAYOUTGET4args {
    LAYOUTGET4args(
      signalLayoutAvail: false, layoutType: type, iomode: iomode, offset: offset, length: length,
      minlength: minlength, stateid: stateid, maxcount: maxcount)
  }
}

extension LAYOUTGET4resok {
  /// Decodes the file layout in the result.
  func files() throws -> NfsvFileLayout4 {
    try NfsvFileLayout4(xdr: try #require(layout.first).content.body)
  }

  /// The filehandle for data servers.
  func routed() throws -> NfsFh4 { try #require(try files().fhList.first) }
}

extension REGISTER_DS4args {
  static func test(
    addresses: [String], minorversions: UInt32 = 0b110, flags: DsregFlags4 = .READ_ONLY
  ) -> REGISTER_DS4args {
    REGISTER_DS4args(
      verifier: 1, flags: flags, addrs: addresses.map { DsregAddr4(addr: .tcp($0)) },
      serverOwner: ServerOwner4(minorId: 0, majorId: [9]), serverScope: [],
      minorversions: minorversions, maxread: 1 << 20, weight: 0, name: Array("peer".utf8),
      zone: [], rack: [], node: [], member: 7, gossip: .tcp("10.0.0.1.31.10"))
  }
}

extension OPEN4resok {
  /// The stateid of the read delegation that the OPEN granted, if any.
  var delegationStateid: Stateid4? {
    if case .read(let read) = delegation { return read.stateid }
    return nil
  }
}
