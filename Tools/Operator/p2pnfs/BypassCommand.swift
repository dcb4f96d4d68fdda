import ArgumentParser
import Setup

/// `p2pnfs bypass`
struct BypassCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "bypass",
    abstract: "Put the adopted mounts of this node, or of all nodes, back on the filer.",
    discussion: """
      On a node that has joined with --adopt, it applies to that node. On the metadata server, it \
      applies to all nodes. It works while the server is down, and lasts until --off, also across \
      a reboot.

      Read-only mounts change at once. A writable mount changes when no program uses it, and \
      'p2pnfs status' lists it until then.
      """)

  @Flag(help: "End the bypass, and return to p2pnfs.")
  var off: Bool = false

  @Flag(
    help: "On a node, also change the busy writable mounts. Their programs can then read old data.")
  var now: Bool = false

  func run() async throws { try await Adoption.bypass(!off, now: now) }
}
