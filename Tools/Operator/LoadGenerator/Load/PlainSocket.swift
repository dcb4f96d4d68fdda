import Glibc
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC

/// A blocking TCP connection. It carries one call at a time until a load takes it over.
///
/// Loads avoid an event loop, because on a shared machine any CPU time that the client uses is
/// taken from the server under test.
public final class PlainSocket: BlockingConnection {
  /// A failed system call.
  struct Failure: Error, CustomStringConvertible {
    let description: String

    init(_ what: String) {
      // A socket timeout shows up as one of these two errors.
      let reason = errno == EAGAIN || errno == EINPROGRESS ? ETIMEDOUT : errno
      description = "\(what): \(String(cString: strerror(reason)))"
    }
  }

  public let descriptor: Int32
  public var lastXid: UInt32 = 1
  public var kerberos: GSSClient?

  /// Connects to the first of the server's addresses that accepts.
  /// - Throws: `ClientError.disconnected` if none does.
  init(to server: ServerAddress) throws(ClientError) {
    var wanted = addrinfo()
    wanted.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var found: UnsafeMutablePointer<addrinfo>?
    let status = getaddrinfo(server.host, "\(server.port)", &wanted, &found)
    guard status == 0, let first = found else {
      throw .disconnected("\(server.host): \(String(cString: gai_strerror(status)))")
    }
    defer { freeaddrinfo(first) }
    var failure = Failure("connect to \(server)")
    for address in sequence(first: first, next: { $0.pointee.ai_next }) {
      if let descriptor = Self.connected(to: address.pointee) {
        self.descriptor = descriptor
        return
      }
      failure = Failure("connect to \(server)")
    }
    throw .disconnected(failure.description)
  }

  /// Returns a connected socket with 20-second timeouts, or nil with `errno` set.
  private static func connected(to address: addrinfo) -> Int32? {
    let destination: SocketAddress =
      if address.ai_family == AF_INET6 {
        address.ai_addr.withMemoryRebound(to: sockaddr_in6.self, capacity: 1) { .init($0.pointee) }
      } else {
        address.ai_addr.withMemoryRebound(to: sockaddr_in.self, capacity: 1) { .init($0.pointee) }
      }
    do {
      return try ReservedPort.connect(to: destination) { descriptor in
        setTimeout(.seconds(20), of: descriptor)
        var one: Int32 = 1
        setsockopt(
          descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
      }
    } catch {
      errno = (error as? IOError)?.errnoCode ?? EINVAL
      return nil
    }
  }

  deinit { close(descriptor) }

  /// Sends one COMPOUND. After NFS4ERR_DELAY or NFS4ERR_GRACE, it is encoded and sent again.
  /// - Throws: `ClientError` after 600 attempts or if the reply is malformed, or a socket error.
  public func compound(_ arguments: @autoclosure () -> ByteBuffer, as credential: OpaqueAuth) throws
    -> ByteBuffer
  {
    for _ in 0..<600 {
      let reply = try results(of: compoundCall(arguments(), as: credential))
      let status = try CompoundResults(reply).status
      guard status == .NFS4ERR_DELAY || status == .NFS4ERR_GRACE else { return reply }
      usleep(100_000)
    }
    throw ClientError.status(.NFS4ERR_DELAY, operation: "COMPOUND")
  }

  /// Accepts any reply, because decoding checks the results that a load uses.
  public static func check(_ reply: ByteBuffer) {}

  public static func failure(_ error: CompoundError) -> any Error { ClientError(error) }

  /// Sends a call and returns its results.
  /// - Throws: `ClientError` if the server does not accept the call, or a socket error.
  public func exchange(_ call: RPCCall) throws -> ByteBuffer {
    guard sendRecord(call.record) else { throw Failure("send") }
    // Reads no further than the end of the record, because a load takes over the socket.
    var assembler = RecordAssembler(recordLimitBytes: 2 << 20)
    var record: ByteBuffer?
    while record == nil {
      let missing = assembler.missingBytes
      assembler.append(ByteBuffer(bytes: try receive(missing == 0 ? 4 : missing)))
      do { record = try assembler.next() } catch { throw ClientError.malformed("\(error)") }
    }
    guard let record, case .reply(let reply) = try RPCMessage(record: record), reply.xid == call.xid
    else { throw ClientError.malformed("the reply does not match the call") }
    guard reply.status == .success else { throw ClientError.malformed("\(reply.status)") }
    return reply.results
  }

  /// Receives exactly `byteCount` bytes.
  private func receive(_ byteCount: Int) throws(Failure) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: byteCount)
    var received = 0
    while received < byteCount {
      let count = bytes.withUnsafeMutableBytes { raw in
        recv(descriptor, raw.baseAddress.map { $0 + received }, raw.count - received, 0)
      }
      if count < 0, errno == EINTR { continue }
      guard count != 0 else {
        errno = ECONNRESET
        throw Failure("receive")
      }
      guard count > 0 else { throw Failure("receive") }
      received += count
    }
    return bytes
  }
}
