import ArgumentParser

/// `p2pnfs serve`
struct Serve: AsyncParsableCommand {
  /// The requested state.
  enum Switch: String, CaseIterable, ExpressibleByArgument {
    case on, off
  }

  static let configuration = CommandConfiguration(
    abstract: "Take a peer out of service or return it, persistently across restarts.",
    discussion: """
      'off' works like 'p2pnfs drain' but lasts until 'p2pnfs serve on', even across restarts. \
      Use it, for example, to reserve a node's bandwidth for other work. By default, the command \
      applies to the node at --admin. With --peers, the metadata server forwards it to those peers.
      """)

  @OptionGroup var options: JobOptions

  @Argument(help: "on or off.")
  var state: Switch

  func run() async throws {
    guard options.peers.isEmpty else {
      try await options.run(state == .on ? .serveOn : .serveOff, [])
      return
    }
    try await options.node.perform(
      state == .on ? .serveOn : .serveOff)
    try options.printState(
      state == .on ? .registering : .off,
      state == .on ? "switched on" : "switched off; clients and peers are directed to other nodes")
  }
}
