import AdminAPI
import Telemetry

/// Builds peer reports for tests.
public enum Reports {
  /// Returns the report of a peer, in rack `a/1` by default, that served `ram` bytes from memory.
  public static func peer(
    _ name: String, rack: String = "1", boot: UInt64 = 1, uptime: Int = 1, ram: Int = 0,
    fetched: Int = 0, taken: [String: Int] = [:]
  ) -> PeerReport {
    var report = PeerReport(
      name: name, version: "1", address: "192.0.2.\(name.utf8.count):2049",
      admin: "127.0.0.1:9701", boot: boot)
    report.zone = "a"
    report.rack = rack
    report.uptimeSeconds = uptime
    report.counts.bytesBySource = ["ram": ram]
    report.counts.fetchedBytes = fetched
    report.counts.downloadedBytes = taken
    return report
  }
}

extension StatusDocument {
  /// The status of an MDS with one peer, in which most fields are set.
  public static let sample = StatusDocument(
    role: "mds", version: "1", nfs: "[::1]:2049", uptimeSeconds: 90_061,
    bytesBySource: ["mds": 1, "disk": 3 << 20], counters: ["reads": 7],
    peers: [
      .init(
        address: "192.0.2.7:2049", state: "registered", zone: "a", registeredSeconds: 61,
        grants: 2, layouts: 3)
    ],
    detail: ["empty": [:], "list": [1, 2.5, "x/y", true, nil, ["deep": -1]]])
}
