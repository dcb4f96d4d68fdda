import ArgumentParser
import Commands
import Placement
import Reports
import Settings

extension WatchedMetric: ExpressibleByArgument {}

/// Applies a policy to a live cluster and rolls it back automatically if performance gets worse.
struct ApplyCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "apply",
    abstract: "Apply a policy to a live cluster, and roll it back if it performs worse.",
    discussion: """
      POLICY is a file with a 'placement' section, such as the output of 'p2pnfs-tune advise' or \
      a node's configuration file. Settings that it omits keep the value from each node's own \
      file. No daemon is restarted, so a file with a setting that needs a restart is refused.

      The policy is applied to one rack first and then to all nodes. The watched metric is \
      measured for the same time before the change and after each stage: 'egress' is the bytes \
      that the metadata server sends per byte that clients read, 'p99' is the p99 READ latency, \
      and 'imbalance' is the busiest peer's upload volume divided by the mean. Differences below \
      0.005 bytes, 0.5 ms and 0.05, respectively, count as noise. The policy is rolled back if \
      the metric gets worse or you press Ctrl-C. If this command dies, the metadata server rolls \
      it back. A stage is judged only if peers serve 1,000 READs (p99) or clients read 64 MiB both \
      before and after the change. Otherwise the policy is kept, and the output says so, unless \
      the reads have moved from the peers to the metadata server.

      A policy that is kept lasts until the metadata server restarts, unless failover is \
      configured. To make it permanent, add it to the configuration files. --reset returns all \
      nodes to their configuration files and ends any running trial.

      Exit status: 0 all nodes run the policy; 1 it was rolled back or refused; 2 the metadata \
      server is unreachable; 64 usage error; 78 invalid policy file or token file.
      """)

  @OptionGroup var live: LiveOptions

  @Option(
    help: ArgumentHelp(
      "The peers to update first, by rack, name or address. (default: the smallest rack)",
      valueName: "RACK"))
  var stage: String?

  @Option(help: "The metric to watch: egress, p99 or imbalance.")
  var watch = WatchedMetric.p99

  @Option(
    name: .customLong("for"),
    help: ArgumentHelp("How long to measure each stage, such as 30s or 5m.", valueName: "TIME"))
  var duration = Duration.seconds(60)

  @Option(
    help: ArgumentHelp("How much the metric may increase, such as 10%.", valueName: "PERCENT"))
  var worseBy = "10%"

  @Flag(help: "Return all nodes to the settings in their configuration files.")
  var reset = false

  @Argument(help: "The policy file.", completion: .file())
  var policy: String?

  func validate() throws {
    guard (policy != nil) != reset else {
      throw ValidationError("Specify either a policy file or --reset.")
    }
    guard (.seconds(1)...(.seconds(3600))).contains(duration) else {
      throw ValidationError("--for takes a time from 1s to 1h.")
    }
    _ = try allowance()
  }

  private func allowance() throws -> Double {
    let digits = worseBy.hasSuffix("%") ? String(worseBy.dropLast()) : worseBy
    guard let percent = Double(digits), (0...1000).contains(percent) else {
      throw ValidationError("--worse-by takes a percentage from 0% to 1000%.")
    }
    return percent / 100
  }

  func run() async throws {
    var settings = Policy()
    if let policy {
      let file = try configured(PolicyFile.load(file: policy))
      settings = file.policy
      guard file.startupKeys.isEmpty else {
        printError(
          "\(programName): \(policy): nothing was applied, because a running node cannot change "
            + "\(file.startupKeys.joined(separator: ", ")); make that change in the nodes' "
            + "configuration files, and restart the daemons")
        throw Exit.configuration
      }
      guard settings != Policy() else {
        printError(
          "\(programName): \(policy): 'placement' has no setting that can change at run time")
        throw Exit.configuration
      }
    }
    let trial = PolicyTrial(
      live: live, policy: settings, watch: watch, duration: duration,
      worseBy: try allowance())
    if reset { return try await trial.reset() }
    try await trial.run(first: stage)
  }
}
