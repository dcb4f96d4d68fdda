import Foundation
import Lab

/// Runs the jobs of Tools/lib/run-job.sh in stock Linux clients, and verifies their results.
public struct JobsTestBed: Sendable {
  /// One job in one stage. CPU times, bytes and requests are sums over all nodes.
  public struct Run: Encodable, Sendable {
    public var job: String
    /// The mode, after the word "other" if another build ran, or the kind of floor after "floor".
    public var server: String
    public var stage: ImportRun.Stage
    /// The time of the job alone, on the slowest node.
    public var seconds = 0.0
    public var mdsCPUSeconds = 0.0
    public var peerCPUSeconds = 0.0
    public var mdsSentBytes = 0.0
    public var clientReceivedBytes = 0.0
    /// The clients' NFS requests after the mount. They include those of the unmount, which returns
    /// the delegations.
    public var requests = 0.0
    /// The same requests, by the client's name for them.
    public var operations: [String: Double] = [:]
    /// The NFS requests that reached the MDS or the kernel's server in that time.
    public var serverRequests = 0.0
    /// The other calls between the MDS and peers in that time. Some are periodic.
    public var memberCalls = 0.0
  }

  /// The clients' operating system and its release.
  public let client: String
  /// The operating system and release of the kernel's server, if there is one.
  public var kernelServer: String? { kernel?.release }
  /// The round-trip time that ping measured for each pair of machines, if the links are delayed.
  public private(set) var pingMilliseconds: [Double]?
  private var kernel: KernelServer?
  private let links: DelayedLinks?
  private let cluster: ImportCluster
  private let workload: ImportWorkload
  private let readAheadKiB: Int?
  private let clients: [ImportPlan.Client]
  /// Each job, and what it prints on the server.
  private var jobs: [(name: String, output: String)] = []

  /// Boots the clients, and runs each job once so that they have its programs in memory.
  /// - Parameter roundTripMilliseconds: the time between any two machines, or 0 for no delay lines.
  /// - Throws: `LabError` if a machine cannot be set up or a job fails.
  public init(
    on network: Network, jobs names: [String], nodeCount: Int, roundTripMilliseconds: Double,
    readAheadKiB: Int?, hasKernelServer: Bool
  ) async throws {
    self.readAheadKiB = readAheadKiB
    let original = try ImportWorkload(named: "everyday")
    let cluster = try await ImportCluster(on: network, nodeCount: nodeCount, hasRelay: false)
    self.cluster = cluster
    links =
      roundTripMilliseconds > 0 ? try await DelayedLinks(on: [cluster.origin] + cluster.nodes) : nil
    workload = try await original.prepared(on: cluster.origin)
    let guests = try await ImportPlan.boot(on: cluster.nodes)
    for (index, guest) in guests.enumerated() { try await guest.pin(to: index) }
    cluster.useRuntimeDirectories()
    client = try await guests[0].check("uname -sr").trimmingCharacters(in: .newlines)
    clients = try guests.map { guest in
      (guest, try original.local.map { try guest.put(copyOf: $0, as: "local") })
    }
    if hasKernelServer {
      kernel = try await KernelServer(
        on: cluster.origin, exporting: workload.exported, isWritable: true)
      if let local = workload.local {
        try await kernel?.guest.mount(hostDirectory: local, at: "/run/local")
      }
    }
    for name in names {
      try await runOnServer("prepare \(name).server", .plain)
      jobs.append((name, try await runOnServer(name + " server", .plain)))
    }
    try await measure([.together], .plain, program: nil) { _ in }
    pingMilliseconds = try await links?.setRoundTrip(milliseconds: roundTripMilliseconds)
  }

  /// Runs every job in the stages, on the kernel's server or on a new MDS with empty peers.
  /// - Parameters:
  ///   - program: the `p2pnfsd` of another build, or nil for this build's.
  ///   - floor: what runs on each node in the mode `plain`. It counts as the node's peer.
  /// - Throws: `LabError` if a daemon or a job fails, or a result is wrong.
  public func measure(
    _ stages: [ImportRun.Stage], _ mode: ImportMode, program: String?, floor: Floor? = nil,
    report: (Run) -> Void
  ) async throws {
    let stages = stages.filter { mode.hasCache || $0 == $0.withoutPeers }
    let names = stages.flatMap { stage in clients(in: stage).map { "\(stage)-\($0.guest.name)" } }
    let targets = jobs.flatMap { job in names.map { "\(job.name).\($0)" } }
    if try await !runOnServer("prepare " + targets.joined(separator: " "), mode).isEmpty {
      try await Task.sleep(for: Cluster.settlingTime)
    }
    let server = floor.map { "floor \($0)" } ?? (program == nil ? "" : "other ") + mode.rawValue
    func runJobs(at mds: Daemon?, peers: [Daemon]) async throws {
      var floors: [Daemon] = []
      let source = floor == .relay ? cluster.origin.address : workload.exported
      for node in cluster.nodes {
        if let floor { floors.append(try await floor.start(on: node, from: source)) }
      }
      for job in jobs {
        for stage in stages {
          var run = Run(job: job.name, server: server, stage: stage)
          try await measure(&run, mode, at: mds, peers: peers + floors, expecting: job.output)
          report(run)
        }
      }
      for daemon in floors { await daemon.kill() }
    }
    if mode.hasMDS {
      cluster.use(program: program)
      try await cluster.serving(workload.exported, mode, options: workload.options, runJobs)
    } else {
      try await runJobs(at: nil, peers: [])
    }
    try await runOnServer("verify", mode)
  }

