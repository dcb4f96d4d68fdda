import AdminAPI
import AdminServer
import Dispatch
import Etcd
import Glibc
import Logging
import NIOPosix
import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let etcdUnreachable = Self(
    "etcd_unreachable", summary: "requests to etcd fail, so this MDS cannot lead",
    remedy: "check etcd's quorum with etcdctl endpoint health, then the network and TLS files")
  static let etcdAlarm = Self(
    "etcd_alarm", summary: "etcd refuses writes, so state is not stored and failover is impossible",
    remedy: "for NOSPACE, compact and defragment etcd, then run etcdctl alarm disarm")
  static let noLeader = Self(
    "no_leader", summary: "no MDS is the leader",
    remedy: "run p2pnfs status on each MDS and fix the problems that it lists")
  static let noStandby = Self(
    "no_standby", summary: "no standby can take over from this MDS",
    remedy: "start another MDS with the same failover section, or fix its problems")
  static let standbyUnusable = Self(
    "standby_unusable", summary: "this standby cannot serve the exports",
    remedy: "mount the leader's file systems on this host, at the exported paths")
  package static let leaderIsolated = Self(
    "leader_isolated", summary: "no client or peer responds to this MDS",
    remedy: "check this host's link to the clients' network")
}

/// The server that an elected MDS runs.
package protocol ServingLeader: AdminSource {
  /// Stops starting requests, and waits for those that are running.
  func drain() async

  /// Waits briefly for the service address to move to another host.
  func waitUntilAddressLeaves() async
}

