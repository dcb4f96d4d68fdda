/// The file data that a peer served to its clients and fetched from other members.
struct PeerTraffic: Encodable, Sendable {
  /// The number of READs that succeeded.
  let readCount: Double
  /// The bytes that those READs returned. They include the client's own read-ahead.
  let askedBytes: Double
  /// The uncompressed bytes that the peer received, or nil if the daemon does not count them.
  let fetchedBytes: Double?
  /// The growth of its disk cache.
  let cachedBytes: Double
  /// The calls to other members that clients caused. Their number does not grow with time.
  let requestCount: Double

  /// The procedures that timers send. Relayed COMPOUNDs and PROXY_OPEN have counters of their own.
  private static let timed: [String] = [
    "COMPOUND", "REPORT", "KEEP", "GOSSIP", "MEMBERS", "SYNC", "STATUS", "PROBE", "IDENTIFY",
  ]

  /// The fetched bytes divided by the bytes asked for, or nil if the peer served nothing.
  var amplification: Double? { askedBytes > 0 ? fetchedBytes.map { $0 / askedBytes } : nil }

  /// - Parameter growth: that of the peer's metrics.
  init(_ growth: Counts) {
    let fetched: Counts = growth.filter { $0.key.hasPrefix("p2pnfs_fetched_data_bytes_total") }
    let caused: Counts = growth.filter { key, _ in
      !Self.timed.contains { key.contains("procedure=\"\($0)\"") }
    }
    readCount = growth.sum("p2pnfs_reads_total")
    askedBytes = growth.sum("p2pnfs_read_bytes_total")
    fetchedBytes = fetched.isEmpty ? nil : fetched.sum()
    cachedBytes = growth["p2pnfs_cache_bytes"] ?? 0
    requestCount =
      caused.sum("p2pnfs_member_calls_sent_total") + caused.sum("p2pnfs_mount_relayed_calls_total")
      + caused.sum("p2pnfs_proxy_opens_total")
  }
}
