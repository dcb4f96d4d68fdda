import AdminAPI
import ClusterRPC
import ClusterWire
import FoundationEssentials
import Glibc
import NIOPosix
import NodeIdentity
import Settings
import Support

/// Sets this machine up as a peer, and prints each step on standard output.
public struct PeerSetup: Sendable {
  /// The configuration file that `run` writes.
  public static let configurationFile = ServiceUnit.peer.configurationFile
  /// The key file that `run` writes.
  public static let keyFile = LocalHost.keyFile
  private static let defaultCache = "/var/cache/p2pnfs"
  /// Exists while the running peer may have outdated files, for the run after an interrupted one.
  private static let progressFile = "/run/p2pnfs-join"
  private static let registrationTimeout = Duration.seconds(60)

  /// The absolute path of the cache; nil for the current one, or else `/var/cache/p2pnfs`.
  public var cacheDirectory: String?
  /// The size of the cache in bytes; nil for the current one, or else one that fits the disk.
  public var cacheBytes: Int?
  /// The address at which other nodes reach this one; nil to detect it.
  public var advertise: AdvertisedAddress?
  /// An export to mount and to add to `/etc/fstab`, and the absolute path of its mount point.
  public var mount: (export: String, directory: String)?
  /// The mount's `nconnect`; nil for the current value, or else one that fits the machine.
  public var connections: Int?
  /// The NFS client's read-ahead for this cluster's mounts, or 0 to leave it alone; nil for the
  /// current setting, or else the default.
  public var readAheadKiB: Int?
  /// Whether the peer gets the system's keytab if the server uses Kerberos.
  public var sharesMachineKey = false
  /// Whether the node's own mounts of the followed filers are served through the peer.
  public var adopts = false

  private let server: Endpoint
  private let keys: [[UInt8]]

  /// Checks that the caller is root and that this machine is not a metadata server.
  /// - Throws: ``SetupError``.
  public static func checkMachine() throws { try ServiceUnit.peer.checkMachine() }

  /// - Parameters:
  ///   - server: the NFS address of the metadata server.
  ///   - keys: one cluster key in base64, or the contents of a key file.
  /// - Throws: `ConfigurationError` if a key is malformed.
  public init(server: Endpoint, keys: String) throws {
    self.server = server
    self.keys = try KeyFile.read(Array(keys.utf8), file: "--key or --key-file").keys
  }

  /// Prints what an adoption would do, and changes nothing.
  /// - Throws: ``SetupError``.
  public func printPlan() async throws {
    _ = try await verify()
    try await Adoption.printPlan(server: server, keys: keys)
    LocalHost.report("Nothing has been changed. To carry out this plan, leave out --dry-run.")
  }

