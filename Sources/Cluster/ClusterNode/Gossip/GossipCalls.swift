import ClusterRPC
import ClusterWire
import GossipCipher
import Membership
import NIOCore
import RPC
import Support
import Synchronization

/// Handles GOSSIP, MEMBERS and PROBE, which both roles treat alike, and passes on other calls.
public final class GossipCalls: MemberCallHandler {
  /// Maximum number of PROBE calls in progress. Further ones are refused.
  static let probeLimit = 64

  private let gossip: @Sendable () -> ClusterGossip?
  private let next: any MemberCallHandler
  private let probeCount = Atomic<Int>(0)

  /// - Parameter gossip: returns nil while the role is still starting.
  public init(gossip: @escaping @Sendable () -> ClusterGossip?, next: any MemberCallHandler) {
    self.gossip = gossip
    self.next = next
  }

  public func received(_ call: MemberCall) {
    switch call.procedure {
    case .GOSSIP: deliver(call)
    case .MEMBERS: listMembers(call)
    case .PROBE: probe(call)
    default: next.received(call)
    }
  }

  public func closed(_ connection: RPCConnection) { next.closed(connection) }

  /// Refuses the call while gossip is not running. If TCP replied and UDP did not, the caller would
  /// conclude that a firewall blocks UDP.
  private func deliver(_ call: MemberCall) {
    guard let node = gossip()?.node, !node.isClosed,
      let arguments = try? GOSSIP1args(xdr: call.body),
      let source = GossipEndpoint(address: arguments.gossip.address, port: arguments.gossip.port),
      let service = GossipEndpoint(
        address: arguments.service.address, port: arguments.service.port),
      source.isUnicast, service.isUnicast
    else { return call.refuse() }
    if !arguments.datagram.isEmpty {
      let route = GossipRoute(member: call.member, service: service)
      node.receive(arguments.datagram, from: source, route: route)
    }
    call.reply([])
  }

  private func listMembers(_ call: MemberCall) {
    guard let gossip = gossip(), call.body.readableBytes == 0 else { return call.refuse() }
    var reply = MembersReply(id: gossip.links.local)
    reply.local = gossip.node?.record.map { MembersReply.Entry($0) }
    reply.members = gossip.members.filter { $0.state == .alive }.shuffled()
      .prefix(MembersReply.memberLimit).map { MembersReply.Entry($0.record) }
    call.reply(REPORT1(encoding: reply))
  }

  private func probe(_ call: MemberCall) {
    guard let prober = gossip()?.prober, let request: ProbeRequest = REPORT1.decode(call.body),
      request.tcp.count <= ProbeRequest.addressLimit,
      request.tcp.allSatisfy({ $0.endpoint != nil })
    else { return call.refuse() }
    guard probeCount.add(1, ordering: .relaxed).newValue <= Self.probeLimit else {
      probeCount.subtract(1, ordering: .relaxed)
      return call.refuse()
    }
    Task {
      call.reply(REPORT1(encoding: await prober.perform(request)))
      probeCount.subtract(1, ordering: .relaxed)
    }
  }
}

extension MembersReply.Entry {
  fileprivate init(_ record: MemberRecord) {
    self.init(
      id: record.id, name: record.name, isPeer: record.role == .peer,
      gossip: HostPort(record.gossip), service: HostPort(record.service))
  }
}
