import AdminAPI
import ClusterRPC
import ClusterWire
import FoundationEssentials
import Logging
import NFSv4
import NIOCore
import PeerCache
import Placement
import Settings
import Support
import Synchronization
import Telemetry

/// Sends a status report to the MDS every few seconds, and applies the jobs and policy updates in
/// the reply. While the status does not change, the reports are empty and less frequent.
struct PeerReporter: Sendable {
  /// The maximum numbers of files and events in a report, which keep it to a few kilobytes.
  static let fileCount = 12
  static let eventCount = 12
  static let timeout = TimeAmount.seconds(4)
  /// The maximum size of a report that includes recorded reads.
  static let fullBytes = 60_000
  /// The maximum number of consecutive empty reports. A full report then follows, in case a delayed
  /// old report has overwritten a newer one at the MDS.
  static let emptyLimit = 100

  let status: PeerStatus
  let links: BlockLinks
  let jobs: JobRunner
  let registration: ClusterRegistration
  let mdsCheck: MDSAddressCheck
  let boot: UInt64
  let logger: Logger
  let rules = CacheRules.Inbox()

  /// Sends reports until the task is cancelled. Each registration starts a new series.
  func run() async throws {
    defer { Task { await jobs.stop() } }
    var registrations = status.ready.registrations.makeAsyncIterator()
    var registeredAt: Instant?
    var lastEventNumber = 0
    repeat {
      await withTaskGroup(of: Int.self) { series in
        series.addTask { [registeredAt, lastEventNumber] in
          await sendSeries(after: registeredAt, lastEventNumber: lastEventNumber)
        }
        registeredAt = await registrations.next()
        series.cancelAll()
        lastEventNumber = await series.next() ?? 0
      }
    } while registeredAt != nil
    throw CancellationError()
  }

  /// Sends reports until the task is cancelled. After a registration, the first one is sent at once
  /// and further ones soon, until the peer is ready.
  /// - Returns: the number of the last event that the MDS has received.
  private func sendSeries(after registeredAt: Instant?, lastEventNumber: Int) async -> Int {
    var lastEventNumber = lastEventNumber
    var interval = 1.0
    var last: (report: PeerReport, reply: ReportReply)?
    var emptyCount = 0
    var startPause = Duration.zero
    while true {
      let starting = registeredAt.flatMap { status.ready.reason(after: $0) == nil ? nil : $0 }
      if starting != nil {
        try? await Task.sleep(for: startPause)
        startPause = min(.seconds(1), startPause * 2 + .milliseconds(20))
      } else {
        // In a large cluster reports are rare, but a change of the problems is sent at once.
        let due = MonotonicClock.now() + .seconds(interval - 0.25)
        let sent = last?.report.problems
        try? await status.exchange.control.tick(every: .seconds(min(interval, 2))) { [status] in
          MonotonicClock.now() >= due
            || sent?.map(\.summary) != status.reportedProblems.map(\.summary)
        }
      }
      guard !Task.isCancelled else { return lastEventNumber }
      let hasAdminAddress = status.ready.isListening
      let hasReadKeytab = status.kerberos.keys.isUsable || status.kerberos.keys.fault != nil
      var report = status.report(boot: boot)
      report.jobs = await jobs.progress
      let events = status.events.events(after: lastEventNumber, limit: Self.eventCount)
      report.events = events
      last?.report.uptimeSeconds = report.uptimeSeconds
      let isUnchanged = last?.report == report && !status.exchange.reads.isOn
      if !isUnchanged { status.exchange.control.recordActivity() }
      if isUnchanged, emptyCount < Self.emptyLimit, await call(.unchanged) == .unchanged {
        emptyCount += 1
      } else {
        emptyCount = 0
        last = await send(report).map { (report, $0) }
      }
      guard let reply = last?.reply else {
        interval = 2
        continue
      }
      lastEventNumber = events.last?.number ?? lastEventNumber
      // Clamp the interval, so that a bad value can neither flood the MDS nor stop the reports.
      interval = min(60, max(0.05, reply.intervalSeconds))
      if let version = reply.protocolVersion { links.version = version }
      status.exchange.reads.turn(on: reply.wantsReads == true)
      status.exchange.requester.users.turn(on: reply.wantsUsers == true)
      if let update = reply.policy, update.policy != status.exchange.policy { run(update.policy) }
      list(probeFailures: reply.probeFailures)
      status.kerberos.keys.isRequired = reply.usesKerberos == true
      status.monitor.culprits.withLock { $0 = reply.culprits ?? [] }
      let filers = (reply.farFilers ?? []).map {
        ($0.export, Duration.milliseconds($0.milliseconds))
      }
      links.distance.update(
        mds: await status.client.session.connection?.shortestRoundTrip(),
        filers: Dictionary(filers, uniquingKeysWith: max))
      mdsCheck.setAnnounced(reply.mdsAddress)
      if let assignment = reply.assignment,
        let connection = status.client.session.connection
      {
        await registration.apply(assignment, on: connection)
      }
      if !reply.jobs.isEmpty { status.exchange.control.recordActivity() }
      await jobs.take(reply.jobs)
      guard let starting, hasAdminAddress else { continue }
      var missing: Set<ReadyLine.Step> = []
      if reply.isProbing == true || reply.probeFailures != nil { missing.insert(.probe) }
      if reply.usesKerberos == true, !hasReadKeytab { missing.insert(.keytab) }
      status.ready.hasReported(
        after: starting, missing: missing,
        isFinal: reply.probeFailures != nil && reply.isProbing != true)
      // Jobs arrive in replies, and a script often starts one as soon as the peer is ready.
      interval = max(0.5, interval / 2)
    }
  }

