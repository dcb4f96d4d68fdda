import AdminAPI
import Origin
import Support
import Swarm
import Synchronization

/// The shell of the `CulpritList`. It has a lock of its own, so that empty reports do not wait
/// for an update.
final class CulpritMonitor: Sendable {
  private let list = Mutex(CulpritList())
  private let origin: BlockOrigin

  init(origin: BlockOrigin) { self.origin = origin }

  /// Records a member's uploads.
  func add(
    _ summary: UploadSummary?, by member: MemberID, in tables: borrowing Mutex<ClusterTables>,
    now: Instant
  ) {
    guard let summary else { return }
    let members = [member] + summary.transfers.map(\.to) + summary.slow.map(\.to)
    var racks: [MemberID: String] = [:]
    tables.withLock { for id in members { racks[id] = $0.reports.entries[id]?.report.rackName } }
    let locality = origin.withExchange { $0.neighborhood.locality }
    racks[CulpritList.mds] = PeerReport.rackName(zone: locality.zone, rack: locality.rack)
    list.withLock { $0.add(summary, by: member, now: now) { racks[$0] } }
  }

  /// Updates the culprits in `tables`. Call it about once a second.
  func tick(_ tables: borrowing Mutex<ClusterTables>, now: Instant) {
    origin.uploadMeter.tick()
    let slow = origin.withExchange { $0.takeSlowUploads() }
    add(origin.uploadMeter.takeSummary(slow: slow), by: CulpritList.mds, in: tables, now: now)
    let neighborhood = origin.withExchange { $0.neighborhood }
    let findings = list.withLock { list in
      list.update(from: neighborhood, now: now)
      return list.findings
    }
    tables.withLock { $0.reports.list(findings, now: now) }
  }

  var tableSizes: [TableSize] { list.withLock { $0.tableSizes } }
}
