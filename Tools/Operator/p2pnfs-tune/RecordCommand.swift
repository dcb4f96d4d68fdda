import ArgumentParser
import Commands
import Foundation
import Reports
import Simulation
import Terminal

/// Records a live cluster's workload in a file that `simulate` can replay.
struct RecordCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "record",
    abstract: "Record the reads of a live cluster for replay with 'simulate'.",
    discussion: """
      The recording contains the nodes, their links, and the time, reader and source of each \
      read. Ctrl-C ends it early. Files are identified by number unless you pass --names. Reads \
      that a peer serves from memory are not recorded, and the simulation starts with empty \
      caches, so record a cluster that is starting up or reading new data. If the metadata server \
      becomes unreachable, recording resumes when it is back, and the length of the gap is printed.

      Link bandwidth is estimated from observed traffic, so specify it if you know it. Unless you \
      are root on the metadata server's host, pass a token with --token-file.
      """)

  @OptionGroup var live: LiveOptions

  @Option(
    name: .customLong("for"),
    help: ArgumentHelp("How long to record, such as 90s or 1h.", valueName: "TIME"))
  var duration = Duration.seconds(600)

  @Flag(help: "Identify files by path instead of by number.")
  var names = false

  @OptionGroup var links: LinkOptions

  @Argument(help: "The file to write.", completion: .file())
  var file: String

  func validate() throws {
    guard (.seconds(1)...(.seconds(86_400))).contains(duration) else {
      throw ValidationError("--for takes a time from 1s to 24h.")
    }
  }

  func run() async throws {
    try OutputFile(path: file).check()
    let reads = try await LiveReads.follow(live, for: duration)
    let trace = await reads.trace(live, links, names: names)
    guard trace.readCount > 0 else {
      printError(
        "\(programName): peers served no reads except from memory; no file was written")
      throw Exit.failed
    }
    let text = try trace.text(before: reads.before, after: reads.after)
    try OutputFile(path: file).write(text)
    report(trace, reads, byteCount: text.count)
    if reads.isCutShort { throw Exit.failed }
  }

  private func report(_ trace: TraceWriter, _ reads: LiveReads, byteCount: Int) {
    print(
      """
      \(file): \(trace.readCount) reads of \(reads.after.peers.count) peers in \
      \(Int((reads.after.time - reads.before.time).rounded())) s, \(Quantity.bytes(byteCount))
      Try it with: p2pnfs-tune simulate \(file)
      """)
    if trace.lost > 0 {
      printError("\(trace.lost) reads were dropped because the read rate was too high")
    }
    if byteCount > TraceWriter.limitBytes {
      printError(
        "the recording is too large to simulate; record for a shorter time")
    }
  }
}

/// The bandwidths that replace the measured ones in a simulation.
struct LinkOptions: ParsableArguments {
  @Option(help: ArgumentHelp("The bandwidth of a peer's link, such as 10Gbit.", valueName: "RATE"))
  var link: RateLimit?

  @Option(help: ArgumentHelp("The bandwidth of the metadata server's link.", valueName: "RATE"))
  var mdsLink: RateLimit?

  @Option(help: ArgumentHelp("The bandwidth of a rack's uplink.", valueName: "RATE"))
  var rackLink: RateLimit?
}

extension RateLimit: ExpressibleByArgument {
  /// Parses a rate such as `10Gbit`.
  public init?(argument: String) {
    self.init(argument)
  }
}
