import AdminAPI
import Foundation
import Lab
import Telemetry

/// Waits up to a minute for a condition.
func waitUntil(_ what: String, _ condition: () async throws -> Bool) async throws {
  try await eventually(what, within: .seconds(60), condition)
}

/// Blocks the calling thread for up to 30 seconds, until a condition is true.
func blockUntil(_ what: String, _ condition: () throws -> Bool) throws {
  for _ in 0..<300 {
    if try condition() { return }
    usleep(100_000)
  }
  throw LabError("timed out waiting until \(what)")
}

/// The `detail` of a peer's status.
struct PeerDetail: Decodable {
  struct Cache: Decodable {
    var blocks: Int
    var corrupt: Int
    var pass_through: Bool
    var waiting_bytes: Int
  }

  var cache: Cache
  var registered: Bool
  var mds: String?
  var mds_epoch: UInt64?
}

extension Daemon {
  /// The whole log, including that of earlier daemons with the same name.
  var log: String { (try? String(contentsOfFile: logPath, encoding: .utf8)) ?? "" }

  /// Returns the number of lines in the log that contain all of `texts`.
  func logCount(_ texts: String...) -> Int {
    log.components(separatedBy: "\n").count { line in texts.allSatisfy { line.contains($0) } }
  }

  /// Returns the response to a GET request to the admin API.
  func text(_ path: String) async throws -> String {
    String(decoding: try await get(path), as: UTF8.self)
  }

  /// Returns the sum of the samples whose name and labels begin with `p2pnfs_` and `prefix`. If
  /// there are none it returns NaN, which is not equal to, above or below any value.
  func metric(_ prefix: String) async throws -> Double {
    let values = try await text("/metrics").split(separator: "\n")
      .filter { $0.hasPrefix("p2pnfs_" + prefix) }
      .compactMap { $0.split(separator: " ").last.flatMap { Double($0) } }
    return values.isEmpty ? .nan : values.reduce(0, +)
  }

  /// Returns the number of entries in one of the daemon's tables, or NaN if it has no such table.
  func entries(_ table: String) async throws -> Double {
    try await metric("table_entries{table=\"\(table)\"}")
  }

  /// Returns the current problems of one kind.
  /// - Parameter cause: words of the summary, which select one of the kind's causes.
  func problems(_ kind: String, cause: String? = nil) async throws -> [Problem] {
    try await status().problems.filter { problem in
      problem.kind == kind && cause.map { problem.summary.contains($0) } != false
    }
  }

  func peerDetail() async throws -> PeerDetail {
    struct Status: Decodable { var detail: PeerDetail }
    return try JSONDecoder().decode(Status.self, from: Data(await get("/v1/status"))).detail
  }

  /// Waits until a peer has written all blocks of `large` to disk, and no others.
  func waitUntilLargeIsOnDisk() async throws {
    try await eventually("all blocks are on disk") {
      let cache = try await peerDetail().cache
      return cache.blocks == Cluster.largeBytes / (256 << 10) && cache.waiting_bytes == 0
    }
  }
}

extension Node {
  /// Runs one of the package's programs, which may fail.
  /// - Parameters:
  ///   - line: the program's name and its arguments, separated by single spaces.
  ///   - prefix: a command that starts the program, such as `setpriv` and its options.
  func tool(_ line: String, prefix: [String] = []) async throws -> CommandOutput {
    let words = line.components(separatedBy: " ")
    return try await attempt(prefix + [Daemon.program(words[0])] + words.dropFirst())
  }
}

extension CommandOutput {
  /// Standard output, followed by standard error.
  var text: String { output + error }
}
