import Support

/// The state of the member that a ``Swim`` runs for.
struct LocalMember: Sendable {
  private(set) var record: MemberRecord
  private(set) var incarnation: UInt64 = 1
  var load = MemberLoad()
  /// The rumor that accompanies each probe and its ack, if there is one.
  var summary: [[UInt8]] = []
  var health: LocalHealth
  var isLeaving = false
  /// The incarnation at the last periodic sample. `knownIncarnation` is the one from the sample
  /// before.
  private var sampledIncarnation: UInt64 = 1
  private var knownIncarnation: UInt64 = 1
  private var sampledAt: Instant

  init(record: MemberRecord, settings: SwimSettings, now: Instant) {
    self.record = record
    health = LocalHealth(maximum: settings.localHealthMaximum)
    sampledAt = now
  }

  var id: MemberID { record.id }
  var bootTag: UInt32 { UInt32(truncatingIfNeeded: record.boot) }
  var aliveRumor: [UInt8] { EncodedRumor.alive(record, incarnation: incarnation) }
  var leftRumor: [UInt8] { EncodedRumor.left(id, incarnation: incarnation) }

  /// Replaces the record and starts a new incarnation.
  mutating func update(record: MemberRecord) {
    self.record = record
    incarnation += 1
  }

  /// Raises the incarnation above `claimed`. If other members would reject so large a jump, raises
  /// it as far as they accept, and later calls continue from there.
  /// - Returns: whether the incarnation increased.
  mutating func raiseIncarnation(above claimed: UInt64, statistics: inout SwimStatistics) -> Bool {
    let highest = knownIncarnation + Rumor.incarnationStep
    if claimed >= highest { statistics.implausible += 1 }
    let next = min(claimed < highest ? claimed + 1 : highest, Rumor.incarnationLimit)
    guard next > incarnation else { return false }
    incarnation = next
    return true
  }

  /// Tracks the latest incarnation that all members have had time to learn.
  mutating func sampleIncarnation(now: Instant) {
    guard now - sampledAt >= .seconds(10) else { return }
    knownIncarnation = sampledIncarnation
    sampledIncarnation = incarnation
    sampledAt = now
  }

  /// Starts a datagram from this member. Rumors can be appended to it.
  func datagram(_ head: SwimHead) -> ByteWriter {
    var writer = ByteWriter(capacity: 256)
    head.encode(sender: id, bootTag: bootTag, incarnation: incarnation, into: &writer)
    return writer
  }
}
