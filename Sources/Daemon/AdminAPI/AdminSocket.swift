import Glibc
import NIOCore

/// The Unix socket through which local administrators use the admin API without a token.
///
/// It is an abstract socket (unix(7)) that is named after the API's TCP address. It therefore needs
/// no directory, and belongs to the same network namespace as that address. Such a socket has no
/// permissions, so both ends check the other's uid.
public enum AdminSocket {
  /// Returns the socket's name, including the leading NUL.
  /// - Parameter address: the IP address that the API has bound.
  public static func name(address: String, port: Int) -> String {
    "\0p2pnfs-admin/\(address):\(port)"
  }

  /// Returns the uid of the process at the other end of a Unix socket, or nil for other channels.
  public static func remoteUser(of channel: any Channel) async -> UInt32? {
    guard case .unixDomainSocket? = channel.localAddress,
      let socket = channel as? any SocketOptionProvider
    else { return nil }
    // The layout of `struct ucred`, which Swift's Glibc lacks.
    let credentials: EventLoopFuture<(pid: Int32, uid: UInt32, gid: UInt32)> =
      socket.unsafeGetSocketOption(
        level: NIOBSDSocket.OptionLevel.socket, name: NIOBSDSocket.Option(rawValue: SO_PEERCRED))
    return try? await credentials.get().uid
  }

  /// Whether a uid is root or this process's own. The uid of `nobody` is never privileged, because
  /// the kernel reports it for every user that is unknown in this process's user namespace.
  public static func isPrivileged(_ uid: UInt32) -> Bool {
    uid == 0 || (uid == geteuid() && uid != 65534)
  }

  /// The account under which the packages run a peer.
  static let serviceUser: UInt32? = getpwnam("p2pnfs")?.pointee.pw_uid

  /// Returns the names that the socket of the daemon at a TCP address can have. There are none if
  /// the address belongs to another machine.
  static func names(host: String, port: Int) -> [String] {
    let resolved = try? SocketAddress.makeAddressResolvingHost(host, port: port)
    guard let address = resolved?.ipAddress else { return [] }
    let wildcards = ["0.0.0.0", "::"]
    let local = ((try? System.enumerateDevices()) ?? []).compactMap { $0.address?.ipAddress }
    guard address.hasPrefix("127.") || (local + wildcards).contains(address) else { return [] }
    let exact = host == "localhost" ? ["127.0.0.1", "::1"] : [address]
    return (exact + wildcards).map { name(address: $0, port: port) }
  }
}
