import Glibc
import NIOCore

/// The Unix socket through which local administrators use the admin API without a token.
///
/// It is a file with mode 0600, named after the API's network namespace and TCP address. Both ends
/// also check the other's uid.
public enum AdminSocket {
  /// The runtime directories of the packaged units, which systemd or a container creates.
  private static let runtimeDirectories = ["/run/p2pnfs-mds", "/run/p2pnfs"]

  /// The directories that a daemon creates itself. Only root can create the first.
  private static func ownDirectories(of uid: UInt32) -> [String] {
    ["/run/p2pnfs-admin", "/dev/shm/p2pnfs-admin-\(uid)"]
  }

  private static func name(address: String, port: Int) -> String {
    var network = stat()
    stat("/proc/thread-self/ns/net", &network)
    return "\(network.st_ino)-\(address):\(port)"
  }

  /// Returns the path for this process's socket, and removes what a killed daemon has left there.
  /// - Parameter address: the IP address that the API has bound.
  /// - Returns: nil if there is no directory that only this user can change.
  public static func preparePath(address: String, port: Int) -> String? {
    func isPrivate(_ directory: String) -> Bool {
      var status = stat()
      return lstat(directory, &status) == 0 && status.st_mode & (S_IFMT | 0o022) == S_IFDIR
        && status.st_uid == geteuid() && access(directory, W_OK) == 0
    }
    let directory =
      runtimeDirectories.first(where: isPrivate)
      ?? ownDirectories(of: geteuid()).first { mkdir($0, 0o700) == 0 || isPrivate($0) }
    guard let directory else { return nil }
    let path = directory + "/" + name(address: address, port: port)
    unlink(path)
    return path
  }

  /// Returns the paths that the socket of a daemon in the calling thread's network can have.
  /// - Parameter address: the IP address that the API has bound.
  public static func paths(address: String, port: Int) -> [String] {
    let users = Set([geteuid(), serviceUser ?? 0, 0])
    let own = Set(users.flatMap(ownDirectories)).sorted(by: >)
    return (runtimeDirectories + own).map { $0 + "/" + name(address: address, port: port) }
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

  /// Returns the paths that the socket of the daemon at a TCP address can have. There are none if
  /// the address belongs to another machine.
  static func paths(host: String, port: Int) -> [String] {
    let resolved = try? SocketAddress.makeAddressResolvingHost(host, port: port)
    guard let address = resolved?.ipAddress else { return [] }
    let wildcards = ["0.0.0.0", "::"]
    let local = ((try? System.enumerateDevices()) ?? []).compactMap { $0.address?.ipAddress }
    guard address.hasPrefix("127.") || (local + wildcards).contains(address) else { return [] }
    let exact = host == "localhost" ? ["127.0.0.1", "::1"] : [address]
    return (exact + wildcards).flatMap { paths(address: $0, port: port) }
  }
}
