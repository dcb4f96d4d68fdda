import AdminAPI
import Terminal

/// Formats the progress and results of jobs for a terminal.
public struct JobReport: Sendable {
  private let job: JobDocument

  /// Creates a report for one job.
  public init(_ job: JobDocument) { self.job = job }

  /// A one-line summary of the overall progress.
  public var progress: String {
    let ended = job.peers.count { ["done", "failed", "cancelled"].contains($0.state) }
    let peers = "\(ended) of \(job.peers.count) peers done"
    guard job.action.takesFiles else { return peers }
    guard job.fileCount > 0 || job.hasEnded else { return "listing the files" }
    let done = job.peers.reduce(0.0) { $0 + Double($1.bytesDone) }
    let all = Double(job.totalBytes) * Double(min(job.copies ?? .max, job.peers.count))
    let share = all > 0 ? Quantity.percent(done / all) : "-"
    return
      "\(share)  \(Quantity.bytes(Int(min(done, 1e18)))) of \(Quantity.bytes(Int(min(all, 1e18))))"
      + ", \(peers)"
  }

  /// A table with one row per peer.
  public var table: String {
    let peers = TextTable.lines(
      [["NAME", "ADDRESS", "STATE", "FILES", "BYTES", "FAILED", "CORRUPT", ""]]
        + job.peers.map { peer in
          [
            peer.name, peer.address, peer.state, "\(peer.filesDone) of \(job.fileCount)",
            Quantity.bytes(peer.bytesDone), "\(peer.filesFailed)", "\(peer.blocksCorrupt)",
            peer.reason ?? "",
          ]
        }, alignedRight: [3, 4, 5, 6])
    return (peers + skipped).joined(separator: "\n")
  }

  private var skipped: [String] {
    guard let skipped = job.skipped, skipped.count > 0 else { return [] }
    let groups = Dictionary(grouping: skipped.examples, by: \.reason).sorted { $0.key < $1.key }
    let others = skipped.count - skipped.examples.count
    return groups.flatMap { reason, files in
      ["", "Skipped, because \(reason):"] + files.map { "  " + TextTable.printable($0.path) }
    } + (others > 0 ? ["", "\(others) more files were skipped for the same reasons."] : [])
  }

  private static func state(of job: JobDocument) -> String {
    guard job.hasEnded else { return JobReport(job).progress }
    if job.isComplete { return job.skipped?.count ?? 0 > 0 ? "done; skipped files" : "done" }
    return job.peers.contains { $0.state == "cancelled" } ? "cancelled" : "incomplete"
  }

  /// Returns a table with one row per job.
  public static func list(_ jobs: [JobDocument]) -> String {
    guard !jobs.isEmpty else { return "No jobs." }
    let rows = jobs.map { job in
      [
        job.id, job.action.rawValue, Quantity.duration(job.ageSeconds) + " ago",
        state(of: job),
        job.paths.joined(separator: " "),
      ]
    }
    return TextTable.lines(
      [["JOB", "ACTION", "STARTED", "STATE", "PATHS"]] + rows, alignedRight: []
    )
    .joined(separator: "\n")
  }
}
