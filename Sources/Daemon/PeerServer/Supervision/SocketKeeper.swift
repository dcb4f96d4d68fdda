import Glibc
import NIOCore
import Synchronization

/// Has the `Supervisor` keep a listening socket open while this process is restarted.
///
/// The kernel then queues a client's new connection. If it were refused, Linux would wait for three
/// seconds or more before it tried again.
final class SocketKeeper: Sendable {
  /// The environment variable that holds two file descriptors: the channel to the supervisor, and
  /// the listening socket of the previous process (-1 if there is none).
  static let variable = "P2PNFSD_SOCKETS"

  private struct State {
    /// The socket of the previous process, until it is taken.
    var inherited: Int32?
    var isKept: Bool
  }

  /// The Unix socket to the supervisor; nil if the process is not supervised.
  private let channel: Int32?
  private let state: Mutex<State>

  init() {
    let text = getenv(Self.variable).map { String(cString: $0) } ?? ""
    let descriptors = text.split(separator: " ").compactMap { Int32($0) }
      .filter { $0 > STDERR_FILENO && fcntl($0, F_SETFD, FD_CLOEXEC) == 0 }
    channel = descriptors.first
    state = Mutex(State(inherited: descriptors.dropFirst().first, isKept: descriptors.count > 1))
  }

  /// Whether the supervisor has a socket.
  var isKept: Bool { state.withLock { $0.isKept } }

  /// Gives a socket to the supervisor, or makes it close the one that it has.
  func keep(_ socket: Int32?) {
    state.withLock { state in
      guard let channel, state.isKept != (socket != nil) else { return }
      if DescriptorMessage.send([1], descriptor: socket, on: channel) { state.isKept.toggle() }
    }
  }

  /// Returns a socket that is bound to an address: that of the previous process, or a new one. The
  /// caller must close it.
  /// - Throws: `IOError` if the address cannot be bound.
  func socket(boundTo address: SocketAddress) async throws -> Int32 {
    if let inherited = state.withLock({ $0.inherited.take() }) {
      if Self.isBound(inherited, to: address) { return inherited }
      close(inherited)
      keep(nil)
      // Wait for the supervisor to close the old socket, whose address may conflict with the new
      // one.
      try await Task.sleep(for: .milliseconds(500))
    }
    return try address.withSockAddr { address, size in
      let family = Int32(address.pointee.sa_family)
      let socket = Glibc.socket(family, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
      guard socket >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
      var (on, off) = (Int32(1), Int32(0))
      setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &on, 4)
      if family == AF_INET6 { setsockopt(socket, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &off, 4) }
      guard bind(socket, address, socklen_t(size)) == 0 else {
        let error = IOError(errnoCode: errno, reason: "bind")
        close(socket)
        throw error
      }
      return socket
    }
  }

  private static func isBound(_ socket: Int32, to address: SocketAddress) -> Bool {
    var (storage, length) = (sockaddr_storage(), socklen_t(MemoryLayout<sockaddr_storage>.size))
    return withUnsafeMutablePointer(to: &storage) { storage in
      storage.withMemoryRebound(to: sockaddr.self, capacity: 1) { local in
        getsockname(socket, local, &length) == 0
          && address.withSockAddr { $1 == Int(length) && memcmp($0, local, $1) == 0 }
      }
    }
  }
}
