import Foundation
import Lab
import Terminal

/// Runs workloads in stock Linux clients on two or more nodes.
public struct ImportPlan: Sendable {
  public var workloads: [ImportWorkload]
  public var modes: [ImportMode]
  public var stages = ImportRun.Stage.allCases
  /// The number of nodes. All but the first run the stages of an additional node at once.
  public var nodeCount = 2
  /// Options to add to `vers=4.2`, and to `ro` unless the export is writable.
  public var mountOptions: String?
  /// Whether the mode `metadata` mounts the node's peer without a referral from the MDS.
  public var isDirect = false
  /// The round-trip time to the MDS in the stage `distant`.
  public var roundTrip = Duration.milliseconds(2)

  /// A guest, and where it has the workload's local directory.
  typealias Client = (guest: Guest, local: String?)

  static let limit = Duration.seconds(3600)
  static let user = Guest.User(uid: 4201, gid: 4201, groups: [4200])

  public init(workloads: [ImportWorkload], modes: [ImportMode]) {
    self.workloads = workloads
    self.modes = modes
  }

  /// Measures every workload in every mode. A mode that fails is listed in the report.
  /// - Parameter observer: receives each run, the RPCs at the MDS, and the node of the MDS.
  /// - Throws: `LabError` if the network, a guest or a workload cannot be set up.
  public func run(
    _ progress: ProgressLine,
    observer: (ImportRun, [ObservedCall], Node) async throws -> Void = { _, _, _ in }
  ) async throws -> ImportReport {
    try await Network.temporary { network in
      let cluster = try await ImportCluster(on: network, nodeCount: nodeCount)
      var modules = modes.filter(\.isImage).map(\.rawValue)
      if modes.contains(.fscache) { modules.append("cachefiles") }
      let guests = try await Self.boot(on: cluster.nodes, modules: modules)
      for guest in guests where modes.contains(.fscache) { try await guest.startFSCache() }
      let release = try await guests[0].check("uname -r").trimmingCharacters(in: .newlines)
      var report = ImportReport(client: "Linux \(release)", roundTrip: roundTrip)
      for (number, workload) in workloads.enumerated() {
        let clients = try guests.map { guest in
          (guest, try workload.local.map { try guest.put(copyOf: $0, as: "local\(number)") })
        }
        var writes: ImportRun.Cost?
        // An image is read-only, and only root can mount it.
        for mode in modes where !mode.isImage || workload.options.isEmpty {
          do {
            if writes == nil {
              writes = try await costOfWrites(of: workload, on: cluster, clients, progress)
            }
            for series in stages.split(separator: .together).map(Array.init)
              + (stages.contains(.together) ? [[.together]] : [])
            {
              let kernel = try await measure(workload, mode, series, on: cluster, clients, progress)
              {
                run, calls in
                var run = run
                run.writes = writes
                progress.note(run.summary)
                report.runs.append(run)
                try await observer(run, calls, cluster.origin)
              }
              if let kernel { report.kernelServer = kernel }
            }
          } catch let error as LabError {
            report.failures.append("\(workload.name), \(mode): \(error)")
            // A mount whose server is gone would hang the remaining runs.
            for guest in guests where try await guest.check("cat /proc/mounts").contains(" nfs4 ") {
              return report
            }
          }
        }
      }
      return report
    }
  }

  /// Runs a workload on the server to learn its output, and then measures its stages in one mode.
  /// - Returns: the release of the kernel's server, if the mode has one.
  @discardableResult
  private func measure(
    _ original: ImportWorkload, _ mode: ImportMode, _ stages: [ImportRun.Stage],
    on cluster: ImportCluster, _ clients: [Client], _ progress: ProgressLine,
    report: (ImportRun, [ObservedCall]) async throws -> Void
  ) async throws -> String? {
    let origin = cluster.origin
    let ticker = Task { [start = ContinuousClock.now] in
      while (try? await Task.sleep(for: .seconds(progress.isTerminal ? 1 : 30))) != nil {
        progress.show("\(original.name), \(mode): \((.now - start).components.seconds) s so far")
      }
    }
    defer { ticker.cancel() }
    let reference = try await original.prepared(on: origin)
    let script = reference.script(in: reference.exported, local: reference.local)
    let expected = try await origin.run(["sh", "-c", script], within: Self.limit)
    let workload =
      original.options.contains(.fresh) ? try await original.prepared(on: origin) : reference
    let root = mode.isImage ? try await workload.makeImage(mode, on: origin) : workload.exported
    defer { if mode.isImage { try? FileManager.default.removeItem(atPath: root) } }
    let kernel =
      mode.hasMDS
      ? nil
      : try await KernelServer(
        on: origin, exporting: root, isWritable: workload.options.contains(.writable))
    let server = kernel?.guest.address ?? origin.address
    try await cluster.measure(
      stages.filter { $0.applies(to: mode) }, of: workload.name, mode, root: root,
      options: workload.options, roundTrip: roundTrip,
      client: { try await run(workload, mode, in: clients[$0], from: server, expected) },
      report: { run, calls in
        try await report(run, calls)
        if run.stage == .first { try await disturb(workload, with: clients[0], on: origin, kernel) }
        guard run.stage == stages.last(where: { $0.applies(to: mode) }), workload.companion != nil,
          stages.contains(.first)
        else { return }
        try await clients[0].guest.check(
          "rm /tmp/ready; until busybox umount /mnt/companion; do sleep 0.1; done")
      })
    await kernel?.stop()
    return kernel?.release
  }

