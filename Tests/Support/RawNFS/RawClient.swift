import Glibc
import NFSClient
import NFSv4
import NIOCore
import ONCRPC

/// The client of the tests and the fuzzer. It repeats no call, so a test sees exactly what the
/// server sent.
///
/// Unless stated otherwise, a method throws `CompoundError` if an operation fails, and
/// ``RawConnection/Failure`` if the connection fails or the reply is malformed.
public typealias RawClient = PlainClient<RawConnection>

extension RawClient {
  /// The credential of the user root.
  public static let root = AuthsysParms(machinename: Array("test".utf8), uid: 0, gid: 0).credential

  /// The error from the last LAYOUTGET that returned no layout.
  public var layoutRefusal: Nfsstat4? { connection.layoutRefusal }
  /// The client's identity.
  public var owner: ClientOwner4 { session.parameters.owner }
  /// The client ID that the server assigned.
  public var clientid: Clientid4 { session.clientid }

  /// Creates a session as root, and does not send RECLAIM_COMPLETE.
  /// - Parameter sequence: the sequence number for CREATE_SESSION if the server already knows the
  ///   client.
  public convenience init(
    _ connection: RawConnection, parameters: SessionParameters, sequence: UInt32? = nil
  ) throws {
    // Like Linux, a client with krb5i or krb5p asks for SP4_MACH_CRED.
    let protection: StateProtect4A =
      (connection.kerberos?.service ?? .RPC_GSS_SVC_NONE) == .RPC_GSS_SVC_NONE
      ? .none : .machCred(StateProtectOps4(mustEnforce: Bitmap4(), mustAllow: Bitmap4(.max, .max)))
    try self.init(
      connection, parameters: parameters, sequence: sequence, protection: protection, as: Self.root)
  }

  /// Creates a client that uses the session of `other` on a separate connection.
  public convenience init(_ connection: RawConnection, sharing other: RawClient) {
    self.init(connection, session: other.session, as: Self.root)
  }

  /// Creates a session and sends RECLAIM_COMPLETE.
  /// - Parameters:
  ///   - owner: the client's name. The default is a name that no server has seen.
  ///   - verifier: another value tells the server that the client has restarted.
  public convenience init(
    _ connection: RawConnection, owner: String? = nil, verifier: Verifier4 = 1
  ) throws {
    let name = owner ?? "client \(UInt64.random(in: .min ... .max))"
    let identity = ClientOwner4(verifier: verifier, ownerid: Array(name.utf8))
    try self.init(connection, parameters: Self.parameters(identity))
    try completeReclaims()
  }

  /// Connects to port 2049 as a kernel does, creates a session and sends RECLAIM_COMPLETE.
  /// - Parameters:
  ///   - usesTLS: whether to behave like a mount with `xprtsec=tls`.
  ///   - seconds: the timeout of each send and receive.
  public convenience init(
    to address: String, owner: String? = nil, fromReservedPort: Bool = true, usesTLS: Bool = false,
    seconds: Int = 20
  ) throws {
    let connection =
      try usesTLS
      ? RawConnection(
        to: address, tls: RawConnection.anonymousTLS(), startTLS: true,
        fromReservedPort: fromReservedPort)
      : RawConnection(to: address, fromReservedPort: fromReservedPort)
    connection.setTimeout(.seconds(seconds))
    try self.init(connection, owner: owner)
  }

