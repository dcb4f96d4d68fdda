import Foundation

/// The metrics of a boot storm, by which designs are compared.
public struct StormReport: Hashable, Sendable, Codable {
  /// The time from the first reader's start to the last one's end, excluding late and faulty peers.
  /// It is nil if any of the others did not finish.
  public var makespanSeconds: Double?
  /// The lower bound on the makespan: the maximum, over all links, of the unique stored bytes that
  /// must cross the link divided by its bandwidth. It is nil if all links are unlimited.
  public var boundSeconds: Double?
  /// The lower bound if blocks were sent uncompressed.
  public var plainBoundSeconds: Double?
  /// The bottleneck link, which determines the lower bound.
  public var narrowestLink: String?
  /// The ratio of the makespan to the lower bound.
  public var makespanOverBound: Double?
  /// Makespan / uncompressed bound.
  public var makespanOverPlainBound: Double?
  /// MDS egress / unique stored bytes.
  public var mdsEgressOverUnique: Double
  /// Duplicate bytes / received bytes, over all peers.
  public var duplicateFraction: Double
  /// The highest duplicate fraction of any peer.
  public var worstDuplicateFraction: Double
  /// The highest ratio of actual to necessary traffic on any inter-rack link, or nil if no such
  /// traffic was necessary.
  public var rackBytesOverUnique: Double?
  /// The ratio of the most bytes uploaded by any peer to the mean; nil if no peer uploaded
  /// anything.
  public var uploadMaxOverMean: Double?
  /// The mean CPU time of a peer since the first reader's start; nil without CPU costs.
  public var peerCPUSeconds: Double?
  /// The p50 duration of the readers that finished, excluding late joiners.
  public var p50FinishSeconds: Double?
  /// The p99 duration of the same readers.
  public var p99FinishSeconds: Double?
  /// The ratio of the p99 duration to the p50 duration.
  public var p99OverP50: Double?
  /// The p50 read latency, including reads that did not wait.
  public var p50ReadSeconds: Double?
  /// The p99 read latency.
  public var p99ReadSeconds: Double?
  /// The fraction of bytes read from each source, indexed by the raw value of ``ReadSource``. It is
  /// empty if nothing was read.
  public var readFractions: [Double]
  /// The longest time for which any reader waited for one block.
  public var longestStallSeconds: Double
  /// The longest stall after the first node failure, or nil if no node failed.
  public var longestStallAfterFailureSeconds: Double?
  /// The fraction of late joiners' bytes that came from the MDS, or nil without late joiners.
  public var lateFromMDSFraction: Double?
  /// The number of peers whose readers finished.
  public var finishedCount: Int
  /// The number of peers that were expected to finish.
  public var expectedCount: Int
  /// Whether all expected peers finished, including late joiners.
  public var isComplete: Bool

