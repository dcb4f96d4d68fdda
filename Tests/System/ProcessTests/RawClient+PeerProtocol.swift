import ClusterWire
import Glibc
import Lab
import NFSv4
import ONCRPC
import RawNFS

/// The requests that members send to the MDS.
extension RawClient {
  static func registration(at address: String) -> REGISTER_DS4args {
    let port2049 = Array("\(address).8.1".utf8)
    return REGISTER_DS4args(
      verifier: 9, flags: .READ_ONLY,
      addrs: [DsregAddr4(addr: Netaddr4(netid: Netaddr4.tcp, addr: port2049))],
      serverOwner: ServerOwner4(minorId: 0, majorId: Array("liar".utf8)),
      serverScope: Array("p2pnfs".utf8), minorversions: 0b110, maxread: 1 << 20, weight: 0,
      name: Array("liar".utf8), zone: [1], rack: [2], node: [3],
      member: 77, gossip: Netaddr4(netid: Array("udp".utf8), addr: port2049))
  }

  @discardableResult
  func register(_ arguments: REGISTER_DS4args) throws -> REGISTER_DS4resok {
    try perform(REGISTER_DS.self, arguments)
  }

  /// Returns the arguments of a PROXY_OPEN in the name of this client.
  func proxyOpening(_ handle: NfsFh4, _ stateid: Stateid4 = .anonymous) -> PROXY_OPEN4args {
    PROXY_OPEN4args(
      fh: handle, stateid: stateid, access: OPEN4.SHARE_ACCESS_READ, client: owner,
      cred: credential.xdr,
      from: Netaddr4(netid: Netaddr4.tcp, addr: Array("10.77.0.3.3.1".utf8)))
  }

  /// Returns the arguments of a FETCH of a file's second block.
  static func fetching(_ handle: NfsFh4, change: Changeid4) -> FETCH1args {
    FETCH1args(
      file: BlockFile1(fh: handle, change: change, size: 1 << 20, blockBytes: 262_144), index: 1,
      isDemand: true, rank: 0, excluded: [5])
  }

  func fetch(_ handle: NfsFh4, change: Changeid4) throws -> RPCReply {
    try connection.call(.FETCH, Self.fetching(handle, change: change).xdr)
  }

  /// Waits until peers may cache the file, and returns its change attribute.
  func settledChange(of handle: NfsFh4) throws -> Changeid4 {
    for _ in 0..<200 {
      let change = try change(of: handle)
      if case .block = try FETCH1res(xdr: fetch(handle, change: change).results) { return change }
      usleep(20_000)
    }
    throw LabError("no settled version")
  }
}
