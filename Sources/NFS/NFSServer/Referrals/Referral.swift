import NFSv4
import Support
import VFS

/// The location of an export with `serve.metadata` whose root a client has just looked up (RFC 8881
/// §11.5.6). It is a class to keep the context of every COMPOUND small.
final class Referral: Sendable {
  /// The attributes that an absent file system has (RFC 8881 §11.4.1).
  static let attributes = Bitmap4(attributes: [
    FATTR4.FSID, FATTR4.RDATTR_ERROR, FATTR4.FS_LOCATIONS, FATTR4.MOUNTED_ON_FILEID,
  ])

  private let paths: ReferralPaths
  /// The addresses of the peer that the client is sent to. If there are none, the file system is
  /// present, but the client may still ask for locations because an earlier COMPOUND referred it.
  let peers: [HostAddress]

  init(_ paths: ReferralPaths, peers: [HostAddress]) {
    self.paths = paths
    self.peers = peers
  }

  /// Returns the peer's locations, and as a fallback the export's "/.direct" path at the MDS.
  /// - Parameter server: the address of the MDS.
  func locations(server: HostAddress) -> FsLocations4 {
    let all =
      peers.map { Self.location($0, paths.path) } + [Self.location(server, paths.directPath)]
    return FsLocations4(fsRoot: paths.path, locations: all.compactMap { $0 })
  }

  private static func location(_ host: HostAddress, _ path: [String]) -> FsLocations4.Location? {
    guard let address = Uaddr(host: host, port: 0) else { return nil }
    // A universal address is the IP address followed by the port, here ".0.0".
    let text = String(decoding: address.netaddr.addr.dropLast(4), as: UTF8.self)
    return FsLocations4.Location(servers: [text], rootpath: path)
  }
}

extension NfsOpnum4 {
  /// Whether the operation may run while the current filehandle is in an absent file system. Apart
  /// from GETATTR, these do not use that filehandle.
  var isAllowedIfAbsent: Bool {
    switch self {
    case .OP_GETATTR, .OP_PUTFH, .OP_PUTROOTFH, .OP_PUTPUBFH, .OP_RESTOREFH, .OP_TEST_STATEID,
      .OP_FREE_STATEID, .OP_RECLAIM_COMPLETE, .OP_GETDEVICEINFO, .OP_GETDEVICELIST, .OP_DELEGPURGE,
      .OP_BACKCHANNEL_CTL, .OP_BIND_CONN_TO_SESSION, .OP_CREATE_SESSION, .OP_DESTROY_CLIENTID,
      .OP_DESTROY_SESSION, .OP_EXCHANGE_ID, .OP_SEQUENCE, .OP_SET_SSV, .OP_OPEN_CONFIRM,
      .OP_RELEASE_LOCKOWNER, .OP_RENEW, .OP_SETCLIENTID, .OP_SETCLIENTID_CONFIRM:
      true
    default: isPeerExtension
    }
  }
}
