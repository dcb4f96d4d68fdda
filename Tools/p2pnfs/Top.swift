import AdminAPI
import ArgumentParser
import Commands
import Glibc
import Reports

/// `p2pnfs top`
struct Top: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show live throughput, cache hit rates and hot files.",
    discussion: """
      Shows origin egress with and without peers, read throughput and latency by source, the most \
      read files, and the peers (those with problems first, then the busiest). Press Ctrl-C to \
      quit. If the output is not a terminal, the command prints one snapshot. With --json, it \
      keeps printing until its output is closed.
      """)

  @OptionGroup var node: NodeOption

  @Flag(help: "Print one snapshot and exit.")
  var once = false

  @Flag(help: "Print each snapshot as one line of JSON.")
  var json = false

  @Option(help: ArgumentHelp("The refresh interval.", valueName: "SECONDS"))
  var interval = 2.0

  func validate() throws {
    guard interval >= 0.5, interval <= 3600 else {
      throw ValidationError("--interval must be between 0.5 and 3600.")
    }
  }

  func run() async throws {
    let isTerminal = isatty(STDOUT_FILENO) == 1
    while true {
      let bytes = try await node.get("/v1/cluster")
      if json {
        print(String(decoding: bytes, as: UTF8.self))
      } else {
        let report = ClusterReport(try node.decoded(bytes) { try ClusterDocument(json: $0) })
        if isTerminal, !once {
          // Move the cursor to the top left corner and clear the screen.
          let size = Self.terminalSize
          let lines = report.top(lineCount: size.lines).split(
            separator: "\n", omittingEmptySubsequences: false)
          // Truncate long lines, because wrapping would scroll the first lines off the screen.
          let shown = lines.prefix(size.lines).map { $0.prefix(size.columns) }
          print("\u{1b}[H\u{1b}[J" + shown.joined(separator: "\n"), terminator: "")
        } else {
          print(report.top())
        }
      }
      // fflush fails once the reader has closed the pipe.
      guard fflush(nil) == 0, !once, isTerminal || json else { return }
      try await Task.sleep(for: .seconds(interval))
    }
  }

  private static var terminalSize: (lines: Int, columns: Int) {
    var size = winsize()
    guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_row > 0, size.ws_col > 0
    else { return (24, 80) }
    return (Int(size.ws_row), Int(size.ws_col))
  }
}