/// The state of one process of an MDS with failover, and what its admin API shows of it.
package final class FailoverNode: Sendable {
  package enum Phase {
    case standby
    /// Elected, and loading the state.
    case starting
    case serving(any ServingLeader, flush: @Sendable () -> Void)
    case stopping
  }

  package struct State {
    package var phase = Phase.standby
    package var snapshot = ElectionKeys.Snapshot()
    /// When a round of requests to etcd last succeeded, and the error of the latest round.
    var contact: (time: Instant, error: String?) = (KillTimer.now, nil)
    var leaderSeen = KillTimer.now
    var standbySeen = KillTimer.now
    /// Until when the last check of the exports allows this standby to campaign.
    package var eligibleUntil = KillTimer.now
    package var exportError: String?
    /// When a leader that has made no further progress is considered hung.
    package var progressDue = Instant.zero
  }

  /// The exit status that asks for a new process: `EX_TEMPFAIL` of sysexits.h.
  package static let restartStatus: Int32 = 75
  /// How long etcd may be unreachable before it is reported. Its own elections take less.
  private static let contactLimit = Duration.seconds(3)
  /// How long a leader or a standby may be missing before it is reported.
  private static let vacancyLimit = Duration.seconds(10)
  /// How long a leader may take to load its state.
  private static let startLimit = Duration.seconds(60)
  /// How long a handover waits for the server to finish its requests and store its state.
  private static let handoverMilliseconds = 2000

  package let settings: FailoverSettings
  let name: String
  let server: String
  package let keys: ElectionKeys
  package let client: EtcdClient
  package let tracker: ProblemTracker
  package let events: EventLog
  package let state = Mutex(State())
  private let isHandingOver = Atomic<Bool>(false)
  private let live: LiveSettings
  private let logger: Logger
  private let start = KillTimer.now

  package init(
    settings: FailoverSettings, name: String, server: String, live: LiveSettings, events: EventLog,
    problems: ProblemTracker? = nil,
    logger: Logger
  ) throws {
    self.settings = settings
    self.name = name
    self.server = server
    self.live = live
    self.events = events
    self.logger = logger
    keys = ElectionKeys(settings)
    tracker = problems ?? ProblemTracker(logger: logger)
    client = try EtcdClient.make(settings)
  }

  var isStandby: Bool {
    if case .standby = state.withLock({ $0.phase }) { return true }
    return false
  }

  var serving: (any ServingLeader)? {
    guard case .serving(let status, _) = state.withLock({ $0.phase }) else { return nil }
    return status
  }

  private var reachesEtcd: Bool {
    state.withLock { KillTimer.now - $0.contact.time < Self.contactLimit }
  }

  func observed(_ snapshot: ElectionKeys.Snapshot) {
    state.withLock { state in
      state.snapshot = snapshot
      if snapshot.leader != nil { state.leaderSeen = KillTimer.now }
      if !snapshot.standbys.isEmpty { state.standbySeen = KillTimer.now }
    }
  }

  func elected(epoch: UInt64) {
    state.withLock { state in
      state.phase = .starting
      state.progressDue = KillTimer.now + Self.startLimit
    }
    logger.notice("elected leader", metadata: ["epoch": "\(epoch)", "name": "\(name)"])
  }

  /// Lists or resolves a problem of the cluster.
  package func set(_ kind: Problem.Kind, _ isPresent: Bool, detail: String = "") {
    let subject = "cluster \(settings.cluster)"
    guard isPresent else { return tracker.resolve(kind, subject: subject) }
    tracker.report(Problem(kind, subject: subject, detail: detail))
  }

  func reportProblems() {
    let current = state.withLock { $0 }
    let recently = KillTimer.now - Self.vacancyLimit
    set(.etcdUnreachable, !reachesEtcd, detail: current.contact.error ?? "")
    set(.noLeader, reachesEtcd && current.leaderSeen < recently)
    set(
      .standbyUnusable, isStandby && current.eligibleUntil < recently,
      detail: current.exportError ?? "a file system does not respond")
    set(.noStandby, !isStandby && current.standbySeen < recently)
  }

  /// Reports etcd's alarms until the task is cancelled. Renewals and reads succeed despite them.
  package func watchAlarms() async throws {
    while true {
      if let alarms = try? await client.send(EtcdCall<[String]>.alarms(), timeout: .seconds(1)) {
        set(.etcdAlarm, !alarms.isEmpty, detail: alarms.joined(separator: ", "))
      }
      try await Task.sleep(for: .seconds(2))
    }
  }

  // MARK: Ending

  /// Ends the process immediately. The supervisor starts a standby.
  package func abort(_ reason: String) -> Never {
    logger.error("leadership ends", metadata: ["reason": "\(reason)"])
    _exit(FailoverNode.restartStatus)
  }

  func abortIfHung() {
    guard state.withLock({ KillTimer.now > $0.progressDue }) else { return }
    abort("the server is not making progress; check the file systems of the exports and state_dir")
  }

  /// Ends the process. A leader first finishes its requests and stores its state, asynchronously.
  ///
  /// The process does not resign itself. Only its exit proves that no thread still changes a file,
  /// so the term is ended by the supervisor or, if that fails, by the next process.
  package func handOver(_ reason: String, status: Int32 = FailoverNode.restartStatus) {
    guard !isHandingOver.exchange(true, ordering: .relaxed) else { return }
    logger.notice(isStandby ? "stopping" : "leadership ends", metadata: ["reason": "\(reason)"])
    AuditLog.shared.endInterval(logger: logger)
    guard case .serving(let leader, let flush) = state.withLock({ $0.phase }) else { _exit(status) }
    DispatchQueue(label: "p2pnfs.HandoverLimit")
      .asyncAfter(deadline: .now() + .milliseconds(Self.handoverMilliseconds)) { _exit(status) }
    Task<Void, Never> {
      // A request whose reply is lost would be executed again by the next leader.
      await leader.drain()
      self.state.withLock { $0.phase = .stopping }
      let flushing = Task { try? await NIOThreadPool.singleton.runIfActive(flush) }
      // Keep the port open for now, because a Linux client waits three seconds after a refusal.
      await leader.waitUntilAddressLeaves()
      _ = await flushing.value
      _exit(status)
    }
  }

  /// Asks the leader, which may be this process, to hand over.
  private func requestHandover() async throws -> AdminOutcome {
    let limit = Duration.seconds(3)
    let snapshot = try keys.snapshot(await client.send(keys.list, timeout: limit))
    guard let leader = snapshot.leader, let term = snapshot.term else {
      return .refused("no MDS is the leader; see p2pnfs status")
    }
    for standby in snapshot.standbys {
      // A standby that has died stays listed until its lease ends.
      let left: Int = try await client.send(.timeToLive(standby.lease), timeout: limit)
      guard left >= settings.leaseSeconds - 2 else { continue }
      _ = try await client.send(keys.mark(keys.handover, for: leader), timeout: limit)
      return .done([
        "leader": .string(term.name), "leader_id": .string(term.server),
        "epoch": JSONValue(term.epoch),
      ])
    }
    return .refused("no standby can take over; start one, or run p2pnfs status on it")
  }
}

