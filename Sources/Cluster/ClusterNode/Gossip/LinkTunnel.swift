import ClusterRPC
import ClusterWire
import Membership
import NIOCore
import Support
import Synchronization

/// Carries gossip datagrams in GOSSIP calls to the members' NFS ports.
final class LinkTunnel: GossipTunnel {
  /// Maximum number of calls without a reply, about 6 MB. Further datagrams are dropped.
  static let callLimit = 4096

  private let links: BlockLinks
  private let callCount = Atomic<Int>(0)
  private let origin = Mutex<MemberID?>(nil)

  init(links: BlockLinks) { self.links = links }

  /// Routes datagrams for the metadata server to its configured address. The address in its record
  /// can be a private one behind NAT.
  func setOrigin(_ member: MemberID) { origin.withLock { $0 = member } }

  func send(
    _ datagram: [UInt8], from sender: MemberRecord, to route: GossipRoute,
    completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard callCount.add(1, ordering: .relaxed).newValue <= Self.callLimit else {
      callCount.subtract(1, ordering: .relaxed)
      return completion(false)
    }
    let arguments = GOSSIP1args(
      gossip: .init(address: sender.gossip.address.bytes, port: sender.gossip.port),
      service: .init(address: sender.service.address.bytes, port: sender.service.port),
      datagram: datagram)
    let isOrigin = origin.withLock { $0 == route.member }
    links.call(
      isOrigin ? BlockLinks.originLink : route.member, .GOSSIP, arguments,
      at: route.service, timeout: BlockLinks.silenceLimit
    ) { result in
      self.callCount.subtract(1, ordering: .relaxed)
      completion((try? result.get()) != nil)
    }
  }
}
