import Glibc
import NIOCore
import ONCRPC
import Synchronization

/// Connects from a source port below 1024, which exports require unless they set `secure: false`.
///
/// Ports are bound with SO_REUSEADDR, so each can be used once per destination. If the process
/// may not bind one, or all are in use, the connection is made from an ordinary port instead, and
/// ``explanation`` says why.
public enum ReservedPort {
  /// The range that the Linux client uses by default; lower ports belong to well-known services.
  private static let range = 665..<reservedPortLimit
  private static let lastFallback = Mutex<String?>(nil)

  /// Why this process had to connect from an ordinary port, and what to do; nil if it never had to.
  public static var explanation: String? { lastFallback.withLock { $0 } }

  /// The source ports for one connection, in the order in which to try them.
  struct Search {
    private var remaining = ReservedPort.range.shuffled()

    /// The port to try; 0 lets the kernel choose an ordinary one.
    var port: Int { remaining.last ?? 0 }

    /// Moves on after an attempt has failed.
    /// - Returns: false if the error does not depend on the source port.
    mutating func advance(after error: Int32) -> Bool {
      guard !remaining.isEmpty else { return false }
      switch error {
      case EADDRINUSE, EADDRNOTAVAIL:
        remaining.removeLast()
        if remaining.isEmpty { fallBack("all such ports are in use; open fewer connections") }
      case EACCES, EPERM:
        fallBack("that needs root or CAP_NET_BIND_SERVICE; run it with sudo")
      default:
        return false
      }
      return true
    }

    private mutating func fallBack(_ reason: String) {
      remaining = []
      ReservedPort.lastFallback.withLock {
        $0 =
          "this program could not connect from a port below 1024 (\(reason), or set "
          + "'secure: false' on the export)"
      }
    }
  }

  /// The wildcard address of the destination's family, with a source port.
  static func source(_ port: Int, for destination: SocketAddress) throws -> SocketAddress {
    try SocketAddress(ipAddress: destination.protocol == .inet6 ? "::" : "0.0.0.0", port: port)
  }

  /// Opens a blocking TCP connection.
  /// - Parameters:
  ///   - isWanted: false connects from an ordinary port.
  ///   - prepare: sets options on each socket before it connects.
  /// - Returns: the descriptor, which the caller closes.
  /// - Throws: `IOError`.
  public static func connect(
    to destination: SocketAddress, isWanted: Bool = true, prepare: (Int32) -> Void = { _ in }
  ) throws -> Int32 {
    var search = Search()
    while true {
      let port = isWanted ? search.port : 0
      let local = try source(port, for: destination)
      let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
      let descriptor = socket(destination.protocol.rawValue, type, 0)
      guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
      var one: Int32 = 1
      setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &one, socklen_t(MemoryLayout<Int32>.size))
      prepare(descriptor)
      if port == 0 || local.withSockAddr({ bind(descriptor, $0, socklen_t($1)) }) == 0,
        destination.withSockAddr({ Glibc.connect(descriptor, $0, socklen_t($1)) }) == 0
      {
        return descriptor
      }
      let error = errno
      close(descriptor)
      guard isWanted, search.advance(after: error) else {
        throw IOError(errnoCode: error, reason: "connect")
      }
    }
  }

  /// Opens a blocking TCP connection to a numeric address: see ``connect(to:isWanted:prepare:)``.
  /// - Throws: `SocketAddressError` if the address is not numeric, or `IOError`.
  public static func connect(
    toAddress address: String, port: Int, isWanted: Bool = true,
    prepare: (Int32) -> Void = { _ in }
  ) throws -> Int32 {
    try connect(
      to: try SocketAddress(ipAddress: address, port: port), isWanted: isWanted, prepare: prepare)
  }
}
