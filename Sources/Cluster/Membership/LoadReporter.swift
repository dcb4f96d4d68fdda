import Support

/// Decides when to gossip this member's load, and records the loads of other members.
struct LoadReporter: Sendable {
  /// When a changed load is due to be gossiped.
  private(set) var announceAt: Instant?
  /// The load that was gossiped last, and when.
  private var announced = MemberLoad()
  private var announcedAt: Instant?
  /// When another member last reported this one as a slow downloader.
  private var reportedSlowAt: Instant?

  /// Sets this member's load, and schedules an announcement if it changed significantly.
  mutating func update(
    _ new: MemberLoad, context: inout SwimContext, random: inout some RandomNumberGenerator
  ) {
    var load = new
    load.sequence = context.local.load.sequence
    guard load != context.local.load else { return }
    load.sequence &+= 1
    context.local.load = load
    guard !context.local.isLeaving,
      load.differs(from: announced, byMoreThan: context.settings.loadChange)
    else {
      announceAt = nil
      return
    }
    // A slow member delays others, and so does one wrongly reported as slow. Such updates are rare,
    // so they are sent with a shorter delay.
    let isReportedSlow = reportedSlowAt.map { context.now - $0 < .seconds(60) } ?? false
    let receivesMore = load.receivedBytesPerSecond > announced.receivedBytesPerSecond
    // Other members assume overload until they learn that a long queue has drained.
    let isRelieved = announced.queueMilliseconds >= 1000 && load.queueMilliseconds < 1000
    let (capacity, previous) = (load.capacityBytesPerSecond, announced.capacityBytesPerSecond)
    // A capacity below the download rate is that of a slow uplink.
    let isSlow = capacity > 0 && capacity < load.receivedBytesPerSecond / 2
    let wasSlow = previous > 0 && previous < announced.receivedBytesPerSecond / 2
    let isUrgent =
      load.slowDownloader != announced.slowDownloader || isReportedSlow && receivesMore
      || isRelieved || isSlow != wasSlow
    // A higher download rate is also sent sooner, to preempt a wrong report of slowness.
    let usual = max(1, Double(context.clusterSize) / 64) / (receivesMore ? 5 : 1)
    let interval = context.settings.loadInterval * (isUrgent ? 0.2 : usual)
    announceAt = announcedAt.map { max(context.now, $0 + interval) } ?? context.now
    tick(context: &context, random: &random)
  }

  /// Cancels the scheduled announcement.
  mutating func cancel() { announceAt = nil }

  /// Gossips this member's load if an announcement is due.
  mutating func tick(context: inout SwimContext, random: inout some RandomNumberGenerator) {
    guard let due = announceAt, due <= context.now else { return }
    announceAt = nil
    announcedAt = context.now
    let previous = exchange(&announced, with: context.local.load)
    let rumor = EncodedRumor.load(context.local.id, bootTag: context.local.bootTag, announced)
    context.spread(rumor, on: .member(context.local.id), in: .loads, random: &random)
    // Everything behind a slow transfer waits until its downloader has heard of it.
    if let id = announced.slowDownloader, id != previous.slowDownloader,
      let row = context.table.row(of: id), row.state.isLive
    {
      context.send(.gossip, to: row.record.gossip, first: [rumor], piggyback: false)
    }
  }

  /// Handles another member's load.
  /// - Parameter forward: whether to gossip it to other members.
  mutating func receive(
    _ load: MemberLoad, of id: MemberID, bootTag: UInt32, forward: Bool, context: inout SwimContext,
    random: inout some RandomNumberGenerator
  ) {
    guard let slot = context.table.slot(of: id), let row = context.table[slot], row.state.isLive,
      UInt32(truncatingIfNeeded: row.record.boot) == bootTag,
      load.sequence > context.table.load(ofSlot: slot).sequence
    else { return }
    context.table.setLoad(load, ofSlot: slot)
    if load.slowDownloader == context.local.id { reportedSlowAt = context.now }
    context.directives.append(.load(id, load))
    if forward {
      context.spread(
        EncodedRumor.load(id, bootTag: bootTag, load), on: .member(id), in: .loads, random: &random)
    }
  }
}
