import AdminAPI
import ArgumentParser
import Commands
import Glibc
import Reports
import Telemetry

/// `p2pnfs top`
struct Top: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show live throughput and latency, and who causes the load on the MDS.",
    discussion: """
      The cluster view shows origin egress with and without peers, read throughput and latency by \
      source, the most read files, and the peers (those with problems first, then the busiest).

      The other views show the NFS requests that one node serves, as nfsstat and nfsiostat do. \
      Reads through a peer appear on that peer, not on the MDS. The first snapshot follows after \
      one interval.

      With --by, it shows the requests and bytes that have reached the MDS in the last minute, and \
      why peers did not serve them. The MDS starts counting when you start the command.

      Press Ctrl-C to quit. If the output is not a terminal, the command prints one snapshot. With \
      --json, it keeps printing until its output is closed.
      """)

  enum View: String, CaseIterable, ExpressibleByArgument {
    case cluster, clients, operations, exports
  }

  @Argument(help: "What to show. The default is cluster on an MDS and operations on a peer.")
  var view: View?

  @Option(help: "Group the load on the MDS. Only root or the admin token can see users.")
  var by: LoadDocument.Grouping?

  @OptionGroup var node: NodeOption

  @Flag(help: "Print one snapshot and exit.")
  var once = false

  @Flag(help: "Print each snapshot as one line of JSON.")
  var json = false

  @Option(help: ArgumentHelp("The refresh interval.", valueName: "SECONDS"))
  var interval = 2.0

  func validate() throws {
    try check("interval", interval, 0.5...3600)
    if by != nil, view != nil { throw ValidationError("--by cannot be combined with a view") }
  }

  func run() async throws {
    if let by { return try await watchLoad(by: by) }
    var chosen = view ?? .cluster
    if view == nil, try await node.status().role == "peer" { chosen = .operations }
    guard let rows = TrafficReport.View(rawValue: chosen.rawValue) else {
      return try await watchCluster()
    }
    let path = rows == .clients ? "/v1/traffic" : "/v1/traffic?clients=0"
    var earlier: TrafficDocument?
    while true {
      let now = try await node.get(path) { try JSONText.decoded(TrafficDocument.self, from: $0) }
      if let earlier {
        let report = TrafficReport(rows, from: earlier, to: now)
        guard try show(JSONText.encoded(report), { _ in report.text }) else { return }
      }
      earlier = now
      try await Task.sleep(for: .seconds(interval))
    }
  }

  private func watchLoad(by grouping: LoadDocument.Grouping) async throws {
    func poll() async throws -> LoadDocument {
      try await node.get("/v1/load?by=\(grouping.rawValue)") {
        try JSONText.decoded(LoadDocument.self, from: $0)
      }
    }
    // The MDS counts only while it is being asked.
    let steps = (interval / Double(LoadDocument.watchSeconds / 2)).rounded(.up)
    var load = try await poll()
    repeat {
      for _ in 0..<Int(steps) {
        try await Task.sleep(for: .seconds(interval / steps))
        load = try await poll()
      }
      for (index, row) in load.rows.enumerated() {
        let entry = row.user.flatMap { UInt32($0) }.flatMap { getpwuid($0) }
        load.rows[index].account = entry.map { String(cString: $0.pointee.pw_name) }
      }
    } while try show(JSONText.encoded(load), LoadReport(load).text)
  }

  private func watchCluster() async throws {
    while true {
      let bytes = try await node.get("/v1/cluster")
      let continues = try show(bytes) { lineCount in
        let report = ClusterReport(try node.decoded(bytes) { try ClusterDocument(json: $0) })
        return lineCount.map { report.top(lineCount: $0) } ?? report.top()
      }
      guard continues else { return }
      try await Task.sleep(for: .seconds(interval))
    }
  }

  /// Prints one snapshot, and returns whether another should follow.
  /// - Parameter text: receives the height of the screen if the snapshot must fit on it.
  private func show(_ document: [UInt8], _ text: (Int?) throws -> String) throws -> Bool {
    let isTerminal = isatty(STDOUT_FILENO) == 1
    if json {
      print(String(decoding: document, as: UTF8.self))
    } else if isTerminal, !once {
      let size = Self.terminalSize
      let lines = try text(size.lines).split(separator: "\n", omittingEmptySubsequences: false)
      // Truncate long lines, because wrapping would scroll the first lines off the screen.
      let shown = lines.prefix(size.lines).map { $0.prefix(size.columns) }
      // Move the cursor to the top left corner and clear the screen.
      print("\u{1b}[H\u{1b}[J" + shown.joined(separator: "\n"), terminator: "")
    } else {
      print(try text(nil))
    }
    // fflush fails once the reader has closed the pipe.
    return fflush(nil) == 0 && !once && (isTerminal || json)
  }

  private static var terminalSize: (lines: Int, columns: Int) {
    var size = winsize()
    guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_row > 0, size.ws_col > 0
    else { return (24, 80) }
    return (Int(size.ws_row), Int(size.ws_col))
  }
}

extension LoadDocument.Grouping: ExpressibleByArgument {}
