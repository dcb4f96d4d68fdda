import AdminAPI
import Support
import Swarm

/// Finds the nodes and racks that delay others, from the uploads of all members.
///
/// A transfer is slow if data was waiting, and left far more slowly than its share of the usual
/// rate. A parent that waits for its own parent has no data waiting, so it is never suspected.
/// Every link on the path of a slow transfer is a suspect until it carries data at a normal rate.
/// That rule both singles out the culprit and clears it once it has recovered:
///
///     slow:  A ─▶ B     suspects: the uplink of A, the downlink of B
///     fast:  C ─▶ B     culprit:  the uplink of A
///     fast:  A ─▶ D     none
///
/// Blocks may never cross a suspect link again, so the finder also asks for tests of such links.
/// An uploader's processors and disk are judged in the same way, against those of the others.
struct CulpritFinder: Sendable {
  typealias Part = UploadTimeline.Part
  private typealias Flow = UploadTimeline.Flow

  struct Finding: Sendable {
    var part: Part
    /// Another part that fits the evidence as well, if there is one.
    var alternative: Part?
    var bytesPerSecond: Double
    var usualBytesPerSecond: Double
    var delaySeconds: Double
    var delayedNodes: Int
    /// The share of the data that was sent again; nil unless that, and no queue, explains the rate.
    var loss: Double?
    var time: Instant
  }

  /// What is known about a part.
  private struct Record: Sendable {
    /// Its recent work, and the time that the work took. For processors, the work is the time
    /// for which threads ran, and otherwise bytes.
    var work = 0.0
    var seconds = 0.0
    /// All bytes that it has handled at a normal rate.
    var fastBytes = 0.0
    /// When a test last crossed it slowly.
    var failedAt: Instant?

    var rate: Double { work / max(0.001, seconds) }

    mutating func add(_ work: Double, seconds: Double) {
      self.work = 0.9 * self.work + work
      self.seconds = 0.9 * self.seconds + seconds
    }
  }

  /// A second in which a transfer or an uploader was slow.
  private struct Delay: Sendable {
    let time: Instant
    let from: MemberID
    /// The nodes that waited.
    var to: [MemberID]
    let bytes, seconds, usualRate: Double
    var flow: Flow?
    /// For each part that may be the cause, the share of `seconds` that was not spent on other
    /// transfers, and its `fastBytes` at that time.
    var suspects: [Part: (seconds: Double, fastBytes: Double)]
  }

  /// Stands for the MDS, which has no entry among the peers.
  static let mds = MemberID(.max)
  /// How long a culprit is listed unless it recovers.
  static let memory = Duration.seconds(600)
  /// How long a processor or a disk cannot be cleared. Blocks in memory make both seem fast.
  private static let hostMemory = Duration.seconds(120)
  /// The bytes at a normal rate, which is at least half of the usual one, that clear a suspect.
  /// Buffers and bursts can pass fewer quickly.
  private static let proofBytes = Double(1 << 20)
  /// A peer's higher rates count as this, because blocks that come from a working disk are slower
  /// than those in memory.
  private static let hostRateLimit = 100e6
  /// The delay from which a link is tested, and named if it fails.
  private static let leastSeconds = 0.5
  /// The delay from which a link is named without a test. TCP alone can pause a transfer for a
  /// second, and can starve one of several on a link.
  private static let certainSeconds = 2.5
  /// The delay from which a processor or a disk is named.
  private static let hostSeconds = 1.0
  /// The time after a link's first test, which exceeds that for the result. It grows to six times
  /// as much. A shorter time notices a recovery sooner, and loads a slow link more.
  private static let testInterval = Duration.seconds(10)
  private static let delayLimit = 4096
  /// The search for the nodes that waited in one delay ends at this number.
  private static let waitingLimit = 256
  /// The maximum number of causes that are considered at a time.
  private static let suspectLimit = 16

  var timeline = UploadTimeline()
  private var records = BoundedCache<Part, Record>(capacity: 6 * PeerReportTable.peerLimit)
  private var delays: [Delay] = []
  /// The links under suspicion, with the number of their tests and when the next is due.
  private var tests: [Part: (count: Int, due: Instant)] = [:]
  /// The culprits, the worst first.
  private(set) var findings: [Finding] = []