  /// Reports the counters of a peer that is stopping. The wait is short, because mounts may be
  /// waiting for the next process.
  func sendLast() async {
    var report = status.report(boot: boot)
    report.jobs = await jobs.progress
    guard let bytes = try? report.json() else { return }
    _ = await call(REPORT1(json: ByteBuffer(bytes: bytes)), timeout: .milliseconds(250))
  }

  private func list(probeFailures: [String]?) {
    let subject = "advertised address"
    guard let detail = probeFailures?.joined(separator: "; ") else {
      return status.problemTracker.resolve(.notReachable, subject: subject)
    }
    status.problemTracker.report(Problem(.notReachable, subject: subject, detail: detail))
  }

  private func run(_ policy: Policy?) {
    status.exchange.run(policy)
    logger.notice(
      "applied a placement policy update from the MDS",
      metadata: ["policy": "\(policy == nil ? "configuration file" : "override")"])
  }

  /// Sends a full report, with the recorded reads if there are any.
  private func send(_ report: PeerReport) async -> ReportReply? {
    var report = report
    if status.exchange.reads.isOn, let bytes = try? report.json() {
      report.reads = status.exchange.reads.take(
        limitBytes: Self.fullBytes - bytes.count, blockBytes: status.settings.cache.blockBytes,
        now: MonotonicClock.now())
    }
    guard let bytes = try? report.json(), bytes.count <= REPORT1.limitBytes,
      let body = await call(REPORT1(json: ByteBuffer(bytes: bytes))),
      let reply = try? ReportReply(json: Array(body.json.readableBytesView))
    else {
      if let reads = report.reads { status.exchange.reads.lost(reads) }
      return nil
    }
    return reply
  }

  private func call(_ arguments: REPORT1, timeout: TimeAmount = Self.timeout) async -> REPORT1? {
    let result = await withCheckedContinuation { continuation in
      links.call(BlockExchange.originLink, .REPORT, arguments, timeout: timeout) {
        continuation.resume(returning: $0)
      }
    }
    guard let body = try? result.get(), let reply = try? REPORT1reply(xdr: body) else {
      return nil
    }
    status.exchange.gate.update(reply.rules)
    status.sessions.withTable { $0.secureExports = reply.rules.secure }
    if rules.post(reply.rules) { status.exchange.control.recordActivity() }
    return reply.jobs
  }
}

extension Problem.Kind {
  static let notReachable = Self(
    .addressUnreachable,
    summary: "the MDS cannot connect to this peer, so it sends no clients to it")
}

