import TestReports

@testable import AdminAPI
@testable import Telemetry

/// Returns a snapshot of the counters of a cluster whose peers are in racks 1, 1, 2, ….
func counts(
  at time: Double, egress: Int = 0, read: [Int], sent: [Int] = [], fetched: [Int] = [],
  duplicates: [Int] = [], slow: Int = 0, silent: Set<Int> = []
) -> CountsDocument {
  let value = { (list: [Int], place: Int) in list.indices.contains(place) ? list[place] : 0 }
  let peers = read.indices.map { place in
    var report = Reports.peer(
      String(repeating: "p", count: place + 1), rack: "\(place / 2 + 1)", ram: read[place],
      fetched: value(fetched, place))
    report.counts.sentBytes = value(sent, place)
    report.counts.duplicateBytes = value(duplicates, place)
    var buckets = Array(repeating: 0, count: 18)
    buckets[3] = read[place] >> 20
    buckets[12] = slow
    report.latencies = ["ram": Latencies(counts: buckets)]
    return CountsDocument.Peer(
      report, id: UInt64(place + 1), isUnresponsive: silent.contains(place))
  }
  return CountsDocument(
    time: time,
    mds: .init(address: "mds:2049", zone: "a", rack: "1", egressBytes: egress, readBytes: 0),
    peers: peers)
}
