import ArgumentParser
import Foundation
import Lab
import LoadGenerator
import Logging
import NFSv4
import NIOCore
import NIOPosix

extension ImportTrace {
  /// Converts the calls of a client without a peer. The MDS must still be running.
  /// - Parameter root: the exported directory.
  init(_ calls: [ObservedCall], root: String, mds: Node) async throws {
    self.init()
    let all = try FileManager.default.subpathsOfDirectory(atPath: root).sorted()
    let paths = try await mds.inside {
      let identity = ClientIdentity(name: "recorder", verifier: 1)
      let session = try SessionFactory(ServerAddress(host: mds.address), as: identity)
        .session(slotCount: 1)
      var paths: [NfsFh4: String] = [:]
      for path in [""] + all {
        // Skip paths that this user cannot look up: the recorded client, a squashed root, could not
        // use them either.
        if let handle = try? session.lookup(TestBed.exportPath + "/" + path) {
          paths[handle] = path
        }
      }
      return paths
    }
    var idleSince = calls.first?.sent ?? .now
    for call in calls {
      defer { idleSince = max(idleSince, call.replied ?? call.sent) }
      guard let path = call.handle.flatMap({ paths[$0] }), var step = Self.step(call, at: path)
      else { continue }
      step.thinkMicroseconds = max(0, Int((call.sent - idleSince) / .microseconds(1)))
      steps.append(step)
    }
    let used = Set(steps.map(\.path))
    let listed = Set(steps.filter { $0.operation == .readdir }.map(\.path))
    for path in all {
      let parent = path.split(separator: "/").dropLast().joined(separator: "/")
      guard used.contains(path) || listed.contains(parent) else { continue }
      let details = try FileManager.default.attributesOfItem(atPath: root + "/" + path)
      switch details[.type] as? FileAttributeType {
      case .typeDirectory?: directories.append(path)
      case .typeSymbolicLink?:
        links[path] = try FileManager.default.destinationOfSymbolicLink(atPath: root + "/" + path)
      default: files[path] = (details[.size] as? NSNumber)?.intValue ?? 0
      }
    }
  }

  private static func step(_ call: ObservedCall, at path: String) -> Step? {
    func child(_ name: Component4) -> String {
      (path.isEmpty ? "" : path + "/") + String(decoding: name, as: UTF8.self)
    }
    if let name = call.arguments(of: LOOKUP.self)?.objname { return Step(.lookup, child(name)) }
    if case .null(let name) = call.arguments(of: OPEN.self)?.claim {
      return Step(.open, child(name))
    }
    guard
      let operation = Step.Operation(rawValue: call.name.replacing("_PLUS", with: "").lowercased())
    else { return nil }
    var step = Step(operation, path)
    if let read = call.arguments(of: READ.self) {
      step.offset = read.offset
      step.count = read.count
    } else if let read = call.arguments(of: READ_PLUS.self) {
      step.offset = read.offset
      step.count = read.count
    } else if let list = call.arguments(of: READDIR.self) {
      step.offset = min(list.cookie, 1)
      step.count = list.maxcount
    }
    return step
  }

  /// Reads a trace from a file.
  init(path: String) throws {
    self = try JSONDecoder().decode(Self.self, from: Data(contentsOf: URL(filePath: path)))
  }

  /// Creates the trace's tree. Files have random content; those that are never read are sparse.
  private func makeTree(at root: String) throws {
    let manager = FileManager.default
    let paths = directories + files.keys + links.keys
    guard !paths.contains(where: { $0.split(separator: "/").contains("..") }) else {
      throw LabError("a path of the trace leaves the export")
    }
    for path in [""] + directories {
      try manager.createDirectory(atPath: root + "/" + path, withIntermediateDirectories: true)
    }
    let read = Set(steps.filter { $0.operation == .read }.map(\.path))
    let random = try FileHandle(forReadingFrom: URL(filePath: "/dev/urandom"))
    for (path, size) in files {
      let content = read.contains(path) ? try random.read(upToCount: size) : nil
      try (content ?? Data()).write(to: URL(filePath: root + "/" + path))
      truncate(root + "/" + path, size)
    }
    for (path, target) in links {
      try manager.createSymbolicLink(atPath: root + "/" + path, withDestinationPath: target)
    }
  }

  /// Creates the trace's files on a test bed, and returns a workload that replays it there.
  func workload(named name: String, on bed: TestBed) throws -> Workload {
    let root: String = "\(bed.origin.network.directory)/export-\(name)"
    let path: String = root + ".json"
    try makeTree(at: root)
    try JSONEncoder().encode(self).write(to: URL(filePath: path))
    // The client verifies the data itself, so the output to compare is empty.
    var workload: Workload = Workload(name: name, root: root, command: "true")
    workload.userspaceClient = [try Daemon.program("p2pnfs-bench"), "replay", path, root]
    return workload
  }
}

/// One replaying client, which `import --replay` starts on a node. It prints its time in seconds.
struct ReplayCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(commandName: "replay", shouldDisplay: false)

  @Argument var trace: String
  /// The exported directory, with which the data is compared.
  @Argument var root: String
  @Argument var server: String
  @Argument var mode: Mode
  @Argument var name: String

  func run() async throws {
    let trace = try ImportTrace(path: trace)
    let start = ContinuousClock.now
    var replay = try await TraceReplay.mount(
      String(TestBed.exportPath.dropFirst()), at: ServerAddress(host: server),
      as: ClientIdentity(name: name, verifier: .random(in: 1...UInt64.max)),
      usesLayouts: mode == .layouts, group: MultiThreadedEventLoopGroup.singleton,
      logger: Logger(label: name) { StreamLogHandler.standardError(label: $0) })
    guard replay.isReferred == (mode == .metadata) else { throw LabError("there was no referral") }
    try await replay.run(trace) { step, data in
      let file = try FileHandle(forReadingFrom: URL(filePath: root + "/" + step.path))
      try file.seek(toOffset: step.offset ?? 0)
      let expected = try file.read(upToCount: Int(step.count ?? 0)) ?? Data()
      guard data.withUnsafeReadableBytes({ Data($0) }) == expected else {
        throw LabError("wrong data in \(step.path)")
      }
    }
    print((ContinuousClock.now - start) / .seconds(1), terminator: "")
    try await replay.unmount()
  }
}
