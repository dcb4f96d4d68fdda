import Foundation
import Lab

/// Delay lines that give every pair of machines the same round-trip time.
///
/// Each machine's link has a `Wiretap`, so a packet crosses two of them. Traffic between a client
/// and the peer on its own node crosses none.
struct DelayedLinks: Sendable {
  private let nodes: [Node]
  private let milliseconds: Double
  private var lines: [Wiretap] = []

  /// Inserts the lines, without any delay. There must be at least two nodes.
  /// - Parameter milliseconds: the round-trip time that ``calibrate()`` sets.
  /// - Throws: `LabError` if a line cannot be created.
  init(on nodes: [Node], milliseconds: Double) async throws {
    self.nodes = nodes
    self.milliseconds = milliseconds
    for node in nodes { lines.append(try await Wiretap(on: node)) }
  }

  /// Sets the round-trip time, which includes the time that the lines themselves need.
  /// - Returns: the time that ping then measures for each pair of machines, in milliseconds.
  /// - Throws: `LabError` if ping fails.
  func calibrate() async throws -> [Double] {
    var delay = milliseconds
    for _ in 0..<3 {
      for line in lines { line.conditions.roundTripMilliseconds = delay / 2 }
      delay = max(0, delay + milliseconds - (try await ping(from: nodes[0], to: nodes[1])))
    }
    for line in lines { line.conditions.roundTripMilliseconds = delay / 2 }
    var times: [Double] = []
    for (index, node) in nodes.enumerated() {
      for other in nodes[..<index] { times.append(try await ping(from: node, to: other)) }
    }
    return times
  }

  /// Returns the median time of consecutive pings, in milliseconds.
  private func ping(from node: Node, to other: Node) async throws -> Double {
    let output = try await node.run(["busybox", "ping", "-A", "-c", "200", other.address])
    let times = output.matches(of: /time=(\S+) ms/).compactMap { Double($0.1) }.sorted()
    guard !times.isEmpty else { throw LabError("ping printed no times", logTail: output) }
    return times[times.count / 2]
  }
}
