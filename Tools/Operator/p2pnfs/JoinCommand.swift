import ArgumentParser
import Commands
import Doctor
import Glibc
import NodeIdentity
import Settings
import Setup
import Support

/// `p2pnfs join`
struct JoinCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "join",
    abstract: "Set up this machine as a peer, and optionally mount an export.",
    discussion: """
      'p2pnfs init' on the metadata server prints this command with its arguments. It verifies the \
      address and the key, writes peer.yml and the key to /etc/p2pnfs, starts the service \
      p2pnfs-peer, waits until it serves, and runs 'p2pnfs doctor'. A second run changes only \
      what its arguments change. If /etc/fstab already has the mount, that line is used.

      With --adopt, the node's mounts of the filer in fstab, systemd units and autofs maps use \
      p2pnfs, and none of those files changes. A busy writable mount waits for its jobs to end. \
      While the metadata server is out of reach, the node goes back to the filer, except with \
      its busy writable mounts.

      Other users can see --key in the process list, and the shell saves it in its history. To \
      avoid that, omit it and paste the key at the prompt, or use --key-file:

        ssh root@mds cat /etc/p2pnfs/key | p2pnfs join mds --key-file -

      The exit status is 1 if a step fails or if doctor has a finding that is BAD.
      """)

  @Argument(
    help: ArgumentHelp("The metadata server. The default port is 2049.", valueName: "HOST[:PORT]"),
    transform: { text in
      guard let server = Endpoint(text, defaultPort: 2049), server.port > 0 else {
        throw ValidationError("expected HOST or HOST:PORT")
      }
      return server
    })
  var server: Endpoint

  @Flag(help: "Serve this node's mounts of the filer through p2pnfs, at the same paths.")
  var adopt = false

  @Flag(help: "With --adopt, print what would become of each NFS mount, and change nothing.")
  var dryRun = false

  @Option(help: "The cluster key. (default: the one in /etc/p2pnfs/key, or else ask for it)")
  var key: String?

  @Option(
    parsing: .unconditional,
    help: ArgumentHelp("A file with the cluster key, or - for standard input.", valueName: "FILE"),
    completion: .file())
  var keyFile: String?

  @Option(
    help: ArgumentHelp("Mount the export on DIR, and add it to /etc/fstab.", valueName: "DIR"),
    completion: .directory)
  var mount: String?

  @Option(
    help: ArgumentHelp("The export to mount. (default: /, which has them all)", valueName: "PATH"))
  var export: String?

  @Option(
    help: ArgumentHelp(
      "The mount's number of connections, 1 to 16. (default: the last value, or else a quarter of "
        + "the processors, at most 8; 1 for a mount of a far MDS)", valueName: "COUNT"))
  var nconnect: Int?

  @Option(
    help: ArgumentHelp(
      "An empty or new directory on a local disk. (default: /var/cache/p2pnfs)", valueName: "DIR"),
    completion: .directory)
  var cacheDir: String?

  @Option(
    help: ArgumentHelp(
      "The size of the cache, such as 500GiB. (default: half of the free space, at most 100GiB)",
      valueName: "SIZE"))
  var cacheSize: String?

  @Option(
    help: ArgumentHelp(
      "The address at which other nodes reach this one. For several, edit 'advertise' in peer.yml. "
        + "(default: the one from which it reaches the server)", valueName: "ADDRESS"))
  var advertise: String?

  @Option(
    help: ArgumentHelp(
      "The read-ahead of this cluster's mounts, or 0 for the kernel's. (default: the last value, "
        + "or else 512)", valueName: "KIB"))
  var readAhead: Int?

  @Flag(help: "Replace a configuration or key that differs, and save it with the suffix .bak.")
  var force = false

  @Flag(help: "Write the files, but do not start the service or mount anything.")
  var noStart = false

  func validate() throws {
    if key != nil, keyFile != nil { throw ValidationError("give either --key or --key-file") }
    if dryRun, !adopt { throw ValidationError("--dry-run needs --adopt") }
    if adopt, mount != nil { throw ValidationError("give either --adopt or --mount") }
    if export != nil, mount == nil { throw ValidationError("--export needs --mount") }
    if nconnect != nil, mount == nil { throw ValidationError("--nconnect needs --mount") }
    try check("nconnect", nconnect, 1...16)
    for case let path? in [mount, export, cacheDir] where !path.hasPrefix("/") {
      throw ValidationError("'\(path)' must be an absolute path")
    }
    if let advertise, AdvertisedAddress(advertise) == nil {
      throw ValidationError("--advertise must be an IP address, with or without a port")
    }
    try check("read-ahead", readAhead, 0...65_536)
    if let cacheSize, (ByteSize(cacheSize)?.bytes ?? 0) < 1 {
      throw ValidationError("--cache-size must be a positive integer with a unit, such as 500GiB")
    }
  }

  func run() async throws {
    try PeerSetup.checkMachine()
    var setup = try PeerSetup(server: server, keys: readKeys())
    setup.adopts = adopt
    if dryRun { return try await setup.printPlan() }
    setup.cacheDirectory = cacheDir
    setup.cacheBytes = cacheSize.flatMap { ByteSize($0) }?.bytes
    setup.advertise = advertise.flatMap { AdvertisedAddress($0) }
    setup.connections = nconnect
    setup.readAheadKiB = readAhead
    setup.sharesMachineKey = KerberosCheck.isServiceOfComputer
    setup.mount = mount.map { (export: export ?? "/", directory: $0) }
    try await setup.run(force: force, starts: !noStart)
    print("\nRunning p2pnfs doctor:")
    fflush(nil)
    try await DoctorCommand.parse(["--config", PeerSetup.configurationFile, "--no-disk"]).run()
  }

  private func readKeys() throws -> String {
    if let key { return key }
    if keyFile == "-" { return AnyIterator { readLine() }.prefix(1000).joined(separator: "\n") }
    if let text = try PrivateFile.read(keyFile ?? PeerSetup.keyFile) { return text }
    if let keyFile { throw ValidationError("the key file \(keyFile) does not exist") }
    guard isatty(STDIN_FILENO) == 1, let typed = getpass("Cluster key: ") else {
      throw ValidationError("give --key or --key-file; 'p2pnfs init' on the server prints the key")
    }
    return String(cString: typed)
  }
}
