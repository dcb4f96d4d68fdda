import Terminal

/// The result of one run of a load against one server.
public struct ComparedRun: Codable, Hashable, Sendable {
  public var turnsPerSecond: Double
  public var bytesPerSecond: Double
  /// Latencies in seconds.
  public var p50: Double
  public var p99: Double
  public var p999: Double
  /// The server's CPU time per 10^9 bytes read or, for a load without reads, per 100,000 turns.
  public var serverCPUSeconds: Double
  /// The server's peak resident memory.
  public var peakBytes: Int

  /// - Parameter serverCPUSeconds: the server's total CPU time during the load.
  public init(_ result: LoadResult, serverCPUSeconds: Double, peakBytes: Int) {
    turnsPerSecond = result.turnsPerSecond
    bytesPerSecond = result.bytesPerSecond
    p50 = result.latencySeconds(50)
    p99 = result.latencySeconds(99)
    p999 = result.latencySeconds(99.9)
    let work =
      result.allBytes > 0 ? Double(result.allBytes) / 1e9 : Double(result.allTurns) / 1e5
    self.serverCPUSeconds = work > 0 ? serverCPUSeconds / work : 0
    self.peakBytes = peakBytes
  }

  /// Creates the result of a single transfer. Latencies and memory are not measured and are 0.
  /// - Parameter serverCPUSeconds: the total CPU time of all servers that took part.
  public init(byteCount: Int, seconds: Double, serverCPUSeconds: Double) {
    turnsPerSecond = 1 / seconds
    bytesPerSecond = Double(byteCount) / seconds
    p50 = 0
    p99 = 0
    p999 = 0
    peakBytes = 0
    self.serverCPUSeconds = serverCPUSeconds / Double(byteCount) * 1e9
  }

  /// The result as text.
  public var text: String {
    var lines = ["\(Text.fixed(turnsPerSecond, digits: 0)) per second"]
    if bytesPerSecond > 0 { lines[0] += ", \(Text.fixed(bytesPerSecond / 1e9, digits: 2)) GB/s" }
    let latencies = [("p50", p50), ("p99", p99), ("p99.9", p999)]
    lines.append(
      latencies.map { "\($0) \(Text.microseconds($1))" }.joined(separator: ", "))
    if peakBytes > 0 {
      let work = bytesPerSecond > 0 ? "GB" : "100,000"
      lines.append(
        "server: \(Text.fixed(serverCPUSeconds, digits: 2)) CPU seconds per \(work),"
          + " at most \(Quantity.bytes(peakBytes)) resident")
    }
    return lines.joined(separator: "\n")
  }
}
