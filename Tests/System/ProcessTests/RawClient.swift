import ClusterWire
import Glibc
import Lab
import NFSClient
import NFSServer
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import XDR

/// A client with one session on one connection. Not thread-safe.
final class RawClient {
  let connection: RawConnection
  private var raw: RawSession
  /// The error from the last LAYOUTGET that returned no layout.
  private(set) var layoutRefusal: Nfsstat4?
  static let credential = AuthsysParms(machinename: Array("test".utf8), uid: 0, gid: 0).credential

  var owner: ClientOwner4 { raw.parameters.owner }
  var clientid: Clientid4 { raw.clientid }
  var session: Sessionid4 { raw.id }
  var slots: [UInt32] {
    get { raw.slots }
    set { raw.slots = newValue }
  }

  init(_ connection: RawConnection, owner: String, verifier: Verifier4 = 1) throws {
    self.connection = connection
    raw = try RawSession(
      Self.parameters(ClientOwner4(verifier: verifier, ownerid: Array(owner.utf8)))
    ) { try connection.results(of: connection.compoundCall($0, as: Self.credential)) }
    _ = try compound { $0.append(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false)) }
  }

  /// Creates a client that uses the session of `other` on a separate connection.
  init(_ connection: RawConnection, sharing other: RawClient) {
    self.connection = connection
    raw = other.raw
  }

  static func parameters(_ owner: ClientOwner4) -> SessionParameters {
    var parameters = SessionParameters(owner: owner, minorversion: 2)
    parameters.implementation = NfsImplId4(
      domain: Array("example.org".utf8), name: Array("test".utf8),
      date: Nfstime4(seconds: 1, nseconds: 2))
    parameters.exchangeFlags = .SUPP_MOVED_REFER
    parameters.sessionFlags = .CONN_BACK_CHAN
    parameters.foreChannel = ChannelAttrs4(
      requestBytes: 1 << 21, replyBytes: 1 << 21, cachedBytes: 4096, operations: 64, slots: 64)
    parameters.backChannel.maxresponsesizeCached = 4096
    parameters.claimsAllSlots = true
    return parameters
  }

  func call(_ compound: ByteBuffer) -> RPCCall {
    connection.compoundCall(compound, as: Self.credential)
  }

  /// Sends one operation without SEQUENCE.
  func alone<Op: NfsOperation>(_ operation: Op.Type, _ arguments: Op.Arguments) throws -> Op.Resok {
    try RawSession.alone(operation, arguments, minorversion: 2) {
      try connection.results(of: call($0))
    }
  }

  /// Encodes SEQUENCE with the slot's next sequence ID, followed by the operations that `build`
  /// appends.
  func request(slot: Int = 0, _ build: (inout CompoundBuilder) -> Void) -> ByteBuffer {
    // `build` may read this client's properties, so it must not run during a mutation of `raw`.
    var session = raw
    defer { raw = session }
    return session.request(slot: slot, build)
  }

  /// Runs a COMPOUND in the session.
  /// - Returns: the results after SEQUENCE's.
  func compound(
    slot: Int = 0, _ build: (inout CompoundBuilder) -> Void
  ) throws -> CompoundResults {
    let results = try connection.results(of: call(request(slot: slot, build)))
    try ReplyShape.check(results)
    var read = try CompoundResults(results)
    _ = try read.next(SEQUENCE.self)
    return read
  }

  /// Returns the filehandle of a name in the root directory.
  func lookup(_ name: String) throws -> NfsFh4 {
    var results = try compound {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(LOOKUP.self, LOOKUP4args(objname: Array(name.utf8)))
      $0.append(GETFH.self, Void4())
    }
    _ = try results.next(PUTROOTFH.self)
    _ = try results.next(LOOKUP.self)
    return try results.next(GETFH.self).object.detached()
  }

  static func open(_ name: String, clientid: Clientid4) -> OPEN4args {
    OPEN4args(
      seqid: 0,
      shareAccess: OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_NO_DELEG,
      shareDeny: OPEN4.SHARE_DENY_NONE,
      owner: StateOwner4(clientid: clientid, owner: Array("owner".utf8)), openhow: .nocreate,
      claim: .null(Array(name.utf8)))
  }

  /// Opens a file in the root directory, by default for reading.
  func open(
    _ name: String, access: UInt32 = OPEN4.SHARE_ACCESS_READ
  ) throws -> (handle: NfsFh4, stateid: Stateid4) {
    var arguments = Self.open(name, clientid: clientid)
    arguments.shareAccess = access | OPEN4.SHARE_ACCESS_WANT_NO_DELEG
    var results = try compound {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(OPEN.self, arguments)
      $0.append(GETFH.self, Void4())
    }
    _ = try results.next(PUTROOTFH.self)
    let stateid = try results.next(OPEN.self).stateid
    return (try results.next(GETFH.self).object.detached(), stateid)
  }

  /// Opens a file in the root directory for writing, waits for any recalls, and writes at offset 0.
  func overwrite(_ name: String, with bytes: [UInt8]) throws {
    var arguments = Self.open(name, clientid: clientid)
    arguments.shareAccess = OPEN4.SHARE_ACCESS_WRITE | OPEN4.SHARE_ACCESS_WANT_NO_DELEG
    let end = ContinuousClock.now + .seconds(60)
    while ContinuousClock.now < end {
      var results = try compound {
        $0.append(PUTROOTFH.self, Void4())
        $0.append(OPEN.self, arguments)
        $0.append(
          WRITE.self,
          WRITE4args(
            stateid: .current, offset: 0, stable: .FILE_SYNC4, data: ByteBuffer(bytes: bytes)))
        $0.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: .current))
      }
      _ = try results.next(PUTROOTFH.self)
      do {
        _ = try results.next(OPEN.self)
        _ = try results.next(WRITE.self)
        _ = try results.next(CLOSE.self)
        return
      } catch CompoundError.status(.NFS4ERR_DELAY, _) {
        usleep(50_000)
      }
    }
    throw ProcessTestError("\(name) cannot be written for a minute: NFS4ERR_DELAY")
  }

  /// Returns the data server filehandle from a layout, or nil if the MDS grants no layout now.
  func layout(_ handle: NfsFh4, _ stateid: Stateid4) throws -> NfsFh4? {
    var results = try compound {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(
        LAYOUTGET.self,
        LAYOUTGET4args(
          signalLayoutAvail: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_READ,
          offset: 0,
          length: .max, minlength: 0, stateid: stateid, maxcount: 4096))
    }
    _ = try results.next(PUTFH.self)
    do {
      let layout = try results.next(LAYOUTGET.self).layout.first
      return try layout.map { try NfsvFileLayout4(xdr: $0.content.body) }?.fhList.first?.detached()
    } catch CompoundError.status(let status, operation: .OP_LAYOUTGET) {
      layoutRefusal = status
      return nil
    }
  }

  /// Reads a range of a file.
  func read(
    _ handle: NfsFh4, _ stateid: Stateid4 = .anonymous, offset: UInt64 = 0, count: UInt32 = 64
  ) throws -> [UInt8] {
    var results = try compound {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(READ.self, READ4args(stateid: stateid, offset: offset, count: count))
    }
    _ = try results.next(PUTFH.self)
    return try results.next(READ.self).data.flatMap { Array($0.readableBytesView) }
  }

  /// Writes to stable storage at offset 0.
  func write(_ handle: NfsFh4, _ stateid: Stateid4, _ bytes: [UInt8]) throws {
    var results = try compound {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(
        WRITE.self,
        WRITE4args(
          stateid: stateid, offset: 0, stable: .FILE_SYNC4, data: ByteBuffer(bytes: bytes)))
    }
    _ = try results.next(PUTFH.self)
    _ = try results.next(WRITE.self)
  }

  func close(_ handle: NfsFh4, _ stateid: Stateid4) throws {
    var results = try compound {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: stateid))
    }
    _ = try results.next(PUTFH.self)
    _ = try results.next(CLOSE.self)
  }

  // MARK: The peer protocol

  func blockCall(_ procedure: BlockProtocol.Procedure, _ arguments: ByteBuffer) -> RPCCall {
    connection.blockCall(procedure, arguments)
  }

  static func registration(at address: String) -> REGISTER_DS4args {
    let words = address.split(separator: ".").joined(separator: ".")
    return REGISTER_DS4args(
      verifier: 9, flags: .READ_ONLY,
      addrs: [DsregAddr4(addr: Netaddr4(netid: Netaddr4.tcp, addr: Array("\(words).8.1".utf8)))],
      serverOwner: ServerOwner4(minorId: 0, majorId: Array("liar".utf8)),
      serverScope: Array("p2pnfs".utf8), minorversions: 0b110, maxread: 1 << 20, weight: 0,
      name: Array("liar".utf8), zone: [1], rack: [2], node: [3],
      member: 77, gossip: Netaddr4(netid: Array("udp".utf8), addr: Array("\(words).8.1".utf8)))
  }

  @discardableResult
  func register(_ arguments: REGISTER_DS4args) throws -> REGISTER_DS4resok {
    var results = try compound { $0.append(REGISTER_DS.self, arguments) }
    return try results.next(REGISTER_DS.self)
  }

  static func proxyOpen(_ handle: NfsFh4, client: ClientOwner4) -> PROXY_OPEN4args {
    PROXY_OPEN4args(
      fh: handle, stateid: .anonymous, access: OPEN4.SHARE_ACCESS_READ, client: client,
      cred: credential.xdr,
      from: Netaddr4(netid: Netaddr4.tcp, addr: Array("10.77.0.3.3.1".utf8)))
  }

  static func take(_ handle: NfsFh4, change: Changeid4) -> FETCH1args {
    FETCH1args(
      file: BlockFile1(fh: handle, change: change, size: 1 << 20, blockBytes: 262_144), index: 1,
      isDemand: true, rank: 0, excluded: [5])
  }

  /// Fetches the second block of a file.
  func take(_ handle: NfsFh4, change: Changeid4) throws -> RPCReply {
    try connection.call(.FETCH, Self.take(handle, change: change).xdr)
  }

  /// Decodes the reply to FETCH.
  func taken(_ reply: RPCReply) throws -> FETCH1res {
    guard reply.status == .success else { throw ProcessTestError("FETCH: \(reply.status)") }
    return try FETCH1res(xdr: reply.results)
  }

  /// A file's current change attribute.
  func changeAttribute(of handle: NfsFh4) throws -> Changeid4 {
    var results = try compound {
      $0.append(PUTFH.self, PUTFH4args(object: handle))
      $0.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4(1 << 3)))
    }
    _ = try results.next(PUTFH.self)
    var decoder = XDRDecoder(try results.next(GETATTR.self).objAttributes.attrVals)
    return try decoder.uint64()
  }

  /// Waits until peers may cache the file, and returns its change attribute.
  func change(of handle: NfsFh4) throws -> Changeid4 {
    for _ in 0..<200 {
      let change = try changeAttribute(of: handle)
      if case .block = try taken(try take(handle, change: change)) { return change }
      usleep(20_000)
    }
    throw ProcessTestError("no settled version")
  }
}

extension RawConnection {
  /// - Parameters:
  ///   - receiveBytes: the receive buffer's size, if it matters.
  ///   - seconds: how long to wait for anything at most.
  ///   - fromReservedPort: whether to use a source port below 1024, as a kernel does.
  convenience init(
    to address: String, port: UInt16 = 2049, receiveBytes: Int32? = nil, seconds: Int = 20,
    fromReservedPort: Bool = true
  ) throws {
    let descriptor = try Node.connectHere(
      to: address, port: port, fromReservedPort: fromReservedPort, seconds: seconds,
      receiveBytes: receiveBytes)
    self.init(descriptor: descriptor, address: address)
  }
}
