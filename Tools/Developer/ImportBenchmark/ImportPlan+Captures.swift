import Foundation
import Lab
import Terminal

/// What a workload costs the kernel's server, and what it costs the MDS if nodes mount their peers.
public struct CapturedWorkload: Sendable {
  public var name: String
  /// The version of NFS that the clients used with the kernel's server.
  public var version: Filer.Version
  /// The file with the packets on that server's link. It lasts only during the callback.
  public var capturePath: String
  /// The sums over all nodes.
  public var withoutPeers: ImportRun.Cost
  public var withPeers: ImportRun.Cost
  /// The MDS's RPCs with peers, by operation.
  public var operations: [String: Double]
}

extension ImportPlan {
  /// Runs each workload on all nodes at once: through empty peers, and then with each version of
  /// NFS on the kernel's server, whose traffic is captured.
  /// - Throws: `LabError` if a machine cannot be set up, a workload fails or the capture drops
  ///   packets, or the error of `report`.
  public func capture(
    versions: [Filer.Version], _ progress: ProgressLine,
    report: (CapturedWorkload) async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let cluster = try await ImportCluster(on: network, nodeCount: nodeCount)
      let guests = try await Self.boot(on: cluster.nodes)
      for (number, original) in workloads.enumerated() {
        progress.note("\(original.name): through peers")
        let clients = try guests.map { guest in
          (guest, try original.local.map { try guest.put(copyOf: $0, as: "local\(number)") })
        }
        let reference = try await original.prepared(on: cluster.origin)
        let expected = try await cluster.origin.run(
          ["sh", "-c", reference.script(in: reference.exported, local: reference.local)],
          within: Self.limit)
        let shared = try await original.prepared(on: cluster.origin)
        let withPeers = try await measure(shared, .metadata, on: cluster) {
          _ = try await run(
            shared, .metadata, in: clients[$0], from: cluster.origin.address, expected)
        }
        for version in versions {
          progress.note("\(original.name): on the kernel's server, with NFSv\(version.rawValue)")
          let workload = try await original.prepared(on: cluster.origin)
          let kernel = try await KernelServer(
            on: cluster.origin, exporting: workload.exported,
            isWritable: workload.options.contains(.writable))
          let capture = try await Capture.start("nfs", on: cluster.origin)
          let withoutPeers = try await measure(workload, .kernel, on: cluster) {
            try await kernel.filer.mount(
              String(ImportCluster.exportPath.dropFirst()), on: clients[$0].0, at: "/mnt/nfs",
              version: version)
            try await runMounted(workload, .kernel, in: clients[$0], expected)
          }
          let dropped = try await capture.stop().dropped
          guard dropped == 0 else { throw LabError("the capture dropped \(dropped) packets") }
          await kernel.stop()
          try await report(
            CapturedWorkload(
              name: workload.name, version: version, capturePath: capture.path,
              withoutPeers: withoutPeers.cost, withPeers: withPeers.cost,
              operations: withPeers.operations))
        }
      }
    }
  }

  private func measure(
    _ workload: ImportWorkload, _ mode: ImportMode, on cluster: ImportCluster,
    client: @escaping @Sendable (Int) async throws -> Void
  ) async throws -> (cost: ImportRun.Cost, operations: [String: Double]) {
    var cost = ImportRun.Cost()
    var operations: [String: Double] = [:]
    let nodes = Double(nodeCount)
    try await cluster.measure(
      Array(repeating: .together, count: workload.options.contains(.epochs) ? 3 : 1),
      of: workload.name, mode, root: workload.exported, options: workload.options, roundTrip: .zero
    ) { node in
      try await ContinuousClock().measure { try await client(node) }
    } report: { run, _ in
      cost.rpcs += nodes * run.cost.rpcs
      cost.bytes += nodes * run.cost.bytes
      operations.merge(run.operations.mapValues { nodes * $0 }, uniquingKeysWith: +)
    }
    return (cost, operations)
  }
}
