import ClusterWire
import Glibc
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC

/// A TCP connection on which a test can send arbitrary bytes, valid or not. Use it from a single
/// thread, inside the network namespace from which it connects.
public final class RawConnection: BlockingConnection {
  /// The connection failed, or the server sent something other than the expected reply.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
    /// Whether the server sent nothing within the connection's timeout.
    public let isTimeout: Bool

    init(_ description: String, isTimeout: Bool = false) {
      self.description = description
      self.isTimeout = isTimeout
    }
  }

  public let descriptor: Int32
  private let address: String
  private var received = ByteBuffer()
  public var lastXid: UInt32 = 0
  /// Called after a call is sent, before waiting for its reply.
  public var onSent: (() -> Void)?
  public var kerberos: GSSClient?
  /// The error from the last LAYOUTGET of a ``RawClient`` that returned no layout.
  var layoutRefusal: Nfsstat4?

  /// Takes ownership of a connected, blocking socket.
  /// - Parameter address: the server's address, for error messages.
  public init(descriptor: Int32, address: String) {
    self.descriptor = descriptor
    self.address = address
  }

  /// Connects from the calling thread's network namespace, with a timeout of 20 seconds.
  /// - Parameters:
  ///   - receiveBytes: the size of the receive buffer, or nil for the system's default.
  ///   - fromReservedPort: whether to use a source port below 1024, as a kernel does.
  /// - Throws: ``Failure`` if that fails, or if the thread is outside a test's network namespace
  ///   and the address is not a loopback address.
  public convenience init(
    to address: String, port: UInt16 = 2049, receiveBytes: Int32? = nil,
    fromReservedPort: Bool = true
  ) throws {
    var (thread, process) = (stat(), stat())
    stat("/proc/thread-self/ns/net", &thread)
    stat("/proc/self/ns/net", &process)
    guard address.hasPrefix("127.") || thread.st_ino != process.st_ino else {
      throw Failure("\(address) may be reached only from inside a test's network namespace")
    }
    let descriptor: Int32
    do {
      descriptor = try ReservedPort.connect(
        toAddress: address, port: Int(port), isWanted: fromReservedPort
      ) { descriptor in
        RawConnection.setTimeout(.seconds(20), of: descriptor)
        if var receiveBytes { setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &receiveBytes, 4) }
      }
    } catch {
      throw Failure("cannot connect to \(address):\(port): \(error)")
    }
    self.init(descriptor: descriptor, address: address)
  }

  deinit { close(descriptor) }

  /// Sets how long each later send and receive may block.
  public func setTimeout(_ limit: Duration) { Self.setTimeout(limit, of: descriptor) }

  /// Sends as many bytes as fit in the socket buffer, without blocking.
  /// - Returns: the number of bytes sent.
  public func sendWithoutWaiting(_ bytes: ByteBuffer) -> Int {
    bytes.withUnsafeReadableBytes {
      Glibc.send(
        descriptor, $0.baseAddress, $0.count,
        Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT))
    }
  }

  /// Returns the next record, or nil if the server has closed the connection.
  /// - Throws: on a timeout, or if the data is not a single-fragment record.
  public func receiveRecord() throws -> ByteBuffer? {
    while true {
      if let mark = received.getInteger(at: received.readerIndex, as: UInt32.self) {
        let length = Int(mark & 0x7fff_ffff)
        guard mark & 0x8000_0000 != 0, length <= 4 << 20, length & 3 == 0 else {
          throw Failure("invalid record mark \(mark)")
        }
        if received.readableBytes >= 4 + length {
          received.moveReaderIndex(forwardBy: 4)
          let record = received.readSlice(length: length)
          received.discardReadBytes()
          return record
        }
      }
      guard try receiveMore() else { return nil }
    }
  }

  private func receiveMore() throws -> Bool {
    var result = 0
    received.writeWithUnsafeMutableBytes(minimumWritableBytes: 1 << 16) { room in
      result = recv(descriptor, room.baseAddress, room.count, 0)
      return max(0, result)
    }
    if result > 0 { return true }
    if result == 0 || errno == ECONNRESET || errno == EPIPE { return false }
    let code = errno
    if code == EINTR { return true }
    throw Failure(
      "no reply from \(address): \(String(cString: strerror(code)))", isTimeout: code == EAGAIN)
  }

  /// Discards incoming records until the server closes the connection, then returns true.
  public func isClosedByOtherSide() throws -> Bool {
    while let _ = try receiveRecord() {}
    return true
  }

  /// Shuts down the connection in both directions.
  public func `break`() { shutdown(descriptor, Int32(SHUT_RDWR)) }

  /// Shuts down the sending direction of the connection.
  public func finishSending() { shutdown(descriptor, Int32(SHUT_WR)) }

  /// Sends a call and returns its reply. Callbacks that arrive in the meantime are ignored.
  public func call(_ call: RPCCall) throws -> RPCReply {
    guard sendRecord(call.record) else { throw Failure("the connection is closed") }
    onSent?()
    while let record = try receiveRecord() {
      guard case .reply(let reply) = try RPCMessage(record: record) else { continue }
      guard reply.xid == call.xid else { throw Failure("wrong XID \(reply.xid)") }
      return reply
    }
    throw Failure("the server closed the connection without a reply")
  }

  public func exchange(_ call: RPCCall) throws -> ByteBuffer {
    let reply = try self.call(call)
    guard reply.status == .success else { throw Failure("\(reply.status)") }
    return reply.results
  }

  /// Sends a COMPOUND once, whatever its status.
  public func compound(_ arguments: @autoclosure () -> ByteBuffer, as credential: OpaqueAuth) throws
    -> ByteBuffer
  {
    try results(of: compoundCall(arguments(), as: credential))
  }

  /// Checks that the whole reply is well-formed.
  public static func check(_ reply: ByteBuffer) throws { try ReplyShape.check(reply) }

  public static func failure(_ error: CompoundError) -> any Error { error }

  /// Returns a call of the block program, with a new transaction ID.
  public func blockCall(_ procedure: BlockProtocol.Procedure, _ arguments: ByteBuffer) -> RPCCall {
    RPCCall(
      xid: nextXid(), prog: BlockProtocol.program,
      vers: procedure.isBase ? BlockProtocol.baseVersion : BlockProtocol.versions.upperBound,
      proc: procedure.rawValue, arguments: arguments)
  }

  /// Calls a procedure of the block program.
  /// - Throws: ``Failure`` if no reply arrives.
  public func call(
    _ procedure: BlockProtocol.Procedure, _ arguments: ByteBuffer = ByteBuffer()
  ) throws -> RPCReply {
    try call(blockCall(procedure, arguments))
  }
}
