import AdminAPI
import ArgumentParser
import Commands
import Reports

/// `p2pnfs peers`
struct Peers: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "List the peers of a metadata server, or revoke one.",
    subcommands: [PeerList.self, Identities.self, Revoke.self, Forget.self],
    defaultSubcommand: PeerList.self)
}

/// `p2pnfs peers list`
struct PeerList: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the peers of a metadata server, starting with those that have problems.",
    discussion: """
      ADDRESS is the address that clients connect to. TO CLIENTS is the current read throughput. \
      TO PEERS and FROM PEERS are block transfers between peers, and FROM MDS is the rate of \
      fetches from the metadata server. P99 is the 99th percentile of READ latency. If a peer is \
      missing from the list, run "p2pnfs doctor" on it.
      """)

  @OptionGroup var node: NodeOption

  @Flag(help: "Print the full cluster state as JSON.")
  var json = false

  func run() async throws {
    let status = try await node.status()
    guard status.role == "mds" else {
      printError("p2pnfs: \(StatusReport(status).peers)")
      throw Exit.failed
    }
    let bytes = try await node.get("/v1/cluster")
    if json {
      print(String(decoding: bytes, as: UTF8.self))
      return
    }
    let cluster = try node.decoded(bytes) { try ClusterDocument(json: $0) }
    print(ClusterReport(cluster).peers())
    let shown = Set(cluster.peers.map(\.address))
    let missing = status.peers.count { !shown.contains($0.address) }
    if missing == 1 { print("1 more peer is registered but has not reported yet") }
    if missing > 1 { print("\(missing) more peers are registered but have not reported yet") }
    // A node that could not join is not in the table, but its attempts are listed as a problem.
    if !status.problems.isEmpty { print("\nThe cluster has problems; p2pnfs status lists them.") }
  }
}