  /// Verifies the server and the key, writes the files, starts the peer and mounts the export.
  /// - Parameters:
  ///   - force: whether another configuration, key or cluster membership is replaced.
  ///   - starts: whether the service is started.
  /// - Throws: ``SetupError``, `ConfigurationError`, or the reason why writing a file failed.
  public func run(force: Bool, starts: Bool) async throws {
    let unit = ServiceUnit.peer
    guard !Self.hasJoined || !LocalHost.exists(PeerRemoval.progressFile) else {
      throw SetupError("'p2pnfs leave' was interrupted; run it again, and then join")
    }
    var former: PeerSettings?
    if case .peer(let peer)? = try? NodeSettings.load(file: unit.configurationFile) {
      former = peer
    }
    let (peer, text) = try configuration(in: unit.configurationFile, force: force)
    var entry = mount.map { MountEntry(server: server, export: $0.export, directory: $0.directory) }
    if let entry, peer.cache.path.isWithin(entry.directory) {
      throw SetupError("the mount would hide the cache \(peer.cache.path); choose another --mount")
    }
    // An existing configuration may name a shared directory, whose owner must not be changed.
    if text != nil || Self.newOwner(of: peer.cache.path) != nil { try checkCache(peer.cache.path) }
    let (authority, status) = try await verify()
    if adopts {
      try Adoption.check()
      try await Adoption.printPlan(server: server, keys: keys)
    }
    entry?.restrict(to: status.exports(shownAt: mount?.export ?? "/"))
    let table = try MountEntry.all()
    var nodeMount: NodeMount?
    if let entry {
      // The mount's connections lead to the MDS, unless it is referred to this node's peer.
      var isFar = false
      if status.kerberos != nil
        || !status.exports(shownAt: entry.export).allSatisfy(\.servesMetadata)
      {
        isFar = await Prober(group: MultiThreadedEventLoopGroup.singleton)
          .isFar(HostPort(host: server.host, port: server.port))
      }
      nodeMount = try await NodeMount(entry, table: table, connections: connections, isFar: isFar) {
        await self.authority(at: $0) == authority
      }
      try nodeMount?.check()
    }
    let installed = (try? KeyFile.load(file: Self.keyFile).keys) ?? []
    let hasKeys = Set(installed).isSuperset(of: keys)
    let previous =
      try IdentityFile(cacheDirectory: peer.cache.path)?.issued?.ca
      ?? former.flatMap(Self.identity)?.issued?.ca
    if !force, previous == nil, let former, Self.identity(of: former) == nil,
      LocalHost.exists(former.cache.path + "/identity")
    {
      throw SetupError(
        "\(former.cache.path)/identity is corrupt, so this node cannot tell whether the server is "
          + "its former one. Nothing was changed. Add --force to trust the cluster key.")
    }
    let changesCluster = previous != nil && previous != authority
    if changesCluster, former != nil,
      table.contains(where: \.isAdded) || !ClusterMounts(includesMDS: false).devices.isEmpty
    {
      throw SetupError(
        "this node has mounts of another cluster. Nothing was changed. Run 'p2pnfs leave' first.")
    }
    if !force, changesCluster || !hasKeys && !Set(keys).isSuperset(of: installed) {
      throw SetupError(
        "this node has \(changesCluster ? "a certificate of another cluster" : "another key"). "
          + "Nothing was changed. Add --force to replace it.")
    }

    let wasInterrupted = LocalHost.exists(Self.progressFile)
    unlink(PeerRemoval.progressFile)
    try PrivateFile.write("", to: Self.progressFile)
    if changesCluster {
      if unit.isAvailable { try await ServiceUnit.systemctl("stop", unit.name) }
      let identity = peer.cache.path + "/identity"
      guard unlink(identity) == 0 || errno == ENOENT else {
        throw SetupError.system("remove", identity)
      }
      unlink(Self.runtimeDirectory + "/identity")
      LocalHost.report("Removed \(identity), which belonged to another cluster")
    }
    try LocalHost.makeDirectory(peer.cache.path, mode: 0o700)
    let formerCache = LocalHost.canonical((former ?? peer).cache.path)
    let movesCache = formerCache != LocalHost.canonical(peer.cache.path)
    if let former, movesCache, !changesCluster {
      try Self.copyState(of: former, to: peer.cache.path)
    }
    // The configuration precedes the key, because `leave` cleans up only if it exists.
    if let text { try LocalHost.write(text, to: unit.configurationFile) }
    if !hasKeys {
      let lines = keys.map { Data($0).base64EncodedString() + "\n" }
      try LocalHost.write(lines.joined(), to: Self.keyFile, mode: 0o600)
      // A copy of the right key may have had the wrong mode.
      guard chmod(Self.keyFile, 0o600) == 0 else {
        throw SetupError.system("set the mode of", Self.keyFile)
      }
    }
    for path in [Self.keyFile, peer.cache.path] { try Self.assignToDaemon(path) }
    if sharesMachineKey, status.kerberos != nil, peer.kerberos.keytab == nil {
      try await MachineKeytab.install()
    }
    let isInMemory = CacheMedium(of: peer.cache.path).kind == .memory
    var dropIn = ServiceUnit.dropIn(after: peer.cache.path) + MachineKeytab.dropIn
    if isInMemory {
      dropIn += "[Service]\nExecStartPre=-+/usr/bin/install -d -m 700 -o p2pnfs -g p2pnfs "
      dropIn += peer.cache.path.unitWord + "\n"
      LocalHost.report(
        "Warning: \(peer.cache.path) is in RAM. The cache takes up to "
          + "\(ByteSize(bytes: peer.cache.bytes)) from this node's jobs, and is lost at a reboot. "
          + "--cache-size and --cache-dir change that.")
    }
    if wasInterrupted, unit.isAvailable { try await ServiceUnit.systemctl("daemon-reload") }
    let isRunning = try await unit.activate(
      dropIn: dropIn, hasChanged: text != nil || !hasKeys || wasInterrupted, starts: starts)
    // The MDS admits the peer only when that service has reported the node's rights.
    if adopts { try await Adoption.enable(starts: isRunning) }
    if isRunning {
      unlink(Self.progressFile)
      try await waitUntilReady(peer)
    }
    if movesCache, isRunning, !LocalHost.canonical(peer.cache.path).isWithin(formerCache) {
      try await PeerRemoval.empty(formerCache)
    } else if movesCache {
      LocalHost.report("The former cache is still in \(formerCache).")
    }
    try await setReadAhead(for: peer.mds)
    try await nodeMount?.preferPeer(status, isRunning: isRunning)
    try await nodeMount?.install(mountsNow: isRunning, isNewPeer: former == nil || wasInterrupted)
    try await reviewTable(formerServers: former?.mds.filter { !peer.mds.contains($0) } ?? [])
    if adopts, isRunning {
      try await Adoption.printOutcome {
        $0.bypassed == nil || $0.bypassed == RoutePolicy.nodeBypass
      }
    }
  }

