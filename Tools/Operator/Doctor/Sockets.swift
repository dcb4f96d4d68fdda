import Glibc
import Settings

/// Checks local ports and connections to remote ones.
enum Sockets {
  enum Kind {
    case stream, datagram

    var type: Int32 {
      switch self {
      case .stream: Int32(SOCK_STREAM.rawValue)
      case .datagram: Int32(SOCK_DGRAM.rawValue)
      }
    }
  }

  /// Checks whether a port can be bound. A port in use may belong to the daemon itself.
  static func port(
    _ endpoint: Endpoint, _ kind: Kind, _ name: String, daemonIsRunning: Bool
  ) -> Finding {
    guard endpoint.port > 0 else { return Finding(.good, "\(name): any free port") }
    let outcome = withAddress(endpoint, kind) { descriptor, address, length -> Int32 in
      var yes: Int32 = 1
      setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size))
      return bind(descriptor, address, length) == 0 ? 0 : errno
    }
    switch outcome {
    case 0: return Finding(.good, "\(name): \(endpoint) is free")
    case EADDRINUSE where daemonIsRunning:
      return Finding(.good, "\(name): \(endpoint) is in use, and the daemon is running")
    case EADDRINUSE where endpoint.port == 2049 && KernelServer() != nil:
      return Finding(
        .bad, "\(name): \(endpoint) is in use, and the kernel's NFS server is running",
        remedy: "systemctl disable --now nfs-server, or choose another port")
    case EADDRINUSE:
      return Finding(
        .advice, "\(name): \(endpoint) is in use, possibly by p2pnfsd itself",
        remedy: "ss -lnp sport = :\(endpoint.port)")
    case unknownHost:
      return Finding(
        .bad, "\(name): \(endpoint): cannot resolve the host name",
        remedy: "choose an address of this machine")
    case let code:
      return Finding(
        .bad, "\(name): \(endpoint): \(String(cString: strerror(code)))",
        remedy: "choose an address of this machine and a port of 1024 or higher")
    }
  }

  /// Whether `host` is an address of this machine.
  static func isLocal(_ host: String) -> Bool {
    let outcome = withAddress(Endpoint(host: host, port: 0), .datagram) { bind($0, $1, $2) }
    return outcome == 0
  }

  /// Checks that a TCP connection to `endpoint` succeeds within two seconds.
  static func reach(_ endpoint: Endpoint, _ name: String) -> Finding {
    let outcome = withAddress(endpoint, .stream) { descriptor, address, length -> Int32 in
      _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
      if connect(descriptor, address, length) == 0 { return 0 }
      guard errno == EINPROGRESS else { return errno }
      var waiting = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
      guard poll(&waiting, 1, 2000) == 1 else { return ETIMEDOUT }
      var code: Int32 = 0
      var length = socklen_t(MemoryLayout<Int32>.size)
      getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &length)
      return code
    }
    if outcome == 0 { return Finding(.good, "\(name): \(endpoint) accepts connections") }
    guard outcome != unknownHost else {
      return Finding(
        .bad, "\(name): \(endpoint): cannot resolve the host name",
        remedy: "correct the name or add it to DNS; test with: getent hosts \(endpoint.host)")
    }
    return Finding(
      .bad, "\(name): \(endpoint): \(String(cString: strerror(outcome)))",
      remedy: "check that it is running, that the address is right, and that firewalls allow TCP")
  }

  /// The pseudo errno for a host name that does not resolve.
  private static let unknownHost: Int32 = -1

  /// Resolves `endpoint`, creates a socket and calls `body`.
  /// - Returns: the result of `body`, or the errno of an earlier step that failed.
  private static func withAddress(
    _ endpoint: Endpoint, _ kind: Kind,
    _ body: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32
  ) -> Int32 {
    var hints = addrinfo()
    hints.ai_socktype = kind.type
    hints.ai_family = AF_UNSPEC
    var found: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(endpoint.host, "\(endpoint.port)", &hints, &found) == 0, let first = found,
      let address = first.pointee.ai_addr
    else { return unknownHost }
    defer { freeaddrinfo(first) }
    let descriptor = socket(first.pointee.ai_family, kind.type, 0)
    guard descriptor >= 0 else { return errno }
    defer { close(descriptor) }
    return body(descriptor, address, first.pointee.ai_addrlen)
  }
}
