import ArgumentParser
import LoadGenerator

/// Benchmarks READs of one file on any NFSv4.1 server.
package struct ReadCommand: ParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "read", abstract: "Benchmark READs of one file on any NFSv4.1 server.",
    discussion: """
      Reports the request rate and the p50, p99 and p99.9 latency, measured from the time at \
      which each request was scheduled. With --route layout, READs go to the peer that a client \
      on this machine would use.
      """)

  @OptionGroup var options: LoadOptions

  @Argument(help: "The file, relative to the server's root.")
  var path: String

  @Option(help: "The size of each READ, at most 1MiB.")
  var size = ByteCount(1 << 20)

  @Option(help: "The access pattern: sequential or random.")
  var access = LoadPlan.Access.sequential

  @Option(help: "Where to send READs: direct (this server) or layout (the layout's data server).")
  var route = ReadLoad.Route.direct

  @Option(
    help: "A local copy of the file, against which every 16th reply is verified.",
    completion: .file())
  var copy: String?

  package init() {}

  package func validate() throws {
    guard (4...(1 << 20)).contains(size.bytes), size.bytes % 4 == 0 else {
      throw ValidationError("--size must be a multiple of 4 and at most 1MiB, not \(size.bytes)")
    }
  }

  package func run() throws {
    let read = ReadLoad(
      path: path, route: route, readBytes: size.bytes, access: access,
      connectionCount: options.connections, slotCount: options.slots, seconds: options.seconds)
    let copy = try copy.map { try FileCopy(path: $0) }
    try options.run(path) { try read.prepare($0, as: $1, copy: copy) }
  }
}