  /// Computes the metrics.
  public init(_ counters: StormCounters) {
    let expected = counters.peers.filter(\.isExpectedToFinish)
    let punctual = expected.filter { !$0.isLate }
    let ends = punctual.compactMap(\.finishSeconds)
    expectedCount = expected.count
    isComplete = expected.allSatisfy { $0.finishSeconds != nil }
    finishedCount = counters.peers.count { $0.finishSeconds != nil }
    if ends.count == punctual.count, let last = ends.max(),
      let first = punctual.map(\.startSeconds).min()
    {
      makespanSeconds = last - first
    }
    let narrowest = Self.narrowest(counters.links)
    boundSeconds = narrowest?.seconds
    narrowestLink = narrowest?.name
    let unique = Double(counters.uniqueStoredBytes)
    plainBoundSeconds = boundSeconds.flatMap {
      Self.quotient($0 * Double(counters.uniquePlainBytes), unique)
    }
    makespanOverBound = Self.quotient(makespanSeconds, boundSeconds)
    makespanOverPlainBound = Self.quotient(makespanSeconds, plainBoundSeconds)
    mdsEgressOverUnique = Self.quotient(Double(counters.mdsEgressBytes), unique) ?? 0
    let received = counters.peers.reduce(0) { $0 + $1.receivedBytes }
    let duplicates = counters.peers.reduce(0) { $0 + $1.duplicateBytes }
    duplicateFraction = Self.quotient(Double(duplicates), Double(received)) ?? 0
    worstDuplicateFraction =
      counters.peers.compactMap {
        Self.quotient(Double($0.duplicateBytes), Double($0.receivedBytes))
      }.max() ?? 0
    rackBytesOverUnique =
      counters.links.filter(\.isBetweenRacks).compactMap {
        Self.quotient(Double($0.carriedBytes), Double($0.mustCarryBytes))
      }.max()
    let uploads = counters.peers.map { Double($0.uploadedBytes) }
    uploadMaxOverMean = Self.quotient(
      uploads.max(), uploads.reduce(0, +) / Double(max(1, uploads.count)))
    let cpu = counters.peers.compactMap(\.cpuSeconds)
    peerCPUSeconds = Self.quotient(cpu.reduce(0, +), Double(cpu.count))
    let times = counters.peers.filter { !$0.isLate }.compactMap { peer in
      peer.finishSeconds.map { $0 - peer.startSeconds }
    }.sorted()
    p50FinishSeconds = Self.percentile(50, of: times)
    p99FinishSeconds = Self.percentile(99, of: times)
    p99OverP50 = Self.quotient(p99FinishSeconds, p50FinishSeconds)
    let reads = counters.peers.reduce(0) { $0 + $1.readCount }
    let stalls = counters.peers.flatMap(\.stallSeconds).sorted()
    p50ReadSeconds = Self.percentile(50, of: stalls, after: reads - stalls.count)
    p99ReadSeconds = Self.percentile(99, of: stalls, after: reads - stalls.count)
    let bytes = ReadSource.allCases.map { source in
      counters.peers.reduce(0) { $0 + $1.readBytes[Int(source.rawValue)] }
    }
    let allBytes = Double(bytes.reduce(0, +))
    readFractions = allBytes > 0 ? bytes.map { Double($0) / allBytes } : []
    let late = counters.peers.filter(\.isLate)
    lateFromMDSFraction = Self.quotient(
      Double(late.reduce(0) { $0 + $1.receivedFromMDSBytes }),
      Double(late.reduce(0) { $0 + $1.receivedBytes }))
    longestStallSeconds = counters.peers.map(\.longestStallSeconds).max() ?? 0
    longestStallAfterFailureSeconds =
      counters.peers.compactMap(\.longestStallAfterFailureSeconds).max()
  }

  /// Returns the report as JSON with sorted keys.
  /// - Throws: if a number is infinite, which no counters can cause.
  public func json() throws -> String {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
    return String(decoding: try encoder.encode(self), as: UTF8.self)
  }

  /// Returns a percentile by the nearest-rank method, or nil if there are no values.
  /// - Parameter zeros: the number of additional values that are 0.
  static func percentile(_ percent: Int, of sorted: [Double], after zeros: Int = 0) -> Double? {
    let count = sorted.count + max(0, zeros)
    guard count > 0 else { return nil }
    let rank = min(count, max(1, (percent * count + 99) / 100))
    return rank <= count - sorted.count ? 0 : sorted[rank - 1 - (count - sorted.count)]
  }

  private static func narrowest(
    _ links: [StormCounters.Link]
  ) -> (seconds: Double, name: String)? {
    var narrowest: (seconds: Double, name: String)?
    for link in links {
      guard let rate = link.bytesPerSecond,
        let seconds = quotient(Double(link.mustCarryBytes), rate)
      else { continue }
      if narrowest.map({ $0.seconds < seconds }) ?? true { narrowest = (seconds, link.name) }
    }
    return narrowest
  }

  private static func quotient(_ dividend: Double?, _ divisor: Double?) -> Double? {
    guard let dividend, let divisor, divisor > 0 else { return nil }
    return dividend / divisor
  }
}
