import AdminAPI
import Support

/// Sorts the members' upload samples by second. A transfer can be judged only together with those
/// that shared its links, and their reports arrive at different times.
struct UploadTimeline: Sendable {
  /// Something that can limit a transfer. If the evidence is equal, the earlier case is likelier.
  enum Part: Hashable, Comparable, Sendable {
    case cpu(MemberID)
    case disk(MemberID)
    case uplink(MemberID)
    case intoRack(String)
    case outOfRack(String)
    case downlink(MemberID)

    /// The member that it belongs to; nil for the link of a rack.
    var member: MemberID? {
      switch self {
      case .cpu(let id), .disk(let id), .uplink(let id), .downlink(let id): id
      case .intoRack, .outOfRack: nil
      }
    }

    var isLink: Bool {
      switch self {
      case .cpu, .disk: false
      default: true
      }
    }
  }

  /// What one member has sent to another in one second. See `UploadSample.Transfer`.
  struct Flow: Sendable {
    let from, to: MemberID
    let path: [Part]
    var bytes = 0.0
    var seconds = 0.0
    var backlogBytes = 0.0
    var backlogSeconds = 0.0
    var unqueuedSeconds = 0.0
    var retransmittedBytes = 0.0
    var isTest = false
    /// The part of `seconds` that a test may have waited for replies, whatever the link's rate.
    var roundTripSeconds = 0.0
  }

  struct Second: Sendable {
    /// By the links that they cross.
    var flows: [[Part]: Flow] = [:]
    /// The samples that ended in this second.
    var samples: [(member: MemberID, sample: UploadSample)] = []
    var count: Int { flows.count + samples.count }
  }

  /// Samples are dropped while this many flows and samples wait.
  private static let limit = 131_072
  /// The maximum number of seconds over which a sample is spread.
  private static let lengthLimit = 10.0
  /// The round trips of a link test: one for each of its 8 pieces, and 8 for TCP's slow start.
  private static let testRoundTrips = 16.0

  private var seconds: [Int: Second] = [:]
  /// The first second that has not been taken.
  private var first = 0
  private(set) var count = 0
  /// When a sample was last dropped.
  private(set) var droppedAt: Instant?

  /// Adds the samples of a report, which are untrusted.
  /// - Parameter rack: returns a member's rack, or nil if the member is unknown.
  mutating func add(
    _ samples: [UploadSample], by member: MemberID, now: Instant, rack: (MemberID) -> String?
  ) {
    guard let home = rack(member) else { return }
    var allowed = UploadSample.transferLimit
    for var sample in samples where allowed > 0 {
      guard count < Self.limit else {
        droppedAt = now
        return
      }
      sample.transfers = sample.transfers.prefix(allowed).filter { rack($0.to) != nil }
      allowed -= max(1, sample.transfers.count)
      let end = now.sinceOrigin.inSeconds - Double(sample.ageMs) / 1000
      let length = min(Self.lengthLimit, max(0.1, Double(sample.lengthMs) / 1000))
      // A member that is short of CPU time reports late, and must still be judged.
      seconds[max(first, Int(end)), default: Second()].samples.append((member, sample))
      count += 1
      for transfer in sample.transfers {
        var path: [Part] = [.uplink(member), .downlink(transfer.to)]
        if let other = rack(transfer.to), other != home, home != "-", other != "-" {
          path += [.outOfRack(home), .intoRack(other)]
        }
        for second in Int(end - length)...Int(end) where second >= first {
          let overlap = min(end, Double(second + 1)) - max(end - length, Double(second))
          if overlap > 0 { add(overlap / length, of: transfer, by: member, on: path, in: second) }
        }
      }
    }
  }

  private mutating func add(
    _ share: Double, of transfer: UploadSample.Transfer, by member: MemberID, on path: [Part],
    in second: Int
  ) {
    let known = seconds[second]?.flows[path]
    if known == nil { count += 1 }
    var flow = known ?? Flow(from: member, to: transfer.to, path: path)
    flow.bytes += share * Double(transfer.bytes)
    flow.seconds += share * Double(max(1, transfer.busyMs)) / 1000
    flow.backlogBytes += share * Double(transfer.backlogBytes)
    flow.backlogSeconds += share * Double(transfer.backlogMs) / 1000
    flow.unqueuedSeconds += share * Double(transfer.unqueuedMs) / 1000
    flow.retransmittedBytes += share * Double(transfer.retransmittedBytes)
    if transfer.isTest == true {
      flow.isTest = true
      let roundTrips = min(Self.testRoundTrips, Double(transfer.bytes) / Double(128 << 10))
      flow.roundTripSeconds +=
        share * roundTrips * Double(transfer.roundTripMicroseconds ?? 0) / 1e6
    }
    seconds[second, default: Second()].flows[path] = flow
  }

  /// Removes the seconds that have ended by `time`, and returns them in order with their ends.
  /// It omits those that may lack samples, because a shared link would seem slow in them.
  mutating func take(until time: Instant) -> [(end: Instant, second: Second)] {
    first = max(first, Int(time.sinceOrigin.inSeconds))
    return seconds.keys.filter { $0 < first }.sorted().compactMap { start in
      guard let second = seconds.removeValue(forKey: start) else { return nil }
      count -= second.count
      if let droppedAt, start <= Int(droppedAt.sinceOrigin.inSeconds) { return nil }
      return (.seconds(start + 1), second)
    }
  }
}
