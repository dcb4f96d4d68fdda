import Glibc
import NFSClient
import NIOCore
import RPC

/// A blocking TCP connection. All unsafe socket calls are here and in the load loop.
///
/// Loads avoid an event loop, because on a shared machine any CPU time that the client uses is
/// taken from the server under test.
final class PlainSocket {
  /// A failed system call.
  struct Failure: Error, CustomStringConvertible {
    let description: String

    init(_ what: String) {
      // A socket timeout shows up as one of these two errors.
      let reason = errno == EAGAIN || errno == EINPROGRESS ? ETIMEDOUT : errno
      description = "\(what): \(String(cString: strerror(reason)))"
    }
  }

  let descriptor: Int32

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
        var limit = timeval(tv_sec: 20, tv_usec: 0)
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
          setsockopt(descriptor, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
        }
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

  func send(_ bytes: [UInt8]) throws(Failure) {
    var sent = 0
    while sent < bytes.count {
      let count = bytes.withUnsafeBytes { raw in
        Glibc.send(
          descriptor, raw.baseAddress.map { $0 + sent }, raw.count - sent,
          Int32(MSG_NOSIGNAL))
      }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw Failure("send") }
      sent += count
    }
  }

  /// Receives exactly `byteCount` bytes.
  func receive(_ byteCount: Int) throws(Failure) -> [UInt8] {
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
