import AdminAPI
import ClusterRPC
import Dispatch
import FilerClients
import Glibc
import Settings
import Support
import Synchronization

/// p2pnfs-adopt.service: keeps each mount of a followed filer on the route that it should take.
///
/// It runs as root and apart from the peer, so that it can take the node back to the filer when the
/// peer or the MDS has failed.
public final class AdoptionService: Sendable {
  private struct Knowledge {
    var rights = RightsFinder.Result()
    /// The last reply of the MDS; nil if the last call has failed.
    var reply: RightsCall.Reply?
    var failure: String?
    var admitting: [String] = []
    var hasPeerBeenReady = false
    /// Whether the peer has refused or missed all checks for longer than a restart takes.
    var isPeerAway = false
    var isPeerDrained = false
  }

  /// For how long a peer may be away for a restart.
  private static let restartSeconds = 5
  /// For how long the MDS and the peer must have worked again before the node returns.
  private static let returnSeconds = 10
  /// For how long the mounts of a boot wait for the peer.
  private static let bootSeconds = 20

  private let peer: PeerSettings
  private let link: MDSLink
  private let knowledge = Mutex(Knowledge())
  private let policy = Mutex<RoutePolicy?>(RoutePolicy.load())

  /// - Throws: ``SetupError`` or `ConfigurationError` if this machine is no peer.
  public init() throws {
    try PeerSetup.checkMachine()
    guard case .peer(let peer) = try PeerSetup.settingsInUse() else {
      throw SetupError("\(PeerSetup.configurationFile) must have 'role: peer'")
    }
    self.peer = peer
    link = MDSLink(peer)
  }

