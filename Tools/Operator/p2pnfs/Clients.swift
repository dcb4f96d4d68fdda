import AdminAPI
import ArgumentParser
import Commands
import Reports
import Settings

/// `p2pnfs clients`
struct Clients: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "List the NFS clients of the metadata server, or expire a client.",
    discussion: """
      GRANTS is the number of files that peers may read on the client's behalf. LEASE is the time \
      until its lease expires.

      --expire immediately revokes the opens, locks, delegations, layouts and grants of all \
      clients at an address. Use it for an unreachable host that is blocking other clients. A \
      client that is still running establishes new state with its next request.

      --expire does not shorten the wait for a dead peer. That peer might still be serving files, \
      so their writers wait until its lease has ended.
      """)

  @OptionGroup var node: NodeOption

  @Option(
    help: ArgumentHelp("Revoke all state of the clients at this address.", valueName: "ADDRESS"))
  var expire: IPAddress?

  @Flag(help: "Print the list as JSON.")
  var json = false

  func run() async throws {
    if let expire {
      _ = try await node.body { () throws(AdminClient.Failure) in
        try await node.client.delete("/v1/clients/\(queryValue("\(expire)"))")
      }
      print(
        try formatResult(
          "\(expire): expired; all of its state was revoked",
          ["address": "\(expire)", "state": "expired"], isJSON: json))
      return
    }
    let bytes = try await node.get("/v1/clients")
    if json {
      print(String(decoding: bytes, as: UTF8.self))
    } else {
      print(ClientReport.table(try node.decoded(bytes, ClientDocument.list(json:))))
    }
  }
}