  /// Judges the seconds that have ended by `time`, whose reports should all have arrived.
  mutating func judge(until time: Instant) {
    records.expire(unusedFor: Self.memory, now: max(.zero, time))
    let seconds = timeline.take(until: time)
    guard !seconds.isEmpty || !delays.isEmpty else { return }
    for (end, second) in seconds {
      let known = delays.count
      guard let usual = judgeLinks(Array(second.flows.values), at: end) else { continue }
      judgeHosts(second.samples, linkRate: usual, at: end)
      addDownstream(to: known..<delays.count, along: Array(second.flows.values), linkRate: usual)
    }
    delays = delays.suffix(Self.delayLimit).compactMap { old in
      var delay = old
      for part in old.suspects.keys where !part.isLink && time - old.time < Self.hostMemory {
        delay.suspects[part]?.fastBytes = records[part]?.fastBytes ?? 0
      }
      delay.suspects = delay.suspects.filter { part, then in
        (records[part]?.fastBytes ?? 0) - then.fastBytes < Self.proofBytes
      }
      return delay.suspects.isEmpty || time - delay.time > Self.memory ? nil : delay
    }
    conclude()
  }

  /// The links under suspicion, which are unfit as the other end of a test.
  var suspects: Set<Part> { Set(tests.keys) }

  /// Returns the links that are to be tested now.
  mutating func takeTests(now: Instant) -> [Part] {
    let due = tests.filter { $0.value.due <= now }
    for (part, test) in due {
      tests[part] = (test.count + 1, now + Self.testInterval * min(6, test.count + 1))
    }
    return due.keys.sorted()
  }

  // MARK: Evidence

  /// Returns the rate that a third of the matching parts reach; nil if there is none. The median
  /// would be too low, because a slow transfer lowers the rates of both its ends.
  private func usualRate(where matches: (Part, Record) -> Bool) -> Double? {
    let rates = records.filter { matches($0.key, $0.value) }.map(\.value.rate).sorted()
    return rates.isEmpty ? nil : rates[rates.count * 2 / 3]
  }

  /// - Returns: the usual rate of a node's link; nil while it is unknown.
  private mutating func judgeLinks(_ flows: [Flow], at time: Instant) -> Double? {
    var loads: [Part: (bytes: Double, seconds: Double, count: Double)] = [:]
    for flow in flows {
      for link in flow.path {
        let load = loads[link] ?? (0, 0, 0)
        loads[link] = (load.bytes + flow.bytes, load.seconds + flow.seconds, load.count + 1)
      }
    }
    for (link, load) in loads {
      records[link, default: Record()].add(load.bytes, seconds: min(1, load.seconds))
    }
    // One report can set the rates of many downlinks, so they count only while there are so few
    // uplinks that one of those would set the usual rate too.
    var uplinkCount = 0
    for (part, record) in records where record.work >= Self.proofBytes / 4 {
      if case .uplink = part { uplinkCount += 1 }
    }
    let measured = usualRate { part, record in
      switch part {
      case .uplink: record.work >= Self.proofBytes / 4
      case .downlink: uplinkCount < 4 && record.work >= Self.proofBytes / 4
      default: false
      }
    }
    guard let usual = measured.map({ min($0, SlowRate.linkLimit) }) else { return nil }
    for flow in flows where flow.backlogSeconds > 0 {
      // Assume that the other transfers on a link overlapped with this one as much as they could.
      let shares = flow.path.map { link in
        let load = loads[link] ?? (0, 0, 0)
        let others = min(load.count - 1, (load.seconds - flow.seconds) / flow.backlogSeconds)
        return min(1, flow.backlogSeconds) / (1 + max(0, others))
      }
      guard flow.backlogBytes * SlowRate.factor < usual * (shares.min() ?? 0) else { continue }
      if flow.isTest {
        let isDisturbed = flow.path.contains { 2 * (loads[$0]?.bytes ?? 0) >= usual }
        for link in flow.path where !isDisturbed { records[link]?.failedAt = time }
        continue
      }
      let suspects = zip(flow.path, shares).map { ($0, ($1, records[$0]?.fastBytes ?? 0)) }
      delays.append(
        Delay(
          time: time, from: flow.from, to: [flow.to], bytes: flow.backlogBytes,
          seconds: min(1, flow.backlogSeconds), usualRate: usual, flow: flow,
          suspects: Dictionary(suspects) { first, _ in first }))
    }
    for flow in flows where flow.bytes > 0 {
      let seconds = flow.seconds - flow.roundTripSeconds
      let isFast = flow.bytes >= Self.proofBytes / 8 && 2 * flow.bytes >= usual * seconds
      for link in flow.path {
        guard let load = loads[link], isFast || 2 * load.bytes >= usual else { continue }
        credit(link, flow.bytes)
      }
    }
    return usual
  }

