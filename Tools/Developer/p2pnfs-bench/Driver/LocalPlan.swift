import Foundation
import Lab
import Terminal

/// Turns workloads on local exports into series for the ``Driver``, and measures them.
///
/// In each round, each server starts with empty caches, and the nodes run each job of the workload
/// in each stage. The stage `together` gets a new server. Every output is compared with what the
/// job prints on the server's own file system.
struct LocalPlan {
  let bed: TestBed
  var servers: [Server]
  /// The stages. They run in the order in which ``Stage`` declares them.
  var stages: [Stage]
  var rounds: Int = 1
  /// The number of nodes that run the stages of an additional node, or nil for all the others.
  var additionalNodeCount: Int?
  /// Whether a failure at one server is only listed in the report, so that the others still run.
  var continuesAfterFailure: Bool = false
  /// Receives each run and the RPCs on the server's link, while the server is still running.
  var observer: ((Run, [ObservedCall]) async throws -> Void)?
  let progress: ProgressLine

  /// - Throws: `LabError` if a daemon or a job fails, or a result is wrong.
  func run(_ workloads: [Workload]) async throws -> Report {
    var report: Report = Report()
    report.client = try await bed.guests.first?.check("uname -sr")
      .trimmingCharacters(in: .newlines)
    var isStuck: Bool = false
    for workload in workloads where !isStuck {
      let reused: PreparedWorkload? =
        workload.isReusable ? try await PreparedWorkload(workload, on: bed, for: servers) : nil
      if workload.timing == .commandAlone {
        var unused: Report = Report()
        let warmUp: Driver<Run> = Driver(prefix: "Warming up: ", progress: progress)
        let plain: Series = Series(
          workload: workload, server: Server(mode: .plain), stages: [.together])
        try await warmUp.run([[plain]]) { series in
          try await measure(series, reusing: reused, with: warmUp, into: &unused)
        }
        report.pingMilliseconds = try await bed.delayLinks()
      }
      let driver: Driver<Run> = Driver(rounds: rounds, progress: progress)
      try await driver.run(groups(for: workload)) { series in
        guard !isStuck else { return }
        do {
          try await measure(series, reusing: reused, with: driver, into: &report)
        } catch let error as LabError where continuesAfterFailure {
          report.failures.append("\(series): \(error)")
          isStuck = try await bed.hasMounts()
        }
      }
      report.runs += driver.entries
      await reused?.kernel?.stop()
    }
    return report
  }

  /// The stages that run at one server between its start and its end.
  private struct Series: CustomStringConvertible {
    var workload: Workload
    var server: Server
    var stages: [Stage]

    var description: String { "\(workload.name), \(server.name)" }
  }

  private func groups(for workload: Workload) -> [[Series]] {
    let inTurn: [Stage] = Stage.allCases.filter { $0 != .together }
    let stageGroups: [[Stage]] = [inTurn, [.together]]
    return stageGroups.map { (group: [Stage]) -> [Series] in
      servers.compactMap { (server: Server) -> Series? in
        let wanted: [Stage] = group.filter { stages.contains($0) && $0.applies(to: server.mode) }
        guard server.canServe(workload), !wanted.isEmpty else { return nil }
        return Series(workload: workload, server: server, stages: wanted)
      }
    }
  }

  private func steps(of stage: Stage, in workload: Workload) -> [Step] {
    let count: Int = bed.nodes.count
    let firstCount: Int = workload.options.contains(.crowd) ? count - 1 : 1
    switch stage {
    case .first, .again:
      return [Step(stage: stage, nodes: 0..<firstCount)]
    case .cold, .warm:
      let end: Int = additionalNodeCount.map { firstCount + $0 } ?? count
      return [Step(stage: stage, nodes: firstCount..<end)]
    case .together:
      return zip(1..., workload.epochs).map { number, epoch in
        Step(
          stage: stage, nodes: epoch.nodes ?? 0..<count,
          epoch: workload.epochs.count > 1 ? number : nil, preparation: epoch.preparation)
      }
    }
  }

  /// Prepares the workload unless it is reused, and measures one series.
  private func measure(
    _ series: Series, reusing reused: PreparedWorkload?, with driver: Driver<Run>,
    into report: inout Report
  ) async throws {
    if let reused { return try await measure(reused, series, with: driver, into: &report) }
    let prepared: PreparedWorkload = try await PreparedWorkload(
      series.workload, on: bed, for: [series.server])
    try await measure(prepared, series, with: driver, into: &report)
    await prepared.kernel?.stop()
  }

