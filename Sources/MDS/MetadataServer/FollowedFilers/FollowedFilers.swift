import ClusterRPC
import ClusterWire
import Dispatch
import Exports
import FilerClients
import FoundationEssentials
import Glibc
import NIOCore
import ONCRPC
import RPC
import Settings
import Support
import Synchronization
import Telemetry

/// Serves all exports of the filers that the configuration names without a path, and gives each
/// node what its filer gives it.
///
///     filer ◀── EXPORT, ACCESS ── FilerSurvey ──▶ ExportLoader
///       ▲                             │ areas
///       └──── ACCESS ──── node ◀──────┘
///                          └── findings ──▶ NodeGrants
final class FollowedFilers: Sendable {
  /// The clients of each usable export of a filer, by the pseudo path of the filer's entry. Each
  /// server of a failover cluster may know the filer by another name.
  typealias Offers = [String: [String: [String]]]

  private struct Published {
    var areas: [RightsCall.Area] = []
    var version = UInt32.random(in: 0...(.max))
    var isBypassed = false
    var silentFilers: [String] = []
  }

  /// Without this copy, a start during a filer's outage would make all its filehandles stale.
  static let document = "followed-exports"
  /// A copy of the nodes' rights.
  private static let rightsDocument = "followed-rights"

  let grants = NodeGrants(now: MonotonicClock.now)
  let storedOffers: Offers
  private let store: any StateStore
  private let bypassFile: String
  private let published: Mutex<Published>
  private let surveys = Mutex<[FilerSurvey]>([])
  private let lastOffers: Mutex<Offers>
  private let queue = DispatchQueue(label: "p2pnfs.FollowedFilers")
  private let isBusy = Atomic<Bool>(false)
  private let savedRights = Mutex<Set<NodeGrants.Stored>>([])
  private let hasNewRights = Atomic<Bool>(false)
  private let isStopped = Atomic<Bool>(false)
  private let hasSurveyed = Atomic<Bool>(false)

  /// Reads from the disk, so do not call it on an event loop.
  init(store: any StateStore, stateDirectory: String) throws(StorageError) {
    self.store = store
    bypassFile = RightsCall.bypassFile(in: stateDirectory)
    storedOffers = try store.readJSON(Offers.self, from: Self.document) ?? [:]
    grants.restore(try store.readJSON([NodeGrants.Stored].self, from: Self.rightsDocument) ?? [])
    lastOffers = Mutex(storedOffers)
    published = Mutex(Published(isBypassed: access(bypassFile, F_OK) == 0))
  }

  /// Replaces each entry of a followed filer by its exports. Another entry keeps its pseudo path.
  static func expand(_ entries: [ExportSettings], with offers: Offers) -> [ExportSettings] {
    var exports: [ExportSettings] = entries.filter { $0.filer?.isFollowed != true }
    for entry in entries {
      guard entry.filer?.isFollowed == true, let own = offers[entry.pseudo] else { continue }
      var outer: [String] = []
      for (path, clients) in own.sorted(by: { $0.key < $1.key })
      where !outer.contains(where: path.isWithin) {
        outer.append(path)
        // FreeBSD lists a network without its mask, so only the node can tell whether it is in it.
        let isExact: Bool = !clients.contains { $0.hasSuffix(".0") && IPAddress($0) != nil }
        let export: ExportSettings = entry.following(
          path, for: isExact ? ClientFiles.patterns(in: clients) : nil)
        if !exports.contains(where: { $0.pseudo == export.pseudo }) { exports.append(export) }
      }
    }
    return exports
  }

  /// Call it about once a second. Never blocks.
  func tick(_ loader: ExportLoader, in service: MetadataService, group: any EventLoopGroup) {
    let (changed, hasNewHosts) = grants.review()
    if hasNewHosts {
      service.operations.withState { $0.devices.invalidateRankings() }
      hasNewRights.store(true, ordering: .relaxed)
    }
    if !changed.isEmpty {
      let exports: [ExportDefinition] = service.operations.fileSystem.definitions
      let ids = Set(exports.filter { changed.contains($0.pseudo) }.map(\.exportID))
      DispatchQueue.global().async { service.maintenance.exportsChanged(rulesOf: ids) }
    }
    guard !isBusy.exchange(true, ordering: .acquiringAndReleasing) else { return }
    queue.async { [self] in
      survey(loader, in: service, group: group)
      isBusy.store(false, ordering: .releasing)
    }
  }