  private mutating func judgeHosts(
    _ samples: [(member: MemberID, sample: UploadSample)], linkRate: Double, at time: Instant
  ) {
    let hosts = samples.compactMap { Host($0.member, $0.sample) }
    for host in hosts {
      records[.cpu(host.id), default: Record()]
        .add(host.running, seconds: host.running + host.queued)
      if host.disk > 0 {
        records[.disk(host.id), default: Record()].add(host.bytes, seconds: host.disk)
      }
    }
    guard !hosts.isEmpty else { return }
    let share = usualRate { part, _ in if case .cpu = part { true } else { false } } ?? 1
    let disks = records.compactMap { part, record -> Double? in
      if case .disk(let id) = part, id != Self.mds { record.rate } else { nil }
    }.sorted()
    for host in hosts {
      let usual = host.id == Self.mds ? linkRate : min(linkRate, Self.hostRateLimit)
      let isStarved = host.running * SlowRate.factor < share * (host.running + host.queued)
      // Every peer that decompresses at full speed is busy, whereas all wait for a busy MDS.
      let isSaturated = host.id == Self.mds && host.running > host.queued
      if isStarved || isSaturated, host.busiest >= host.length / 2 {
        judge(.cpu(host.id), of: host, seconds: host.busiest, usual: usual, at: time)
      } else if 2 * host.running >= share * (host.running + host.queued) {
        credit(.cpu(host.id), host.bytes)
      }
      guard host.disk > 0 else { continue }
      let isCompared = host.id != Self.mds && disks.count > 1
      let usualDisk = isCompared ? min(usual, disks[disks.count / 2]) : usual
      judge(.disk(host.id), of: host, seconds: host.disk, usual: usualDisk, at: time)
    }
  }

  /// An uploader's sample, in bytes and seconds.
  private struct Host {
    let id: MemberID
    let to: [MemberID]
    let bytes, length, running, queued, busiest, disk: Double

    init?(_ id: MemberID, _ sample: UploadSample) {
      guard let threads = sample.threads, !sample.transfers.isEmpty else { return nil }
      self.id = id
      to = sample.transfers.map(\.to)
      bytes = sample.transfers.reduce(0) { $0 + Double($1.bytes) }
      length = Double(sample.lengthMs) / 1000
      running = Double(threads.runningMs) / 1000
      queued = Double(threads.queuedMs) / 1000
      busiest = Double(threads.busiestMs) / 1000
      // A read also takes longer while its thread computes, or waits for a processor.
      disk = sample.diskMs == 0 ? 0 : max(0.001, Double(sample.diskMs) / 1000 - running - queued)
    }
  }

  private mutating func judge(
    _ part: Part, of host: Host, seconds: Double, usual: Double, at time: Instant
  ) {
    if 2 * host.bytes >= usual * seconds { return credit(part, host.bytes) }
    guard host.bytes * SlowRate.factor < usual * seconds, seconds >= host.length / 2 else { return }
    delays.append(
      Delay(
        time: time, from: host.id, to: host.to, bytes: host.bytes, seconds: seconds,
        usualRate: usual, suspects: [part: (seconds, records[part]?.fastBytes ?? 0)]))
  }

  /// Adds the nodes that received little, and from a node that was itself waiting.
  private mutating func addDownstream(to new: Range<Int>, along flows: [Flow], linkRate: Double) {
    guard !new.isEmpty else { return }
    let received = Dictionary(flows.map { ($0.to, $0.bytes) }, uniquingKeysWith: +)
    let starved = flows.filter { !$0.isTest && (received[$0.to] ?? 0) * SlowRate.factor < linkRate }
    let children = Dictionary(grouping: starved, by: \.from)
    for index in new {
      var waiting = Set(delays[index].to)
      var parents = delays[index].to
      while waiting.count < Self.waitingLimit, let parent = parents.popLast() {
        for flow in children[parent] ?? [] where flow.to != delays[index].from {
          if waiting.insert(flow.to).inserted { parents.append(flow.to) }
        }
      }
      delays[index].to = Array(waiting)
    }
  }

  private mutating func credit(_ part: Part, _ bytes: Double) {
    records[part, default: Record()].fastBytes += bytes
  }

  // MARK: Conclusions

