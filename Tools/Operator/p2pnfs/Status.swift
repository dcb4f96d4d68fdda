import AdminAPI
import ArgumentParser
import Commands
import Reports
import Setup

/// `p2pnfs status`
struct Status: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show a node's health, its problems and a summary.",
    discussion: """
      The first line starts with HEALTHY, DEGRADED (the node lists problems) or NOT READY (it does \
      not serve clients). A standby without problems is healthy. The metadata server also lists \
      the problems of its peers. For live rates, use "p2pnfs top".

      A node or rack that is far slower than the others and delays them is shown for ten minutes, \
      or until it is fast again. It makes the metadata server DEGRADED. What has limited the reads \
      through a single peer is shown as long, but does not affect the health.

      As root on a node that has adopted its mounts, it also lists the route of each, and those \
      that wait for their jobs to end.

      The exit status does not depend on the health unless you pass --ready or --healthy. It is 2 \
      if the daemon does not reply.
      """)

  @OptionGroup var node: NodeOption

  @Flag(help: "Also print the raw counters.")
  var counters = false

  @Flag(help: "Print the full status as JSON; 'health' is healthy, degraded or not_ready.")
  var json = false

  @Flag(help: "Exit with status 1 unless the node is ready. Only --healthy fails on problems.")
  var ready = false

  @Flag(help: "Exit with status 1 unless the node is healthy.")
  var healthy = false

  func validate() throws {
    if ready, healthy { throw ValidationError("use either --ready or --healthy") }
  }

  func run() async throws {
    if ready {
      print(String(decoding: try await node.get("/readyz"), as: UTF8.self), terminator: "")
      return
    }
    let adoption = node.isGiven ? nil : AdoptionStatus.load()
    // The mounts matter most when the peer does not reply.
    defer { if let adoption, !json { print("\n" + adoption.lines.joined(separator: "\n")) } }
    let document = try await node.status()
    let report = StatusReport(document, notReadyReason: try await node.notReadyReason())
    let isBypassed: Bool = !node.isGiven && Adoption.isServerBypassed
    if json {
      let bytes: [UInt8] = try report.json(adoption: adoption, isBypassed: isBypassed)
      print(String(decoding: bytes, as: UTF8.self))
    } else {
      print(counters ? report.summary + "\n\n" + report.counters : report.summary)
      if isBypassed {
        print("\nAll adopted nodes bypass this MDS. To end that, run 'p2pnfs bypass --off'.")
      }
    }
    if healthy, report.health != .healthy { throw Exit.failed }
  }
}