  private func clients(in stage: ImportRun.Stage) -> [ImportPlan.Client] {
    stage == .together ? clients : [clients[stage.withoutPeers == .first ? 0 : 1]]
  }

  /// Mounts, runs one job and unmounts.
  private func measure(
    _ run: inout Run, _ mode: ImportMode, at mds: Daemon?, peers: [Daemon], expecting output: String
  ) async throws {
    let active = clients(in: run.stage)
    func addCounters(times sign: Double) async throws {
      run.mdsCPUSeconds += sign * (try mds?.cpuSeconds() ?? 0)
      for peer in peers { run.peerCPUSeconds += sign * (try peer.cpuSeconds()) }
      run.mdsSentBytes += sign * Double(try await cluster.origin.counters().sentBytes)
      for (guest, _) in active {
        run.clientReceivedBytes += sign * Double(try await guest.counters().receivedBytes)
        for (name, count) in try await guest.operationCounts() {
          run.operations[name, default: 0] += sign * Double(count)
        }
      }
    }
    func addRequests(times sign: Double) async throws {
      for (guest, _) in active {
        let text = try await guest.check("busybox awk '/^rpc/ { printf $2 }' /proc/net/rpc/nfs")
        guard let count = Double(text) else { throw LabError("not a count of requests: \(text)") }
        run.requests += sign * count
      }
      for (name, value) in try await mds?.series() ?? [:] {
        if name.contains("compounds_total") { run.serverRequests += sign * value }
        if name.contains(/member_calls_\w+_total/), !name.contains("\"COMPOUND") {
          run.memberCalls += sign * value
        }
      }
    }
    for (guest, _) in active { try await mount(on: guest, mode, onNode: !peers.isEmpty) }
    try await addRequests(times: -1)
    try await addCounters(times: -1)
    run.seconds = try await time(run, on: active, expecting: output)
    try await addCounters(times: 1)
    for (guest, _) in active {
      try await guest.unmount()
      // The volume outlives the mount while requests are in flight.
      try await guest.check("while grep -q ^v4 /proc/fs/nfsfs/volumes; do sleep 0.1; done")
    }
    try await addRequests(times: 1)
    if mds == nil { run.serverRequests = run.requests }
    run.operations["unmount and others"] = run.requests - run.operations.values.reduce(0, +)
    run.operations = run.operations.filter { $0.value != 0 }
  }

  /// - Parameter onNode: whether a peer or a floor runs on the guest's node.
  private func mount(on guest: Guest, _ mode: ImportMode, onNode: Bool) async throws {
    let server = (mode.hasMDS ? nil : kernel?.guest.address) ?? cluster.origin.address
    if mode == .metadata {
      try await guest.mountFromPeer(server, path: ImportCluster.exportPath, at: "/mnt/nfs")
    } else if mode == .plain, onNode {
      try await guest.mount(guest.node.address, path: ImportCluster.exportPath)
    } else {
      try await guest.mount(server, path: ImportCluster.exportPath)
    }
    guard let readAheadKiB else { return }
    try await guest.check(
      "echo \(readAheadKiB) >/sys/class/bdi/$(mountpoint -d /mnt/nfs)/read_ahead_kb")
  }

  /// Runs a job on some clients at once, and returns the longest time in seconds.
  private func time(_ run: Run, on clients: [ImportPlan.Client], expecting output: String)
    async throws -> Double
  {
    let started = try clients.map {
      try $0.guest.start(
        script("\(run.job) \(run.stage)-\($0.guest.name)", in: "/mnt/nfs", local: $0.local),
        as: ImportPlan.user)
    }
    var seconds = 0.0
    for job in started {
      let result = try await job.output(within: ImportPlan.limit)
      guard result.status == 0, result.output == output,
        let microseconds = result.error.split(separator: "\n").last.flatMap({ Double($0) })
      else {
        throw LabError(
          "\(run.job), \(run.server), \(run.stage): the job ended with status \(result.status) and "
            + "printed \(result.output.debugDescription); on the server it printed "
            + output.debugDescription, logTail: String(result.error.suffix(2000)))
      }
      seconds = max(seconds, microseconds / 1e6)
    }
    return seconds
  }

  @discardableResult
  private func runOnServer(_ job: String, _ mode: ImportMode) async throws -> String {
    if !mode.hasMDS, let kernel {
      return try await kernel.guest.check(
        script(job, in: KernelServer.directory, local: "/run/local"), within: ImportPlan.limit)
    }
    return try await cluster.origin.run(
      ["sh", "-c", script(job, in: workload.exported, local: workload.local)],
      within: ImportPlan.limit)
  }

  private func script(_ job: String, in export: String, local: String?) -> String {
    var workload = workload
    workload.command = "set -- \(job); " + workload.command
    return workload.script(in: export, local: local)
  }
}

extension ImportRun.Stage {
  /// The stage that does the same with plain NFS, where a node keeps nothing between mounts.
  public var withoutPeers: Self {
    switch self {
    case .again: .first
    case .warm: .cold
    default: self
    }
  }
}
