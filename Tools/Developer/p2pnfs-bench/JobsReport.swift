import Benchmarks
import Foundation
import ImportBenchmark
import Terminal

/// The results of `Tools/bench jobs`.
struct JobsReport: Encodable {
  var client = ""
  var kernelServer: String?
  var readAheadKiB: Int?
  var pingMilliseconds: [Double]?
  let hasSHAInstructions = (try? String(contentsOfFile: "/proc/cpuinfo", encoding: .utf8))?
    .split(whereSeparator: \.isWhitespace).contains { $0 == "sha_ni" || $0 == "sha2" }
  var runs: [JobsTestBed.Run] = []

  /// Tables of median times and requests.
  var lines: [String] {
    let header = [
      "", "seconds", "range", "over plain", "MDS CPU s", "peers' CPU s", "CPU over floor",
      "MDS MiB", "clients' MiB",
    ]
    let requestHeader = [
      "NFS requests", "of clients", "over kernel", "at the server", "over kernel", "other RPCs",
    ]
    var lines = [
      "\(client); read-ahead: \(readAheadKiB.map { "\($0) KiB" } ?? "the kernel's"); "
        + "SHA instructions: \(hasSHAInstructions.map { $0 ? "yes" : "no" } ?? "unknown")"
    ]
    if let times = pingMilliseconds?.map({ Text.fixed($0, digits: 3) }) {
      lines.append("Ping between each pair of machines: \(times.joined(separator: ", ")) ms")
    }
    let jobs = Self.groups(of: runs, by: \.job)
    lines += [""] + TextTable.lines([header] + jobs.flatMap(Self.rows))
    lines += [""] + TextTable.lines([requestHeader] + jobs.flatMap(Self.requestRows))
    if let kernelServer { lines += ["", KernelServer.note(on: kernelServer)] }
    return lines
  }

  private static func requestRows(ofJob runs: [JobsTestBed.Run]) -> [[String]] {
    groups(of: runs) { "\($0.server) \($0.stage)" }.map { rounds in
      func median(_ value: (JobsTestBed.Run) -> Double) -> Double {
        Spread(rounds.map(value))?.median ?? 0
      }
      let run = rounds[0]
      let kernel = runs.filter { $0.server == "kernel" && $0.stage == run.stage.withoutPeers }
      let control = Spread(kernel.map(\.requests))?.median
      let cells = [median(\.requests), median(\.serverRequests)].flatMap { count in
        ["\(Int(count))", control.map { Text.fixed(count / $0, digits: 2) } ?? ""]
      }
      return ["\(run.job), \(run.server), \(run.stage)"] + cells + ["\(Int(median(\.memberCalls)))"]
    }
  }

  private static func rows(ofJob runs: [JobsTestBed.Run]) -> [[String]] {
    groups(of: runs.filter { $0.server != "kernel" }) { "\($0.server) \($0.stage)" }.map { rounds in
      func median(_ value: (JobsTestBed.Run) -> Double, over divisor: Double? = 1) -> String {
        guard let spread = Spread(rounds.map(value)), let divisor else { return "unknown" }
        return Text.fixed(spread.median / divisor, digits: 2)
      }
      let run = rounds[0]
      let plain = runs.filter { $0.server == "plain" && $0.stage == run.stage.withoutPeers }
      let floor = runs.filter { $0.server.hasPrefix("floor") && $0.stage == run.stage.withoutPeers }
      let floorSeconds = run.server == "plain" ? nil : Spread(floor.map(\.peerCPUSeconds))?.median
      let times = rounds.map(\.seconds).sorted().map { Text.fixed($0, digits: 2) }
      return [
        "\(run.job), \(run.server), \(run.stage)", median(\.seconds),
        "\(times[0])-\(times[times.count - 1])",
        median(\.seconds, over: Spread(plain.map(\.seconds))?.median), median(\.mdsCPUSeconds),
        median(\.peerCPUSeconds), floorSeconds.map { median(\.peerCPUSeconds, over: $0) } ?? "",
        median(\.mdsSentBytes, over: 1_048_576), median(\.clientReceivedBytes, over: 1_048_576),
      ]
    }
  }

  /// Groups runs in the order in which their keys first appear.
  private static func groups<Key: Hashable>(
    of runs: [JobsTestBed.Run], by key: (JobsTestBed.Run) -> Key
  ) -> [[JobsTestBed.Run]] {
    var seen: Set<Key> = []
    let groups = Dictionary(grouping: runs, by: key)
    return runs.map(key).compactMap { seen.insert($0).inserted ? groups[$0] : nil }
  }
}