  /// Waits for the filers, because their clients need the event loops.
  func stop() {
    isStopped.store(true, ordering: .relaxed)
    surveys.withLock { $0 = [] }
  }

  private func survey(
    _ loader: ExportLoader, in service: MetadataService, group: any EventLoopGroup
  ) {
    let isBypassed: Bool = access(bypassFile, F_OK) == 0
    published.withLock { $0.isBypassed = isBypassed }
    let entries: [ExportSettings] = loader.followed
    let previous: Offers = lastOffers.withLock { $0 }
    let (offers, areas) = surveys.withLock { surveys -> (Offers, [RightsCall.Area]) in
      surveys.removeAll { !entries.contains($0.entry) }
      for entry in entries where !surveys.contains(where: { $0.entry == entry }) {
        guard let filer = entry.filer, !isStopped.load(ordering: .relaxed) else { continue }
        surveys.append(
          FilerSurvey(
            entry, filer, offered: previous[entry.pseudo] ?? [:], grants: grants, group: group,
            problems: service.problems))
      }
      for survey in surveys { survey.advance() }
      let silent: [String] = surveys.compactMap(\.silentFiler)
      published.withLock { $0.silentFilers = silent }
      let offers = Offers(surveys.map { ($0.entry.pseudo, $0.offered) }) { $1 }
      return (offers, surveys.flatMap(\.published))
    }
    guard !isStopped.load(ordering: .relaxed) else { return }
    grants.keep(exports: Set(areas.map(\.export)))
    do {
      try loader.offer(offers, in: service)
      if offers != previous { try store.writeJSON(offers, to: Self.document) }
      lastOffers.withLock { $0 = offers }
      if hasNewRights.exchange(false, ordering: .relaxed) { try saveRights() }
    } catch {
      let problem = Problem(.filerNotFollowed, subject: Self.document, detail: "\(error)")
      service.problems.report(problem, for: RightsCall.interval)
    }
    published.withLock { published in
      guard published.areas != areas else { return }
      published.areas = areas
      published.version &+= 1
    }
    hasSurveyed.store(true, ordering: .relaxed)
  }

  private func saveRights() throws {
    let rights = Set(grants.stored)
    guard rights != savedRights.withLock({ $0 }) else { return }
    try store.writeJSON(rights, to: Self.rightsDocument)
    savedRights.withLock { $0 = rights }
  }

  /// Handles FILER_RIGHTS.
  func reply(to call: RPCCall, on connection: RPCConnection, in service: MetadataService) {
    guard connection.identity.member != nil else {
      return connection.reply(xid: call.xid, .authError(.AUTH_TOOWEAK))
    }
    let host: HostAddress = connection.remoteHost
    guard let request: RightsCall.Request = REPORT1.decode(call.arguments),
      !request.confirmsFindings || grants.record(request.findings, of: host)
    else { return connection.reply(xid: call.xid, .garbageArgs) }
    if request.isPointOfConsistency { service.operations.recordConsistencyPoint(for: host) }
    let current: Published = published.withLock { $0 }
    var reply = RightsCall.Reply(version: current.version, areaCount: current.areas.count)
    reply.isSurveyed = hasSurveyed.load(ordering: .relaxed)
    reply.isBypassed = current.isBypassed
    reply.silentFilers = current.silentFilers
    reply.isInGrace = service.operations.recovery.standing.graceSecondsLeft > 0
    reply.admitting = service.operations.fileSystem.exports.map(\.definition)
      .filter { $0.onRemoteObject != nil && $0.servesMetadata }
      .filter { $0.isPeerAllowed?(host) != false || grants.isAsking(host, about: $0.pseudo) }
      .map(\.pseudo)
    var sizeBytes: Int = 0
    for area in current.areas.dropFirst(max(0, request.offset ?? .max)) {
      sizeBytes += (try? JSONEncoder().encode(area).count) ?? 0
      guard sizeBytes < REPORT1.limitBytes / 2 else { break }
      reply.areas.append(area)
    }
    connection.reply(xid: call.xid, .success, results: [REPORT1(encoding: reply).xdr])
  }
}
