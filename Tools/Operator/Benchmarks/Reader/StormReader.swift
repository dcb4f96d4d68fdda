import FoundationEssentials
import Glibc
import LoadGenerator
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// A boot storm reader. It mounts, waits for the start time, reads all files in order as a stock
/// client would, verifies every byte and reports its results.
public final class StormReader: Sendable {
  /// An error that prevents the reader from starting.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
  }

  private let plan: ReaderPlan
  private let manifest: Manifest
  private let client: PnfsClient
  private let log: ReadLog
  private let root: [[UInt8]]
  private let nextFile = Atomic<Int>(0)

  private init(plan: ReaderPlan, manifest: Manifest, client: PnfsClient) {
    self.plan = plan
    self.manifest = manifest
    self.client = client
    log = ReadLog(fileCount: manifest.files.count)
    root = Self.names(plan.exportPath)
  }

  /// Mounts the export and looks up its directory.
  /// - Parameter group: the event loops to use. One is enough.
  /// - Throws: the error of reading or decoding the manifest, or of mounting and looking up.
  public static func mount(
    _ plan: ReaderPlan, group: any EventLoopGroup, logger: Logger
  ) async throws -> StormReader {
    let decoder = JSONDecoder()
    let manifest = try decoder.decode(
      Manifest.self, from: try Data(contentsOf: URL(filePath: plan.manifestPath)))
    let client = try await PnfsClient.mount(
      ServerAddress(host: plan.host, port: plan.port),
      as: ClientIdentity(name: plan.name, verifier: plan.verifier), group: group, logger: logger)
    let reader = StormReader(plan: plan, manifest: manifest, client: client)
    _ = try await client.directory(reader.root)
    return reader
  }

  private static func names(_ path: String) -> [[UInt8]] {
    path.split(separator: "/").map { Array($0.utf8) }
  }

  /// Waits for the start time and reads all files.
  /// - Parameter group: provides the event loop that writes the progress file.
  /// - Throws: if a file cannot be read or has the wrong content.
  public func run(on group: any EventLoopGroup) async throws -> ReaderResult {
    let progress = try ProgressFile(plan.progressPath)
    progress.write(ReaderProgress())
    let start = try await waitForStart()
    let cpuSeconds = Self.cpuSeconds
    let writing = group.next().scheduleRepeatedTask(
      initialDelay: .milliseconds(100), delay: .milliseconds(100)
    ) { [log] _ in
      let state = log.current
      progress.write(ReaderProgress(byteCount: state.byteCount, fileCount: state.fileCount))
    }
    defer { writing.cancel() }
    try await readFiles(since: start)
    let seconds = Self.seconds(since: start)
    let state = log.current
    writing.cancel()
    let result = ReaderResult(
      name: plan.name, bytes: state.byteCount, files: state.fileCount, seconds: seconds,
      fileSeconds: state.fileSeconds, latency: state.latency,
      longestSilenceSeconds: Double(state.longestSilence.nanoseconds) / 1e9,
      cpuSeconds: Self.cpuSeconds - cpuSeconds, counters: client.counters)
    // Write on the event loop, so that the periodic task cannot overwrite the final state.
    try await group.next().submit {
      progress.write(
        ReaderProgress(
          isFinished: true, byteCount: state.byteCount, fileCount: state.fileCount))
    }.get()
    return result
  }

  /// Keeps the mount until the plan's `leavePath` exists, then unmounts.
  public func leave() async {
    while access(plan.leavePath, F_OK) != 0, !Task.isCancelled {
      try? await Task.sleep(for: .milliseconds(500))
    }
    await client.unmount()
  }

  private func waitForStart() async throws -> NIODeadline {
    // Many readers that poll often would use up the processors.
    var pause = Duration.milliseconds(10)
    while true {
      if let data = try? Data(contentsOf: URL(filePath: plan.startPath)),
        let nanoseconds = UInt64(String(decoding: data, as: UTF8.self))
      {
        let start = NIODeadline.uptimeNanoseconds(nanoseconds)
        let wait = start - .now()
        if wait > .zero { try await Task.sleep(for: .nanoseconds(wait.nanoseconds)) }
        return start
      }
      try await Task.sleep(for: pause)
      pause = min(.milliseconds(200), pause * 1.2)
    }
  }

  private func readFiles(since start: NIODeadline) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for _ in 0..<max(1, plan.fileCount) {
        tasks.addTask {
          while true {
            let index = self.nextFile.add(1, ordering: .relaxed).oldValue
            guard index < self.manifest.files.count else { return }
            try await self.readFile(index, since: start)
          }
        }
      }
      try await tasks.waitForAll()
    }
  }

  private func readFile(_ index: Int, since start: NIODeadline) async throws {
    let file = manifest.files[index]
    let names = root + Self.names(file.path)
    guard let name = names.last else { throw Failure(description: "a file without a name") }
    let directory = try await client.directory(names.dropLast())
    let open = try await client.open(name, in: directory)
    try await FileStream(
      client: client, open: open, file: file, pieceBytes: manifest.readBytes,
      readAhead: plan.readAhead, log: log
    ).run()
    try await client.close(open)
    log.closed(file: index, seconds: Self.seconds(since: start))
  }

  private static func seconds(since start: NIODeadline) -> Double {
    Double((NIODeadline.now() - start).nanoseconds) / 1e9
  }

  /// The CPU time that this process has used so far.
  private static var cpuSeconds: Double {
    var usage = rusage()
    getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
    let seconds = usage.ru_utime.tv_sec + usage.ru_stime.tv_sec
    let microseconds = usage.ru_utime.tv_usec + usage.ru_stime.tv_usec
    return Double(seconds) + Double(microseconds) / 1e6
  }
}

/// The file to which a reader writes its progress.
private final class ProgressFile: Sendable {
  private let descriptor: Int32

  init(_ path: String) throws {
    descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o644)
    guard descriptor >= 0 else {
      throw StormReader.Failure(description: "\(path): \(String(cString: strerror(errno)))")
    }
  }

  deinit { close(descriptor) }

  func write(_ progress: ReaderProgress) {
    let text = Array(progress.text.utf8)
    _ = pwrite(descriptor, text, text.count, 0)
  }
}
