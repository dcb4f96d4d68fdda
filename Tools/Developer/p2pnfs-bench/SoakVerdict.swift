import Benchmarks
import Foundation
import Lab
import LoadGenerator
import Terminal

/// The resources that one daemon uses at one moment.
struct SoakSample: Sendable {
  /// Gauges of protocol state, which must be zero when all clients have left.
  static let stateGauges = ["opens", "delegations", "layouts", "grants"]
  private static let tablePrefix = "p2pnfs_table_entries{table=\""

  var descriptors: Int
  var residentBytes: Int
  var cpuSeconds: Double
  /// The number of entries, by the name of the table.
  var tables: [String: Int] = [:]
  var revocations = 0
  /// How often the problem `descriptors_exhausted` was reported.
  var limitReports = 0

  init(of daemon: Daemon) async throws {
    let pid = daemon.pid
    descriptors = try FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/fd").count
    residentBytes = ServerProcess(pid: pid).residentBytes
    cpuSeconds = ServerProcess(pid: pid).cpuSeconds
    for (series, value) in try await daemon.series().sorted(by: { $0.key < $1.key }) {
      if series.hasPrefix(Self.tablePrefix) {
        tables[String(series.dropFirst(Self.tablePrefix.count).prefix { $0 != "\"" })] = Int(value)
      } else if let name = Self.stateGauges.first(where: { series == "p2pnfs_" + $0 }) {
        tables[name] = Int(value)
      } else if series == "p2pnfs_grants_outstanding" {
        tables["grants"] = Int(value)
      } else if series == "p2pnfs_revocations_total" {
        revocations = Int(value)
      } else if series == #"p2pnfs_problems_total{kind="descriptors_exhausted"}"# {
        limitReports = Int(value)
      }
    }
  }
}

/// The measurements of one daemon over one tenth of the run.
struct SoakTenth: Sendable {
  /// Taken when the jobs have ended, while the long-lived client is still mounted.
  var end: SoakSample
  /// The largest size of each table. Caches evict in batches, so one sample could be a trough.
  var peakTables: [String: Int]
  var cpuMicrosecondsPerVisit: Double
}

/// One result of a soak, and the highest value with which the run passes.
struct SoakCheck: Encodable, Sendable {
  let key: String
  let title: String
  let value: Double
  let unit: Metric.Unit
  /// Nil if the value is only reported.
  let limit: Double?

  init(_ key: String, _ title: String, _ value: Double, _ unit: Metric.Unit, limit: Double? = nil) {
    self.key = key
    self.title = title
    self.value = value
    self.unit = unit
    self.limit = limit
  }

  var passes: Bool { limit.map { value <= $0 } ?? true }

  /// The cells of this result's row in the report.
  var row: [String] {
    [title, unit.text(value)] + (limit.map { [unit.text($0), passes ? "ok" : "FAILED"] } ?? [])
  }
}

/// Turns the measurements of one daemon into results with pass criteria.
struct SoakVerdict: Sendable {
  /// Allowed on top of 10%, so that counts near zero do not fail because of a few entries.
  private static let slack = (descriptors: 16, entries: 64)
  /// The MDS's tables that have an entry for each file that peers have fetched, with their bounds.
  /// They are meant for large data sets, so they are not full in the second tenth.
  private static let fileTables = [
    "distributed_files": 1 << 20, "lenders": 1 << 18, "stored_manifests": 300_000,
  ]
  /// The resident memory that these tables may take together for each file.
  private static let bytesPerFile = 300

  /// "mds" or "peer".
  let role: String
  let isShort: Bool
  let second: SoakTenth
  /// The number of files that are first read after the second tenth.
  let laterFiles: Int
  /// The number of files in a peer's full caches, on disk and in memory.
  let cachedFiles: Int

  private static func allowed(_ count: Int, slack: Int = Self.slack.descriptors) -> Int {
    count + count / 10 + slack
  }

  private func count(_ key: String, _ title: String, _ value: Int, atMost limit: Int?) -> SoakCheck
  {
    SoakCheck(
      "\(role)_\(key)", "\(role): \(title)", Double(value), .number, limit: limit.map { Double($0) }
    )
  }

  /// Compares the counts at the end of the last tenth with the second tenth.
  func countGrowth(_ last: SoakSample) -> [SoakCheck] {
    let before = second.end.descriptors
    let descriptors = count(
      "descriptors", "descriptors (second tenth: \(before))", last.descriptors,
      atMost: isShort && role != "mds" ? nil : Self.allowed(before))
    return [descriptors]
      + last.tables.sorted { $0.key < $1.key }.map { name, size in
        let peak = second.peakTables[name] ?? 0
        let isJudged = !isShort || SoakSample.stateGauges.contains(name)
        return count(
          "table_\(name)", "table \(name) (second tenth: up to \(peak))", size,
          atMost: isJudged
            ? Self.allowed(expectedEntries(of: name), slack: Self.slack.entries) : nil)
      }
  }

  private func expectedEntries(of table: String) -> Int {
    let peak = second.peakTables[table] ?? 0
    if let bound = Self.fileTables[table] { return min(bound, peak + laterFiles) }
    guard table == "availability_versions" else { return peak }
    // Announcements lag under load, so this view is compared with the caches that it describes.
    return cachedFiles * (role == "mds" ? SoakPlan.nodeCount : SoakPlan.nodeCount - 1)
  }

  /// Compares memory and CPU time of the last tenth with the second tenth.
  func costGrowth(_ last: SoakTenth) -> [SoakCheck] {
    let cpu = second.cpuMicrosecondsPerVisit
    return [
      memory("memory", "resident memory", last.end),
      SoakCheck(
        "\(role)_cpu", "\(role): CPU microseconds per file read (second tenth: \(Int(cpu)))",
        last.cpuMicrosecondsPerVisit, .number, limit: isShort ? nil : 1.1 * cpu),
    ]
  }

  private func memory(
    _ key: String, _ title: String, _ sample: SoakSample, factor: Double = 1.1
  ) -> SoakCheck {
    let before = second.end.residentBytes
    let listed = second.peakTables["distributed_files"]
    let addedFiles = listed.map { expectedEntries(of: "distributed_files") - $0 } ?? 0
    let limit = factor * Double(before) + Double(addedFiles * Self.bytesPerFile)
    return SoakCheck(
      "\(role)_\(key)", "\(role): \(title) (second tenth: \(Quantity.bytes(before)))",
      Double(sample.residentBytes), .bytes, limit: isShort ? nil : limit)
  }

  /// Checks that resources fell back after all clients left.
  /// - Parameter initial: the daemon before the first client came; nil for a peer, which keeps the
  ///   files of its cache open and their index in memory.
  func fallback(_ idle: SoakSample, initial: SoakSample?) -> [SoakCheck] {
    let limit =
      initial.map { $0.descriptors + Self.slack.descriptors }
      ?? (isShort ? nil : Self.allowed(second.end.descriptors))
    let state = SoakSample.stateGauges.reduce(0) { $0 + (idle.tables[$1] ?? 0) }
    return [
      count("idle_descriptors", "descriptors without clients", idle.descriptors, atMost: limit),
      count("idle_state", "opens, delegations, layouts, grants without clients", state, atMost: 0),
      memory(
        "idle_memory", "resident memory without clients", idle, factor: initial == nil ? 1.1 : 0.9),
    ]
  }
}
