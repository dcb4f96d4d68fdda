import AdminAPI
import ArgumentParser
import Commands
import Glibc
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
      as "p2pnfs map" does. Both forms list the paths below PATH that have recently caused the \
      most work at the metadata server.

      With --user, it also says whether that user may read the path, and whether the peer on the \
      client's node answers for them. Names and groups are looked up on this machine. Like a \
      client, it sends only 16 groups; an export with manage_gids replaces them.
      """)

  @OptionGroup var node: NodeOption

  @Argument(
    help: ArgumentHelp("The absolute path of the file as clients see it.", valueName: "PATH"))
  var path: String

  @Option(help: ArgumentHelp("The client's address.", valueName: "ADDRESS"))
  var client: IPAddress?

  @Option(help: ArgumentHelp("A user's name or uid. Requires --client.", valueName: "USER"))
  var user: String?

  @Option(
    help: ArgumentHelp(
      "The user's groups as names or gids with commas, the primary one first. They do not count "
        + "with Kerberos. (default: those of the account)", valueName: "GROUPS"))
  var groups: String?

  @Flag(help: "Print the result as JSON.")
  var json = false

  func validate() throws {
    if user != nil, client == nil { throw ValidationError("--user requires --client") }
    if groups != nil, user == nil { throw ValidationError("--groups requires --user") }
  }

  /// Returns the uid, the gid and the further gids that a client would send for a user.
  private func ids(of user: String) throws -> [UInt32] {
    let account = (UInt32(user).map { getpwuid($0) } ?? getpwnam(user))?.pointee
    guard let uid = UInt32(user) ?? account?.pw_uid, account != nil || groups != nil else {
      throw ValidationError("there is no user '\(user)' here; give a uid and --groups")
    }
    var gids = try (groups ?? "").split(separator: ",").map { name in
      guard let gid = UInt32(name) ?? getgrnam(String(name))?.pointee.gr_gid else {
        throw ValidationError("there is no group '\(name)' here; give its gid")
      }
      return gid
    }
    if gids.isEmpty, let account {
      var count: Int32 = 65_536
      gids = Array(repeating: 0, count: Int(count))
      getgrouplist(account.pw_name, account.pw_gid, &gids, &count)
      gids = Array(gids.prefix(Int(count)))
    }
    // Linux sends the lowest gids.
    return [uid] + gids.prefix(1) + gids.sorted().prefix(16)
  }

  func run() async throws {
    guard let client else { return try await Map.show(path, at: node, asJSON: json) }
    var question = "path=\(queryValue(path))&client=\(queryValue("\(client)"))"
    if let user {
      question += "&user=" + (try ids(of: user)).map(String.init).joined(separator: ",")
    }
    let bytes = try await node.get("/v1/why?\(question)")
    if json {
      print(String(decoding: bytes, as: UTF8.self))
    } else {
      print(ChoiceReport(try node.decoded(bytes) { try ChoiceDocument(json: $0) }).text)
    }
  }
}