  /// Names the part that explains the most, and repeats that for what remains unexplained.
  private mutating func conclude() {
    findings = []
    var suspects: Set<Part> = []
    defer {
      tests = Dictionary(uniqueKeysWithValues: suspects.map { ($0, tests[$0] ?? (0, .zero)) })
    }
    var open = Array(delays.indices)
    for _ in 0..<Self.suspectLimit {
      guard let (part, rivals) = likeliest(in: open) else { break }
      let own = open.filter { delays[$0].suspects[part] != nil }
      open.removeAll { delays[$0].suspects[part] != nil }
      guard var finding = finding(part, own.map { delays[$0] }),
        finding.delaySeconds >= (part.isLink ? Self.leastSeconds : Self.hostSeconds)
      else { continue }
      if part.isLink {
        suspects.formUnion([part] + rivals)
        guard finding.delaySeconds >= Self.certainSeconds || hasFailed(part, in: own) else {
          continue
        }
      }
      // The two ends of a link between racks are one suspect, and so are the MDS and the way to it.
      let isOneLink = part.member == nil || part == .uplink(Self.mds)
      finding.alternative = rivals.last { !isOneLink || $0.member != nil }
      guard finding.alternative == nil else {
        // Name both only if a test has not told them apart.
        if tests[part]?.count ?? 0 > 1 { findings.append(finding) }
        continue
      }
      findings.append(finding)
      // The other suspects must not inherit the blame when this one recovers.
      for index in own { delays[index].suspects = delays[index].suspects.filter { $0.key == part } }
      // A node's other transfers suffer too, as when its acknowledgements are lost.
      guard let node = part.member, node != Self.mds else { continue }
      for index in open where delays[index].from == node || delays[index].flow?.to == node {
        delays[index].suspects = delays[index].suspects.filter { $0.key.member == node }
      }
      open.removeAll { delays[$0].from == node || delays[$0].flow?.to == node }
    }
    findings.sort { ($1.delaySeconds, $0.part) < ($0.delaySeconds, $1.part) }
  }

  /// Returns whether a link has failed a test since the first of some delays.
  private func hasFailed(_ link: Part, in indices: [Int]) -> Bool {
    guard let failedAt = records[link]?.failedAt, let first = indices.first else { return false }
    return failedAt >= delays[first].time
  }

  /// Returns the part that explains most of some delays, and those that explain nearly the same.
  private func likeliest(in indices: [Int]) -> (part: Part, rivals: [Part])? {
    func weights(_ indices: [Int]) -> [Part: Double] {
      indices.reduce(into: [:]) { weights, index in
        for part in delays[index].suspects.keys {
          weights[part, default: 0] += delays[index].seconds
        }
      }
    }
    guard let best = weights(indices).max(by: { ($0.value, $1.key) < ($1.value, $0.key) }) else {
      return nil
    }
    let own = indices.filter { delays[$0].suspects[best.key] != nil }
    let rivals = weights(own).filter { $0.value >= 0.8 * best.value }.keys.sorted()
    let failed = rivals.filter { hasFailed($0, in: own) }
    let parts = failed.isEmpty ? rivals : failed
    return parts.first.map { ($0, Array(parts.dropFirst())) }
  }

  private func finding(_ part: Part, _ delays: [Delay]) -> Finding? {
    func sum(_ value: (Delay) -> Double?) -> Double { delays.reduce(0) { $0 + (value($1) ?? 0) } }
    guard let last = delays.last else { return nil }
    let seconds = sum { $0.suspects[part]?.seconds }
    let lost = seconds - sum { $0.bytes / $0.usualRate }
    let loss = sum { $0.flow?.retransmittedBytes } / max(1, sum { $0.flow?.bytes })
    // An overloaded link drops packets too, but only from a full queue.
    let isLossy = loss >= 0.02 && 2 * sum { $0.flow?.unqueuedSeconds } > sum { $0.seconds }
    return Finding(
      part: part, bytesPerSecond: sum { $0.bytes } / max(0.001, seconds),
      usualBytesPerSecond: last.usualRate, delaySeconds: lost,
      delayedNodes: Set(delays.flatMap(\.to)).count, loss: isLossy ? loss : nil, time: last.time)
  }

  /// The table sizes (docs/internals/code.md).
  var tableSizes: [TableSize] {
    [
      TableSize("upload_timeline", timeline.count), TableSize("measured_parts", records.count),
      TableSize("slow_transfers", delays.count),
    ]
  }
}
