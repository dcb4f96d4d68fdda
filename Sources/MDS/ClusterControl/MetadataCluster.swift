import AdminAPI
import AdminServer
import Dispatch
import Exports
import FoundationEssentials
import NFSServer
import NFSState
import NFSv4
import NIOCore
import Settings
import Support
import Swarm
import Synchronization
import Telemetry

/// The operator's view of the cluster and its jobs. Peers send reports here and receive their jobs
/// in the replies.
///
///     peer ── REPORT ─▶ PeerReportTable, EventLog         GET /v1/cluster, /v1/events
///          ◀── jobs ─── JobTable ◀────────────────── POST /v1/jobs
package final class MetadataCluster: ClusterSource {
  let service: any ServerParts
  package let state: Mutex<ClusterTables>
  /// The block exchange settings from the configuration file.
  let fileSettings: OriginExchange.Settings
  let threads: AdminThreads
  let events: EventLog
  let documents: ClusterDocuments
  private let culprits: CulpritMonitor
  /// See `ReportReply.farFilers`.
  private let farFilers = Mutex<[ReportReply.FarFiler]>([])

  /// - Parameters:
  ///   - events: the log that receives the peers' events.
  ///   - nfs: the address on which NFS is served.
  package init(
    service: any ServerParts, documents: ClusterDocuments, events: EventLog,
    nfs: String
  ) {
    self.documents = documents
    self.service = service
    threads = AdminThreads(service.operations.fileSystem)
    self.events = events
    culprits = CulpritMonitor(origin: service.origin)
    fileSettings = service.origin.withExchange { $0.settings }
    state = Mutex(
      ClusterTables(
        reports: PeerReportTable(address: nfs, now: service.operations.currentTime),
        policies: PolicyRollout(kept: documents.initialPolicy)))
    service.origin.onReport { [weak self] member, address, json in
      self?.reported(json, by: member, at: address)
    }
    service.origin.access?.onWarmQuery { [weak self] member, file in
      let handle = Data(file.bytes.readableBytesView).base64EncodedString()
      return self?.state.withLock { $0.isWarming(handle, at: member) }
    }
    service.origin.onUnchangedReport { [weak self] member in
      self?.reportedUnchanged(by: member) ?? false
    }
    service.onLeave { [weak self] member in
      guard let self else { return }
      let now = self.now
      self.state.withLock { $0.reports.left(member, now: now) }
    }
    runLocalPolicy()
    documents.tick(self)
  }

  package var now: Instant { service.operations.currentTime }

  /// Updates statistics, jobs and policies. Call it about once a second.
  package func tick() {
    let readBytes = Int(clamping: service.operations.counters.readByteCount)
    let blockBytes = Int(clamping: service.blocks.storedBytes.value)
    let now = now
    let files = service.operations.counters.takeFileSamples().map { file, byteCount in
      PeerReport.FileUse(
        handle: Data(file.bytes.readableBytesView).base64EncodedString(), bytes: byteCount)
    }
    culprits.tick(state, now: now)
    state.withLock { state in
      state.reports.servedDirectly(files, now: now)
      state.reports.tick(
        readBytes: readBytes, blockBytes: blockBytes,
        overheadCalls: service.sharing.overheadCalls.load(ordering: .relaxed),
        time: EventLog.wallClock(), now: now)
      state.handOverJobs(now: now)
      let reports = state.reports
      service.blocks.leastBlockBytes.store(reports.leastBlockBytes, ordering: .relaxed)
      state.policies.forgetPeers { reports.name(of: $0, now: now) == nil }
    }
    let far = service.operations.fileSystem.exports.compactMap { export -> ReportReply.FarFiler? in
      guard let meter = export.filerTraffic?.meter, meter.isFar else { return nil }
      return meter.roundTrip.map { .init(export: export.id, roundTrip: $0) }
    }
    farFilers.withLock { $0 = far }
    let filers = service.operations.fileSystem.exports.filter { $0.filerTraffic != nil }.map(\.id)
    service.operations.loneReaders.withLock { $0.filerExports = Set(filers) }
    service.setProtocolVersion(state.withLock { $0.reports.protocolVersion })
    service.sharing.tick(now: now)
    tickTuning(now)
    documents.tick(self)
  }

  private func reported(
    _ json: [UInt8], by caller: MemberIdentity, at address: HostAddress
  ) -> [UInt8]? {
    guard var report = try? PeerReport(json: json) else { return nil }
    let member = caller.id
    report.name = caller.name
    let last = state.withLock { $0.reports.entries[member]?.answer }
    let server = dataServer(of: member, formerly: last?.server)
    // Jobs select peers by name and locality, so the MDS does not rely on a peer's own claims.
    let declared = Locality(zone: report.zone, rack: report.rack, node: report.node)
    let locality =
      server?.locality
      ?? service.operations.selector.locality(ofServerAt: [address], declared: declared)
    report.zone = locality.zone
    report.rack = locality.rack
    report.node = locality.node
    // The MDS knows the address that clients use better than a peer that listens on a wildcard
    // address.
    if let server {
      report.address = server.addressText
      let accepts = report.acceptsKerberos == true
      service.operations.withState { $0.devices.setAcceptsKerberos(accepts, of: server.id) }
    } else if let listening = Endpoint(report.address), listening.isEverywhere,
      let host = IPAddress(bytes: address)
    {
      report.address = Endpoint(host: "\(host)", port: listening.port).description
    }
    // Skip membership events, because every member reports them and the MDS logs them itself.
    for event in report.events where !event.message.hasPrefix("member ") {
      var event = event
      event.node = report.name
      events.add(event)
    }
    report.events = []
    let now = now
    let time = EventLog.wallClock()
    let reads = report.reads.take()
    let decisions = report.decisions.take()
    culprits.add(report.sending.take(), by: member, in: state, now: now)
    let (work, exports) = state.withLock { state in
      let isKnown = state.reports.reported(report, by: member, now: now)
      if let reads { state.reads.reported(reads, by: member, time: time, now: now) }
      if let decisions { state.decisions.reported(decisions, by: "\(member.rawValue)", time: time) }
      let exports = isKnown ? state.reports.entries[member]?.exports : nil
      return (state.reply(to: report, by: member, isKnown: isKnown, now: now), exports)
    }
    service.sharing.record(exports ?? [])
    let reply = addressed(work, to: server)
    guard let encoded = last?.reply == reply ? last?.json : try? reply.json() else { return nil }
    // Do not cache a reply with jobs or a policy: the MDS resends those until they are confirmed.
    if reply.jobs.isEmpty, reply.policy == nil {
      let answer = PeerReportTable.Answer(reply: reply, json: encoded, server: server?.id)
      state.withLock { $0.reports.entries[member]?.answer = answer }
    }
    return encoded
  }

  /// Handles an empty report without any JSON, on the event loop.
  /// - Returns: whether the previous reply is still valid. If not, the peer sends a full report.
  private func reportedUnchanged(by member: MemberID) -> Bool {
    let now = now
    let known = state.withLock { state -> (last: PeerReportTable.Answer, work: ReportReply)? in
      guard let entry = state.reports.entries[member], let last = entry.answer else { return nil }
      state.reports.reportedUnchanged(by: member, now: now)
      return (last, state.reply(to: entry.report, by: member, isKnown: true, now: now))
    }
    guard let (last, work) = known else { return false }
    let server = dataServer(of: member, formerly: last.server)
    return server?.id == last.server && addressed(work, to: server) == last.reply
  }

  /// Returns a member's registration. A restarted peer has two until the previous one expires.
  private func dataServer(of member: MemberID, formerly id: UInt64?) -> RegisteredDataServer? {
    service.operations.withState { state in
      if let id, let server = state.devices.servers[id], server.isReachable { return server }
      let owned = state.devices.servers.values.filter { $0.member == member }
      return owned.first(where: \.isReachable) ?? owned.first
    }
  }

  /// Adds the peer's assignment and the address of the MDS to a reply.
  private func addressed(_ reply: ReportReply, to server: RegisteredDataServer?) -> ReportReply {
    var reply = reply
    reply.assignment = server.map { server in
      PeerAssignment(
        zone: server.locality.zone, rack: server.locality.rack, node: server.locality.node,
        addressIndex: server.usableAddressIndex)
    }
    reply.isProbing = server?.addressStates.contains(.unprobed) == true ? true : nil
    reply.wantsUsers = service.sharing.isWatched.load(ordering: .relaxed) ? true : nil
    reply.mdsAddress = service.announcedAddress
    reply.farFilers = farFilers.withLock { $0.isEmpty ? nil : $0 }
    reply.usesKerberos = service.kerberos.keys.isRequired ? true : nil
    if let server, case .unreachable(let failures) = server.standing {
      reply.probeFailures = failures
    }
    return reply
  }

  // MARK: Queries

  package func cluster() async -> ClusterDocument {
    await threads.withPaths { path in
      let (reports, policy) = self.state.withLock { ($0.reports, $0.policies.local) }
      let servers = self.service.operations.withState { Array($0.devices.servers.values) }
      let byMember = Dictionary(servers.map { ($0.member, $0) }) { $0.isSelectable ? $0 : $1 }
      var document = reports.document(
        time: EventLog.wallClock(), now: self.now,
        standing: { byMember[$0]?.standing ?? .unregistered }, path: path)
      document.mds.policy = policy
      return document
    }
  }

  package func load(by grouping: LoadDocument.Grouping) -> LoadDocument {
    service.sharing.load(by: grouping, now: now)
  }

  package func map(_ path: String) async throws(AdminRefusal) -> FileMapDocument {
    try await threads.run(for: [path]) { () throws(AdminRefusal) in
      var document = try self.fileMap(path)
      document.unshared = self.service.sharing.paths(below: path)
      return document
    }.get()
  }

  package func why(_ path: String, client: String, user: String?) async throws(AdminRefusal)
    -> ChoiceDocument
  {
    guard let address = IPAddress(client) else {
      throw .invalid("client must be an IPv4 or IPv6 address")
    }
    let ids: [UInt32]? = if let user { try MountExplainer.ids(of: user) } else { nil }
    return try await threads.run(for: [path]) { () throws(AdminRefusal) in
      let (target, real) = try FileSelection.object(
        at: path, in: self.service.operations.fileSystem)
      var document = try self.choice(of: target, at: real, client: address)
      document.path = path
      document.kerberos = try KerberosExplainer(self.service, client: address).notes(on: document) {
        self.state.withLock { $0.reports.entries.values.map(\.report) }
      }
      document.unshared = self.service.sharing.paths(below: path)
      if let ids { document.user = try self.rights(of: ids, to: target, at: real, client: address) }
      return document
    }.get()
  }

  // MARK: Jobs

  package func issue(_ request: JobRequest) async throws(AdminRefusal) -> JobDocument {
    try await saved(job: JobIssuer(cluster: self).issue(request))
  }

  /// Returns a job once its latest change is stored.
  private func saved(job id: String) async throws(AdminRefusal) -> JobDocument {
    try await documents.save(self)
    guard let document = try await jobs().first(where: { $0.id == id }) else {
      throw .conflict("the job has already been removed")
    }
    return document
  }

  package func jobs() async throws(AdminRefusal) -> [JobDocument] {
    try await documents.load(self)
    let now = now
    return state.withLock { state in
      state.jobs.documents(now: now) { state.reports.name(of: $0, now: now) }
    }
  }

  package func cancel(_ id: String) async throws(AdminRefusal) -> JobDocument {
    try await documents.load(self)
    guard state.withLock({ $0.jobs.cancel(id) }) else {
      throw .absent("no running job has this ID")
    }
    return try await saved(job: id)
  }
}

extension MetadataCluster {
  package var tableSizes: [TableSize] {
    let sharing = service.sharing.tableSizes + culprits.tableSizes
    return state.withLock { state -> [TableSize] in
      let parts = [
        state.reports.tableSizes, state.jobs.tableSizes, state.policies.tableSizes,
        state.reads.tableSizes, sharing,
      ]
      return Array(parts.joined())
    }
  }
}
