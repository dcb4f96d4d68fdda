import Placement
import Support

/// Detects uploads that are many times slower than this member's link should allow, and decides
/// whether this member is the cause.
///
/// A downloader cannot tell a slow parent from one that waits for its own parent. The uploader can:
/// data for that member is always ready, and leaves slowly. It reports the downloader by gossip
/// (see `SlowDownloaders`), although either end may be at fault. If the downloader is indeed short
/// of data, it tries another parent, and the result shows which end it is:
///
///     reported ─▶ the downloader leaves ─┬▶ its next parent reports it too: it is the cause
///                                        └▶ it is fast there: this member is the cause
///
/// From the moment that the downloader leaves until it is shown to be the cause, this member
/// advertises its low rate as its capacity, so that others avoid it. The measurement covers all
/// that an upload needs, so the limit may be a link, lost packets, the cache disk or the processor.
struct DownloaderSpeeds: Sendable {
  /// A period in which data for one member was always waiting to be sent.
  private struct Run: Sendable {
    var since: Instant
    var isFar: Bool
    var sentBytes = 0
    var sentCount = 0
    /// The size of the latest block, of which about half may have been sent.
    var blockBytes = 0
    var activeCount = 0
    /// The most members that shared the link at one time.
    var sharerCount = 1
  }

  private enum Diagnosis: Hashable, Sendable {
    case reported
    /// The downloader has left, while all uploads together had this rate in bytes per second.
    case left(rate: Double, at: Instant)
    case downloaderIsSlow
    case uploaderIsSlow(rate: Double, until: Instant)
  }

  /// The evidence that the uploads to one member are slow.
  private struct Finding: Sendable {
    var diagnosis = Diagnosis.reported
    var isFar: Bool
    /// When they became slow, and the bytes that had been sent to all members by then.
    var start: (at: Instant, totalBytes: Int)
    /// When they were last slow.
    var at: Instant

    var isReported: Bool { if case .uploaderIsSlow = diagnosis { false } else { true } }

    var uploaderRate: Double? {
      switch diagnosis {
      case .left(let rate, _), .uploaderIsSlow(let rate, _): rate
      case .reported, .downloaderIsSlow: nil
      }
    }
  }

  var incoming = Pace()
  var outgoing = Pace()
  /// The median capacity of the members' links; 0 if it is unknown.
  var usualBytesPerSecond = 0.0
  private var runs: [MemberID: Run] = [:]
  private var findings: [MemberID: Finding] = [:]
  /// The uploads to all members together.
  private var total = RecentRate()
  /// The end of the last period in which this member counted as the cause.
  private var slowUntil: Instant?
  /// The slow periods that the MDS has not been told of, by downloader.
  private var slowUploads: [MemberID: SlowUpload] = [:]

  /// The number of members with findings.
  var count: Int { findings.count }

  /// The link's estimated capacity, or 0 if unknown. In a chain each member has one downloader, so
  /// the incoming rate may be the only evidence.
  var bytesPerSecond: Double { max(outgoing.bytesPerSecond, incoming.bytesPerSecond) }

  /// Returns whether a member in this rack is being reported.
  func isSlow(_ member: MemberID) -> Bool {
    findings[member].map { !$0.isFar && $0.isReported } ?? false
  }

  /// The member to report: the one most recently observed to be slow, preferably in this rack.
  var slowest: MemberID? {
    findings.lazy.filter(\.value.isReported)
      .map { ($0.value.isFar ? 0 : 1, $0.value.at, $0.key) }.max(by: <)?.2
  }

  /// The upload rate, if this member is the likely cause of a slow upload.
  var slowUplink: Double? { findings.values.lazy.compactMap(\.uploaderRate).max() }

  mutating func began(_ bytes: Int, to member: MemberID, isFar: Bool = false, now: Instant) {
    runs[member, default: Run(since: now, isFar: isFar)].activeCount += 1
    resize(to: bytes, for: member)
  }

  /// Corrects the size of a block that was given to `began` before it had been read.
  mutating func resize(to bytes: Int, for member: MemberID) { runs[member]?.blockBytes = bytes }

  mutating func ended(_ bytes: Int, to member: MemberID) {
    total.bytes &+= bytes
    runs[member]?.sentBytes += bytes
    runs[member]?.sentCount += 1
    runs[member]?.activeCount -= 1
    if runs[member]?.activeCount == 0 { runs[member] = nil }
  }

  /// Records that a member has cancelled requests.
  mutating func left(_ member: MemberID) {
    guard let finding = findings[member], finding.diagnosis == .reported, let run = runs[member],
      let now = total.sampledAt, now > finding.start.at, now - finding.at < Timing.ratePeriod * 2
    else { return }
    let bytes = max(total.bytes &- finding.start.totalBytes, run.blockBytes, 1)
    let rate = Double(bytes) / (now - finding.start.at).inSeconds
    let isLow = rate * SlowRate.factor < reference
    findings[member]?.diagnosis = isLow ? .left(rate: rate, at: now) : .downloaderIsSlow
  }

