import Lab

/// The file data that a peer served to its clients and fetched from other members.
public struct PeerTraffic: Codable, Sendable {
  /// The number of READs that succeeded.
  public var readCount = 0.0
  /// The bytes that those READs returned. They include the client's own read-ahead.
  public var askedBytes = 0.0
  /// The uncompressed bytes that the peer received, or nil if the daemon does not count them.
  public var fetchedBytes: Double?
  /// The calls to other members that clients caused. Their number does not grow with time.
  public var requestCount = 0.0

  /// The procedures that timers send. Relayed COMPOUNDs and PROXY_OPEN have counters of their own.
  private static let timed = [
    "COMPOUND", "REPORT", "KEEP", "GOSSIP", "MEMBERS", "SYNC", "STATUS", "PROBE", "IDENTIFY",
  ]

  /// The fetched bytes divided by the bytes asked for, or nil if the peer served nothing.
  public var amplification: Double? { askedBytes > 0 ? fetchedBytes.map { $0 / askedBytes } : nil }

  /// Reads a peer's counters and subtracts an earlier reading. Returns nil if there is no peer.
  init?(of peer: Daemon?, since earlier: PeerTraffic? = nil) async throws {
    guard let peer else { return nil }
    let series = try await peer.series()
      .filter { key, _ in !Self.timed.contains { key.contains("procedure=\"\($0)\"") } }
    func growth(_ names: String..., from start: Double?) -> Double? {
      let values = series.filter { key, _ in names.contains { key.hasPrefix($0) } }.values
      return values.isEmpty ? nil : values.reduce(-(start ?? 0), +)
    }
    readCount = growth("p2pnfs_reads_total", from: earlier?.readCount) ?? 0
    askedBytes = growth("p2pnfs_read_bytes_total", from: earlier?.askedBytes) ?? 0
    fetchedBytes = growth("p2pnfs_fetched_data_bytes_total", from: earlier?.fetchedBytes)
    requestCount =
      growth(
        "p2pnfs_member_calls_sent_total", "p2pnfs_mount_relayed_calls_total",
        "p2pnfs_proxy_opens_total", from: earlier?.requestCount) ?? 0
  }
}
