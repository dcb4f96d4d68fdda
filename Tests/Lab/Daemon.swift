import AdminAPI
import Foundation
import Glibc
import HTTPClient
import NIOCore
import NIOPosix

/// A server process on a ``Node`` that prints a ready line on standard output.
public final class Daemon: Sendable {
  /// The fields of the line `ready role=… nfs=HOST:PORT admin=HOST:PORT`.
  public struct Ready: Sendable, Equatable {
    public var role: String
    public var nfs: Endpoint?
    public var admin: Endpoint?

    /// Parses a line. Returns nil if it is not a ready line.
    init?(line: String) {
      let words = line.split(whereSeparator: \.isWhitespace)
      guard words.first == "ready" else { return nil }
      var values: [Substring: String] = [:]
      for word in words.dropFirst() {
        let parts = word.split(separator: "=", maxSplits: 1)
        if parts.count == 2 { values[parts[0]] = String(parts[1]) }
      }
      guard let role = values["role"] else { return nil }
      self.role = role
      nfs = values["nfs"].flatMap { Endpoint($0) }
      admin = values["admin"].flatMap { Endpoint($0) }
    }
  }

  /// An IPv4 address and a port, as `10.77.0.1:2049`.
  public struct Endpoint: Sendable, Equatable, CustomStringConvertible {
    public var address: String
    public var port: UInt16

    public init?(_ text: some StringProtocol) {
      guard let colon = text.lastIndex(of: ":"),
        let port = UInt16(text[text.index(after: colon)...])
      else { return nil }
      address = String(text[..<colon])
      self.port = port
    }

    public var description: String { "\(address):\(port)" }
  }

  public let name: String
  public let node: Node
  /// The daemon's ready line.
  public let ready: Ready
  /// The file that receives the daemon's standard output and standard error.
  public let logPath: String

  private let process: ChildProcess
  /// Separate from NIO's shared threads, on which benchmarks generate their load.
  private static let httpThread = MultiThreadedEventLoopGroup(numberOfThreads: 1)