  /// Runs until the process is ended.
  /// - Throws: the reason why its files cannot be written.
  public func run() async throws {
    try LocalHost.makeDirectory(AdoptionFiles.directory, mode: 0o700)
    Stage.clear()
    // Programs that wait at a gate would fail if the process ended during an exchange. A handler,
    // unlike SIG_IGN, is not inherited by the mount commands.
    signal(SIGTERM) { _ in }
    let termination = DispatchSource.makeSignalSource(signal: SIGTERM)
    termination.setEventHandler {
      Task { try await AdoptionFiles.exclusively { () -> Void in _exit(0) } }
    }
    termination.resume()
    defer { termination.cancel() }
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { try await self.callMDS() }
      tasks.addTask { try await self.askFilers() }
      tasks.addTask { try await self.watchPeer() }
      tasks.addTask { try await self.keepPolicy() }
      tasks.addTask(executorPreference: BlockingExecutor()) {
        try await MountKeeper { self.policy.withLock { $0 } }.run()
      }
      try await tasks.next()
    }
  }

  private func callMDS() async throws {
    while true {
      let rights: RightsFinder.Result = knowledge.withLock { $0.rights }
      do {
        // After a restart of this service, the MDS keeps the findings of the previous process.
        let reply = try await link.report(rights.areas.isEmpty ? nil : rights.findings)
        knowledge.withLock { ($0.reply, $0.failure, $0.admitting) = (reply, nil, reply.admitting) }
      } catch {
        let text: String = (error as? SetupError)?.description ?? ConnectionFault(error).text
        knowledge.withLock { ($0.reply, $0.failure) = (nil, text) }
      }
      for _ in 0..<10 where await !link.isBroken {
        try await Task.sleep(for: .milliseconds(200))
        if knowledge.withLock({ $0.rights.findings }) != rights.findings { break }
      }
    }
  }

  private func askFilers() async throws {
    let finder = RightsFinder()
    while true {
      let rights: RightsFinder.Result = await finder.find(in: await link.areas)
      knowledge.withLock { $0.rights = rights }
      try await Task.sleep(for: .milliseconds(rights.areas.isEmpty ? 200 : 1000))
    }
  }

  private func watchPeer() async throws {
    let address: Endpoint = peer.admin.listen.local
    let client = AdminClient(host: address.host, port: address.port, timeout: .seconds(4))
    // Failures count, and not the age of a success, because jobs may starve this process too.
    var failedAt: Int?
    while true {
      let reply = try? await client.get("/readyz")
      let isDrained: Bool = ["draining", "not serving"].contains {
        reply?.body.starts(with: $0.utf8) == true
      }
      let now: Int = AdoptionFiles.now
      failedAt = reply?.status == 200 || isDrained ? nil : failedAt ?? now
      knowledge.withLock { [failedAt] knowledge in
        if reply?.status == 200 { knowledge.hasPeerBeenReady = true }
        knowledge.isPeerAway = now - (failedAt ?? now) >= Self.restartSeconds
        knowledge.isPeerDrained = isDrained
      }
      try await Task.sleep(for: .seconds(1))
    }
  }

  private func keepPolicy() async throws {
    let start: Int = AdoptionFiles.now
    var saved: RoutePolicy? = RoutePolicy.load()
    var policy: RoutePolicy = saved ?? RoutePolicy()
    var failedAt: Int?
    var isSettled = false
    let mountTable = MountTableWatch()
    policy.connections = NodeSize.local.connections
    policy.hasKerberos = LocalHost.exists("/etc/krb5.keytab")
    while true {
      let known: Knowledge = knowledge.withLock { $0 }
      let now: Int = AdoptionFiles.now
      let silent: [String] = known.reply?.silentFilers ?? []
      if !known.rights.areas.isEmpty
        || known.reply.map({ $0.isSurveyed && $0.areaCount == 0 }) == true
      {
        policy.hosts.merge(known.rights.hosts) { $1 }
        policy.offers = known.rights.offers(admitting: known.admitting)
        for index in policy.offers.indices where silent.contains(policy.offers[index].host) {
          policy.offers[index].obstacle = "its filer does not reply to the MDS"
        }
      }
      policy.mountAddress = policy.mountAddress ?? ClusterMounts(includesMDS: false).mountAddress
      let isPeerReady: Bool = known.hasPeerBeenReady && !known.isPeerAway && !known.isPeerDrained
      policy.isPeerSilent =
        known.failure != nil || known.isPeerAway
        || !silent.isEmpty && policy.offers.allSatisfy { silent.contains($0.host) }
      var fault: String? = known.failure.map { "the MDS is out of reach (\($0))" }
      if known.reply?.isInGrace == true { fault = "the MDS is in its grace period" }
      if !isPeerReady { fault = fault ?? "this node's peer is not ready" }
      let isAdmitted: Bool =
        known.reply?.isSurveyed == true && known.rights.areas.count == known.reply?.areaCount
        && known.rights.outcomes.allSatisfy {
          $0.value.obstacle != nil || known.admitting.contains($0.key)
        }
      // A first call that fails may only have come before the peer has its certificate.
      isSettled =
        isSettled || fault == nil && isAdmitted || now - start >= Self.bootSeconds
        || known.failure != nil && now - start >= Self.restartSeconds
      if isSettled, fault != nil { failedAt = now }
      if failedAt.map({ now - $0 < Self.returnSeconds }) == true {
        fault = fault ?? "the MDS and the peer have only just come back"
      }
      if known.reply?.isBypassed == true { fault = "'p2pnfs bypass' was run on the MDS" }
      if LocalHost.exists(AdoptionFiles.bypass) { fault = RoutePolicy.nodeBypass }
      policy.absence = fault
      if policy.hasKerberos, mountTable.hasChanged() || policy.offers != saved?.offers {
        policy.notePlainMounts()
      }
      if isSettled, policy != saved {
        if policy.absence != saved?.absence || saved == nil {
          LocalHost.report(fault.map { "Using the filer, because \($0)." } ?? "Using p2pnfs.")
        }
        try policy.save()
        saved = policy
      }
      if isSettled { self.policy.withLock { [policy] in $0 = policy } }
      try await Task.sleep(for: .milliseconds(250))
    }
  }
}

/// Runs a task that blocks in system calls, which would otherwise hold up the checks of the MDS and
/// the peer on a machine with few processors.
private final class BlockingExecutor: TaskExecutor {
  private let queue = DispatchQueue(label: "p2pnfs.MountKeeper")

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}
