import ArgumentParser
import Assessment
import Benchmarks
import Commands
import Foundation
import Settings
import Terminal

/// Predicts from a site's own NFS traffic what peers would save.
struct AssessCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "assess",
    abstract: "Predict from captured NFS traffic what peers would save, before installing them.",
    discussion: """
      It reads packet captures of NFSv3 and NFSv4, taken on the server or at the same time on a \
      few nodes. Without a file, it captures on this host, which needs root, and stores no \
      packets. It needs tshark but no daemon, and changes nothing.

      A capture file holds the contents of files, so keep it private. The results have only names \
      and addresses.

      In the JSON, 'verdict' is worthwhile, marginal, notWorthwhile or unknown, and 'outlooks' \
      has the range of the savings for each way of deploying. Keys that begin with 'served' or \
      'saved' have fractions, those with 'peak' have rates per second, and the others have bytes \
      and requests.
      """)

  @Argument(help: "Capture files in any format that Wireshark reads.", completion: .file())
  var captures: [String] = []

  @Option(
    name: .customLong("for"),
    help: ArgumentHelp("How long to capture, such as 30s or 2h. (default: 5m)", valueName: "TIME"))
  var duration: Duration?

  @Option(help: "The network interface on which to capture. (default: any)")
  var interface: String?

  @Option(help: ArgumentHelp("Assess only the server with this IP address.", valueName: "ADDRESS"))
  var server: String?

  @Option(help: "The server's NFS port.")
  var port: UInt16 = 2049

  @Option(help: "Also project the savings to a cluster of this size, from the captured nodes.")
  var nodes: Int?

  @Option(
    help: ArgumentHelp("Also write a report that plots the server's load.", valueName: "FILE"),
    completion: .file())
  var html: String?

  @Flag(help: "Print the results as JSON.")
  var json = false

  func validate() throws {
    guard captures.isEmpty || duration == nil && interface == nil else {
      throw ValidationError("--for and --interface are for a new capture, so they take no files.")
    }
    guard (.seconds(1)...(.seconds(7 * 86_400))).contains(duration ?? .seconds(1)) else {
      throw ValidationError("--for takes a time from 1s to 168h.")
    }
    guard server.map({ IPAddress($0) != nil }) ?? true else {
      throw ValidationError("--server takes an IP address.")
    }
    if let html, !html.hasSuffix(".html"), !html.hasPrefix("/dev/"), access(html, F_OK) == 0 {
      throw ValidationError("--html would overwrite \(html). Give it a name such as report.html.")
    }
    try check("nodes", nodes, 2...1_000_000)
  }

  func run() async throws {
    try OutputFile.check(html)
    let duration = duration ?? .seconds(300)
    let assessor = Assessor(
      captures.isEmpty ? .interface(interface ?? "any", for: duration) : .files(captures),
      port: port, server: server.flatMap { IPAddress($0) })
    let interrupt = Interrupt(assessor.stop, beforeExit: assessor.abort)
    let progress = ProgressLine()
    // dumpcap writes its header as soon as it captures.
    var invitation = captures.isEmpty ? Quantity.duration(Int(duration.components.seconds)) : nil
    let prediction: Prediction
    do {
      defer { withExtendedLifetime(interrupt) { progress.clear() } }
      prediction = try await assessor.run(nodeCount: nodes) {
        if let time = invitation.take() {
          progress.note("Capturing for \(time). Start the job now. Ctrl-C ends the capture early.")
        }
        progress.show("Read \(Quantity.bytes($0.captureBytes)) with \($0.requestCount) requests")
      }
    } catch {
      printError("\(programName): \(error)")
      throw Exit.failed
    }
    if let nodes, nodes <= prediction.nodeCount {
      printError("The capture already has \(prediction.nodeCount) nodes, so --nodes has no effect.")
    }
    if json { try printJSON(prediction) } else { print(prediction.text) }
    if let html { try OutputFile(path: html).write(page(for: prediction).html.utf8) }
  }

  private func page(for prediction: Prediction) -> WebPage {
    let timeline = prediction.timeline
    func chart(_ title: String, _ part: KeyPath<Load, Double>, label: (Double) -> String) -> String
    {
      func rates(_ load: KeyPath<Timeline.Interval, Load>) -> [Double] {
        timeline.intervals.map { $0[keyPath: load][keyPath: part] / timeline.intervalSeconds }
      }
      return LoadChart(
        title: "\(title) (\(prediction.modelledDeployment))",
        intervalSeconds: timeline.intervalSeconds,
        withoutPeers: rates(\.withoutPeers),
        withPeers: prediction.saved == nil ? [] : rates(\.withPeers), label: label
      ).figure
    }
    let charts = [
      chart("Bytes", \.bytes) { $0 < 1 ? "0" : Quantity.rate($0) },
      chart("Requests", \.requests) { Text.fixed($0, digits: 0) + "/s" },
    ]
    let servers = prediction.servers.keys.sorted().prefix(3).joined(separator: ", ")
    let start = Date(timeIntervalSince1970: min(timeline.startSeconds ?? 0, 1e11))
    return WebPage(
      title: "What caches on the nodes would save \(servers), from \(start)", text: prediction.text,
      sections: charts)
  }
}
