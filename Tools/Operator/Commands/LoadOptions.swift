import ArgumentParser
import FoundationEssentials
import Glibc
import LoadGenerator
import NFSClient
import Settings

extension LoadPlan.Access: ExpressibleByArgument {}
extension ReadLoad.Route: ExpressibleByArgument {}
extension MetaLoad.Kind: ExpressibleByArgument {}

/// The options shared by `read` and `meta`.
struct LoadOptions: ParsableArguments {
  @Argument(
    help: ArgumentHelp("The server. The default port is 2049.", valueName: "HOST[:PORT]"),
    transform: { text in
      guard let server = Endpoint(text, defaultPort: 2049), server.port > 0 else {
        throw ValidationError("expected HOST or HOST:PORT")
      }
      return ServerAddress(host: server.host, port: server.port)
    })
  var server: ServerAddress

  @Option(help: "The number of TCP connections, each with its own session (1 to 16).")
  var connections = 1

  @Option(help: "Concurrent requests per connection (1 to 256, limited by the server's slots).")
  var slots = 8

  @Option(help: "The duration of the measurement in seconds.")
  var seconds = 5.0

  @Option(help: "The total request rate per second. (default: as fast as the server replies)")
  var rate: Double?

  @Option(help: "The user and group ID for requests. (default: the current user's ID)")
  var uid: UInt32?

  @Option(help: "The PID of a local server, to measure its CPU time and memory.")
  var pid: Int32?

  @Flag(help: "Print JSON; times are in seconds.")
  var json = false

  func validate() throws {
    try check("connections", connections, 1...16)
    try check("slots", slots, 1...256)
    guard seconds > 0, seconds <= 86400 else {
      throw ValidationError("--seconds must be greater than 0 and at most 86400, not \(seconds)")
    }
    guard rate ?? 1 > 0 else {
      throw ValidationError("--rate must be greater than 0, not \(rate ?? 0)")
    }
  }

  /// Runs a load and prints the results. On failure, prints the error and exits.
  /// - Parameter path: the target path, for error messages.
  func run(
    _ path: String, _ prepare: (ServerAddress, ClientIdentity) throws -> Load
  ) throws {
    let identity = ClientIdentity(
      name: "p2pnfs-bench-\(getpid())", verifier: .random(in: 1...(.max)), uid: uid ?? getuid())
    var isThere = true
    // Destroy the client ID, or its opens would block writers until the lease expires.
    defer { if isThere { try? SessionFactory.forget(identity, at: server) } }
    do {
      let load = try prepare(server, identity)
      defer {
        if let peer = load.dataServer {
          try? SessionFactory.forget(identity, at: peer, role: .data)
        }
      }
      try show(try measure(load))
    } catch let error as ClientError {
      printError("\(programName): \(path) at \(server): \(error)")
      guard case .disconnected = error else { throw Exit.failed }
      isThere = false
      throw Exit.unreachable
    }
  }

  private func measure(_ load: Load) throws -> ComparedRun {
    load.plan.rate = rate
    let process = pid.map { ServerProcess(pid: $0) }
    process?.resetPeak()
    let before = process?.cpuSeconds ?? 0
    let result = try load.run()
    return ComparedRun(
      result, serverCPUSeconds: (process?.cpuSeconds ?? 0) - before,
      peakBytes: process?.peakBytes ?? 0)
  }

  private func show(_ run: ComparedRun) throws {
    guard json else { return print(run.text) }
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys]
    encoder.keyEncodingStrategy = .convertToSnakeCase
    print(String(decoding: try encoder.encode(run), as: UTF8.self))
  }
}