  /// Does what happens to a workload between its first node and the further ones.
  private func disturb(
    _ workload: ImportWorkload, with client: Client, on origin: Node, _ kernel: KernelServer?
  )
    async throws
  {
    if workload.options.contains(.touched) {
      try await origin.run(["find", workload.root, "-exec", "touch", "-ah", "{}", "+"])
      try await kernel?.guest.check("find \(KernelServer.directory) -exec touch -ah {} +")
      try await Task.sleep(for: Cluster.settlingTime * 2)
    }
    if workload.options.contains(.crowd) { try await Task.sleep(for: Cluster.settlingTime * 3) }
    guard let command = workload.companion else { return }
    var companion = workload
    companion.command = command
    let guest = client.guest
    let directory = "/mnt/companion"
    try await guest.mount(
      kernel?.guest.address ?? origin.address, path: ImportCluster.exportPath, at: directory)
    _ = try guest.start(companion.script(in: directory, local: client.local), as: Self.user)
    try await guest.check("until [ -e /tmp/ready ]; do sleep 0.1; done")
  }

  /// Returns what a workload's writes cost with plain NFS, apart from mounting and unmounting.
  private func costOfWrites(
    of workload: ImportWorkload, on cluster: ImportCluster, _ clients: [Client],
    _ progress: ProgressLine
  ) async throws -> ImportRun.Cost? {
    guard let writes = workload.writes else { return nil }
    var cost = ImportRun.Cost()
    for (command, sign) in [(writes, 1.0), ("true", -1.0)] {
      var part = workload
      part.command = command
      try await measure(part, .plain, [.cold], on: cluster, clients, progress) { run, _ in
        cost.rpcs += sign * run.cost.rpcs
        cost.bytes += sign * run.cost.bytes
      }
    }
    return cost
  }

  /// Boots a guest on each node, in parallel.
  static func boot(on nodes: [Node], modules: [String] = []) async throws -> [Guest] {
    let boots = nodes.map { node in
      Task {
        try await Guest.boot(
          "client" + node.name, on: node, userland: .whole, sharesNodeAddress: true, memoryMiB: 768,
          modules: modules.isEmpty ? [] : ["loop"] + modules)
      }
    }
    var guests: [Guest] = []
    for boot in boots { guests.append(try await boot.value) }
    return guests
  }

  /// Mounts, runs the command, unmounts and checks the output.
  /// - Returns: the time from the start of the mount to the end of the command.
  func run(
    _ workload: ImportWorkload, _ mode: ImportMode, in client: Client, from server: String,
    _ expected: String
  ) async throws -> Duration {
    let guest = client.guest
    let access = workload.options.contains(.writable) ? "rw" : "ro"
    let start = ContinuousClock.now
    try await guest.mount(
      isDirect && mode == .metadata ? guest.node.address : server,
      path: ImportCluster.exportPath,
      options: "vers=4.2,\(access)" + (mode == .fscache ? ",fsc" : "")
        + (mountOptions.map { "," + $0 } ?? ""))
    return try await runMounted(workload, mode, in: client, expected) - start
  }

  /// Runs the command on an existing mount, unmounts and checks the output.
  /// - Returns: when the command ended.
  @discardableResult
  func runMounted(
    _ workload: ImportWorkload, _ mode: ImportMode, in client: Client, _ expected: String
  ) async throws -> ContinuousClock.Instant {
    let (guest, local) = client
    let script =
      mode.isImage
      ? "mkdir -p /mnt/image && mount -t \(mode) -o loop,ro /mnt/nfs/image /mnt/image && "
        + workload.script(in: "/mnt/image", local: local)
      : workload.script(in: "/mnt/nfs", local: local)
    let user = workload.options.contains(.user) ? Self.user : nil
    let result = try await guest.run(script, as: user, within: Self.limit)
    let end = ContinuousClock.now
    let mounts = try await guest.check(
      """
      grep -E ' nfs4? ' /proc/mounts
      ! grep -q ' /mnt/image ' /proc/mounts || umount /mnt/image
      # A loop device releases its file shortly after the unmount.
      until busybox umount /mnt/nfs; do sleep 0.1; done
      """)
    guard result.status == 0, result.output == expected else {
      throw LabError(
        "the command ended with status \(result.status) and printed "
          + "\(result.output.prefix(300).debugDescription); on the server it printed "
          + expected.prefix(300).debugDescription, logTail: String(result.error.suffix(2000)))
    }
    guard mode != .metadata || mounts.contains(",addr=\(guest.node.address)") else {
      throw LabError("the client was not referred to its peer: \(mounts)")
    }
    if mode == .fscache { try await guest.checkFSCache() }
    return end
  }
}
