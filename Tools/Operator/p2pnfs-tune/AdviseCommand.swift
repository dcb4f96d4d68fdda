import AdminAPI
import ArgumentParser
import Commands
import Placement
import Reports
import Telemetry
import Terminal

/// Watches a live cluster, and says what limits its reads and what would help.
struct AdviseCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "advise",
    abstract: "Watch a live cluster, and print its limit, the remedy and the expected gain.",
    discussion: """
      Start it just before a slow job. It changes nothing. It looks for reads that bypass the \
      peers, a slow node or rack, an egress limit, a cache that is too small, and better settings. \
      It simulates the busiest period of reads with and without each cause, and recommends the \
      remedy that gains most, if that is 1.25 times or more. If the simulation does not take 0.8 \
      to 1.25 times as long as the real reads, it says so and recommends no setting.

      If the remedy is a placement setting, it writes a file for 'p2pnfs-tune apply'. Unless you \
      are root on the metadata server's host, pass a token with --token-file.
      """)

  @OptionGroup var live: LiveOptions

  @Option(
    name: .customLong("for"),
    help: ArgumentHelp("How long to watch, such as 30s or 5m.", valueName: "TIME"))
  var duration = Duration.seconds(60)

  @OptionGroup var links: LinkOptions

  @Option(help: "The approximate time limit of the search for settings, in minutes.")
  var maxMinutes = 10.0

  @Option(
    name: .shortAndLong, help: ArgumentHelp("The policy file to write.", valueName: "FILE"),
    completion: .file())
  var output = "advice.yml"

  @Flag(help: "Print the advice as JSON.")
  var json = false

  func validate() throws {
    guard (.seconds(1)...(.seconds(3600))).contains(duration) else {
      throw ValidationError("--for takes a time from 1s to 1h.")
    }
    try check("max-minutes", maxMinutes, 0.01...100_000)
  }

  func run() async throws {
    try OutputFile.check(output)
    let earlier = try await clientBytes()
    let earlierSharing = try await live.node.status().sharing ?? []
    let reads = try await LiveReads.follow(live, for: duration)
    let largest = try await clientBytes().map { $1.growth(since: earlier[$0] ?? 0) }.max()
    let status = try await live.node.status()
    var trace = await reads.trace(live, links)
    trace.keepBusiestPeriod()
    let unshared = Advice.unshared(
      from: reads.before, to: reads.after, largestClientBytes: largest ?? 0,
      sharing: status.sharing ?? [], earlier: earlierSharing, leastGain: Advisor.leastGain)
    let advisor = Advisor(
      trace: trace, before: reads.before, after: reads.after,
      limits: reads.recent(status).filter { $0.culprit == nil }, maxMinutes: maxMinutes)
    // The gain of unshared reads assumes that the MDS is the limit.
    let isLimitElsewhere = trace.culprits.contains { $0.culprit?.kind != .mds }
    var advice = if let unshared, !isLimitElsewhere { unshared } else { try await advisor.advice() }
    let span = ClusterSpan(from: reads.before, to: reads.after)
    advice.summary =
      "Clients read \(Quantity.bytes(span.readBytes)), and the MDS sent "
      + "\(Quantity.bytes(span.egressBytes)).\(advice.summary)"
    if trace.lost > 0 { printError("\(trace.lost) reads are missing, because a buffer was full") }
    advice.policyFile = try await write(advice.settings)
    print(json ? String(decoding: try advice.json(), as: UTF8.self) : advice.text)
  }

  /// Returns the bytes that each client has read from the MDS, by its address.
  private func clientBytes() async throws -> [String: Int] {
    let traffic = try await live.node.get("/v1/traffic") {
      try JSONText.decoded(TrafficDocument.self, from: $0)
    }
    return Dictionary(traffic.clients.map { ($0.address, $0.usage.readBytes) }) { max($0, $1) }
  }

  /// Writes the placement settings among `settings`, and returns the file's name if there are any.
  private func write(_ settings: [String: String]) async throws -> String? {
    var changes = Policy()
    for knob in Policy.Knob.allCases {
      changes[knob] = settings["placement.\(knob.name)"].flatMap(knob.value)
    }
    guard changes != Policy() else { return nil }
    // A policy replaces the one that was applied before, so it must repeat that one's settings.
    let policy = changes.over(try await live.policy().policy ?? Policy())
    try OutputFile(path: output).write((policy.section + "\n").utf8)
    return output
  }
}