  /// Updates the lines that earlier runs have added, and names the other lines that need attention.
  private func reviewTable(formerServers: [Endpoint]) async throws {
    try await MountEntry.changeTable { entry in
      formerServers.contains { $0 == entry.server } ? entry.redirected(to: server) : entry
    }
    let addresses = LocalHost.resolve(server.host)
    for entry in try MountEntry.all() where entry.directory != mount?.directory.normalizedPath {
      guard let source = entry.server, source.port == server.port,
        LocalHost.resolve(source.host).contains(where: addresses.contains)
      else { continue }
      if entry.hasOldVersion {
        LocalHost.report("Warning: \(entry.versionAdvice).")
      } else if await entry.present?.isStale == true {
        LocalHost.report(
          "Warning: \(entry.directory) does not work. Unmount it and mount it again.")
      } else if entry.isAdded, entry.export == mount?.export.normalizedPath {
        LocalHost.report(
          "\(entry.directory) has the same export. If you no longer need it, unmount it and delete "
            + "its line in \(MountEntry.table).")
      }
    }
  }

  /// Lets the node keep its identity, and a persistent drain, in a new cache directory.
  private static func copyState(of former: PeerSettings, to path: String) throws {
    try identity(of: former)?.write(cacheDirectory: path)
    if LocalHost.exists(former.cache.path + "/serve-off") {
      try PrivateFile.write("", to: path + "/serve-off")
    }
    for file in [path + "/identity", path + "/serve-off"] {
      if let user = newOwner(of: file) { lchown(file, user.pw_uid, user.pw_gid) }
    }
  }

  /// The certificate of the CA at an address; nil unless a server there accepts the key.
  private func authority(at server: Endpoint) async -> NodeCertificate? {
    try? await JoinClient(
      host: server.host, port: server.port, keys: keys, group: MultiThreadedEventLoopGroup.singleton
    ).discoverCA()
  }

  /// Returns the addresses of a host; none if it is unknown. It blocks.
  public static func addresses(of host: String) -> [IPAddress] { LocalHost.resolve(host) }

  /// Where the peer keeps copies of its configuration and its identity.
  static let runtimeDirectory = "/run/p2pnfs"

  /// Whether this machine has a peer's configuration, or has had one since it booted.
  public static var hasJoined: Bool {
    [configurationFile, runtimeDirectory + "/peer.yml"].contains { LocalHost.exists($0) }
  }

  /// Returns the installed configuration or, if that is invalid, the last one that worked.
  static func settingsInUse() throws -> NodeSettings {
    do {
      return try NodeSettings.load(file: configurationFile)
    } catch {
      guard case .peer(var peer) = try? NodeSettings.load(file: runtimeDirectory + "/peer.yml")
      else {
        throw error
      }
      // The peer's user can write that copy, and must not choose what root removes.
      peer.cache.path = defaultCache
      return .peer(peer)
    }
  }

  /// Returns the peer's identity. It prefers the copy, because the cache disk may have failed.
  static func identity(of peer: PeerSettings) -> IdentityFile? {
    (try? IdentityFile(cacheDirectory: runtimeDirectory))
      ?? (try? IdentityFile(cacheDirectory: peer.cache.path))
  }

  /// Installs the udev rule. Mounts work without it, so a failure is only reported.
  private func setReadAhead(for servers: [Endpoint]) async throws {
    let prefix = LocalHost.canonical("/proc/self/exe").parentPath.parentPath
    let script = prefix + "/share/p2pnfs/mounts/read-ahead.sh"
    let words = [script, readAheadKiB?.description ?? "keep"] + servers.map(\.description)
    if try await !LocalHost.run("sh", words) {
      LocalHost.report("The read-ahead was not set; see docs/deploy/mounting.md.")
    }
  }

