import Foundation
import Lab

/// Runs the jobs of Tools/lib/run-job.sh in stock Linux clients, and verifies their results.
public struct JobsTestBed: Sendable {
  /// One job in one stage. CPU times and bytes are sums over all nodes.
  public struct Run: Encodable, Sendable {
    public var job: String
    /// The mode, after the word "other" if another build ran.
    public var server: String
    public var stage: ImportRun.Stage
    public var roundTripMilliseconds: Double
    /// The time of the job alone, on the slowest node.
    public var seconds = 0.0
    public var mdsCPUSeconds = 0.0
    public var peerCPUSeconds = 0.0
    public var mdsSentBytes = 0.0
    public var clientReceivedBytes = 0.0
  }

  /// The clients' operating system and its release.
  public let client: String
  private let cluster: ImportCluster
  private let workload: ImportWorkload
  private let roundTripMilliseconds: Double
  private let readAheadKiB: Int?
  private let link: Wiretap?
  private let clients: [ImportPlan.Client]
  /// Each job, and what it prints on the server.
  private var jobs: [(name: String, output: String)] = []

  /// Boots the clients, and runs each job once so that they have its programs in memory.
  /// - Throws: `LabError` if a machine cannot be set up or a job fails.
  public init(
    on network: Network, jobs names: [String], nodeCount: Int, roundTripMilliseconds: Double,
    readAheadKiB: Int?
  ) async throws {
    self.roundTripMilliseconds = roundTripMilliseconds
    self.readAheadKiB = readAheadKiB
    let original = try ImportWorkload(named: "everyday")
    let cluster = try await ImportCluster(on: network, nodeCount: nodeCount, hasRelay: false)
    self.cluster = cluster
    link = roundTripMilliseconds > 0 ? try await Wiretap(on: cluster.origin) { _ in } : nil
    workload = try await original.prepared(on: cluster.origin)
    let guests = try await ImportPlan.boot(on: cluster.nodes)
    for (index, guest) in guests.enumerated() { try await guest.pin(to: index) }
    cluster.useRuntimeDirectories()
    client = try await guests[0].check("uname -sr").trimmingCharacters(in: .newlines)
    clients = try guests.map { guest in
      (guest, try original.local.map { try guest.put(copyOf: $0, as: "local") })
    }
    for name in names { jobs.append((name, try await runOnServer(name))) }
    try await measure([.together], .plain, program: nil) { _ in }
    link?.setRoundTrip(.milliseconds(roundTripMilliseconds))
  }

  /// Starts an MDS and empty peers, runs every job in the stages, and stops the daemons.
  /// - Parameter program: the `p2pnfsd` of another build, or nil for this build's.
  /// - Throws: `LabError` if a daemon or a job fails, or a result is wrong.
  public func measure(
    _ stages: [ImportRun.Stage], _ mode: ImportMode, program: String?, report: (Run) -> Void
  ) async throws {
    cluster.use(program: program)
    try await cluster.serving(workload.exported, mode, options: workload.options) { mds, peers in
      for job in jobs {
        for stage in stages where mode != .plain || stage == stage.withoutPeers {
          var run = Run(
            job: job.name, server: (program == nil ? "" : "other ") + mode.rawValue, stage: stage,
            roundTripMilliseconds: roundTripMilliseconds)
          let active =
            stage == .together ? clients : [clients[stage.withoutPeers == .first ? 0 : 1]]
          func addCounters(times sign: Double) async throws {
            run.mdsCPUSeconds += sign * (try mds.cpuSeconds())
            for peer in peers { run.peerCPUSeconds += sign * (try peer.cpuSeconds()) }
            run.mdsSentBytes += sign * Double(try await cluster.origin.counters().sentBytes)
            for (guest, _) in active {
              run.clientReceivedBytes += sign * Double(try await guest.counters().receivedBytes)
            }
          }
          for (guest, _) in active { try await mount(on: guest, mode) }
          try await addCounters(times: -1)
          run.seconds = try await time(run, on: active, expecting: job.output)
          try await addCounters(times: 1)
          for (guest, _) in active { try await guest.unmount() }
          report(run)
        }
      }
    }
    _ = try await runOnServer("verify")
  }

  private func mount(on guest: Guest, _ mode: ImportMode) async throws {
    let server = cluster.origin.address
    if mode == .metadata {
      try await guest.mountFromPeer(server, path: ImportCluster.exportPath, at: "/mnt/nfs")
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
      try $0.guest.start(script(run.job, in: "/mnt/nfs", local: $0.local), as: ImportPlan.user)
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

  private func runOnServer(_ job: String) async throws -> String {
    try await cluster.origin.run(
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
