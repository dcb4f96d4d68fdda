import Foundation
import Lab

/// A workload whose files are in place on a test bed, and whose correct outputs are known.
struct PreparedWorkload: Sendable {
  let bed: TestBed
  /// The workload, with its own copy of the directory if it needs one.
  private(set) var workload: Workload
  /// Where each guest has the workload's local directory.
  let locals: [String?]
  private(set) var kernel: KernelServer?
  /// What each job prints on the server, by its name.
  private var outputs: [String: String] = [:]

  /// Runs each job on the server, and boots the kernel's server if one of `servers` needs it.
  /// - Throws: `LabError` if a script or the guest fails.
  init(_ original: Workload, on bed: TestBed, for servers: [Server]) async throws {
    self.bed = bed
    workload = original
    locals = try bed.copyToGuests(original.local)
    try await resetFiles(from: original)
    try await prepare(runs: ["server"])
    for job in workload.jobs {
      outputs[job.name] = try await runOnServer(
        job.reference ?? job.command, variables: ["RUN_NAME": "server"])
    }
    try await runOnServer(workload.verification)
    if !workload.isReusable { try await resetFiles(from: original) }
    guard servers.contains(where: \.usesKernelServer) else { return }
    kernel = try await KernelServer(
      on: bed.origin, exporting: workload.exported, isWritable: workload.options.contains(.writable)
    )
    if let local = workload.local {
      try await kernel?.guest.mount(hostDirectory: local, at: "/run/local")
    }
  }

  /// Makes a new copy of the directory and an empty directory `home`, if the workload needs them.
  private mutating func resetFiles(from original: Workload) async throws {
    let node: Node = bed.origin
    if workload.options.contains(.fresh) {
      workload.root = node.network.directory + "/fresh/tree"
      let script: String = "rm -rf ${1%/*}; mkdir -m 755 ${1%/*}; cp -a \"$0\" $1"
      try await node.run(
        ["sh", "-ec", script, original.root, workload.root], within: TestBed.limit)
    }
    guard workload.hasHome else { return }
    try await node.run(["rm", "-rf", workload.exported + "/home"], within: TestBed.limit)
    try await node.run(["mkdir", "-m", "1777", workload.exported + "/home"])
  }

  /// Runs the workload's preparation for the runs with these values of `$RUN_NAME`.
  /// - Returns: whether the new files have to settle.
  @discardableResult
  func prepare(runs: [String], for server: Server? = nil) async throws -> Bool {
    let names: [String] = workload.jobs.flatMap { job in runs.map { "\(job.name).\($0)" } }
    let variables: [String: String] = ["RUN_NAMES": names.joined(separator: " ")]
    return try await !runOnServer(workload.preparation, for: server, variables: variables).isEmpty
  }

  /// Runs a command, unless it is nil, in the copy of the directory that a server serves.
  /// - Parameter server: nil for the local directory.
  /// - Returns: its output.
  @discardableResult
  func runOnServer(
    _ command: String?, for server: Server? = nil, variables: [String: String] = [:]
  ) async throws -> String {
    guard let command else { return "" }
    if server?.usesKernelServer == true, let kernel {
      let script: String = workload.script(
        command, in: KernelServer.directory, local: "/run/local", variables: variables)
      return try await kernel.guest.check(script, within: TestBed.limit)
    }
    let script: String = workload.script(
      command, in: workload.exported, local: workload.local, variables: variables)
    return try await bed.origin.run(["sh", "-c", script], within: TestBed.limit)
  }

  /// Returns what the MDS of a server exports: a directory, or a filer's `HOST:/PATH`.
  func export(for server: Server) async throws -> String {
    if server.mode.isImage { return try await makeImage(server.mode) }
    guard server.isInFrontOfFiler, let kernel else { return workload.exported }
    // The MDS reads a file again while it is young, and a site's files are older than these.
    if workload.options.contains(.fresh) { try await Task.sleep(for: .seconds(60)) }
    return "\(kernel.guest.address):\(TestBed.exportPath)"
  }

  /// Adds the filer's work to a run, if the server has a filer. That includes the files that the
  /// MDS closes in the five seconds after it.
  func countingAtFiler(of server: Server, _ body: () async throws -> Run) async throws -> Run {
    guard server.isInFrontOfFiler, let filer = kernel?.filer else { return try await body() }
    var runs: [Run] = []
    let counts: Filer.Counts = try await filer.counts {
      runs.append(try await body())
      try await Task.sleep(for: .seconds(5))
    }
    runs[0].filer = counts
    return runs[0]
  }

  /// Builds an image of the directory, and returns a new directory that holds it as `image`.
  private func makeImage(_ mode: Mode) async throws -> String {
    let node: Node = bed.origin
    let folder: String = "\(node.network.directory)/\(workload.name)-\(mode)"
    let words: [String] =
      mode == .squashfs
      ? ["mksquashfs", workload.root, folder + "/new", "-comp", "lz4"]
      : ["mkfs.erofs", "-zlz4", folder + "/new", workload.root]
    try await node.run(["mkdir", "-m", "755", folder])
    try await node.run(words, within: TestBed.limit)
    try await node.run(["chmod", "644", folder + "/new"])
    try await node.run(["mv", folder + "/new", folder + "/image"])
    return folder
  }

  /// Compares what the nodes have printed with what the job printed on the server.
  /// - Throws: `LabError` if they differ.
  func check(_ printed: [String], of job: Workload.Job) throws {
    func numbers(in text: String) -> [Int] {
      text.split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
    }
    let expected: String = outputs[job.name] ?? ""
    var isCorrect: Bool = printed.allSatisfy { $0 == expected }
    if workload.isDivided {
      let totals: [Int] = numbers(in: expected)
      let sums: [Int] = printed.reduce(totals.map { _ in 0 }) { zip($0, numbers(in: $1)).map(+) }
      isCorrect = !totals.isEmpty && sums == totals
    }
    guard isCorrect else {
      throw LabError(
        "\(job.name) printed \(printed.map { $0.prefix(300) }); on the server it printed "
          + expected.prefix(300).debugDescription)
    }
  }
}
