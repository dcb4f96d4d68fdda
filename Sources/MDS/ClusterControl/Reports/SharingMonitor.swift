import AdminAPI
import ClusterRPC
import ClusterWire
import Exports
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import ONCRPC
import Origin
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// Finds out why calls reach the MDS instead of a peer. Thread-safe.
package final class SharingMonitor: Sendable {
  let table = TableLock(SharingTable())
  /// The calls that the MDS has received only because there are peers.
  package let overheadCalls = Atomic<Int>(0)
  private let paths = TableLock(UnsharedPaths())
  /// All calls and FETCHes by directory and user; nil unless `load` has been called recently.
  private let watch = TableLock<(paths: UnsharedPaths, askedAt: Instant)?>(nil)
  let isWatched = Atomic(false)
  private let origin: BlockOrigin
  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules

  package init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules, origin: BlockOrigin
  ) {
    self.origin = origin
    self.operations = operations
    self.serveRules = serveRules
  }

  /// Counts a COMPOUND that has ended. Call it on the thread that ran its last operation.
  package func record(_ work: MetadataOperations<ExportTree>.Work) {
    if work.isCausedByPeers { overheadCalls.wrappingAdd(1, ordering: .relaxed) }
    let caller = work.run.caller
    let meter = work.run.meter
    guard meter.exportID != 0, caller.member == nil || caller.relay != nil,
      work.run.status != .NFS4ERR_DELAY, !work.isReferred, let object = work.object
    else { return }
    object.filerTraffic?.recordServed(calls: 1, readBytes: meter.readBytes)
    var reading = meter.readBytes > 0 ? reason(forReading: object, by: caller) : nil
    if reading == .fallback, work.isDirect { reading = .loneReader }
    let route: SharingTable.Route =
      if work.isChange {
        .change
      } else if caller.relay != nil {
        // A peer cannot tell this, because it knows nothing about what is in a private directory.
        lacksServePrivate(object) ? .private : .relayed
      } else if caller.usesKerberos {
        reading ?? .kerberos
      } else {
        reading ?? (object.isMetadataServedByPeers ? .directMount : .noMetadata)
      }
    table.withLock { table in
      table.add(route, export: meter.exportID, calls: 1)
      if route == .directMount {
        table.directClients[meter.exportID, default: []].insert(work.clientid)
      }
      if let reading { table.add(reading, export: meter.exportID, bytes: meter.readBytes) }
    }
    let detail: SharingTable.Route =
      switch work.stateOperation {
      case .OP_LOCK, .OP_LOCKU, .OP_LOCKT: .lock
      case nil: route == .relayed ? .lookup : route == .change ? .write : route
      default: route == .relayed || route == .change ? .open : route
      }
    var key = UnsharedPaths.Key(handle: object.handle, route: reading ?? detail)
    func add(at path: String?) -> Bool {
      paths.withLock { $0.add(key, at: path, bytes: meter.readBytes) }
    }
    // The other reasons apply to a whole export or client, so a path would add nothing.
    if caller.relay != nil || [.changed, .notCacheable, .private].contains(reading), !add(at: nil) {
      _ = add(at: operations.fileSystem.paths.path(of: object))
    }
    guard isWatched.load(ordering: .relaxed) else { return }
    key.user = UnsharedPaths.User(caller.principal)
    addLoad(key, in: meter.exportID, calls: 1, bytes: meter.readBytes + meter.writtenBytes) {
      object
    }
  }

  /// See `BlockOrigin.FetchObserver`.
  private func record(_ call: MemberCall, _ request: FetchRequest, index: UInt32, sentBytes: Int?) {
    let route: SharingTable.Route =
      if sentBytes == nil {
        .redirected
      } else if !request.excluded.isEmpty {
        .peersFailed
      } else if request.file.isDirectoryObject {
        .listing
      } else {
        origin.isPage(ofBytes: request.file.blockBytes) ? .sparse : .notCached
      }
    let user = (try? RPCPrincipal(call.credential)).flatMap(UnsharedPaths.User.init)
    let key = UnsharedPaths.Key(handle: request.file.objectID.handle, route: route, user: user)
    addLoad(
      key, in: request.file.version.file.export, calls: index == request.indices.lowerBound ? 1 : 0,
      bytes: sentBytes ?? 0
    ) { sentBytes == nil ? nil : try? operations.fileSystem.objectUnchecked(key.handle) }
  }

  /// Counts for an object's directory, or for its export if that is not known.
  private func addLoad(
    _ key: UnsharedPaths.Key, in export: UInt32, calls: Int, bytes: Int,
    object: () -> ExportedObject?
  ) {
    func add(at path: String?) -> Bool {
      watch.withLock { $0?.paths.add(key, at: path, calls: calls, bytes: bytes) ?? true }
    }
    guard !add(at: nil) else { return }
    let tree = operations.fileSystem
    guard let object = object(), let path = tree.paths.path(of: object) else {
      _ = add(at: tree.export(id: export)?.definition.pseudo ?? "/")
      return
    }
    let end = object.type == .NF4DIR ? nil : path.utf8.lastIndex(of: UInt8(ascii: "/"))
    _ = add(at: String(path[..<(end ?? path.endIndex)]))
  }

  /// Returns who has caused the load since the first of a series of calls.
  func load(by grouping: LoadDocument.Grouping, now: Instant) -> LoadDocument {
    let paths = watch.withLock { watch -> UnsharedPaths in
      if watch == nil { setWatched(true) }
      let paths = watch?.paths ?? UnsharedPaths(period: .seconds(30), now: now)
      watch = (paths, now)
      return paths
    }
    return paths.document(by: grouping, now: now)
  }

  private func setWatched(_ isOn: Bool) {
    isWatched.store(isOn, ordering: .relaxed)
    guard isOn else { return origin.onFetch(nil) }
    origin.onFetch { [weak self] in self?.record($0, $1, index: $2, sentBytes: $3) }
  }

  /// Forgets the oldest counts. Call it about once a second.
  func tick(now: Instant) {
    let direct = table.withLock { $0.directClients }.values.joined()
    let gone = operations.sessions.withTable { clients in direct.filter { !clients.hasLease($0) } }
    table.withLock { table in
      table.tick(now: now)
      table.directClients = table.directClients.mapValues { $0.subtracting(gone) }.filter {
        !$1.isEmpty
      }
    }
    paths.withLock { $0.tick(now: now) }
    watch.withLock { watch in
      watch?.paths.tick(now: now)
      guard let askedAt = watch?.askedAt, now - askedAt > .seconds(LoadDocument.watchSeconds) else {
        return
      }
      watch = nil
      setWatched(false)
    }
  }

  /// See `UnsharedPaths.largest`.
  func paths(below top: String) -> [SharingDocument.Path] {
    paths.withLock { $0 }.largest(below: top)
  }

  /// The shares of each export, with the paths that cause them.
  package var documents: [SharingDocument] {
    summary.map {
      var document = $0.document
      document.paths = paths(below: document.path)
      return document
    }
  }

  var tableSizes: [TableSize] {
    [
      TableSize("sharing_counts", table.withLock { $0.count }),
      TableSize("unshared_paths", paths.withLock { $0.count }),
      TableSize("load_paths", watch.withLock { $0?.paths.count ?? 0 }),
    ]
  }

  private func lacksServePrivate(_ object: ExportedObject) -> Bool {
    let tree = operations.fileSystem
    return !object.servesPrivateFiles && !serveRules.isPublic(object)
      && (try? tree.version(of: object))?.hasName == true
  }

  private func reason(forReading file: ExportedObject, by caller: Caller) -> SharingTable.Route {
    let tree = operations.fileSystem
    guard serveRules.isSelected(file) else { return .notCacheable }
    if lacksServePrivate(file) { return .private }
    guard let version = try? tree.version(of: file), version.isSettled, version.hasName,
      !operations.withState({ $0.index.files.isClosedToPeers(file.handle) })
    else { return .changed }
    guard caller.relay == nil else { return .fallback }
    guard version.size >= operations.policy.thresholds.minFileBytes else { return .smallFile }
    let hasPeer = operations.selector.hasDataServer(for: file, caller: caller)
    return hasPeer ? .fallback : .noPeer
  }

  /// Adds the growth of a peer's counters.
  func record(_ counts: [PeerReport.ExportCounts]) {
    let known = counts.filter { operations.fileSystem.export(id: $0.id) != nil }
    table.withLock { for export in known { $0.add(export) } }
    for export in known {
      operations.fileSystem.export(id: export.id)?.filerTraffic?
        .recordServed(calls: export.calls, readBytes: export.readBytes)
    }
  }

  /// The traffic of the exports of filers. It asks no filer.
  package var filers: [FilerDocument] {
    let exports = operations.fileSystem.exports.filter { $0.filerTraffic != nil }
    return exports.compactMap { export in
      guard let traffic = export.filerTraffic else { return nil }
      var document = FilerDocument(
        id: export.id, path: export.definition.pseudo, source: traffic.source)
      document.servedRequests = traffic.served.calls
      document.servedReadBytes = traffic.served.readBytes
      document.filerRequests = traffic.meter.requests.load(ordering: .relaxed)
      document.filerReadBytes = traffic.meter.readBytes.load(ordering: .relaxed)
      document.filerWrittenBytes = traffic.meter.writtenBytes.load(ordering: .relaxed)
      document.roundTripSeconds = traffic.meter.roundTrip?.inSeconds
      document.bytesPerSecond = traffic.meter.bytesPerSecond.map { Int(min($0, 1e18)) }
      document.waitSeconds = traffic.meter.waitTime.inSeconds
      document.maxStateAgeSeconds =
        Int((export.definition.revalidateTime + REVALIDATE1args.cacheTime).inSeconds)
      document.outageSeconds = traffic.meter.outageTime.map { Int($0.inSeconds) }
      return document
    }
  }

  /// See `SharingTable.summary`.
  package var summary: [(document: SharingDocument, problem: Problem?)] {
    let all = operations.fileSystem.exports
    let exports = all.map { export in
      let definition = export.definition
      let path = export.definition.pseudo
      var entry = SharingTable.Export(id: export.id, path: path)
      if definition.servesMetadata { entry.cured.insert(.noMetadata) }
      if definition.servesPrivateFiles { entry.cured.insert(.private) }
      if table.withLock({ $0.directClients[export.id] == nil }) { entry.cured.insert(.directMount) }
      // Such an export cannot have `serve.metadata`.
      if path == "/" || all.contains(where: { $0.definition.pseudo.hasPrefix(path + "/") }) {
        entry.avoidable.remove(.noMetadata)
      }
      if !operations.policy.grantsLayouts { entry.avoidable = [] }
      return entry
    }
    return table.withLock { $0 }.summary(of: exports)
  }

  package var metrics: [MetricFamily] {
    var ratios = [MetricFamily.Sample]()
    var problems = [(String, Int)]()
    for (export, problem) in summary {
      problems.append(("\(export.id)", problem == nil ? 0 : 1))
      var shares = [("change", "calls", export.changes)]
      for reason in export.reasons {
        shares += [(reason.name, "calls", reason.calls), (reason.name, "bytes", reason.bytes)]
      }
      ratios += shares.map { reason, unit, share in
        let labels = [("export_id", "\(export.id)"), ("reason", reason), ("unit", unit)]
        return MetricFamily.Sample(labels: labels.map { .init($0, $1) }, value: share)
      }
    }
    return [
      MetricFamily(
        name: "p2pnfs_export_unshared_ratio",
        help: "Share of an export's calls or read bytes that the MDS served in the last 5 minutes.",
        kind: .gauge, samples: ratios),
      .family(
        "export_not_shared", "1 while an export has the problem export_not_shared.", .gauge,
        "export_id", problems),
    ]
  }
}

extension FilerMeter {
  /// For how long the filer has not replied; nil unless it has stalled.
  package var outageTime: Duration? { stalledAt.map { MonotonicClock.now() - $0 + Self.stallTime } }
}
