import AdminAPI
import ArgumentParser
import Commands
import Reports

/// `p2pnfs map`
struct Map: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show which peers cache which blocks of a file, or how much of a directory.",
    discussion: """
      PATH is the path as clients see it, such as /images/disk.img for a mount of mds:/images. In \
      each peer's bar, a solid cell is a fully cached range and a shaded cell is a partly cached \
      one. The data comes from gossip and may be a few seconds old.
      """)

  @OptionGroup var node: NodeOption

  @Argument(
    help: ArgumentHelp("The absolute path as clients see it.", valueName: "PATH"))
  var path: String

  @Flag(help: "Print the result as JSON.")
  var json = false

  func run() async throws { try await Self.show(path, at: node, asJSON: json) }

  static func show(_ path: String, at node: NodeOption, asJSON json: Bool) async throws {
    let bytes = try await node.get(
      "/v1/map?path=\(queryValue(path))")
    if json {
      print(String(decoding: bytes, as: UTF8.self))
    } else {
      let document = try node.decoded(bytes) { try FileMapDocument(json: $0) }
      let lines = [FileMapReport(document).text] + StatusReport.lines(of: document.unshared ?? [])
      print(lines.joined(separator: "\n"))
    }
  }
}
