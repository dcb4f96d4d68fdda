import Glibc
import NFSv4
import NIOCore
import ONCRPC
import RPC
import XDR

/// A blocking TCP connection to an NFSv4 server, for use by one thread at a time.
///
/// A conforming type connects, receives the replies and chooses the errors that it throws.
public protocol BlockingConnection: AnyObject {
  /// The socket.
  var descriptor: Int32 { get }
  /// The transaction ID of the last call that was created.
  var lastXid: UInt32 { get set }
  /// Protects the calls of ``results(of:)``, in place of their own credentials.
  var kerberos: GSSClient? { get set }

  /// Sends a call without adding protection, and returns its results as they arrive.
  /// - Throws: if the connection fails or the server does not accept the call.
  func exchange(_ call: RPCCall) throws -> ByteBuffer

  /// Sends a COMPOUND of a ``PlainClient``, and evaluates `arguments` for each attempt.
  /// - Throws: if the connection fails or the server does not accept the call.
  func compound(_ arguments: @autoclosure () -> ByteBuffer, as credential: OpaqueAuth) throws
    -> ByteBuffer

  /// Inspects the reply to a COMPOUND in a session, before a ``PlainClient`` decodes it.
  /// - Throws: if the reply is malformed.
  static func check(_ reply: ByteBuffer) throws

  /// Returns what a ``PlainClient`` throws when an operation fails.
  static func failure(_ error: CompoundError) -> any Error
}

extension BlockingConnection {
  /// Sets how long each later send and receive on a socket may block.
  public static func setTimeout(_ limit: Duration, of descriptor: Int32) {
    let (seconds, microseconds) = Int(limit / .microseconds(1)).quotientAndRemainder(
      dividingBy: 1_000_000)
    var time = timeval(tv_sec: seconds, tv_usec: microseconds)
    for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
      setsockopt(descriptor, SOL_SOCKET, option, &time, socklen_t(MemoryLayout<timeval>.size))
    }
  }

  /// Returns the record with its record mark in front.
  public static func marked(_ record: ByteBuffer) -> ByteBuffer {
    var bytes = ByteBuffer(integer: recordMark(recordBytes: record.readableBytes))
    bytes.writeImmutableBuffer(record)
    return bytes
  }

  /// Sends all of the bytes.
  /// - Returns: false, with `errno` set, if the connection no longer accepts data.
  @discardableResult
  public func send(_ bytes: ByteBuffer) -> Bool {
    var rest = bytes
    while rest.readableBytes > 0 {
      let sent = rest.withUnsafeReadableBytes {
        Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
      }
      if sent < 0, errno == EINTR { continue }
      guard sent > 0 else { return false }
      rest.moveReaderIndex(forwardBy: sent)
    }
    return true
  }

  /// Sends a record as a single fragment.
  @discardableResult
  public func sendRecord(_ record: ByteBuffer) -> Bool { send(Self.marked(record)) }

  /// Returns a transaction ID that this connection has not used yet.
  public func nextXid() -> UInt32 {
    lastXid &+= 1
    return lastXid
  }

  /// Returns the call for a COMPOUND, with a new transaction ID.
  public func compoundCall(_ compound: ByteBuffer, as credential: OpaqueAuth) -> RPCCall {
    RPCCall(
      xid: nextXid(), prog: NFS4.program, vers: NFS4.version, proc: NFS4.PROC_COMPOUND,
      cred: credential, arguments: compound)
  }

  /// Returns a call of the NULL procedure, with a new transaction ID.
  public func nullCall(_ arguments: ByteBuffer = ByteBuffer(), as credential: OpaqueAuth = .none)
    -> RPCCall
  {
    var call = compoundCall(arguments, as: credential)
    call.proc = NFS4.PROC_NULL
    return call
  }

  /// Sends a call and returns its results.
  /// - Throws: the error of ``exchange(_:)``, or that of ``kerberos``.
  public func results(of call: RPCCall) throws -> ByteBuffer {
    var call = call
    let unwrap = try kerberos?.protect(&call) ?? { $0 }
    return try unwrap(exchange(call))
  }

  /// Creates a context and sets ``kerberos``. The parameters are those of `GSSClient`.
  /// - Throws: the error of ``exchange(_:)``, or that of `GSSClient`.
  @discardableResult
  public func authenticate(to server: String, cache: String, _ service: RpcGssSvc) throws
    -> GSSClient
  {
    kerberos = nil
    let client = try GSSClient(server: server, cache: cache, service: service) {
      try results(of: nullCall($1, as: $0))
    }
    kerberos = client
    return client
  }
}

extension RPCCall {
  /// The encoded call, without a record mark.
  public var record: ByteBuffer {
    var encoder = XDREncoder()
    encode(to: &encoder)
    return encoder.finishContiguous()
  }
}
