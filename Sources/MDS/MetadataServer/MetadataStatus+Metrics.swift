import AdminAPI
import ClusterRPC
import Exports
import Linux
import NFSServer
import NFSSessions
import NFSState
import Settings
import Support
import Telemetry

/// The Prometheus metrics of the MDS.
extension MetadataStatus {
  func metrics() -> [MetricFamily] {
    let parts: [[MetricFamily]] = [
      service.sessions.metrics(role: "mds", paths: exportPaths), trafficMetrics, stateMetrics,
      recoveryMetrics, MetricFamily.memberCalls, registry.families(), service.gossipMetrics,
      [MetricFamily(countsOf: service.problems)], credentials.metrics,
      service.sharing.metrics, filerMetrics, culpritMetrics,
    ]
    return Array(parts.joined())
  }

  func traffic() -> TrafficDocument {
    service.sessions.traffic.document(paths: exportPaths) { IPAddress(bytes: $0)?.description }
  }

  var exportPaths: [UInt32: String] {
    let exports = service.operations.fileSystem.exports
    return Dictionary(exports.map { ($0.id, $0.definition.pseudo) }) { first, _ in first }
  }

  private var trafficMetrics: [MetricFamily] {
    let counters = service.operations.counters
    let origin = service.origin
    return [
      .family(
        "sent_bytes_total",
        "Origin egress in bytes: file data to clients and compressed blocks to peers.", .counter,
        "to",
        [
          ("clients", counters.readByteCount),
          ("peers", service.blocks.storedBytes.value),
        ]),
      .single(
        "writes_total", "WRITEs and steps of server-side copies.", .counter, counters.writeCount),
      .single(
        "written_bytes_total", "Bytes of file data stored by WRITE and COPY.", .counter,
        counters.writtenByteCount),
      .single("file_opens_total", "Successful OPEN operations.", .counter, counters.openCount),
      .single(
        "referrals_total", "Replies that referred a client to the peer on its node.", .counter,
        counters.referralCount),
      .single(
        "block_requests_waiting", "Block requests from peers that are queued at the MDS.", .gauge,
        UInt64(clamping: origin.withExchange { $0.waitingCount })),
    ]
  }

  private var filerMetrics: [MetricFamily] {
    let filers = service.sharing.filers
    func samples(_ value: (FilerDocument) -> Int) -> [(String, Int)] {
      filers.map { ("\($0.id)", value($0)) }
    }
    func metric(
      _ name: String, _ help: String, _ kind: MetricFamily.Kind, _ value: (FilerDocument) -> Double?
    ) -> MetricFamily {
      let samples = filers.compactMap { filer in
        value(filer).map {
          MetricFamily.Sample(labels: [.init("export_id", "\(filer.id)")], value: $0)
        }
      }
      return MetricFamily(name: name, help: help, kind: kind, samples: samples)
    }
    return [
      .family(
        "filer_max_state_age_seconds", "Greatest age of the state that is served.", .gauge,
        "export_id", samples { $0.maxStateAgeSeconds ?? 0 }),
      .family(
        "filer_outage_seconds", "How long the filer has not replied, or 0.", .gauge, "export_id",
        samples { $0.outageSeconds ?? 0 }),
      .family(
        "filer_rate_bytes_per_second", "Highest recent rate of replies, or 0.", .gauge,
        "export_id", samples { $0.bytesPerSecond ?? 0 }),
      metric(
        "p2pnfs_filer_round_trip_seconds", "Shortest recent round trip.", .gauge, \.roundTripSeconds
      ),
      metric(
        "p2pnfs_filer_wait_seconds_total", "Time during which a job waited for the filer.",
        .counter,
        \.waitSeconds),
      .family(
        "filer_read_bytes_total", "Bytes read from the filer for an export.",
        .counter, "export_id", samples(\.filerReadBytes)),
      .family(
        "filer_requests_total", "Requests sent to the filer for an export.",
        .counter, "export_id", samples(\.filerRequests)),
      .family(
        "filer_served_bytes_total", "Bytes of a filer's export that the MDS and peers served.",
        .counter, "export_id", samples(\.servedReadBytes)),
      .family(
        "filer_served_requests_total",
        "Calls for a filer's export that the MDS and peers answered.", .counter, "export_id",
        samples(\.servedRequests)),
      .family(
        "filer_written_bytes_total", "Bytes written to the filer for an export.",
        .counter, "export_id", samples(\.filerWrittenBytes)),
    ]
  }