extension PeerStatus {
  /// The address that clients use to reach this peer. The listen address may be a wildcard.
  var reachableAddress: String {
    let listening = Endpoint(nfs).flatMap { try? SocketAddress(ipAddress: $0.host, port: $0.port) }
    let addresses = PeerAddresses.choose(
      advertised: settings.advertise, listening: listening,
      local: client.session.connection?.localAddress)
    guard let address = addresses.first.flatMap({ Uaddr($0.addr) }),
      let host = IPAddress(bytes: address.bytes)
    else { return nfs }
    return Endpoint(host: "\(host)", port: Int(address.port)).description
  }

  private var exportCounts: [PeerReport.ExportCounts] {
    var counts: [UInt32: PeerReport.ExportCounts] = [:]
    for export in traffic().exports {
      var answered = PeerReport.ExportCounts(id: export.id)
      answered.calls = export.usage.requests
      answered.readBytes = export.usage.readBytes
      counts[export.id] = answered
    }
    for (id, relayed) in server.mounts.counters.relayed.withLock({ Array($0) }) {
      counts[id, default: .init(id: id)].relayed = relayed
    }
    let sorted = counts.values.sorted { ($0.calls, $0.id) > ($1.calls, $1.id) }
    return Array(sorted.prefix(PeerReport.ExportCounts.limit))
  }

  /// The problems that the MDS does not know by itself. Its own probes find `notReachable`.
  var reportedProblems: [Problem] {
    problems().filter { !$0.isCaused(by: .notReachable) }
  }

  /// Returns the peer's current report for the MDS.
  func report(boot: UInt64) -> PeerReport {
    var report = PeerReport(
      name: name, version: programVersion, address: reachableAddress,
      admin: adminAddress.value, boot: boot)
    report.protocolVersion = BlockProtocol.versions.upperBound
    let locality = exchange.nodeLocality
    report.zone = locality.zone
    report.rack = locality.rack
    report.node = locality.node
    report.uptimeSeconds = Int(MonotonicClock.now().sinceOrigin / .seconds(1))
    report.state = service.reported
    report.acceptsKerberos = kerberos.keys.isUsable ? true : nil
    report.problems = reportedProblems
    report.bottleneck = monitor.bottleneck
    report.sending = counters.uploads.takeSummary(slow: exchange.takeSlowUploads())
    report.clients = sessions.withTable { $0.clientCount }
    report.grants = grants.count
    report.latencies = Dictionary(counters.latencies) { first, _ in first }
    report.counts.reads = load(counters.readCount)
    report.counts.bytesBySource = bytesBySource
    report.counts.sparedCalls = load(counters.sparedCalls)
    report.counts.refused = refusedCount
    report.counts.sentBytes = load(counters.sentBytes)
    report.counts.downloadedBytes = counters.downloadedBytesByRack
    report.counts.fetchedBytes = load(counters.fetchedBytes)
    report.counts.corruptionReports = load(counters.corruptionReports)
    report.counts.duplicateBytes = load(counters.duplicateBytes)
    if case let calls = load(server.mounts.counters.calls), calls > 0 {
      report.counts.mountCalls = calls
      report.counts.forwardedCalls = server.mounts.forwarder.relayed.total
    }
    report.counts.exports = exportCounts
    report.blockBytes = exchange.geometry.baseBytes
    report.policy = exchange.policy
    if settings.placement.policy != Policy() { report.configuredPolicy = settings.placement.policy }
    report.capacityBytesPerSecond = exchange.capacityBytesPerSecond
    report.egressLimitBytesPerSecond = settings.limits.egressBytesPerSecond
    report.decisions = exchange.takeDecisions()
    let disk = store.statistics
    report.cache.blocks = disk.blocks
    report.cache.bytes = disk.bytes
    report.cache.savedBytes = disk.savedBytes
    report.cache.quotaBytes = settings.cache.bytes
    report.cache.pinnedBytes = store.pinnedBytes
    let files = counters.fileUses.take(PeerReporter.fileCount, isWaiting: exchange.isLoading)
    report.files = files.map { file, byteCount in
      PeerReport.FileUse(
        handle: Data(file.bytes.readableBytesView).base64EncodedString(), bytes: byteCount)
    }
    return report
  }
}
