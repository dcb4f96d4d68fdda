import NFSv4
import NIOCore
import ONCRPC
import XDR

/// A synchronous NFSv4.1 client with one session on one connection, for one thread at a time.
///
/// It never recovers from an error and does not reply to callbacks. The connection decides what is
/// sent again, how closely replies are checked, and what the failure of an operation throws.
public final class PlainClient<Connection: BlockingConnection>: BlockingClient {
  /// An open file.
  public typealias File = (handle: NfsFh4, stateid: Stateid4)

  /// The connection on which the client sends its calls.
  public let connection: Connection
  /// The session. A test may change its sequence IDs.
  public var session: RawSession
  /// The credential of later calls.
  public var credential: OpaqueAuth

  /// Creates a client that uses an existing session.
  public init(_ connection: Connection, session: RawSession, as credential: OpaqueAuth) {
    self.connection = connection
    self.session = session
    self.credential = credential
  }

  /// Creates a session, and does not send RECLAIM_COMPLETE.
  /// - Parameter sequence: the sequence number for CREATE_SESSION if the server already knows the
  ///   client.
  /// - Throws: if an operation or the connection fails.
  public convenience init(
    _ connection: Connection, parameters: SessionParameters, sequence: UInt32?,
    protection: StateProtect4A, as credential: OpaqueAuth
  ) throws {
    let session = try Self.convertingErrors {
      try RawSession(parameters, sequence: sequence, protection: protection) {
        try connection.compound($0, as: credential)
      }
    }
    self.init(connection, session: session, as: credential)
  }

  private static func convertingErrors<Value>(_ body: () throws -> Value) throws -> Value {
    do { return try body() } catch let error as CompoundError { throw Connection.failure(error) }
  }

  // MARK: Any operation

  /// Sends one operation without SEQUENCE.
  /// - Throws: if the operation or the connection fails.
  @discardableResult
  public func alone<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments
  ) throws -> Op.Resok {
    try Self.convertingErrors {
      try RawSession.alone(operation, arguments, minorversion: session.parameters.minorversion) {
        try connection.compound($0, as: credential)
      }
    }
  }

  /// Encodes SEQUENCE with the slot's next sequence ID, followed by the operations that `build`
  /// appends.
  public func request(slot: Int = 0, _ build: (inout CompoundBuilder) -> Void) -> ByteBuffer {
    // `build` may read this client's properties, so it must not run during a mutation of `session`.
    var advanced = session
    defer { session = advanced }
    return advanced.request(slot: slot, build)
  }

  /// Runs a COMPOUND in the session.
  /// - Returns: the results after SEQUENCE's.
  /// - Throws: if SEQUENCE or the connection fails, but not if a later operation does.
  @discardableResult
  public func compound(_ build: (inout CompoundBuilder) -> Void) throws -> CompoundResults {
    try Self.convertingErrors {
      let reply = try connection.compound(request(build), as: credential)
      try Connection.check(reply)
      var results = try CompoundResults(reply)
      _ = try results.next(SEQUENCE.self)
      return results
    }
  }

  /// Sends one COMPOUND that starts with SEQUENCE.
  /// - Throws: if an operation or the connection fails.
  public func call<Value>(_ build: (inout CompoundBuilder) -> Void, read: Reader<Value>) throws
    -> Value
  {
    var results = try compound(build)
    return try Self.convertingErrors { try read(&results) }
  }

  // MARK: State

  /// Sends RECLAIM_COMPLETE.
  /// - Returns: its status. That is NFS4_OK too if another session of the client has sent it.
  /// - Throws: if SEQUENCE or the connection fails.
  @discardableResult
  public func completeReclaims() throws -> Nfsstat4 {
    let arguments = RECLAIM_COMPLETE4args(oneFs: false)
    let status = try compound { $0.append(RECLAIM_COMPLETE.self, arguments) }.status
    return status == .NFS4ERR_COMPLETE_ALREADY ? .NFS4_OK : status
  }

  /// Looks up `names` from `directory`, or from the root if it is nil, and sends OPEN there.
  /// - Parameter mask: the attributes to get in the same COMPOUND.
  /// - Throws: if an operation or the connection fails.
  public func open(
    _ arguments: OPEN4args, below names: [Substring] = [], from directory: NfsFh4?,
    getting mask: Bitmap4? = nil
  ) throws -> (file: File, attributes: FileAttributes) {
    try walk(names, from: directory) {
      $0.append(OPEN.self, arguments)
      $0.append(GETFH.self, Void4())
      if let mask { $0.append(GETATTR.self, GETATTR4args(attrRequest: mask)) }
    } read: { results throws(CompoundError) in
      let stateid = try results.next(OPEN.self).stateid
      let handle = try results.next(GETFH.self).object.detached()
      return ((handle, stateid), mask == nil ? FileAttributes() : try results.attributes())
    }
  }

  /// Sends LAYOUTGET, and returns the first segment's layout if there is one.
  /// - Throws: if an operation or the connection fails, or if the layout is not a file layout.
  public func fileLayout(_ arguments: LAYOUTGET4args, of handle: NfsFh4) throws -> NfsvFileLayout4?
  {
    try perform(LAYOUTGET.self, arguments, on: handle).layout.first.map { segment in
      guard segment.content.type == .NFSV4_1_FILES else {
        throw ClientError.unusable("the layout is not a file layout")
      }
      return try NfsvFileLayout4(xdr: segment.content.body)
    }
  }
}

extension CompoundResultsOf where Opnum == NfsOpnum4 {
  /// Reads the result of GETATTR.
  /// - Throws: `CompoundError` if the operation failed, or its result or attributes are malformed.
  public mutating func attributes() throws(CompoundError) -> FileAttributes {
    let fattr = try next(GETATTR.self).objAttributes
    do throws(XDRError) {
      return try FileAttributes(decoding: fattr)
    } catch {
      throw .malformed(error)
    }
  }
}
