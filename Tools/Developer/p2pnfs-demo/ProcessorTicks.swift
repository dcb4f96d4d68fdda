import Foundation

/// The clock ticks of the cores that this process may use, from proc_stat(5).
struct ProcessorTicks: Sendable {
  private var total = 0
  private var idle = 0

  /// Reads the counters. They are zero if /proc does not have them.
  init() {
    func rows(_ path: String) -> [[Substring]] {
      let text = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
      return text.split(separator: "\n").map { $0.split(whereSeparator: \.isWhitespace) }
    }
    let list = rows("/proc/self/status").first { $0.first == "Cpus_allowed_list:" }?.last ?? ""
    let cores = list.split(separator: ",").flatMap { range in
      let ends = range.split(separator: "-").compactMap { Int($0) }
      return ((ends.first ?? 0)...(ends.last ?? 0)).map { "cpu\($0)" }
    }
    for row in rows("/proc/stat") where row.count > 8 && cores.contains(String(row[0])) {
      let ticks = row[1...8].map { Int($0) ?? 0 }
      total += ticks.reduce(0, +)
      idle += ticks[3] + ticks[4]
    }
  }

  /// Returns the share of the time in which the cores were busy, with any program, in percent.
  func busyPercent(since earlier: Self) -> Int {
    total > earlier.total ? 100 - 100 * (idle - earlier.idle) / (total - earlier.total) : 0
  }
}