  /// Starts the server, runs every job in every stage, and stops the server.
  private func measure(
    _ prepared: PreparedWorkload, _ series: Series, with driver: Driver<Run>,
    into report: inout Report
  ) async throws {
    let workload: Workload = prepared.workload
    let server: Server = series.server
    let mode: Mode = server.mode
    let steps: [Step] = series.stages.flatMap { self.steps(of: $0, in: workload) }
    let clients: [Client] = bed.nodes.indices.map {
      Client(prepared: prepared, server: server, index: $0)
    }
    if try await prepared.prepare(runs: steps.flatMap { $0.nodes.map($0.runName) }, for: server) {
      try await Task.sleep(for: Cluster.settlingTime)
    }
    let root: String = try await prepared.export(for: server)
    defer { if mode.isImage { try? FileManager.default.removeItem(atPath: root) } }
    let capture: Capture? =
      server.capturedVersion == nil ? nil : try await Capture.start("nfs", on: bed.origin)

    try await bed.serve(root, from: server, options: workload.options) { daemons in
      for job in workload.jobs {
        for step in steps {
          try await prepared.runOnServer(step.preparation, for: server)
          let run: Run = try await prepared.countingAtFiler(of: server) {
            try await measure(job, step, on: Array(clients[step.nodes]), daemons)
          }
          try driver.record(run, summary: run.summary)
          if step.stage == .first { try await disturb(prepared, from: clients[0]) }
        }
        if series.stages.contains(.first) { try await clients[0].stopCompanion() }
      }
    }

    if let dropped = try await capture?.stop().dropped, dropped > 0 {
      throw LabError("the capture dropped \(dropped) packets")
    }
    try await prepared.runOnServer(workload.verification, for: server)
    report.capturePath = capture?.path
    report.kernelServer = prepared.kernel?.release ?? report.kernelServer
  }

  /// Runs a job on some clients at once, and checks their outputs.
  private func measure(
    _ job: Workload.Job, _ step: Step, on clients: [Client], _ daemons: TestBed.Daemons
  ) async throws -> Run {
    let prepared: PreparedWorkload = clients[0].prepared
    let server: Server = clients[0].server
    var run: Run = Run(
      job: job.name, server: server.name, mode: server.mode, stage: step.stage, epoch: step.epoch,
      nodeCount: Double(clients.count))
    let mounted: [Client] = prepared.workload.timing == .commandAlone ? clients : []
    let meter: Meter = Meter(
      bed: bed, daemons: daemons, nodes: step.nodes, guests: mounted.map(\.guest))

    for client in mounted { try await client.mount() }
    let calls: Meter.Calls = try await meter.readCalls()
    let usage: Meter.Usage = try await meter.readUsage()
    let outcomes: [Client.Outcome] = try await clients.concurrentMap {
      try await $0.run(job, in: step)
    }
    try await bed.waitUntilQuiet()
    try await meter.record(since: usage, in: &run)
    for client in mounted { try await client.unmount() }
    let observed: [ObservedCall] = try await meter.record(since: calls, in: &run)

    try prepared.check(outcomes.map(\.output), of: job)
    // A node that reports no bytes has only written what the others read.
    run.seconds = outcomes.filter { $0.readBytes != 0 }.map(\.seconds).max() ?? 0
    let readBytes: [Double] = outcomes.compactMap(\.readBytes)
    run.jobReadBytes = readBytes.isEmpty ? nil : readBytes.reduce(0, +) / run.nodeCount
    try await observer?(run, observed)
    return run
  }

  /// Does what happens to a workload between its first node and the further ones.
  private func disturb(_ prepared: PreparedWorkload, from client: Client) async throws {
    let options: Set<Workload.Option> = prepared.workload.options
    if options.contains(.touched) {
      try await prepared.runOnServer("find . -exec touch -ah {} +", for: client.server)
      try await Task.sleep(for: Cluster.settlingTime * 2)
    }
    if options.contains(.crowd) { try await Task.sleep(for: Cluster.settlingTime * 3) }
    try await client.startCompanion()
  }
}
