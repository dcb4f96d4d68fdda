import GossipCipher
import Support

/// The state that all parts of ``Swim`` share, and the means by which they send datagrams and
/// rumors. Each part keeps its own state and receives this as an `inout` parameter.
struct SwimContext: Sendable {
  let settings: SwimSettings
  var clock: LocalClock
  var local: LocalMember
  var table: MemberTable
  var disseminator: Disseminator
  var statistics = SwimStatistics()
  /// The directives that the current call will return.
  var directives: [SwimDirective] = []

  init(record: MemberRecord, settings: SwimSettings, now: Instant, pool: MemberRecordPool?) {
    self.settings = settings
    clock = LocalClock(now: now)
    local = LocalMember(record: record, settings: settings, now: now)
    table = MemberTable(limit: settings.memberLimit, pool: pool)
    disseminator = Disseminator(settings: settings, now: now)
  }

  /// The current time on the local clock, which all deadlines use.
  var now: Instant { clock.inner }

  /// The number of live members, including this one.
  var clusterSize: Int { table.liveCount + 1 }

  // MARK: Rumors

  /// Queues a rumor for gossip.
  mutating func spread(
    _ rumor: [UInt8], on subject: RumorQueue.Subject, in queue: Disseminator.Queue,
    random: inout some RandomNumberGenerator
  ) {
    disseminator.add(
      rumor, on: subject, in: queue, liveCount: table.liveCount, now: now, random: &random)
  }

  /// Gossips this member's record.
  mutating func spreadSelf(random: inout some RandomNumberGenerator) {
    spread(local.aliveRumor, on: .member(local.id), in: .claims, random: &random)
  }

  /// Runs a gossip round if one is due.
  mutating func gossip(random: inout some RandomNumberGenerator) {
    disseminator.tick(
      local: local, table: table, now: now, directives: &directives, random: &random)
  }

  // MARK: Datagrams

  /// Sends a datagram with rumors specific to the receiver, followed by queued rumors if there is
  /// space.
  /// - Parameter first: the specific rumors. As many as fit are sent.
  mutating func send(
    _ head: SwimHead, to endpoint: GossipEndpoint, first rumors: [[UInt8]] = [],
    piggyback: Bool = true
  ) {
    var writer = local.datagram(head)
    for rumor in rumors where writer.count + rumor.count <= settings.datagramBytes {
      writer.bytes(rumor)
    }
    if piggyback {
      let budget = min(settings.piggybackBytes, settings.datagramBytes - writer.count)
      disseminator.fill(&writer, budget: budget, copies: 1, clusterSize: clusterSize)
    }
    directives.append(.send(writer.bytes, to: endpoint))
  }

  /// Returns how many bytes of rumors fit after a header.
  func capacity(after head: SwimHead) -> Int { settings.datagramBytes - local.datagram(head).count }

  /// Encodes a member's state as an entry of a member list.
  func entry(for row: MemberTable.Row) -> [UInt8] {
    switch row.state {
    case .alive, .suspect: EncodedRumor.alive(row.record, incarnation: row.incarnation)
    case .dead: EncodedRumor.dead(row.id, incarnation: row.incarnation, from: local.id)
    case .left: EncodedRumor.left(row.id, incarnation: row.incarnation)
    }
  }

  /// Sends entries in as few datagrams as possible, and at most `limit`.
  mutating func sendPages(_ entries: [[UInt8]], to endpoint: GossipEndpoint, limit: Int) {
    let capacity = self.capacity(after: .members)
    var page: [[UInt8]] = []
    var bytes = 0
    var sent = 0
    for entry in entries where entry.count <= capacity {
      if bytes + entry.count > capacity {
        send(.members, to: endpoint, first: page, piggyback: false)
        sent += 1
        guard sent < limit else { return }
        page = []
        bytes = 0
      }
      page.append(entry)
      bytes += entry.count
    }
    if !page.isEmpty { send(.members, to: endpoint, first: page, piggyback: false) }
  }
}
