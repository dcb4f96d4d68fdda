import AdminAPI
import ArgumentParser
import Settings

extension IPAddress: ExpressibleByArgument {
  /// Parses an IPv4 or IPv6 address.
  public init?(argument: String) { self.init(argument) }
}

extension Endpoint: ExpressibleByArgument {
  /// Parses `HOST:PORT` or `HOST`. The default port is 9701.
  public init?(argument: String) {
    self.init(argument, defaultPort: 9701)
    guard port > 0 else { return nil }
  }
}

/// The options that select a node and the credentials for it, with helpers that send requests to
/// that node and exit on failure.
package struct NodeOption: ParsableArguments {
  @Option(
    name: .customLong("admin"),
    help: ArgumentHelp(
      """
      The address of the node's admin API. (default: admin.listen in /etc/p2pnfs/mds.yml or \
      peer.yml, or else 127.0.0.1:9701)
      """, valueName: "HOST:PORT"))
  private var admin: Endpoint?

  @Option(
    help: ArgumentHelp(
      """
      A file with the node's admin token or read-only token. Root needs none on the node itself. \
      (default: /etc/p2pnfs/admin-token, if it is readable)
      """, valueName: "FILE"),
    completion: .file())
  private var tokenFile: String?

  @Option(
    name: .customLong("admin-ca"),
    help: ArgumentHelp(
      "Use HTTPS (admin.tls), and trust the CA certificates in this PEM file.", valueName: "FILE"),
    completion: .file())
  private var caFile: String?

  package var node: Endpoint { admin ?? Self.ofThisMachine }

  /// Whether --admin was given.
  package var isGiven: Bool { admin != nil }

  private static let ofThisMachine: Endpoint = {
    for role in ["mds", "peer"] {
      guard let settings = try? NodeSettings.load(file: "/etc/p2pnfs/\(role).yml") else { continue }
      return settings.admin.listen.local
    }
    return Endpoint(host: "127.0.0.1", port: 9701)
  }()

  package init() {}

  /// The address that --admin gives, or else the one in `settings`.
  package func address(of settings: NodeSettings?) -> Endpoint {
    (admin ?? settings?.admin.listen ?? node).local
  }

  /// The options that pass the same credentials to another `p2pnfs` command.
  package var credentialArguments: [String] {
    var arguments: [String] = []
    if let tokenFile { arguments += ["--token-file", tokenFile] }
    if let caFile { arguments += ["--admin-ca", caFile] }
    return arguments
  }

  package var client: AdminClient { client(of: node) }

  /// Returns a client with the credentials. If their files are invalid, prints the error and exits.
  package func client(of node: Endpoint, timeout: Duration = .seconds(10)) -> AdminClient {
    var client = AdminClient(host: node.host, port: node.port, timeout: timeout)
    // Explicit credentials are used even where the socket would grant more.
    client.prefersSocket = tokenFile == nil && caFile == nil
    client.token = try? TokenFile.load(file: "/etc/p2pnfs/admin-token").token
    do {
      if let tokenFile { client.token = try TokenFile.load(file: tokenFile).token }
      if let caFile { client.tls = try AdminTLS(caFile: caFile) }
    } catch {
      printError("\(error)")
      Self.exit(withError: Exit.configuration)
    }
    return client
  }

  /// Fetches the node's status. On failure, prints the error and exits.
  package func status() async throws -> StatusDocument {
    try await attempt { () throws(AdminClient.Failure) in try await client.status() }
  }

  /// Returns why the node does not serve clients, or nil if it does. On failure, prints the error
  /// and exits.
  package func notReadyReason() async throws -> String? {
    let reply = try await attempt { () throws(AdminClient.Failure) in
      try await client.get("/readyz")
    }
    let line = reply.body.prefix(500).prefix { $0 >= 0x20 }
    return reply.status == 200 ? nil : String(decoding: line, as: UTF8.self)
  }

  /// Asks the node to perform an action. On failure, prints the error and exits.
  package func perform(_ action: AdminAction) async throws {
    _ = try await body { () throws(AdminClient.Failure) in
      try await client.perform(action)
    }
  }

  /// Sends a GET request and returns the response body. On failure, prints the error and exits.
  package func get(_ path: String) async throws -> [UInt8] {
    try await body { () throws(AdminClient.Failure) in try await client.get(path) }
  }

  /// Sends a GET request and decodes the response body with `read`.
  package func get<Document>(
    _ path: String, _ read: ([UInt8]) throws -> Document
  ) async throws -> Document {
    try decoded(try await get(path), read)
  }

  /// Decodes a response body. On failure, prints an error and exits.
  package func decoded<Document>(
    _ bytes: [UInt8], _ read: ([UInt8]) throws -> Document
  ) throws -> Document {
    do {
      return try read(bytes)
    } catch {
      printError(
        "\(programName): cannot decode the response from \(node); check for a version mismatch")
      throw Exit.failed
    }
  }

  /// Sends a request and returns the response body. Exits unless the status is 2xx.
  package func body(
    _ ask: () async throws(AdminClient.Failure) -> AdminClient.Reply
  ) async throws -> [UInt8] {
    let response = try await attempt(ask)
    guard (200..<300).contains(response.status) else {
      let lines = String(decoding: response.body.prefix(500), as: UTF8.self).split(separator: "\n")
      let text = lines.first.map(String.init) ?? "HTTP status \(response.status)"
      printError("\(programName): \(node): \(text)")
      throw Exit.failed
    }
    return response.body
  }

  private func attempt<Value>(
    _ ask: () async throws(AdminClient.Failure) -> Value
  ) async throws -> Value {
    do throws(AdminClient.Failure) {
      return try await ask()
    } catch {
      throw Self.report(of: error)
    }
  }

  private static func report(of error: AdminClient.Failure) -> ExitCode {
    printError("\(programName): \(error)")
    switch error {
    case .unreachable:
      printError(
        """
        Check that p2pnfsd is running on that machine:
          systemctl status p2pnfs-mds p2pnfs-peer
          journalctl -e -u p2pnfs-mds -u p2pnfs-peer
          p2pnfs doctor
        If it is, pass its admin.listen address with --admin HOST:PORT, and use --admin-ca FILE \
        if it has admin.tls.
        """)
      return Exit.unreachable
    case .refused: return Exit.failed
    case .unexpected:
      printError("Pass the address of the admin API, not the NFS address, to --admin HOST:PORT.")
      return Exit.failed
    }
  }
}

/// Percent-encodes `text` for use in a URL.
package func queryValue(_ text: String) -> String {
  text.utf8.map { byte in
    switch byte {
    case 48...57, 65...90, 97...122, UInt8(ascii: "/"), UInt8(ascii: "."), UInt8(ascii: "-"),
      UInt8(ascii: "_"), UInt8(ascii: ":"):
      String(UnicodeScalar(byte))
    default: "%" + (byte < 16 ? "0" : "") + String(byte, radix: 16, uppercase: true)
    }
  }.joined()
}
