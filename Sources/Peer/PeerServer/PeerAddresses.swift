import NFSv4
import NIOCore
import Settings

/// Chooses the addresses that the peer advertises to clients.
enum PeerAddresses {
  /// - Parameters:
  ///   - advertised: the configured addresses, which take precedence.
  ///   - listening: the address and port of the NFS listener.
  ///   - local: the local address of the MDS connection, used if the listener has a wildcard
  ///     address.
  /// - Returns: the addresses, truncated to the limit of REGISTER_DS.
  static func choose(
    advertised: [AdvertisedAddress], listening: SocketAddress?, local: SocketAddress?
  ) -> [DsregAddr4] {
    let port = UInt16(clamping: listening?.port ?? 2049)
    var addresses = advertised.compactMap { address in
      Uaddr(bytes: address.address.bytes, port: address.port.map(UInt16.init(clamping:)) ?? port)
    }
    if addresses.isEmpty {
      let bound = listening?.hostAddress ?? .unknown
      let host = bound.isUnspecified ? local?.hostAddress ?? .unknown : bound
      addresses = [Uaddr(host: host, port: port)].compactMap { $0 }
    }
    return addresses.prefix(REGISTER_DS4args.addressLimit).map { DsregAddr4(addr: $0.netaddr) }
  }
}