  private var culpritMetrics: [MetricFamily] {
    let entries = culprits()
    func metric(_ name: String, _ help: String, _ value: (Bottleneck, Bottleneck.Culprit) -> Double)
      -> MetricFamily
    {
      var seen = Set<[MetricFamily.Label]>()
      let samples = entries.compactMap { entry -> MetricFamily.Sample? in
        guard let culprit = entry.culprit else { return nil }
        let labels: [MetricFamily.Label] = [
          .init("kind", culprit.kind.rawValue), .init("name", entry.node),
          .init("limit", entry.limit),
        ]
        guard seen.insert(labels).inserted else { return nil }
        return MetricFamily.Sample(labels: labels, value: value(entry, culprit))
      }
      return MetricFamily(name: name, help: help, kind: .gauge, samples: samples)
    }
    return [
      metric(
        "p2pnfs_culprit_delay_seconds",
        "How long a slow node or rack has delayed others in the last ten minutes."
      ) { $1.delaySeconds },
      metric("p2pnfs_culprit_rate_ratio", "The rate of a slow node or rack over the usual rate.") {
        Double($0.bytesPerSecond) / Double(max(1, $1.usualBytesPerSecond))
      },
    ]
  }

  private var stateMetrics: [MetricFamily] {
    let state = service.operations.withState { state in
      (
        servers: Array(state.devices.servers.values), opens: state.opens.count,
        delegations: state.delegations.count, layouts: state.layouts.count,
        grants: state.grants.count,
        granted: state.layouts.totalGranted, recalled: state.layouts.totalRecalled,
        revocations: state.grants.revocationsIssued, limitHits: state.index.clients.limitHits
      )
    }
    let away = state.servers.count { !$0.isSelectable }
    return [
      .tables(tableSizes() + AuditLog.shared.tableSizes + credentials.tableSizes),
      .single("connections", "Open TCP connections.", .gauge, service.connectionCount),
      .single(
        "unresponsive_exports", "Exports whose file system has been unresponsive for 10 seconds.",
        .gauge,
        service.problems.active.count { $0.kind == Problem.Kind.exportUnresponsive.name }),
      .family(
        "data_servers", "Registered peers, by whether clients are sent to them.", .gauge, "state",
        [
          ("serving", state.servers.count - away), ("away", away),
          ("overloaded", state.servers.count { $0.isOverloaded }),
        ]),
      .single("opens", "Opens held by clients.", .gauge, state.opens),
      .single("delegations", "Delegations held by clients and peers.", .gauge, state.delegations),
      .single("layouts", "Layouts held by clients.", .gauge, state.layouts),
      .single(
        "directory_log_entries_total", "Directory objects that were outdated or withdrawn.",
        .counter, service.operations.directories.withLog { $0.totalLogged }),
      .single(
        "directory_waits_total", "Times that a change waited for peers that serve metadata.",
        .counter, service.operations.directories.waitCount),
      .single(
        "grants_outstanding", "Grants that all peers hold from the MDS.", .gauge, state.grants),
      .single("layouts_granted_total", "Layouts granted.", .counter, state.granted),
      .single("layouts_recalled_total", "Layouts recalled.", .counter, state.recalled),
      .single(
        "revocations_total", "Revocations of grants sent to peers.", .counter, state.revocations),
      .family(
        "state_limit_hits_total", "Requests that reached a limit on client state.", .counter,
        "limit", StateLimit.allCases.map { ($0.rawValue, state.limitHits[$0] ?? 0) }),
      .single(
        "descriptors", "File descriptors in use, connections included.", .gauge,
        service.storage.descriptors.used),
      .single(
        "descriptor_limit", "The maximum number of file descriptors.", .gauge,
        service.storage.descriptors.limit),
    ]
  }

  private var recoveryMetrics: [MetricFamily] {
    let recovery = service.operations.recovery.standing
    return [
      .single(
        "grace_seconds_left",
        "Seconds until the grace period ends, unless further reclaims extend it.", .gauge,
        Int(recovery.graceSecondsLeft.rounded(.up))),
      .single(
        "clients_reclaimed", "Clients that have finished reclaiming since startup.", .gauge,
        recovery.reclaimed),
      .single(
        "opens_reclaimed", "Opens reclaimed since startup.", .gauge,
        recovery.reclaimedOpens),
      .single("clients_to_reclaim", "Clients that may still reclaim.", .gauge, recovery.pending),
      .single(
        "clients_recorded", "Clients that could reclaim if the MDS restarted now.", .gauge,
        recovery.recorded),
      .single(
        "recovery_store_failing", "1 while client recovery records cannot be written.", .gauge,
        recovery.isFailing ? 1 : 0),
    ]
  }
}