extension FailoverNode: AdminSource {
  package var cluster: (any ClusterSource)? { serving?.cluster }
  package var identities: (any IdentitySource)? { serving?.identities }
  package var exportPaths: [UInt32: String] { serving?.exportPaths ?? [:] }

  package func traffic() -> TrafficDocument { serving?.traffic() ?? TrafficDocument() }
  package func health() -> Health { serving?.health() ?? .healthy }
  package func problems() -> [Problem] { serving?.problems() ?? tracker.active }
  package func configuration() -> [String: String] { live.valuesInUse }

  package func readiness() -> Health {
    switch state.withLock({ $0.phase }) {
    case .standby: .unhealthy(reason: "this MDS is a standby")
    case .starting: .unhealthy(reason: "this MDS was elected and is loading its state")
    case .serving(let status, _): status.readiness()
    case .stopping: .unhealthy(reason: "this MDS is stopping")
    }
  }

  package func status() -> StatusDocument {
    let leading = serving?.status()
    let uptime = Int((KillTimer.now - start).components.seconds)
    var document =
      leading
      ?? StatusDocument(
        role: "standby", name: name, version: programVersion, nfs: configuration()["listen"] ?? "",
        uptimeSeconds: uptime)
    let snapshot = state.withLock { $0.snapshot }
    let standbys = snapshot.standbys.map { String(decoding: $0.value, as: UTF8.self) }
    let isCurrent = reachesEtcd
    let term = isCurrent && snapshot.leader != nil ? snapshot.term : nil
    document.failover = StatusDocument.Failover(
      cluster: settings.cluster, name: name, role: leading == nil ? "standby" : "leader",
      leader: term?.name, leaderId: term?.server,
      isServing: isCurrent && snapshot.isServing, epoch: snapshot.term?.epoch ?? 0,
      standbys: isCurrent ? standbys.sorted() : [])
    return document
  }

  package func metrics() -> [MetricFamily] {
    let snapshot = state.withLock { $0.snapshot }
    let epoch: UInt64 = snapshot.term?.epoch ?? 0
    let leading = serving?.metrics()
    let local: [MetricFamily] = [
      .single(
        "failover_leader", "1 while this MDS leads and serves.", .gauge, leading == nil ? 0 : 1),
      .single("failover_epoch", "The epoch of the latest leader.", .gauge, epoch),
      .single("failover_standbys", "Standbys that can take over.", .gauge, snapshot.standbys.count),
      .single(
        "failover_etcd_reachable", "1 while etcd requests succeed.", .gauge, reachesEtcd ? 1 : 0),
    ]
    if let leading { return leading + local }
    return local + [MetricFamily(countsOf: tracker)]
  }

  package func perform(_ action: AdminAction) async -> AdminOutcome {
    guard action == .failover else { return .unknown }
    do {
      return try await requestHandover()
    } catch {
      return .refused("cannot request a handover: \(error)")
    }
  }
}
