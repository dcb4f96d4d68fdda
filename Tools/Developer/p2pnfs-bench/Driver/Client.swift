import Foundation
import Lab

/// The client on one node, while one server serves a workload.
struct Client: Sendable {
  /// What a job has printed and reported.
  struct Outcome: Sendable {
    var output: String = ""
    var seconds: Double
    var readBytes: Double?
  }

  private static let user: Guest.User = Guest.User(uid: 4201, gid: 4201, groups: [4200])

  let prepared: PreparedWorkload
  let server: Server
  /// The index of the node.
  let index: Int

  var guest: Guest { prepared.bed.guests[index] }
  private var node: Node { prepared.bed.nodes[index] }
  private var workload: Workload { prepared.workload }
  /// The address of the MDS or of the kernel's server.
  private var originAddress: String {
    (server.mode.hasMDS ? nil : prepared.kernel?.guest.address) ?? prepared.bed.origin.address
  }

  /// Runs a job. It also mounts and unmounts, unless the command is measured alone.
  /// - Throws: `LabError` if the job fails.
  func run(_ job: Workload.Job, in step: Step) async throws -> Outcome {
    if let program = workload.userspaceClient { return try await run(program) }
    let start: ContinuousClock.Instant = .now
    if workload.timing != .commandAlone { try await mount() }
    let result: CommandOutput = try await guest.run(
      script(of: job, in: step), as: workload.options.contains(.user) ? Self.user : nil,
      within: TestBed.limit)
    let elapsed: Double = (ContinuousClock.now - start) / .seconds(1)
    if workload.timing != .commandAlone { try await unmount() }

    let lastLine: Substring = result.error.split(separator: "\n").last ?? ""
    let figures: [Double] =
      workload.timing == .withMount
      ? [elapsed] : lastLine.split(separator: " ").map { Double($0) ?? .nan }
    guard result.status == 0, let seconds = figures.first, figures.allSatisfy(\.isFinite) else {
      throw LabError(
        "\(job.name), \(server.name), \(step.stage): the job ended with status \(result.status) "
          + "and printed \(result.output.prefix(300).debugDescription)",
        logTail: String(result.error.suffix(2000)))
    }
    return Outcome(output: result.output, seconds: seconds, readBytes: figures.dropFirst().first)
  }

  private func run(_ program: [String]) async throws -> Outcome {
    let output: String = try await node.run(
      program + [originAddress, server.mode.rawValue, node.name], within: TestBed.limit)
    guard let seconds = Double(output) else { throw LabError("unexpected: \(output)") }
    return Outcome(seconds: seconds)
  }

  private func script(of job: Workload.Job, in step: Step) -> String {
    let variables: [String: String] = [
      "RUN_NAME": step.runName(on: index), "RUN_NODE": "\(index)",
      "RUN_EPOCH": "\(step.epoch ?? 1)",
    ]
    let script: String = workload.script(
      job.command, in: server.mode.isImage ? "/mnt/image" : "/mnt/nfs",
      local: prepared.locals[index], variables: variables)
    guard server.mode.isImage else { return script }
    return "mkdir -p /mnt/image && mount -t \(server.mode) -o loop,ro /mnt/nfs/image /mnt/image && "
      + script
  }

  /// Mounts the export at /mnt/nfs.
  func mount() async throws {
    let path: String = TestBed.exportPath
    let options: String =
      "vers=4.2,\(workload.options.contains(.writable) ? "rw" : "ro")"
      + (server.mode == .fscache ? ",fsc" : "") + (workload.mountOptions.map { "," + $0 } ?? "")
    if let version = server.capturedVersion, let filer = prepared.kernel?.filer {
      try await filer.mount(String(path.dropFirst()), on: guest, at: "/mnt/nfs", version: version)
    } else if server.isOnNode {
      try await guest.mount(node.address, path: path, options: options)
    } else if server.mode == .metadata, workload.timing != .withMount {
      // This repeats the mount until it is referred, which must not be part of a measured time.
      try await guest.mountFromPeer(originAddress, path: path, at: "/mnt/nfs", options: options)
    } else {
      try await guest.mount(originAddress, path: path, options: options)
    }
    guard let size = workload.readAheadKiB else { return }
    try await guest.check("echo \(size) >/sys/class/bdi/$(mountpoint -d /mnt/nfs)/read_ahead_kb")
  }

  /// - Throws: `LabError` if the mount has not used the peer or the cache that the mode has.
  func unmount() async throws {
    let mounts: String = try await guest.check(
      """
      grep -E ' nfs4? ' /proc/mounts
      ! grep -q ' /mnt/image ' /proc/mounts || umount /mnt/image
      # A loop device releases its file shortly after the unmount.
      until busybox umount /mnt/nfs; do sleep 0.1; done
      """)
    guard server.mode != .metadata || mounts.contains(",addr=\(node.address)") else {
      throw LabError("the client was not referred to its peer: \(mounts)")
    }
    if server.mode == .fscache { try await guest.checkFSCache() }
    guard workload.timing == .commandAlone else { return }
    // The volume outlives the mount while requests are in flight.
    try await guest.check("while grep -q ^v4 /proc/fs/nfsfs/volumes; do sleep 0.1; done")
  }

  /// Starts the workload's companion, if it has one, on a mount of its own.
  func startCompanion() async throws {
    guard let command = workload.companion else { return }
    let directory: String = "/mnt/companion"
    try await guest.mount(originAddress, path: TestBed.exportPath, at: directory)
    _ = try guest.start(
      workload.script(command, in: directory, local: prepared.locals[index]), as: Self.user)
    try await guest.check("until [ -e /tmp/ready ]; do sleep 0.1; done")
  }

  func stopCompanion() async throws {
    guard workload.companion != nil else { return }
    try await guest.check("rm /tmp/ready; until busybox umount /mnt/companion; do sleep 0.1; done")
  }
}
