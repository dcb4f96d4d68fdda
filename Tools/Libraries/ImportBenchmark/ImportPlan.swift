import Foundation
import Lab
import Terminal

/// Runs workloads in stock Linux clients on two nodes.
public struct ImportPlan: Sendable {
  public var workloads: [ImportWorkload]
  public var modes: [ImportMode]
  public var stages = ImportRun.Stage.allCases
  /// Options to add to `vers=4.2,ro`.
  public var mountOptions: String?
  /// The round-trip time to the MDS in the stage `distant`.
  public var roundTrip = Duration.milliseconds(2)

  private static let limit = Duration.seconds(900)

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
      let cluster = try await ImportCluster(on: network, nodeCount: 2)
      let images = modes.filter(\.isImage).map(\.rawValue)
      async let first = Self.boot(on: cluster.nodes[0], images: images)
      async let second = Self.boot(on: cluster.nodes[1], images: images)
      let guests = try await [first, second]
      let release = try await guests[0].check("uname -r").trimmingCharacters(in: .newlines)
      var report = ImportReport(client: "Linux \(release)", roundTrip: roundTrip)
      for workload in workloads {
        let expected = try await cluster.origin.run(
          ["sh", "-c", workload.script(in: workload.root)], within: Self.limit)
        for mode in modes {
          let root =
            mode.isImage ? try await workload.makeImage(mode, on: cluster.origin) : workload.root
          defer { if mode.isImage { try? FileManager.default.removeItem(atPath: root) } }
          do {
            try await cluster.measure(
              stages.filter { $0.applies(to: mode) }, of: workload.name, mode, root: root,
              roundTrip: roundTrip
            ) { index in
              try await run(workload, mode, in: guests[index], from: cluster.origin, expected)
            } report: { run, calls in
              progress.note(run.summary)
              report.runs.append(run)
              try await observer(run, calls, cluster.origin)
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

  private static func boot(on node: Node, images: [String]) async throws -> Guest {
    try await Guest.boot(
      "client" + node.name, on: node, userland: .whole, sharesNodeAddress: true, memoryMiB: 768,
      modules: images.isEmpty ? [] : ["loop"] + images)
  }

  /// Mounts, runs the command, unmounts and checks the output.
  /// - Returns: the time from the start of the mount to the end of the command.
  private func run(
    _ workload: ImportWorkload, _ mode: ImportMode, in guest: Guest, from origin: Node,
    _ expected: String
  ) async throws -> Duration {
    let start = ContinuousClock.now
    try await guest.mount(
      origin.address, path: ImportCluster.exportPath,
      options: "vers=4.2,ro" + (mountOptions.map { "," + $0 } ?? ""))
    let script =
      mode.isImage
      ? "mkdir -p /mnt/image && mount -t \(mode) -o loop,ro /mnt/nfs/image /mnt/image && "
        + workload.script(in: "/mnt/image") : workload.script(in: "/mnt/nfs")
    let result = try await guest.run(script, within: Self.limit)
    let time = ContinuousClock.now - start
    let mounts = try await guest.check(
      """
      grep ' nfs4 ' /proc/mounts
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
    return time
  }
}
