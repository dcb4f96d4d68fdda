import ArgumentParser
import Glibc
import Setup

/// `p2pnfs init`
struct InitCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "init",
    abstract: "Set up this machine as the metadata server of a new cluster.",
    discussion: """
      Writes mds.yml, a cluster key and an admin token to /etc/p2pnfs, starts the service \
      p2pnfs-mds, and prints the command that joins a node. On a terminal, it asks for the \
      directory and the clients if they are not given. It samples the directory for a few \
      seconds, and says what peers cannot serve with these options.

        p2pnfs init /srv/data --clients 10.0.0.0/24

      Given a filer's export, it mounts that below /srv/p2pnfs, adds it to /etc/fstab, and says \
      whether the filer squashes root.

        p2pnfs init filer:/data --clients 10.0.0.0/24 --metadata

      Running it again changes nothing. Without arguments it uses the existing mds.yml, such as \
      one from 'p2pnfs config import', and restarts the server only if it runs with other \
      settings or needs access to other directories. It never replaces a key or a token. If you \
      omit --clients, it applies --metadata and --private to the export DIR, or to all exports.
      """)

  @Argument(
    help: ArgumentHelp("The directory to export, or a filer's HOST:/PATH.", valueName: "DIR"),
    completion: .directory)
  var directory: String?

  @Option(
    help: ArgumentHelp(
      "The addresses of the nodes, such as 10.0.0.0/24. Repeat it or use commas for several.",
      valueName: "RANGE"))
  var clients: [String] = []

  @Flag(help: "Let clients write. Without it, the export is read-only.")
  var writable = false

  @Flag(help: "Let peers also serve names and attributes (serve.metadata).")
  var metadata = false

  @Flag(
    name: .customLong("private"),
    help: "Let peers also serve and store files that not every user may read (serve.private).")
  var servesPrivate = false

  @Option(
    help: ArgumentHelp(
      "The export's security flavors, such as krb5p or krb5p,krb5i. (default: sys)",
      valueName: "LIST"))
  var sec: String?

  @Option(
    help: ArgumentHelp(
      "Further options for the mount of a filer, such as vers=3,nconnect=4.", valueName: "LIST"))
  var mountOptions: String?

  @Option(help: "The TCP port for NFS. (default: 2049)")
  var port: UInt16?

  @Option(
    help: ArgumentHelp(
      "This server's name or address in the printed command. (default: its address that is "
        + "nearest to the clients)", valueName: "HOST"))
  var address: String?

  @Flag(help: "Replace a configuration that differs, and save it as mds.yml.bak.")
  var force = false

  @Flag(help: "Write the files, but do not start or restart the service.")
  var noStart = false

  private static var missingExport: ValidationError {
    ValidationError(
      "give a directory and its clients, as in: p2pnfs init /srv/data --clients 10.0.0.0/24")
  }

  /// Whether the arguments only add --metadata or --private to the existing exports.
  private var amendsExports: Bool {
    (metadata || servesPrivate) && clients.isEmpty && !writable && mountOptions == nil
      && port == nil && sec == nil && ServerSetup.isConfigured
  }

  private var describesExport: Bool {
    guard !amendsExports else { return false }
    return directory != nil || !clients.isEmpty || writable || metadata || servesPrivate
      || mountOptions != nil || sec != nil
  }

  func validate() throws {
    if describesExport, directory == nil || clients.isEmpty, isatty(STDIN_FILENO) != 1 {
      throw Self.missingExport
    }
    if port == 0 { throw ValidationError("--port must be between 1 and 65535") }
  }

  func run() async throws {
    try ServerSetup.checkMachine()
    if amendsExports {
      try ServerSetup.serve(metadata: metadata, privateFiles: servesPrivate, of: directory)
    }
    var requested: ServerConfiguration?
    if describesExport || port != nil || !ServerSetup.isConfigured {
      let path = try directory ?? ask("Directory to export", suggesting: nil)
      var ranges = clients
      if ranges.isEmpty {
        let network = ServerSetup.localNetwork?.description
        ranges = [try ask("Address range of the nodes", suggesting: network)]
      }
      requested = try ServerConfiguration(
        directory: path, clients: ranges, isWritable: writable, servesMetadata: metadata,
        servesPrivate: servesPrivate, flavors: sec, mountOptions: mountOptions,
        port: Int(port ?? 2049))
    }
    try await ServerSetup.run(requested, address: address, force: force, starts: !noStart)
  }

  private func ask(_ question: String, suggesting suggestion: String?) throws -> String {
    while isatty(STDIN_FILENO) == 1 {
      let prompt = question + (suggestion.map { " [\($0)]: " } ?? ": ")
      _ = write(STDERR_FILENO, prompt, prompt.utf8.count)
      guard var reply = readLine()?.drop(while: \.isWhitespace) else { break }
      while reply.last == " " { reply.removeLast() }
      if !reply.isEmpty { return String(reply) }
      if let suggestion { return suggestion }
    }
    throw Self.missingExport
  }
}
