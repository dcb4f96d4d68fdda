import ArgumentParser
import LoadGenerator

/// Benchmarks metadata operations on any NFSv4.1 server.
package struct MetaCommand: ParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "meta", abstract: "Benchmark metadata operations on any NFSv4.1 server.",
    discussion: """
      Each kind sends these operations:
        lookup        LOOKUP GETFH GETATTR
        open          OPEN GETFH ACCESS GETATTR, then CLOSE
        open-layout   the same as open, plus LAYOUTGET
        readdir       READDIR with attributes
        create        CREATE of a directory, then REMOVE
        rename        CREATE of a directory, RENAME, then REMOVE

      The directory must contain at least as many files as there are concurrent requests.
      """)

  @OptionGroup var options: LoadOptions

  @Argument(help: "The directory, relative to the server's root.")
  var path: String

  @Option(help: "The workload: lookup, open, open-layout, readdir, create or rename.")
  var kind = MetaLoad.Kind.lookup

  package init() {}

  package func run() throws {
    let meta = MetaLoad(
      kind: kind, path: path, connectionCount: options.connections, slotCount: options.slots,
      seconds: options.seconds)
    try options.run(path) { try meta.prepare($0, as: $1) }
  }
}