  /// Returns the peer's settings and the file's new text, which is nil if no change is needed.
  func configuration(in file: String, force: Bool) throws -> (peer: PeerSettings, text: String?) {
    var current: PeerSettings?
    if case .peer(let peer)? = try? NodeSettings.load(file: file) { current = peer }
    let path = cacheDirectory?.normalizedPath ?? current?.cache.path ?? Self.defaultCache
    let currentBytes = current?.cache.path == path ? current?.cache.bytes : nil
    let medium = CacheMedium(of: path)
    let bytes = cacheBytes ?? currentBytes ?? medium.defaultBytes
    if !force, let current, current.mds.contains(server), currentBytes == bytes,
      current.keyFile == Self.keyFile, advertise.map({ current.advertise.contains($0) }) ?? true
    {
      return (current, nil)
    }
    var lines = ["# 'p2pnfs config example peer --all' describes every key.", "role: peer"]
    lines.append("mds: \(server.description.yamlScalar)")
    if server.address?.isIPv4 == false || advertise?.address.isIPv4 == false {
      lines.append("listen: \"[::]:2049\"")
    }
    if let advertise { lines.append("advertise: \(advertise.description.yamlScalar)") }
    lines += ["cache:", "  path: \(path.yamlScalar)", "  bytes: \(ByteSize(bytes: bytes))"]
    if medium.kind == .memory, medium.freeBytes < 4 << 30 {
      // The default would leave no space for the cache.
      lines.append("  free_space_floor: \(ByteSize(bytes: (medium.freeBytes >> 22) << 20))")
    }
    lines += ["gossip:", "  key_file: \(Self.keyFile)"]
    let text = lines.joined(separator: "\n") + "\n"
    let settings = try NodeSettings.read(Array(text.utf8), file: "the new configuration")
    guard case .peer(let peer) = settings else { preconditionFailure("the role is 'peer'") }
    if !force, let current, let edit = try edit(file, from: current, to: peer, lines: lines) {
      return edit
    }
    let isNew = try LocalHost.needsWriting(file, for: settings, force: force)
    return (peer, isNew ? text : nil)
  }

  /// Changes only the keys that the arguments set, so that the administrator's edits stay.
  /// - Parameter lines: a new file with the settings `wanted`.
  /// - Returns: nil if the file's layout does not allow that.
  private func edit(
    _ file: String, from current: PeerSettings, to wanted: PeerSettings, lines: [String]
  ) throws -> (peer: PeerSettings, text: String?)? {
    var expected = current
    expected.cache.path = wanted.cache.path
    expected.cache.bytes = wanted.cache.bytes
    var keys = ["  path:", "  bytes:"]
    if !current.mds.contains(server) {
      guard current.mds.count == 1 else { return nil }
      expected.mds = wanted.mds
      keys.append("mds:")
    }
    if let advertise, !current.advertise.contains(advertise) {
      expected.advertise = wanted.advertise
      keys.append("advertise:")
    }
    var result = (try PrivateFile.read(file) ?? "").lines.map(String.init)
    if current.cache.path != wanted.cache.path, !result.contains(where: { $0.contains("_floor:") })
    {
      expected.cache.freeSpaceFloorBytes = wanted.cache.freeSpaceFloorBytes
      keys.append("  free_space_floor:")
    }
    for key in keys {
      guard let line = lines.first(where: { $0.hasPrefix(key) }) else { continue }
      if let index = result.firstIndex(where: { $0.hasPrefix(key) }) {
        result[index] = line
      } else if let cache = result.firstIndex(of: "cache:") {
        result.insert(line, at: key.hasPrefix(" ") ? cache + 1 : cache)
      }
    }
    let text = result.joined(separator: "\n")
    guard current.keyFile == Self.keyFile, wanted.hasDefaultListen || !current.hasDefaultListen,
      (try? NodeSettings.read(Array(text.utf8), file: file)) == .peer(expected)
    else { return nil }
    return (expected, text)
  }

