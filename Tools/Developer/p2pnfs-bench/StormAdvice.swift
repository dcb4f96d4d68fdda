import Benchmarks
import Foundation
import Lab
import Reports
import Terminal

/// Measures what following `p2pnfs-tune advise` gains.
extension StormCommand {
  /// Runs the storm while `advise` watches. If it recommends something, runs the storm again on a
  /// new cluster that follows the advice.
  func followAdvice(_ progress: ProgressLine) async throws {
    let tune = try Daemon.program("p2pnfs-tune")
    let (advice, policy, before) = try await Network.temporary { network in
      let run = try await StormRun.prepare(options, on: network, progress)
      let path = network.directory + "/advice"
      let script = #"""
        exec "$0" advise --for 1h --json -o "$1.yml" \
          2> >(sed -u 's/^Watching.*/ready role=advise/') >"$1.json"
        """#
      let advisor = try await Daemon.start(
        "advise", on: run.mds.node, command: ["bash", "-c", script, tune, path])
      let measurement = try await run.measure()
      guard try await advisor.terminate(with: SIGINT, within: .seconds(900)) == .code(0) else {
        throw LabError("advise failed", logTail: advisor.logTail)
      }
      let advice = try Advice(json: Array(Data(contentsOf: URL(filePath: path + ".json"))))
      let policy = try advice.policyFile.map { try Data(contentsOf: URL(filePath: $0)) }
      return (advice, policy, StormReport(setup: run.setup, runs: [measurement]))
    }
    progress.clear()
    print(advice.text + "\n")
    guard advice.verdict == .remedy else { return }
    let after = try await Network.temporary { network in
      let run = try await StormRun.prepare(options.following(advice), on: network, progress)
      if let policy {
        let path = network.directory + "/advice.yml"
        try policy.write(to: URL(filePath: path))
        try await run.mds.node.run([tune, "apply", path, "--for", "1s"])
      }
      return StormReport(setup: run.setup, runs: [try await run.measure()])
    }
    progress.clear()
    for (old, new) in zip(before.metrics, after.metrics)
    where ["makespan_seconds", "mds_daemon_ratio"].contains(old.key) {
      let gain = Text.fixed((old.value ?? 0) / (new.value ?? .infinity), digits: 2)
      print("\(old.title): \(old.text) before, \(new.text) after, \(gain) times less")
    }
  }
}

extension StormOptions {
  /// Returns the options with the advised changes to peers' files, and the named link repaired.
  fileprivate func following(_ advice: Advice) -> StormOptions {
    var options = self
    for (key, value) in advice.settings where !key.hasPrefix("placement.") {
      options.configPeer.removeAll { $0.key == key }
      if !value.isEmpty, let line = ConfigurationLine("\(key)=\(value)") {
        options.configPeer.append(line)
      }
    }
    if advice.limit == "rack_link" { options.rackRate = max(rate, rackRate) }
    for links in [\StormOptions.slow, \.slowUplink, \.slowDownlink] {
      options[keyPath: links].removeAll { "peer\($0.peer)" == advice.node }
    }
    options.lossy.removeAll { "peer\($0.peer)" == advice.node }
    return options
  }
}
