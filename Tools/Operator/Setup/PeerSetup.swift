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
  private static let registrationTimeout = Duration.seconds(60)

  /// The absolute path of the cache; nil for the current one, or else `/var/cache/p2pnfs`.
  public var cacheDirectory: String?
  /// The size of the cache in bytes; nil for the current one, or else one that fits the disk.
  public var cacheBytes: Int?
  /// The address at which other nodes reach this one; nil to detect it.
  public var advertise: AdvertisedAddress?
  /// An export to mount and to add to `/etc/fstab`, and the absolute path of its mount point.
  public var mount: (export: String, directory: String)?
  /// The NFS client's read-ahead for this cluster's mounts, or 0 to leave it alone; nil for the
  /// current setting, or else the default.
  public var readAheadKiB: Int?
  /// Whether the peer gets the system's keytab if the server uses Kerberos.
  public var sharesMachineKey = false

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

  /// Verifies the server and the key, writes the files, starts the peer and mounts the export.
  /// - Parameters:
  ///   - force: whether another configuration, key or cluster membership is replaced.
  ///   - starts: whether the service is started.
  /// - Throws: ``SetupError``, `ConfigurationError`, or the reason why writing a file failed.
  public func run(force: Bool, starts: Bool) async throws {
    let unit = ServiceUnit.peer
    let (peer, text) = try configuration(in: unit.configurationFile, force: force)
    var entry = mount.map { MountEntry(server: server, export: $0.export, directory: $0.directory) }
    try entry?.check()
    if let entry, peer.cache.path.isWithin(entry.directory) {
      throw SetupError("the mount would hide the cache \(peer.cache.path); choose another --mount")
    }
    // An existing configuration may name a shared directory, whose owner must not be changed.
    if text != nil || Self.newOwner(of: peer.cache.path) != nil { try checkCache(peer.cache.path) }
    let (authority, status) = try await verify()
    entry?.restrict(to: status.exports(shownAt: mount?.export ?? "/"))
    let installed = (try? KeyFile.load(file: Self.keyFile).keys) ?? []
    let hasKeys = Set(installed).isSuperset(of: keys)
    let previous = try IdentityFile(cacheDirectory: peer.cache.path)?.issued?.ca
    let changesCluster = previous != nil && previous != authority
    if !force, changesCluster || !hasKeys && !Set(keys).isSuperset(of: installed) {
      throw SetupError(
        "this node has \(changesCluster ? "a certificate of another cluster" : "another key"). "
          + "Nothing was changed. Add --force to replace it.")
    }

    if changesCluster {
      if unit.isAvailable { try await ServiceUnit.systemctl("stop", unit.name) }
      let identity = peer.cache.path + "/identity"
      guard unlink(identity) == 0 else { throw SetupError.system("remove", identity) }
      unlink(Self.runtimeDirectory + "/identity")
      LocalHost.report("Removed \(identity), which belonged to another cluster")
    }
    if !hasKeys {
      let lines = keys.map { Data($0).base64EncodedString() + "\n" }
      try LocalHost.write(lines.joined(), to: Self.keyFile, mode: 0o600)
      // A copy of the right key may have had the wrong mode.
      guard chmod(Self.keyFile, 0o600) == 0 else {
        throw SetupError.system("set the mode of", Self.keyFile)
      }
    }
    try LocalHost.makeDirectory(peer.cache.path, mode: 0o700)
    for path in [Self.keyFile, peer.cache.path] { try Self.assignToDaemon(path) }
    if let text { try LocalHost.write(text, to: unit.configurationFile) }
    if sharesMachineKey, status.kerberos != nil, peer.kerberos.keytab == nil {
      try await MachineKeytab.install()
    }
    let isRunning = try await unit.activate(
      dropIn: ServiceUnit.dropIn(after: peer.cache.path) + MachineKeytab.dropIn,
      hasChanged: text != nil || !hasKeys, starts: starts)
    if isRunning { try await waitUntilReady(peer) }
    try await setReadAhead(for: peer.mds)
    try await entry?.install(mountsNow: isRunning)
  }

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
      LocalHost.report("The read-ahead was not set; see docs/guides/mounting.md.")
    }
  }

  /// Returns the peer's settings and the file's new text, which is nil if no change is needed.
  func configuration(in file: String, force: Bool) throws -> (peer: PeerSettings, text: String?) {
    var current: PeerSettings?
    if case .peer(let peer)? = try? NodeSettings.load(file: file) { current = peer }
    let path = cacheDirectory?.normalizedPath ?? current?.cache.path ?? Self.defaultCache
    let currentBytes = current?.cache.path == path ? current?.cache.bytes : nil
    let bytes = cacheBytes ?? currentBytes ?? Self.cacheBytes(free: Self.freeBytes(path))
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
    lines += ["gossip:", "  key_file: \(Self.keyFile)"]
    let text = lines.joined(separator: "\n") + "\n"
    let settings = try NodeSettings.read(Array(text.utf8), file: "the new configuration")
    guard case .peer(let peer) = settings else { preconditionFailure("the role is 'peer'") }
    let isNew = try LocalHost.needsWriting(file, for: settings, force: force)
    return (peer, isNew ? text : nil)
  }

  /// Half of the free space, because the disk is usually shared with the operating system.
  static func cacheBytes(free: Int) -> Int {
    let half = min(max(free / 2, 16 << 20), 100 << 30)
    let unit = half >= 1 << 30 ? 1 << 30 : 1 << 20
    return half / unit * unit
  }

  private static func freeBytes(_ path: String) -> Int {
    var status = statvfs()
    guard statvfs(path, &status) == 0 else { return path == "/" ? 0 : freeBytes(path.parentPath) }
    return Int(clamping: UInt64(status.f_bavail) &* UInt64(status.f_frsize))
  }

  private func checkCache(_ path: String) throws {
    let hidden = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"].first { path.isWithin($0) }
    if let hidden, ServiceUnit.peer.isAvailable {
      throw SetupError("\(hidden) may be cleaned or mounted over; choose another --cache-dir")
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
      let status = try await Prober(group: group).clientStatus(at: address)
      let client = JoinClient(host: server.host, port: server.port, keys: keys, group: group)
      let authority = try await client.discoverCA()
      LocalHost.report("The metadata server \(server) accepts the key.")
      return (authority, status)
    } catch JoinRefusal1.wrongKey {
      reason = "it does not accept the key. Run 'p2pnfs init' on it to print the current command."
    } catch let refusal as JoinRefusal1 {
      reason = "\(refusal)."
    } catch ConnectionFault.wrongKey {
      // CLIENT_STATUS needs no key, so the server has refused the address.
      reason = """
        no export admits this node's address. Add it to 'clients' in the server's \
        /etc/p2pnfs/mds.yml, and run 'systemctl reload p2pnfs-mds' there.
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