  private func checkCache(_ path: String) throws {
    let hidden = ["/dev/shm", "/home", "/root", "/run/user", "/tmp", "/var/tmp"].first {
      path.isWithin($0)
    }
    if let hidden, ServiceUnit.peer.isAvailable {
      throw SetupError("\(hidden) may be cleaned or mounted over; choose another --cache-dir")
    }
    guard CacheMedium(of: path).kind != .network else {
      throw SetupError(
        "\(path) is on a network file system, where a cache saves nothing. Give --cache-dir on a "
          + "local disk, or --cache-dir /run/p2pnfs-cache to use RAM.")
    }
    let names = try LocalHost.names(in: path).filter { $0 != "lost+found" }
    guard path == Self.defaultCache || names.isEmpty || names.contains("identity") else {
      throw SetupError(
        "\(path) is not empty, and the cache needs a directory of its own; "
          + "try --cache-dir \((path + "/p2pnfs").normalizedPath.shellWord)")
    }
  }

  /// The user `p2pnfs`; nil if it already owns the file, or if no package has created that user.
  private static func newOwner(of path: String) -> passwd? {
    guard let user = getpwnam("p2pnfs")?.pointee, LocalHost.status(of: path)?.st_uid != user.pw_uid
    else { return nil }
    return user
  }

  /// Changes a file's owner to the service's user.
  private static func assignToDaemon(_ path: String) throws {
    guard let user = newOwner(of: path) else { return }
    guard chown(path, user.pw_uid, user.pw_gid) == 0 else {
      throw SetupError.system("set the owner of", path)
    }
  }

  /// Checks that the server replies, admits this node's address and has the key.
  /// - Returns: the certificate of the cluster's CA, and what the server says about this host.
  private func verify() async throws -> (NodeCertificate, ClientStatus) {
    let group = MultiThreadedEventLoopGroup.singleton
    let reason: String
    do {
      let address = HostPort(host: server.host, port: server.port)
      var status = ClientStatus(offersLayouts: true, dataServers: [], problems: [])
      do throws(ConnectionFault) {
        status = try await Prober(group: group).clientStatus(at: address)
      } catch {
        // A followed filer's exports admit a node only once it has joined.
        guard adopts, error == .wrongKey || error == .stalled else { throw error }
      }
      let client = JoinClient(host: server.host, port: server.port, keys: keys, group: group)
      let authority = try await client.discoverCA()
      LocalHost.report("The metadata server \(server) accepts the key.")
      return (authority, status)
    } catch JoinRefusal1.wrongKey {
      reason = """
        it does not accept the key. 'p2pnfs init' on it prints the current one. If this node \
        has an old key, add '--force --key-file -', paste the key and press Ctrl-D.
        """
    } catch let refusal as JoinRefusal1 {
      reason = "\(refusal)."
    } catch ConnectionFault.wrongKey {
      // CLIENT_STATUS needs no key, so the server has refused the address.
      reason = """
        no export admits this node's address. Add it to 'clients' in the server's \
        /etc/p2pnfs/mds.yml, and run 'systemctl reload p2pnfs-mds' there. If the server follows a \
        whole filer, add --adopt instead.
        """
    } catch {
      let fault = ConnectionFault(error)
      reason = """
        \(fault.text). Check the address, run 'p2pnfs status' on the server, and allow TCP port \
        \(server.port) in its firewall.
        """
    }
    throw SetupError("cannot join \(server): \(reason) Nothing was changed.")
  }

  private func waitUntilReady(_ peer: PeerSettings) async throws {
    let client = AdminClient(local: peer.admin)
    let deadline = ContinuousClock.now + Self.registrationTimeout
    var state = "its admin API does not reply"
    while ContinuousClock.now < deadline {
      if let reply = try? await client.get("/readyz") {
        state = String(decoding: reply.body.prefix { $0 >= 0x20 }, as: UTF8.self)
        if reply.status == 200 {
          let size = ByteSize(bytes: peer.cache.bytes)
          LocalHost.report("The peer is serving, with a cache of \(size) in \(peer.cache.path).")
          for problem in (try? await client.status())?.problems ?? []
          where problem.kind == "address_unreachable" {
            LocalHost.report("Warning: \(problem.summary). Run 'p2pnfs doctor'.")
          }
          return
        }
        // An operator has chosen these states, so waiting would not end them.
        if state.hasPrefix("draining") || state.hasPrefix("not serving") {
          LocalHost.report("The peer is \(state).")
          return
        }
      }
      try await Task.sleep(for: .milliseconds(200))
    }
    throw SetupError(
      "the peer is not ready: \(state). Run 'p2pnfs doctor'. \(ServiceUnit.peer.logHint)")
  }
}
