import Glibc
import NFSv4
import NIOCore
import RPC
import Support

/// Creates the sockets on port 2049.
///
/// Linux lets a wildcard address and a specific one share a port only with SO_REUSEPORT, and only
/// among the sockets of one user. It then gives a connection to the specific one. That is how the
/// mount addresses of several clusters coexist with one peer that listens on all addresses.
package enum MountSocket {
  package static let port = 2049
  /// Port 2049 of an address in the mount network on which no peer listens.
  package static let unusedAddress = SocketAddress(
    sockaddr_in(
      sin_family: sa_family_t(AF_INET), sin_port: UInt16(port).bigEndian,
      sin_addr: in_addr(s_addr: UInt32(0x7f50_0000).bigEndian), sin_zero: (0, 0, 0, 0, 0, 0, 0, 0)))

  /// On which addresses another NFS server of this host needs the port, although it may not have
  /// started yet: `all` or `some`. The unit's share-port.sh sets it.
  package static let reservation = getenv("P2PNFSD_RESERVED_PORT").map { String(cString: $0) }

  /// Returns a listening socket, which the caller must close.
  /// - Throws: `IOError` if the address cannot be bound.
  static func listening(at address: SocketAddress) throws -> Int32 {
    let isWildcard = address.hostAddress?.isUnspecified == true
    if let reservation, isWildcard || reservation == "all" {
      throw IOError(errnoCode: EADDRINUSE, reason: "bind")
    }
    guard !address.isMountAddress else { return try listeningAlone(at: address) }
    guard isWildcard else { return try make(at: address) }
    // Two wildcard sockets would each get half of the connections. This socket conflicts with any
    // other wildcard, and keeps a second peer out until the real one listens.
    var probe: Int32 = -1
    do {
      probe = try make(at: unusedAddress)
    } catch let error as IOError where error.errnoCode == EADDRNOTAVAIL {
      return try make(at: address)
    }
    defer { close(probe) }
    set(SO_REUSEPORT, on: probe)
    return try make(at: address, isShared: true)
  }

  /// Returns a socket that listens on any free port of a mount address, for `direct(to:)`.
  package static func spare(on host: String) throws -> Int32 {
    try make(at: SocketAddress(ipAddress: host, port: 0))
  }

  /// Asks Configs/mounts/spare-port.rules to lead port 2049 of a mount address to this port, for
  /// ten minutes. Port 2049 itself ends that, and must precede a change to another spare port.
  /// - Returns: whether the packet filter has taken the request, which it does by dropping it.
  @discardableResult
  package static func direct(to address: SocketAddress) -> Bool {
    let sender = socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    defer { close(sender) }
    var hops: Int32 = 1
    setsockopt(sender, Int32(IPPROTO_IP), IP_TTL, &hops, 4)
    return address.withSockAddr {
      sendto(sender, nil, 0, Int32(MSG_DONTWAIT), $0, socklen_t($1)) < 0 && errno == EPERM
    }
  }

  /// Listens on a mount address, unless a second peer of the same cluster does. SO_REUSEPORT would
  /// allow that, and any user could take a port or a name that served as a lock.
  private static func listeningAlone(at address: SocketAddress) throws -> Int32 {
    if try listenerCount(at: address) == 0 {
      let socket = try make(at: address, isShared: true)
      // The other peer may have started at the same moment.
      if (try? listenerCount(at: address)) == 1 { return socket }
      close(socket)
    }
    throw IOError(errnoCode: EADDRINUSE, reason: "bind")
  }

  /// Returns the number of TCP sockets that listen on exactly this IPv4 address and port.
  private static func listenerCount(at address: SocketAddress) throws -> Int {
    guard case .v4(let wanted) = address else { throw IOError(errnoCode: EINVAL, reason: "bind") }
    guard let table = fopen("/proc/thread-self/net/tcp", "re") else {
      throw IOError(errnoCode: errno, reason: "/proc/net/tcp")
    }
    defer { fclose(table) }
    var line = [CChar](repeating: 0, count: 256)
    var count = 0
    while fgets(&line, 256, table) != nil {
      // The row's number, the local address and port, the remote ones, and the state.
      let fields = String(decoding: line.map(UInt8.init(bitPattern:)), as: UTF8.self)
        .split { $0 == " " || $0 == ":" }.prefix(6).compactMap { Int($0, radix: 16) }
      guard fields.count == 6 else { continue }
      // Listeners (TCP_LISTEN) precede the connections, of which there may be very many.
      guard fields[5] == 10 else { break }
      if fields[1] == wanted.address.sin_addr.s_addr, fields[2] == address.port { count += 1 }
    }
    return count
  }

  private static func make(at address: SocketAddress, isShared: Bool = false) throws -> Int32 {
    try address.withSockAddr { address, size in
      let family = Int32(address.pointee.sa_family)
      let socket = Glibc.socket(family, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
      guard socket >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
      set(SO_REUSEADDR, on: socket)
      if isShared { set(SO_REUSEPORT, on: socket) }
      var off: Int32 = 0
      if family == AF_INET6 { setsockopt(socket, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &off, 4) }
      guard bind(socket, address, socklen_t(size)) == 0, listen(socket, SOMAXCONN) == 0 else {
        let error = IOError(errnoCode: errno, reason: "bind")
        close(socket)
        throw error
      }
      return socket
    }
  }

  /// Sets whether a listening socket ignores new connections. It then demands the highest possible
  /// TTL (RFC 5082), which needs no privilege and does not give up the port.
  package static func setPaused(_ isPaused: Bool, _ socket: Int32) {
    var minimum: Int32 = isPaused ? 255 : 0
    setsockopt(socket, Int32(IPPROTO_IP), IP_MINTTL, &minimum, 4)
    setsockopt(socket, Int32(IPPROTO_IPV6), IPV6_MINHOPCOUNT, &minimum, 4)
  }

  /// Returns the address to which a socket is bound.
  static func address(of socket: Int32) -> SocketAddress? {
    var storage = sockaddr_in6()
    var length = socklen_t(MemoryLayout<sockaddr_in6>.size)
    let result = withUnsafeMutablePointer(to: &storage) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { getsockname(socket, $0, &length) }
    }
    guard result == 0 else { return nil }
    if storage.sin6_family == AF_INET6 { return SocketAddress(storage) }
    return SocketAddress(withUnsafeBytes(of: storage) { $0.load(as: sockaddr_in.self) })
  }

  private static func set(_ option: Int32, on socket: Int32) {
    var on: Int32 = 1
    setsockopt(socket, SOL_SOCKET, option, &on, 4)
  }
}

extension HostAddress {
  /// Whether this is the mount address of any cluster.
  package var isMountAddress: Bool {
    unmapped.count == 4 && unmapped.starts(with: PROXY_SYNC.mountNetwork)
  }
}

extension SocketAddress {
  package var isMountAddress: Bool { hostAddress?.isMountAddress == true }
}
