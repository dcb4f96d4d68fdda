import GossipCipher
import Membership
import Support

/// A node that only runs membership: the daemons' `Swim` over simulated datagrams. Node 0 is the
/// MDS and the seed for all others.
///
/// Datagrams are not encrypted, but the encryption overhead is counted.
public struct MembershipNode: SimulatedNode {
  /// An unencrypted datagram.
  public struct Message: SimulatedMessage {
    /// The payload that `Swim` sent.
    public var bytes: [UInt8]

    /// The size including the encryption overhead.
    public var wireBytes: Int { bytes.count + DatagramCipher.overheadBytes }

    /// FNV-1a of its bytes.
    public var traceCode: UInt32 {
      bytes.reduce(0x811C_9DC5) { ($0 ^ UInt32($1)) &* 0x0100_0193 }
    }
  }

  /// The purpose of a timer.
  public enum Timer: Sendable {
    /// `Swim.nextDeadline`, as it was when the timer was set.
    case deadline
  }

  /// A membership event that the node records for analysis.
  public struct Event: Hashable, Sendable {
    /// The kind of event.
    public enum Kind: Hashable, Sendable {
      /// A member was declared dead.
      case failed(MemberID)
      /// A broadcast arrived. The value is its first byte.
      case delivered(UInt8)
    }

    /// The kind of event.
    public var kind: Kind
    /// The time of the event.
    public var at: Instant
  }

  /// The number of other members that the node knows, or nil before it starts.
  public var memberCount: Int? { member?.swim.memberCount }
  /// The first ``eventLimit`` events, in order.
  public private(set) var events: [Event] = []
  /// The maximum number of recorded events.
  public static let eventLimit = 10_000
  private let locality: (zone: String?, rack: String?)
  private let settings: SwimSettings
  private let pool: MemberRecordPool
  private var member: SimulatedMember?

  /// Creates the node with a given index.
  /// - Parameter pool: shared by the whole run, so that each member record is stored once.
  public init(
    _ node: Int, _ topology: Topology, _ settings: SwimSettings, _ pool: MemberRecordPool
  ) {
    let rack = topology.nodes[node].rack
    locality = ("zone-\(topology.racks[rack].zone)", "rack-\(rack)")
    self.settings = settings
    self.pool = pool
  }

  /// Returns a node's member ID.
  public static func id(of node: Int) -> MemberID { MemberID(UInt64(node) + 1) }

  /// Joins through node 0.
  public mutating func start(_ context: inout Context) {
    member = SimulatedMember(at: locality, settings: settings, pool: pool, &context)
    apply(member?.join(&context), &context)
  }

  /// Hands a datagram to the state machine.
  public mutating func received(
    _ message: Message, from peer: Int, _ context: inout Context
  ) {
    apply(member?.receive(message.bytes, from: peer, &context), &context)
  }

  /// Advances the state machine if its deadline has passed.
  public mutating func timer(_ timer: Timer, _ context: inout Context) {
    apply(member?.fire(&context), &context)
  }

  /// Broadcasts a payload to all members.
  public mutating func broadcast(_ payload: [UInt8], _ context: inout Context) {
    apply(member?.swim.broadcast(payload, now: context.now, random: &context.random), &context)
  }

  // MARK: - The shell

  private mutating func apply(_ directives: [SwimDirective]?, _ context: inout Context) {
    for directive in directives ?? [] {
      switch directive {
      case .send(let bytes, let endpoint):
        if let peer = member?.otherNode(at: endpoint) {
          context.sendDatagram(Message(bytes: bytes), to: peer)
        }
      case .failed(let id, _): note(.failed(id), context)
      case .delivered(let payload, _): note(.delivered(payload.first ?? 0), context)
      case .joined, .updated, .suspected, .left, .load, .conflict: break
      }
    }
    member?.arm(.deadline, &context)
  }

  private mutating func note(_ kind: Event.Kind, _ context: borrowing Context) {
    guard events.count < Self.eventLimit else { return }
    events.append(Event(kind: kind, at: context.now))
  }
}
