import AdminAPI
import ArgumentParser
import Commands
import Reports
import Settings

/// `p2pnfs why`
struct Why: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show which server a client would read a file from, and why.",
    discussion: """
      The metadata server applies the same rules as for LAYOUTGET. It chooses the nearest peer by \
      address, node, rack and zone. Among equally near peers it prefers one that is not \
      overloaded, and makes the same choice for a client every time.

      Without --client, it shows why peers may not cache the file, or else which peers have it, \
      as "p2pnfs map" does.
      """)

  @OptionGroup var node: NodeOption

  @Argument(
    help: ArgumentHelp("The absolute path of the file as clients see it.", valueName: "PATH"))
  var path: String

  @Option(help: ArgumentHelp("The client's address.", valueName: "ADDRESS"))
  var client: IPAddress?

  @Flag(help: "Print the result as JSON.")
  var json = false

  func run() async throws {
    guard let client else { return try await Map.show(path, at: node, asJSON: json) }
    let question = "path=\(queryValue(path))&client=\(queryValue("\(client)"))"
    let bytes = try await node.get("/v1/why?\(question)")
    if json {
      print(String(decoding: bytes, as: UTF8.self))
    } else {
      print(ChoiceReport(try node.decoded(bytes) { try ChoiceDocument(json: $0) }).text)
    }
  }
}
