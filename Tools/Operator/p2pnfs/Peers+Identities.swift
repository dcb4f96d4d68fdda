import AdminAPI
import ArgumentParser
import Commands
import Reports
import Telemetry

extension Peers {
  /// `p2pnfs peers identities`
  struct Identities: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "List all nodes that have joined, including stopped and revoked ones.")

    @OptionGroup var node: NodeOption

    @Flag(help: "Print the list as JSON.")
    var json = false

    func run() async throws {
      try Peers.show(await node.get("/v1/identities"), from: node, isJSON: json)
    }
  }

  /// `p2pnfs peers revoke`
  struct Revoke: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Shut a compromised node out of the cluster.",
      discussion: """
        Ends the node's connections, registration, layouts and gossip on all nodes, permanently. \
        The node knows the cluster key, so no new node can join until you have rotated it \
        (p2pnfs key rotate). The host can still mount exports whose 'clients' admit it.
        """)

    @OptionGroup var target: Target

    func run() async throws {
      let ended = try await target.perform(.revoke)
      if ended.contains(where: \.address.isEmpty) {
        printError("p2pnfs: warning: no such node has ever connected; check the name")
      }
      let all = try await target.node.get("/v1/identities") {
        try JSONText.decoded([IdentityDocument].self, from: $0)
      }
      let addresses = Set(ended.map(\.address) + ended.map(\.firstAddress))
      for other in all where [.valid, .expired].contains(other.state) {
        let sharesName = ended.contains { other.name == "\($0.name)-\(other.id.prefix(8))" }
        guard sharesName || !addresses.isDisjoint(with: [other.address, other.firstAddress]) else {
          continue
        }
        printError(
          "p2pnfs: warning: \(other.name) at \(other.address) may be the same host; "
            + "to revoke it too, run: p2pnfs peers revoke \(other.id)")
      }
      printError(
        """
        p2pnfs: if the node had the cluster key, rotate it now (p2pnfs key rotate add), because no \
        new or reimaged node can join until then. To keep the host from mounting, also remove it \
        from each export's 'clients'.
        """)
    }
  }

  /// `p2pnfs peers forget`
  struct Forget: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Remove a node that was retired from the lists.",
      discussion: """
        A reinstalled node does not need this: it replaces the stopped node of the same name. A \
        forgotten node that is still running joins again, unless it was revoked. With a site CA, \
        this command lifts a revocation.
        """)

    @OptionGroup var target: Target

    func run() async throws { _ = try await target.perform(.forget) }
  }

  /// The arguments that select identities.
  struct Target: ParsableArguments {
    @Argument(
      help: ArgumentHelp("A node's name or ID, or the address of its host.", valueName: "NODE"))
    var name: String

    @OptionGroup var node: NodeOption

    @Flag(help: "Print the result as JSON.")
    var json = false

    func perform(_ action: IdentityAction) async throws -> [IdentityDocument] {
      let path = "/v1/identities/\(queryValue(name))/\(action.rawValue)"
      let bytes = try await node.body { () throws(AdminClient.Failure) in
        try await node.client.post(path, json: [])
      }
      return try Peers.show(bytes, from: node, isJSON: json)
    }
  }

  @discardableResult
  static func show(_ bytes: [UInt8], from node: NodeOption, isJSON: Bool) throws
    -> [IdentityDocument]
  {
    let list = try node.decoded(bytes) { try JSONText.decoded([IdentityDocument].self, from: $0) }
    print(isJSON ? String(decoding: bytes, as: UTF8.self) : IdentityReport.table(list))
    return list
  }
}
