import AdminAPI
import ArgumentParser
import Commands
import Glibc
import NodeIdentity
import Settings
import Support

/// `p2pnfs tls`
struct TLS: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "tls",
    abstract: "Prepare NFS clients for RPC-with-TLS.",
    discussion: """
      A client needs Linux 6.5 or newer and tlshd (package ktls-utils). As root on the MDS:

        p2pnfs tls ca > ca.crt          # copy to \(clientDirectory)/ on the client
        p2pnfs tls tlshd > tlshd.conf   # install as tlshd's configuration

      Then restart tlshd on the client and mount with -o xprtsec=tls. For xprtsec=mtls, also run \
      'p2pnfs tls issue NAME', and pass --client NAME to 'p2pnfs tls tlshd'.
      """,
    subcommands: [CA.self, Tlshd.self, Issue.self, Revoke.self])

  private static let clientDirectory = "/etc/p2pnfs/tls"

  /// The option that names the MDS's configuration file, which locates the cluster's CA.
  struct Source: ParsableArguments {
    @Option(
      help: ArgumentHelp("The configuration file of the MDS.", valueName: "FILE"),
      completion: .file())
    var config = "/etc/p2pnfs/mds.yml"

    func settings() throws -> MetadataServerSettings {
      do throws(ConfigurationError) {
        if case .mds(let settings) = try NodeSettings.load(file: config) { return settings }
        printError("\(config) configures a peer")
      } catch {
        printError("\(error)")
      }
      printError("Run this command on the MDS, and pass its configuration file with --config.")
      throw Exit.configuration
    }
  }

  /// Loads the CA that the MDS has created. This command never creates a CA, because the file would
  /// have the wrong owner.
  private static func authority(of settings: MetadataServerSettings) throws -> CertificateAuthority
  {
    guard let authority = try CertificateAuthority(directory: settings.stateDirectory) else {
      let remedy = settings.failover == nil ? "start the MDS first" : "run this on the leader"
      throw CertificateError("\(settings.stateDirectory) has no CA yet; \(remedy)")
    }
    return authority
  }

  /// `p2pnfs tls ca`
  struct CA: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "ca",
      abstract: "Print the CA certificate with which clients verify the MDS and the peers.")

    @OptionGroup var source: Source

    func run() throws {
      let settings = try source.settings()
      let roots: [NodeCertificate]
      if settings.tls.hasSiteCertificate {
        let credentials = NodeCredentials()
        try credentials.load(settings.tls.files)
        roots = credentials.roots
      } else {
        roots = [try TLS.authority(of: settings).certificate]
      }
      print(roots.map(\.pem).joined(), terminator: "")
    }
  }

  /// `p2pnfs tls tlshd`
  struct Tlshd: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Print the tlshd configuration for a client.")

    @Option(
      help: ArgumentHelp(
        "Also use the certificate from 'p2pnfs tls issue NAME', for xprtsec=mtls.",
        valueName: "NAME"))
    var client: String?

    @Option(help: ArgumentHelp("Where the client keeps the files.", valueName: "DIRECTORY"))
    var directory = TLS.clientDirectory

    func run() {
      print(
        """
        # Install as /etc/tlshd/config (ktls-utils 1.3 or newer) or as /etc/tlshd.conf.
        [authenticate.client]
        x509.truststore=\(directory)/ca.crt
        """)
      guard let client else { return }
      print("x509.certificate=\(directory)/\(client).crt")
      print("x509.private_key=\(directory)/\(client).key")
    }
  }

  /// `p2pnfs tls revoke`
  struct Revoke: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Revoke an NFS client's certificates.",
      discussion: """
        The MDS and all peers close the client's connections, and refuse every client certificate \
        with this name, whichever CA has issued it. Issue its replacement under another name. \
        'p2pnfs peers identities' lists the revocation, and 'p2pnfs peers forget client:NAME' \
        lifts it.
        """)

    @Argument(help: "A DNS name or common name in the certificate, or its serial number in hex.")
    var name: String

    @OptionGroup var node: NodeOption

    func run() async throws {
      let path = "/v1/identities/\(MemberIdentity.clientName(name))/revoke"
      let bytes = try await node.body { () throws(AdminClient.Failure) in
        try await node.client.post(path, json: [])
      }
      if try Peers.show(bytes, from: node, isJSON: false).contains(where: \.address.isEmpty) {
        printError("p2pnfs: warning: no such client is connected to the MDS; check the name")
      }
    }
  }

  /// `p2pnfs tls issue`
  struct Issue: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Issue a client certificate for xprtsec=mtls.",
      discussion: """
        Writes NAME.crt and NAME.key, and never overwrites a file. The certificate does not make \
        its holder a member of the cluster. It is not renewed automatically.
        """)

    @Argument(help: "The client's name, such as its host name.")
    var name: String

    @Option(help: "How long the certificate is valid, from 1 to 3650 days.")
    var days = 365

    @Option(
      name: .shortAndLong,
      help: ArgumentHelp("The directory for the two files.", valueName: "DIRECTORY"),
      completion: .directory)
    var output = "."

    @OptionGroup var source: Source

    func validate() throws {
      try check("days", days, 1...3650)
    }

    func run() throws {
      let settings = try source.settings()
      if let file = settings.tls.files.clientCA ?? settings.tls.files.site?.ca {
        throw CertificateError("the MDS verifies clients with \(file); ask that CA instead")
      }
      let key = NodeKey()
      let certificate = try TLS.authority(of: settings)
        .issueClient(SigningRequest(key), name: name, lifetime: .seconds(days * 86_400))
      let (certificateFile, keyFile) = ("\(output)/\(name).crt", "\(output)/\(name).key")
      for file in [certificateFile, keyFile] where access(file, F_OK) == 0 {
        throw CertificateError("\(file) exists; remove it or choose another --output")
      }
      try PrivateFile.write(key.pem, to: keyFile)
      try PrivateFile.write(certificate.pem, to: certificateFile)
      // tlshd warns about any other mode.
      chmod(certificateFile, 0o644)
      print("Move \(certificateFile) and \(keyFile) to \(TLS.clientDirectory)/ on the client.")
      print("Then configure tlshd with the output of: p2pnfs tls tlshd --client \(name)")
    }
  }
}