  /// Decides who was the cause where a downloader has left.
  mutating func resolve(in neighborhood: Neighborhood) {
    usualBytesPerSecond = neighborhood.medianCapacity
    for (member, finding) in findings where finding.isReported {
      if neighborhood.isReportedByOthers(member) {
        findings[member]?.diagnosis = .downloaderIsSlow
      } else if case .left(let rate, let at) = finding.diagnosis,
        neighborhood.members[member]?.receivedBytesPerSecond ?? 0 > 3 * rate
      {
        let isRepeated = slowUntil.map { at - $0 < Timing.memory } ?? false
        let until = at + (isRepeated ? Timing.memory : Timing.probation)
        findings[member]?.diagnosis = .uploaderIsSlow(rate: rate, until: until)
        slowUntil = until
      }
    }
  }

  /// Whether the recent uploads have used most of the link; nil if that is not known.
  var isBusy: Bool? {
    total.bytesPerSecond.map { 2 * $0 > max(bytesPerSecond, usualBytesPerSecond) }
  }

  /// The rate that uploads are compared with.
  private var reference: Double {
    min(max(bytesPerSecond, usualBytesPerSecond), SlowRate.linkLimit)
  }

  /// Judges the members with uploads in progress.
  /// - Parameters:
  ///   - sharerCount: the number of members whose uploads are making progress.
  ///   - slack: see ``Exchange/slack``.
  mutating func check(among sharerCount: Int, slack: Duration = .zero, now: Instant) {
    if !total.sample(now: now, slack: slack) {
      for member in runs.keys { restartRun(of: member, now: now) }
    }
    let capacity = reference
    if 2 * (total.bytesPerSecond ?? 0) > capacity {
      findings = findings.filter { $0.value.uploaderRate == nil }
    }
    for (member, run) in runs {
      let sharerCount = max(run.sharerCount, sharerCount)
      runs[member]?.sharerCount = sharerCount
      let elapsed = (now - run.since).inSeconds
      guard elapsed > Timing.ratePeriod.inSeconds / 2, capacity > 0 else { continue }
      // On a busy host, each block also waits for the processor several times.
      func usualTime(_ bytes: Int, _ count: Int) -> Double {
        Double(bytes) * Double(sharerCount) / capacity + Double(count) * slack.inSeconds / 256
      }
      if usualTime(run.sentBytes + run.blockBytes / 2, run.sentCount + 1) * SlowRate.factor
        < elapsed
      {
        record(run, of: member, now: now)
      } else if usualTime(run.sentBytes, run.sentCount) * 2 > elapsed {
        findings[member] = nil
      } else if elapsed < Timing.recentRate.inSeconds {
        continue
      }
      restartRun(of: member, now: now)
    }
  }

  private mutating func record(_ run: Run, of member: MemberID, now: Instant) {
    if findings[member].map({ $0.diagnosis == .reported && $0.at < run.since }) ?? true {
      let start = (run.since, total.bytes &- run.sentBytes)
      findings[member] = Finding(isFar: run.isFar, start: start, at: now)
    }
    findings[member]?.at = now
    let known = slowUploads[member]
    guard known != nil || slowUploads.count < SlowUpload.limit else { return }
    slowUploads[member] = SlowUpload(
      to: member, bytes: (known?.bytes ?? 0) &+ run.sentBytes,
      seconds: (known?.seconds ?? 0) + (now - run.since).inSeconds, usualBytesPerSecond: reference)
  }

  /// Returns the slow periods since the last call.
  mutating func takeSlowUploads() -> [SlowUpload] {
    exchange(&slowUploads, with: [:]).values.sorted { $0.to < $1.to }
  }

  private mutating func restartRun(of member: MemberID, now: Instant) {
    guard let run = runs[member] else { return }
    runs[member] = Run(
      since: now, isFar: run.isFar, blockBytes: run.blockBytes, activeCount: run.activeCount)
  }

  mutating func expire(now: Instant) {
    findings = findings.compactMapValues { finding in
      var finding = finding
      switch finding.diagnosis {
      // The downloader has stayed, so this was probably a single pause.
      case .reported where now - finding.at >= Timing.recentRate: return nil
      // The downloader is no faster elsewhere.
      case .left(_, let at) where now - at >= Timing.recentRate:
        finding.diagnosis = .downloaderIsSlow
      case .uploaderIsSlow(_, let until): return now < until ? finding : nil
      default: break
      }
      return now - finding.at < Timing.memory ? finding : nil
    }
  }
}
