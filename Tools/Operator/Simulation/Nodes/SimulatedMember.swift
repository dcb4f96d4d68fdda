import GossipCipher
import Membership
import Support

/// The daemons' `Swim` on a simulated node, with its addresses and its timer. Node 0 is the
/// metadata server, and the seed of all others.
struct SimulatedMember {
  var swim: Swim
  private let node: Int
  /// When the next timer fires, in nanoseconds.
  private var armedAt = Int64.max
  private static let gossipPort: UInt16 = 7946

  /// - Parameter pool: shared by the whole run, so that each member record is stored once.
  init?<Message, Timer>(
    at locality: (zone: String?, rack: String?), settings: SwimSettings, pool: MemberRecordPool,
    _ context: inout NodeContext<Message, Timer>
  ) {
    node = context.node
    guard let gossip = Self.endpoint(of: node), let service = Self.endpoint(of: node, port: 2049)
    else { return nil }
    let record = MemberRecord(
      id: MembershipNode.id(of: node), name: "node-\(node)", role: node == 0 ? .mds : .peer,
      gossip: gossip, service: service, zone: locality.zone, rack: locality.rack, flags: [.serving],
      boot: context.random.next())
    swim = Swim(
      record: record, settings: settings, now: context.now, random: &context.random, pool: pool)
  }

  mutating func join<Message, Timer>(
    _ context: inout NodeContext<Message, Timer>
  ) -> [SwimDirective] {
    guard node != 0, let seed = Self.endpoint(of: 0) else { return [] }
    return swim.join([seed], now: context.now, random: &context.random)
  }

  /// Handles a datagram from a node.
  mutating func receive<Message, Timer>(
    _ bytes: [UInt8], from sender: Int, _ context: inout NodeContext<Message, Timer>
  ) -> [SwimDirective] {
    guard let source = Self.endpoint(of: sender) else { return [] }
    return swim.receive(bytes, from: source, now: context.now, random: &context.random)
  }

  /// Handles a timer that `arm` set, ignoring it if an earlier timer has replaced it.
  mutating func fire<Message, Timer>(
    _ context: inout NodeContext<Message, Timer>
  ) -> [SwimDirective] {
    guard context.nowNanoseconds >= armedAt else { return [] }
    armedAt = .max
    guard context.now >= swim.nextDeadline else { return [] }
    return swim.tick(now: context.now, random: &context.random)
  }

  /// Sets a timer for the deadline unless an earlier one is set already.
  mutating func arm<Message, Timer>(_ timer: Timer, _ context: inout NodeContext<Message, Timer>) {
    let deadline = swim.nextDeadline.wholeNanoseconds
    guard deadline < armedAt else { return }
    armedAt = deadline
    context.setTimer(timer, atNanoseconds: deadline)
  }

  /// Returns the node with a gossip address, or nil if the address is invalid or this node's.
  func otherNode(at endpoint: GossipEndpoint) -> Int? {
    let bytes = endpoint.address.bytes
    guard bytes.count == 4, bytes[0] == 10 else { return nil }
    let other = bytes[1...].reduce(0) { $0 << 8 | Int($1) } - 1
    return other == node ? nil : other
  }

  /// 10.0.0.1 for node 0, and so on.
  private static func endpoint(of node: Int, port: UInt16 = gossipPort) -> GossipEndpoint? {
    let host = UInt32(truncatingIfNeeded: node + 1)
    return GossipEndpoint(
      address: [10, UInt8(host >> 16 & 255), UInt8(host >> 8 & 255), UInt8(host & 255)],
      port: port)
  }
}