  /// Returns the path of one of this package's programs. Searches the directory named by the
  /// environment variable P2PNFS_PROGRAMS, then next to the running executable.
  /// - Throws: ``LabError`` if the program is in none of those directories.
  public static func program(_ name: String) throws -> String {
    var folders: [String] = []
    if let folder = ProcessInfo.processInfo.environment["P2PNFS_PROGRAMS"] {
      folders.append(folder)
    }
    if let local = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe") {
      var folder = local
      // A test executable is either next to the other programs or in a subdirectory.
      for _ in 0..<4 {
        folder = (folder as NSString).deletingLastPathComponent
        folders.append(folder)
      }
    }
    for folder in folders {
      let path = folder + "/" + name
      if access(path, X_OK) == 0 && FileManager.default.isExecutableFile(atPath: path) {
        return path
      }
    }
    throw LabError("no program \(name) in \(folders.joined(separator: ", ")): build it first")
  }

  /// Starts `p2pnfsd` with a configuration and waits until it is ready.
  /// - Parameters:
  ///   - name: the base name of its files in the network's directory. It may be reused after the
  ///     daemon has exited.
  ///   - configuration: the text of its YAML file.
  ///   - program: an executable to run instead of this package's `p2pnfsd`.
  /// - Throws: ``LabError`` with the log's tail if it exits early or is not ready within `limit`.
  public static func start(
    _ name: String, on node: Node, configuration: String, program: String? = nil,
    prefix: [String] = [], within limit: Duration = .seconds(30)
  ) async throws -> Daemon {
    let path = node.network.directory + "/\(name).yml"
    try configuration.write(toFile: path, atomically: true, encoding: .utf8)
    let program = try program ?? Daemon.program("p2pnfsd")
    return try await start(
      name, on: node, command: prefix + [program, "--config", path], within: limit)
  }

  /// Starts a program that prints a ready line.
  /// - Throws: ``LabError`` with the log's tail if it exits early or is not ready within `limit`.
  public static func start(
    _ name: String, on node: Node, command arguments: [String],
    within limit: Duration = .seconds(30)
  ) async throws -> Daemon {
    let logPath = node.network.directory + "/\(name).log"
    // The log may have the ready line of an earlier run.
    let start = (try? FileHandle(forReadingAtPath: logPath)?.seekToEnd()) ?? 0
    var command = Command(arguments, in: node.namespace)
    // On a crash, log a backtrace that is short enough to fit in an error message.
    command.environment = [
      "SWIFT_BACKTRACE":
        "enable=yes,threads=crashed,registers=none,images=none,color=no,limit=24,interactive=no",
      // A node has no users but the test's own.
      "P2PNFSD_PORT_PROTECTED": "1",
    ]
    let process = try await ChildProcess(command, log: logPath)
    node.network.adopt(process)
    let deadline = ContinuousClock.now + limit
    while ContinuousClock.now < deadline, !Task.isCancelled {
      let exit = await process.exit(within: .milliseconds(5))
      let lines = Log.lines(of: logPath, from: start)
      if let ready = lines.lazy.compactMap({ Ready(line: $0) }).first {
        let daemon = Daemon(
          name: name, node: node, ready: ready, logPath: logPath, process: process)
        Postmortem.watch(daemon)
        return daemon
      }
      if let exit {
        throw LabError("\(name) ended before it was ready: \(exit)", logTail: Log.tail(of: logPath))
      }
    }
    process.send(SIGKILL, toGroup: true)
    throw LabError("\(name) was not ready within \(limit)", logTail: Log.tail(of: logPath))
  }

  private init(
    name: String, node: Node, ready: Ready, logPath: String, process: ChildProcess
  ) {
    self.name = name
    self.node = node
    self.ready = ready
    self.logPath = logPath
    self.process = process
  }

  /// The ID of the serving process. If the started process only supervises a child with the same
  /// executable, this is the child's ID.
  public var pid: pid_t {
    let local = process.pid
    let files = FileManager.default
    let program = try? files.destinationOfSymbolicLink(atPath: "/proc/\(local)/exe")
    let threads = (try? files.contentsOfDirectory(atPath: "/proc/\(local)/task")) ?? []
    for thread in threads {
      let path = "/proc/\(local)/task/\(thread)/children"
      let children = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
      for child in children.split(separator: " ").compactMap({ pid_t($0) })
      where (try? files.destinationOfSymbolicLink(atPath: "/proc/\(child)/exe")) == program {
        return child
      }
    }
    return local
  }

  /// Whether the daemon is still running.
  public var isRunning: Bool { process.isRunning }

  /// Waits for the daemon to exit. Returns nil if it is still running after `limit`.
  public func exit(within limit: Duration) async -> ChildProcess.Exit? {
    await process.exit(within: limit)
  }

  /// The last lines of the daemon's log.
  public var logTail: String { Log.tail(of: logPath) }

  /// Asks the daemon to shut down and waits for it to exit.
  /// - Parameter signal: by default SIGTERM, but SIGINT for a peer, which would otherwise wait for
  ///   its mounts.
  /// - Returns: its exit status.
  /// - Throws: ``LabError`` with the log's tail, after killing the daemon, if it has not exited
  ///   within `limit`.
  @discardableResult
  public func terminate(with signal: Int32? = nil, within limit: Duration = .seconds(20))
    async throws -> ChildProcess.Exit
  {
    let signal = signal ?? (ready.role == "peer" ? SIGINT : SIGTERM)
    process.send(signal)
    if let exit = await process.exit(within: limit) { return exit }
    process.send(SIGKILL, toGroup: true)
    throw LabError("\(name) did not end within \(limit) of signal \(signal)", logTail: logTail)
  }

  /// Sends SIGKILL to the process group and waits for the daemon to exit.
  public func kill() async {
    process.send(SIGKILL, toGroup: true)
    _ = await process.exit(within: .seconds(10))
  }

  /// Sends SIGKILL to the started process only, not to its children.
  public func killAlone() { process.send(SIGKILL) }

  /// Sends SIGHUP.
  public func reload() { process.send(SIGHUP) }

  /// Sends SIGSTOP. The daemon stops responding, but its connections stay open.
  public func stop() { process.send(SIGSTOP, toGroup: true) }

  /// Sends SIGCONT.
  public func resume() { process.send(SIGCONT, toGroup: true) }

  /// Returns the resident memory in bytes, from /proc.
  /// - Parameter atPeak: returns the most that it has been since the daemon started.
  /// - Throws: the error of reading /proc, or ``LabError``, if the daemon has exited.
  public func residentBytes(atPeak: Bool = false) throws -> Int {
    let key = atPeak ? "VmHWM" : "VmRSS"
    let status = try String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)
    for line in status.split(separator: "\n") where line.hasPrefix(key) {
      let words = line.split(separator: " ")
      if words.count > 1, let kibibytes = Int(words[1]) { return kibibytes * 1024 }
    }
    throw LabError("/proc reports no \(key) for \(name)")
  }

  /// The process that was started, which supervises ``pid`` if that differs.
  public var supervisorPID: pid_t { process.pid }

  /// Returns the CPU time of all threads since the daemon started, without rounding to clock ticks.
  /// - Throws: ``LabError`` if the daemon has exited.
  public func cpuSeconds() throws -> Double {
    var clock = clockid_t()
    var time = timespec()
    guard clock_getcpuclockid(pid, &clock) == 0, clock_gettime(clock, &time) == 0 else {
      throw LabError("\(name) has exited", logTail: logTail)
    }
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }

  /// Sends a GET request to the admin API from the daemon's own node, through its Unix socket if it
  /// has one.
  /// - Returns: the body of a response with status 200.
  /// - Throws: ``LabError`` for any other status, or if there is no response.
  public func get(_ path: String) async throws -> [UInt8] {
    let response: HTTPConnection.Response
    do {
      response = try await self.response(to: path)
    } catch {
      let ended = await process.exit(within: .milliseconds(500)).map { ", which ended: \($0)" }
      throw LabError("\(name)\(ended ?? ""): GET \(path): \(error)", logTail: logTail)
    }
    guard response.status == 200 else {
      throw LabError("\(name): GET \(path): status \(response.status)")
    }
    return response.body
  }

  /// Returns the response to GET /v1/status.
  /// - Throws: ``LabError`` if there is none, or `DecodingError`.
  public func status() async throws -> StatusDocument {
    try StatusDocument(json: await get("/v1/status"))
  }

  /// Returns the finite values of GET /metrics, by name and labels: `name{label="value"}`.
  /// - Throws: as ``get(_:)``.
  public func series() async throws -> [String: Double] {
    var values: [String: Double] = [:]
    for line in try await get("/metrics").split(separator: UInt8(ascii: "\n")) {
      guard line.first != UInt8(ascii: "#"), let space = line.lastIndex(of: UInt8(ascii: " ")),
        let value = Double(String(decoding: line[(space + 1)...], as: UTF8.self)), value.isFinite
      else { continue }
      values[String(decoding: line[..<space], as: UTF8.self)] = value
    }
    return values
  }

  /// Returns the bytes of file data that the daemon has sent in READ replies.
  /// - Throws: as ``status()``.
  public func readBytes() async throws -> Int { try await status().counters["read_bytes"] ?? 0 }

  /// Like ``get(_:)``, but accepts any status and does not wait to see whether the daemon ends.
  /// - Parameter token: admits the request if the daemon's admin socket is not found.
  /// - Throws: the error of connecting, or of a response that takes over 30 s.
  public func response(to path: String, token: String? = nil) async throws
    -> HTTPConnection.Response
  {
    guard let admin = ready.admin else { throw LabError("it reported no admin address") }
    let socket = try await node.inside {
      try Sockets.connectToAdminSocket(of: admin)
        ?? Node.connectHere(to: admin.address, port: admin.port, fromReservedPort: false)
    }
    let deadline = NIODeadline.now() + .seconds(30)
    return try await HTTPConnection.open(
      host: admin.address, port: Int(admin.port), over: .connected(socket), on: Self.httpThread,
      deadline: deadline
    ).get().sendAndClose(
      .GET, path, headers: token.map { ["Authorization": "Bearer \($0)"] } ?? [:],
      deadline: deadline)
  }

  /// Returns the decoded body of GET /v1/status.
  /// - Throws: ``LabError`` if the request fails or the body is not a `Status`.
  public func status<Status: Decodable>(as type: Status.Type) async throws -> Status {
    let body = try await get("/v1/status")
    do {
      return try JSONDecoder().decode(type, from: Data(body))
    } catch {
      throw LabError(
        "\(name): /v1/status: \(error)", logTail: String(decoding: body.prefix(4000), as: UTF8.self)
      )
    }
  }
}
