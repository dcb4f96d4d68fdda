import AdminAPI

/// Builds peer reports for tests.
enum Reports {
  /// Returns the report of a peer, in rack `a/1` by default, that served `ram` bytes from memory.
  static func peer(
    _ name: String, rack: String = "1", boot: UInt64 = 1, uptime: Int = 1, ram: Int = 0,
    fetched: Int = 0, taken: [String: Int] = [:]
  ) -> PeerReport {
    var report = PeerReport(
      name: name, version: "1", address: "192.0.2.\(name.utf8.count):2049",
      admin: "127.0.0.1:9701", boot: boot)
    (report.zone, report.rack, report.uptimeSeconds) = ("a", rack, uptime)
    report.counts.bytesBySource = ["ram": ram]
    report.counts.fetchedBytes = fetched
    report.counts.downloadedBytes = taken
    return report
  }
}