  /// Returns session parameters that allow 64 slots, 64 operations and messages of 2 MiB.
  public static func parameters(_ owner: ClientOwner4) -> SessionParameters {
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

  /// Returns the RPC call for an encoded COMPOUND, without sending it.
  public func call(_ compound: ByteBuffer) -> RPCCall {
    connection.compoundCall(compound, as: credential)
  }

  // MARK: Files

  /// Returns the arguments of an OPEN of an existing file that declines delegations.
  public func opening(_ name: String, access: UInt32 = OPEN4.SHARE_ACCESS_READ) -> OPEN4args {
    OPEN4args(
      .null(Array(name.utf8)), access: access | OPEN4.SHARE_ACCESS_WANT_NO_DELEG,
      owner: StateOwner4(clientid: clientid, owner: Array("owner".utf8)))
  }

  /// Opens the file at a path, by default for reading.
  @discardableResult
  public func open(
    _ path: String, in directory: NfsFh4? = nil, access: UInt32 = OPEN4.SHARE_ACCESS_READ
  ) throws -> File {
    var names = path.split(separator: "/")
    let arguments = opening(String(names.popLast() ?? ""), access: access)
    return try open(arguments, below: names, from: directory).file
  }

  /// Writes to stable storage at offset 0.
  public func write(_ file: File, _ bytes: [UInt8]) throws {
    let arguments = WRITE4args(
      stateid: file.stateid, offset: 0, stable: .FILE_SYNC4, data: ByteBuffer(bytes: bytes))
    try perform(WRITE.self, arguments, on: file.handle)
  }

  /// Closes a file.
  public func close(_ file: File) throws {
    try perform(CLOSE.self, CLOSE4args(seqid: 0, openStateid: file.stateid), on: file.handle)
  }

  /// Opens a file for writing, writes at offset 0 and closes it. The OPEN is repeated for up to a
  /// minute while the server recalls the state of other clients.
  public func overwrite(_ path: String, with bytes: [UInt8]) throws {
    let end = ContinuousClock.now + .seconds(60)
    while true {
      do {
        let file = try open(path, access: OPEN4.SHARE_ACCESS_WRITE)
        try write(file, bytes)
        return try close(file)
      } catch CompoundError.status(.NFS4ERR_DELAY, _) where ContinuousClock.now < end {
        usleep(50_000)
      }
    }
  }

  /// Locks a whole file, and returns the lock's stateid.
  @discardableResult
  public func lock(_ file: File, _ type: NfsLockType4, reclaims: Bool = false) throws -> Stateid4 {
    let owner = StateOwner4(clientid: clientid, owner: [1])
    let arguments = LOCK4args(type, under: file.stateid, owner: owner, reclaims: reclaims)
    return try perform(LOCK.self, arguments, on: file.handle).lockStateid
  }

  /// Returns the attributes of a file that have these `FATTR4` numbers.
  @discardableResult
  public func attributes(_ numbers: Int..., of handle: NfsFh4) throws -> FileAttributes {
    let arguments = GETATTR4args(attrRequest: Bitmap4(attributes: numbers))
    return try FileAttributes(decoding: perform(GETATTR.self, arguments, on: handle).objAttributes)
  }

  /// Returns a file's change attribute.
  public func change(of handle: NfsFh4) throws -> Changeid4 {
    guard let change = try attributes(FATTR4.CHANGE, of: handle).change else {
      throw RawConnection.Failure("the reply has no change attribute")
    }
    return change
  }

  /// Returns a read layout's device and the file as its data servers name it, or nil if the MDS
  /// grants no layout now.
  public func layout(of file: File) throws -> (file: File, device: Deviceid4)? {
    let arguments = LAYOUTGET4args(reading: file.stateid, minlength: 0)
    do {
      guard let layout = try fileLayout(arguments, of: file.handle),
        let handle = layout.fhList.first
      else { return nil }
      return ((handle.detached(), file.stateid), layout.deviceid)
    } catch CompoundError.status(let status, operation: .OP_LAYOUTGET) {
      connection.layoutRefusal = status
      return nil
    }
  }
}

/// Returns the status of the operation that made `body` fail, or NFS4_OK if it succeeded.
/// - Throws: the error of `body`, if that is not the status of an operation.
public func nfsStatus<Value>(of body: () throws -> Value) throws -> Nfsstat4 {
  do {
    _ = try body()
    return .NFS4_OK
  } catch CompoundError.status(let status, _) {
    return status
  }
}
