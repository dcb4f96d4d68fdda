import ArgumentParser
import Glibc
import Settings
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

      Given a filer's name alone, it offers all that the filer exports, and follows its changes. \
      Each node gets what the filer gives that node, and keeps its paths with 'join --adopt'.

        p2pnfs init filer

      Given a filer's export, it connects to the filer, chooses a version of NFS, and says what \
      the filer allows. It needs no mount. The clients can come from the filer's exports file. \
      A further export of a filer is added to those in mds.yml.

        p2pnfs init filer:/data --clients 10.0.0.0/24
        p2pnfs init filer:/data --from-exports /etc/p2pnfs/exports

      Beside the kernel's NFS server, it needs no arguments. It then starts a trial, which offers \
      that server's exports read-only on port 2051. --take-over and --switch-back move port 2049 \
      between the two servers.

      Running it again changes nothing. Without --clients it uses the existing mds.yml, applies \
      --port, and applies the options for metadata and private files to the export DIR or to all. \
      It restarts the server only if that runs with other settings or needs access to other \
      directories. It never replaces a key or a token.
      """)

  @Argument(
    help: ArgumentHelp(
      "The directory to export, a filer's HOST:/PATH, or a filer's HOST for all its exports.",
      valueName: "DIR"),
    completion: .directory)
  var directory: String?

  @Option(
    help: ArgumentHelp(
      "The addresses of the nodes, such as 10.0.0.0/24. Repeat it or use commas for several.",
      valueName: "RANGE"))
  var clients: [String] = []

  @Flag(help: "Let clients write. Without it, the export is read-only.")
  var writable = false

  @Flag(
    inversion: .prefixedNo,
    help: "Let peers also serve names and attributes (serve.metadata). It is on by default.")
  var metadata: Bool?

  @Flag(
    name: .customLong("private"), inversion: .prefixedNo,
    help: "Let peers also serve and store files that not every user may read (serve.private).")
  var servesPrivate: Bool?

  @Option(
    help: ArgumentHelp(
      "The export's security flavors, such as krb5p or krb5p,krb5i. (default: sys)",
      valueName: "LIST"))
  var sec: String?

  @Option(
    help: ArgumentHelp(
      "Take the clients and their options from a copy of the filer's /etc/exports, and follow it.",
      valueName: "FILE"), completion: .file())
  var fromExports: String?

  @Option(
    help: ArgumentHelp(
      "The version of NFS at the filer: 4.2, 4.1 or 3. (default: the current one, or the newest "
        + "that works and keeps the owners of files)", valueName: "VERSION"),
    transform: { text in
      guard let version = FilerSettings.Version(rawValue: text) else {
        throw ValidationError("it must be 4.2, 4.1 or 3")
      }
      return version
    })
  var filerVersion: FilerSettings.Version?

  @Option(
    help: ArgumentHelp(
      "The filer's TCP port for NFS. (default: 2049, or with NFSv3 what its rpcbind reports)",
      valueName: "PORT"))
  var filerPort: UInt16?

  @Option(help: "The TCP port for NFS. (default: the current one, or 2049, or 2051 in a trial)")
  var port: UInt16?

  @Option(
    help: ArgumentHelp(
      "This server's name or address in the printed command. (default: its address that is "
        + "nearest to the clients)", valueName: "HOST"))
  var address: String?

  @Flag(help: "End the trial: stop and disable the kernel's NFS server, and serve its clients.")
  var takeOver = false

  @Flag(help: "Undo --take-over: start the kernel's NFS server, and return to the trial.")
  var switchBack = false

  @Flag(
    help: """
      Replace a configuration that differs, after a backup. With --take-over or --switch-back, \
      proceed although clients are mounted or the two servers' exports differ.
      """)
  var force = false

  @Flag(help: "Write the files, but do not start or restart the service.")
  var noStart = false

  private static var missingExport: ValidationError {
    ValidationError(
      "give a directory and its clients, as in: p2pnfs init /srv/data --clients 10.0.0.0/24"
        + (ServerSetup.isConfigured ? "\nOr edit /etc/p2pnfs/mds.yml and run 'p2pnfs init'." : ""))
  }

  private var choosesSharing: Bool { metadata != nil || servesPrivate != nil }

  private var hasFilerOptions: Bool {
    fromExports != nil || filerVersion != nil || filerPort != nil
  }

  /// The filer that the argument names alone, unless a directory has that name.
  private var followed: FilerSettings? {
    guard let directory, clients.isEmpty, access(directory, F_OK) != 0 else { return nil }
    return FilerSettings(following: directory) ?? FilerSettings(following: "[\(directory)]")
  }

  /// Whether the arguments describe a new export, as opposed to changing the existing ones.
  private var describesExport: Bool {
    !clients.isEmpty || writable || hasFilerOptions || sec != nil
      || directory != nil && !(choosesSharing && ServerSetup.isConfigured)
  }

  func validate() throws {
    if takeOver || switchBack,
      takeOver == switchBack || describesExport || choosesSharing || port != nil || address != nil
        || noStart
    {
      throw ValidationError("--take-over and --switch-back can be combined only with --force")
    }
    if followed != nil, writable || fromExports != nil || filerPort != nil || sec != nil {
      throw ValidationError(
        "--writable, --from-exports, --filer-port and --sec need a single export, as in filer:/data"
      )
    }
    if hasFilerOptions, followed == nil, directory.flatMap(FilerSettings.init(source:)) == nil {
      throw ValidationError(
        "--from-exports, --filer-version and --filer-port need a filer's export, as in filer:/data"
          + (fromExports == nil ? "" : "; for a local directory, set clients_from in mds.yml"))
    }
    if fromExports != nil, !clients.isEmpty || writable || sec != nil {
      throw ValidationError("--from-exports replaces --clients, --writable and --sec")
    }
    if describesExport, followed == nil, fromExports == nil, directory == nil || clients.isEmpty,
      isatty(STDIN_FILENO) != 1
    {
      throw Self.missingExport
    }
    if port == 0 { throw ValidationError("--port must be between 1 and 65535") }
    if filerPort == 0 { throw ValidationError("--filer-port must be between 1 and 65535") }
  }

  func run() async throws {
    try ServerSetup.checkMachine()
    if takeOver { return try await Trial.takeOver(force: force) }
    if switchBack { return try await Trial.switchBack(force: force) }
    var setup = ServerSetup()
    setup.metadata = metadata
    setup.privateFiles = servesPrivate
    setup.port = port.map { Int($0) }
    setup.address = address
    if describesExport || !setup.hasExports {
      setup.configuration = try configuration()
    } else {
      setup.directory = directory
    }
    try await setup.run(force: force, starts: !noStart)
  }

  private func configuration() throws -> ServerConfiguration {
    if var filer = followed {
      filer.version = filerVersion
      return ServerConfiguration(following: filer)
    }
    let path = try directory ?? ask("Directory to export", suggesting: nil)
    var filer = FilerSettings(source: path)
    filer?.version = filerVersion
    filer?.port = filerPort.map { Int($0) }
    if let filer, let fromExports {
      let result = try ExportsImport(file: fromExports, filer: filer)
      for line in result.report { print(line) }
      guard var configuration = result.configuration else {
        throw ValidationError("no entry of \(filer.path) can be converted; use --clients")
      }
      try configuration.follow(fromExports)
      return configuration
    }
    var ranges = clients
    if ranges.isEmpty {
      let network = ServerSetup.localNetwork?.description
      ranges = [try ask("Address range of the nodes", suggesting: network)]
    }
    return try ServerConfiguration(
      directory: path, filer: filer, clients: ranges, isWritable: writable, flavors: sec)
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
