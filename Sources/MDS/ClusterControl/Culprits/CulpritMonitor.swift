import AdminAPI
import Origin
import Support
import Swarm
import Synchronization

/// The shell of the `CulpritFinder`. It has a lock of its own, so that empty reports do not wait
/// for a judgement.
final class CulpritMonitor: Sendable {
  private let finder = Mutex(CulpritFinder())
  private let origin: BlockOrigin

  init(origin: BlockOrigin) { self.origin = origin }

  /// Records a member's uploads.
  func add(
    _ samples: [UploadSample], by member: MemberID, in tables: borrowing Mutex<ClusterTables>,
    now: Instant
  ) {
    guard !samples.isEmpty else { return }
    let members = [member] + samples.flatMap { $0.transfers.map(\.to) }
    var racks: [MemberID: String] = [:]
    tables.withLock { for id in members { racks[id] = $0.reports.entries[id]?.report.rackName } }
    let locality = origin.withExchange { $0.neighborhood.locality }
    racks[CulpritFinder.mds] = PeerReport.rackName(zone: locality.zone, rack: locality.rack)
    finder.withLock { $0.timeline.add(samples, by: member, now: now) { racks[$0] } }
  }

  /// Updates the culprits and the link tests in `tables`. Call it about once a second.
  func tick(_ tables: borrowing Mutex<ClusterTables>, now: Instant) {
    origin.uploadMeter.tick()
    add(origin.uploadMeter.takeSamples(), by: CulpritFinder.mds, in: tables, now: now)
    // A peer ends a sample up to a second later, and sends it with its next report.
    let lag = Duration.seconds(tables.withLock { $0.reports.intervalSeconds } + 1.5)
    let (findings, links, suspects, droppedAt) = finder.withLock { finder in
      finder.judge(until: now - lag)
      return (
        finder.findings, finder.takeTests(now: now), finder.suspects, finder.timeline.droppedAt
      )
    }
    tables.withLock { tables in
      tables.reports.uploadsDroppedAt = droppedAt
      tables.reports.list(findings, now: now)
      tables.reports.test(links, suspects: suspects, now: now)
    }
  }

  var tableSizes: [TableSize] { finder.withLock { $0.tableSizes } }
}
