import AdminAPI
import ArgumentParser
import Commands
import Glibc
import Reports
import Settings
import Setup

/// `p2pnfs why`
struct Why: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show which server a client would read a file from, and why.",
    discussion: """
      The metadata server applies the same rules as for LAYOUTGET. It chooses the nearest peer by \
      address, node, rack and zone. Among equally near peers it prefers one that is not \
      overloaded, and makes the same choice for a client every time.

      On a node, give the path as it is mounted there, and use sudo. The answer is for this node \
      and for the user who ran sudo, who must be allowed to read the path. For an export that \
      requires Kerberos or TLS, ask on the server.

      On the server, give the path as it is exported. \
      Without --client, it shows why peers may not cache the file, or else which peers have it, \
      as "p2pnfs map" does. Both forms list the paths below PATH that have recently caused the \
      most work at the metadata server.

      With --user, it also says whether that user may read the path, and whether the peer on the \
      client's node answers for them. Names and groups are looked up on this machine. Like a \
      client, it sends only 16 groups; an export with manage_gids replaces them.
      """)

  @OptionGroup var node: NodeOption

  @Argument(
    help: ArgumentHelp("A file or a directory.", valueName: "PATH"))
  var path: String

  @Option(help: ArgumentHelp("The client's address.", valueName: "ADDRESS"))
  var client: IPAddress?

  @Option(
    help: ArgumentHelp(
      "A user's name or uid. On the server, it requires --client.", valueName: "USER"))
  var user: String?

  @Option(
    help: ArgumentHelp(
      "The user's groups as names or gids with commas, the primary one first. They do not count "
        + "with Kerberos. (default: those of the account)", valueName: "GROUPS"))
  var groups: String?

  @Option(
    help: ArgumentHelp(
      "On a node, the server's NFS address. (default: from the mount or peer.yml)",
      valueName: "HOST:PORT"),
    transform: { text in
      guard let server = Endpoint(text, defaultPort: 2049) else {
        throw ValidationError("expected HOST or HOST:PORT")
      }
      return server
    })
  var mds: Endpoint?

  @Flag(help: "Print the result as JSON.")
  var json = false

  func validate() throws {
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

  /// Returns the IDs of --user, of the user who ran sudo, or of this process.
  private func callerIDs() throws -> [UInt32] {
    let invoker = getuid() == 0 ? getenv("SUDO_UID").map { String(cString: $0) } : nil
    if let user = user ?? invoker { return try ids(of: user) }
    return (try? ids(of: "\(getuid())")) ?? [getuid(), getgid()]
  }

  /// Returns the path's mount, unless the question is for the admin API of the MDS.
  private func mounted() throws -> MountedPath? {
    guard client == nil, !node.isGiven else { return nil }
    // On the server, an export's name can also be the path of a mount, which may hang.
    if mds == nil, path.hasPrefix("/"), access("/etc/p2pnfs/mds.yml", F_OK) == 0 { return nil }
    let found = MountedPath(path)
    if found == nil, mds != nil || access("/etc/p2pnfs/peer.yml", F_OK) == 0 {
      throw ValidationError("\(path) is not on an NFS mount; give the path as it is mounted here")
    }
    return found
  }

  func run() async throws {
    if let mounted = try mounted() {
      let choice = try await mounted.explain(for: callerIDs(), at: mds)
      return print(
        json ? String(decoding: try choice.json(), as: UTF8.self) : ChoiceReport(choice).text)
    }
    if user != nil, client == nil { throw ValidationError("--user requires --client") }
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
