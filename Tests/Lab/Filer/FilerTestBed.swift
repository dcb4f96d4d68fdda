import AdminAPI
import Foundation
import Synchronization
import Yams

/// A cluster in front of a ``Filer`` that a login node also mounts.
///
/// ```
///   filer ◀─┬─ login
///           └─ mds ◀─┬─ node1: a peer and client1, on one address
///                    └─ node2 …
/// ```
///
/// The peers run on the host, and everything else in guests. The MDS has its configuration, state
/// and log (`mds.log`) in the network's directory. Closing the network stops everything.
public final class FilerTestBed: Sendable {
  /// A directory of the filer, which the MDS exports writable, with `serve.private`.
  public struct Share: Sendable, CustomStringConvertible {
    public let version: Filer.Version
    /// Whether clients mount their peers. Otherwise they read through layouts.
    public let mountsPeers: Bool
    public let revalidateSeconds: Int?
    /// Whether timestamps are whole seconds.
    public let isCoarse: Bool

    public init(
      _ version: Filer.Version, mountsPeers: Bool, revalidateSeconds: Int? = nil,
      isCoarse: Bool = false
    ) {
      self.version = version
      self.mountsPeers = mountsPeers
      self.revalidateSeconds = revalidateSeconds
      self.isCoarse = isCoarse
    }

    /// A name such as `v3-layouts` or `v4-peer-0`. The export's pseudo path is a slash and this.
    public var description: String {
      "\(version)-\(mountsPeers ? "peer" : "layouts")"
        + (revalidateSeconds.map { "-\($0)" } ?? "") + (isCoarse ? "-coarse" : "")
    }

    /// The mount point on the login node and the clients.
    public var path: String { "/mnt/\(self)" }
    /// The directory on the filer, relative to /mnt.
    public var source: String { "\(disk)/\(self)" }
    /// The name of the filer's export that contains it.
    public var disk: String { isCoarse ? "coarse" : "fine" }
  }

  /// The user who runs jobs. This user's second group owns the initial files.
  public static let user = Guest.User(uid: 4201, gid: 4201, groups: [4200])

  /// The peers, and the configuration of the MDS. Its own `mds` is never started.
  public let cluster: Cluster
  public let filer: Filer
  public let login: Guest
  public let clients: [Guest]
  public let shares: [Share]
  /// The link to the filer and the login node, if they are far.
  public let line: Wiretap?
  private let host: Mutex<Guest>

  /// The guest that runs the MDS. The programs of this package are in its /run/programs.
  public var mds: Guest { host.withLock { $0 } }

  /// Boots the guests. The caller can change the configurations before ``start()``.
  /// - Parameters:
  ///   - delegates: false switches the filer's delegations off.
  ///   - managesGroups: whether the filer looks up groups itself. It knows only ``user`` at first.
  ///   - isFar: whether a round trip to the filer and the login node takes 4 ms more.
  ///   - filerLeaseSeconds: the lease that the filer gives its NFSv4 clients.
  /// - Throws: ``LabError`` if a guest does not come up.
  public init(
    on network: Network, shares: [Share], nodeCount: Int = 1, delegates: Bool = true,
    managesGroups: Bool = false, isFar: Bool = false, filerLeaseSeconds: Int = 90
  ) async throws {
    let cluster = try await Cluster(on: network, nodeCount: nodeCount)
    let site = try await network.node("site")
    line = isFar ? try await Wiretap(on: site) : nil
    line?.conditions = Wiretap.Conditions(roundTripMilliseconds: 4)
    let address = try network.reserveAddress()
    async let filer = Filer(
      on: site, delegates: delegates, managesGroups: managesGroups, leaseSeconds: filerLeaseSeconds,
      modules: ["quota_v2"])
    async let login = Guest.boot("login", on: site, userland: .whole, memoryMiB: 512)
    async let mds = Self.bootHost(on: cluster.mds.node, address: address)
    clients = try await cluster.bootGuests(
      userland: .whole, sharesNodeAddress: true, memoryMiB: 512)
    self.filer = try await filer
    self.login = try await login
    self.cluster = cluster
    self.shares = shares
    host = Mutex(try await mds)
    for peer in cluster.peers { peer.configuration.mds = [address + ":2049"] }
    cluster.mds.configuration.listen = address + ":2049"
    cluster.mds.configuration.gossip.listen = address + ":7946"
    cluster.mds.configuration.admin.tokenFile = cluster.tokenFile
    cluster.mds.configuration.exports = shares.map { [server = self.filer.guest.address] share in
      var export = Export(
        path: "\(server):\(share.version == .v3 ? "/mnt" : "")/\(share.source)",
        pseudo: "/\(share)",
        isWritable: true, servesMetadata: share.mountsPeers,
        overrides: ["filer_version: '\(share.version.rawValue)'"]
          + (share.revalidateSeconds.map { ["revalidate_seconds: \($0)"] } ?? []))
      export.servesPrivate = true
      return export
    }
    if managesGroups { try await self.filer.setAccounts([Self.user]) }
  }

  private static func bootHost(on node: Node, address: String) async throws -> Guest {
    let guest = try await Guest.boot(
      "mds", on: node, address: address, userland: .whole, memoryMiB: 1024,
      modules: ["overlay", "loop"])
    let programs = URL(filePath: try Daemon.program("p2pnfsd")).deletingLastPathComponent()
    try await guest.mount(hostDirectory: programs.path, at: "/run/programs")
    try await guest.mount(hostDirectory: node.network.directory, at: node.network.directory)
    return guest
  }

  /// Fills the shares, and mounts them on the login node.
  /// - Parameter files: a script that the filer runs in each share, with umask 002. Its files are
  ///   three hours old, and belong to user 4202 and group 4200.
  /// - Throws: ``LabError`` if a step fails.
  public func populate(files: String) async throws {
    for disk in Set(shares.map(\.disk)) {
      try await filer.addDisk(disk, isCoarse: disk == "coarse")
      try await filer.export(disk)
    }
    try await filer.populate(
      """
      umask 002
      for share in \(shares.map(\.source).joined(separator: " ")); do
        mkdir /mnt/$share
        cd /mnt/$share
        \(files)
        chown -hR 4202:4200 /mnt/$share
      done
      """)
    for share in shares {
      try await filer.mount(share.source, on: login, at: share.path, version: share.version)
    }
  }

  /// Runs `p2pnfs init` on the MDS's host, and adds the export that it writes to the configuration.
  /// Only the pseudo path differs. The files of `init` are discarded.
  /// - Parameter arguments: the directory and the options, without `--clients`.
  /// - Throws: ``LabError`` if the command fails.
  public func addExport(_ pseudo: String, fromInit arguments: String) async throws {
    let text = try await mds.check(
      """
      unshare --mount sh -ec 'hosts=$(cat /etc/hosts); busybox mount -t tmpfs none /etc
        echo "$hosts" > /etc/hosts
        /run/programs/p2pnfs init \(arguments) --clients \(cluster.network.subnet).0.0/16 \
          --no-start >&2
        cat /etc/p2pnfs/mds.yml'
      """)
    guard var file = try compose(yaml: text)?.mapping, let entry = file["exports"]?.sequence?.first
    else { throw LabError("init has written no export", logTail: text) }
    let overrides = [
      "{path: null, access: null, squash: null, crossmnt: null}", try serialize(node: entry),
    ]
    cluster.mds.configuration.exports.append(
      Export(path: "/", pseudo: pseudo, overrides: overrides))
    // The test bed has its own state directory and secrets.
    for key in ["exports", "state_dir", "gossip", "admin"] { file[key] = nil }
    cluster.mds.configuration.merge(try serialize(node: .mapping(file)))
  }

  /// Makes the MDS lose one in `count` of the filer's replies. Call it before ``start()``.
  /// - Throws: ``LabError`` if the relay does not start.
  public func loseReplies(oneIn count: Int) async throws {
    try await filer.startLossyRelay(oneIn: count)
    for index in shares.indices {
      cluster.mds.configuration.exports[index].overrides.append("filer_port: \(Filer.relayPort)")
    }
  }

  /// Starts the daemons, and mounts each share on the clients. Measure a direct mount before this,
  /// or its counts include the MDS's periodic requests.
  /// - Throws: ``LabError`` if a step fails.
  public func start() async throws {
    try await startMDS()
    for peer in cluster.peers { try await peer.start() }
    for client in clients {
      for share in shares {
        if share.mountsPeers {
          try await client.mountFromPeer(mds.address, path: "/\(share)", at: share.path)
        } else {
          try await client.mount(mds.address, path: "/\(share)", at: share.path)
        }
      }
    }
  }

  private func startMDS() async throws {
    try await mds.check(Filer.startLockDaemons)
    try await startDaemon()
  }

  /// Changes the MDS's configuration, and waits until the MDS has reloaded it.
  /// - Throws: ``LabError`` if it does not.
  public func reloadMDS(_ change: (inout MDSConfiguration) -> Void) async throws {
    let log = cluster.network.directory + "/mds.log"
    func reloads() -> Int {
      Log.lines(of: log, from: 0).count { $0.contains("configuration reloaded") }
    }
    let before = reloads()
    change(&cluster.mds.configuration)
    try cluster.mds.writeConfiguration()
    try await mds.check("kill -HUP $(busybox pidof p2pnfsd)")
    try await eventually("the MDS has reloaded", within: .seconds(120)) { reloads() > before }
  }

  /// Ends the MDS with a signal, and starts it again after `meanwhile`. Its host keeps running.
  /// - Throws: ``LabError`` if the MDS does not end or start, or the error of `meanwhile`.
  public func restartMDS(signal: Int32, meanwhile: () async throws -> Void) async throws {
    try await mds.check(
      "kill -\(signal) $(busybox pidof p2pnfsd); while busybox pidof p2pnfsd; do sleep 0.1; done")
    try await meanwhile()
    try await startDaemon()
  }

  private func startDaemon() async throws {
    let log = cluster.network.directory + "/mds.log"
    func starts() -> Int { Log.lines(of: log, from: 0).count { $0.hasPrefix("ready ") } }
    let before = starts()
    let path = try cluster.mds.writeConfiguration()
    let daemon = try mds.start(
      "ulimit -n 524288; exec /run/programs/p2pnfsd --config \(path) >> \(log) 2>&1")
    try await eventually("the MDS is ready", within: .seconds(120)) {
      if daemon.isDone { throw LabError("the MDS has ended", logTail: Log.tail(of: log)) }
      return starts() > before
    }
  }

  /// Halts the MDS's host without stopping the MDS, and starts both again with the same state.
  /// - Throws: ``LabError`` if the guest or the MDS does not start.
  public func rebootMDS() async throws {
    await mds.powerOff()
    try FileManager.default.removeItem(atPath: cluster.network.directory + "/guest-mds")
    let guest = try await Self.bootHost(on: mds.node, address: mds.address)
    host.withLock { $0 = guest }
    try await startMDS()
  }

  /// Returns the status of the MDS.
  /// - Throws: ``LabError`` if it does not respond.
  public func status() async throws -> StatusDocument {
    let text = try await mds.check(
      """
      read -r token < \(cluster.tokenFile)
      exec busybox wget -qO- --header "Authorization: Bearer $token" http://127.0.0.1:9701/v1/status
      """)
    return try StatusDocument(json: Array(text.utf8))
  }

  /// Runs `p2pnfs` on the MDS's host, and returns its output.
  /// - Throws: ``LabError`` if it fails.
  @discardableResult
  public func command(_ arguments: String) async throws -> String {
    try await mds.check("/run/programs/p2pnfs " + arguments)
  }

  /// Runs a script in a share as ``user``, and returns its output.
  /// - Throws: ``LabError`` if one of its commands fails.
  @discardableResult
  public func run(
    _ script: String, on guest: Guest, in share: Share, within limit: Duration = .seconds(120)
  ) async throws -> String {
    try await guest.check("set -e; cd \(share.path); \(script)", as: Self.user, within: limit)
  }

  /// Runs a script on several guests at once, and counts the filer's work until five seconds later.
  /// - Returns: also the distinct outputs.
  /// - Throws: ``LabError`` if one of its commands fails.
  public func cost(of script: String, on guests: [Guest], in share: Share) async throws
    -> (counts: Filer.Counts, outputs: Set<String>)
  {
    var outputs: [String] = []
    try await filer.guest.check("sync")
    let counts = try await filer.counts {
      outputs = try await guests.concurrentMap {
        try await self.run(script, on: $0, in: share, within: .seconds(3600))
      }
      try await Task.sleep(for: .seconds(5))
    }
    return (counts, Set(outputs))
  }

  /// Returns a script that makes files of 8 KiB, in directories of 100 below `env`, and a job that
  /// reads them without listing a directory.
  public static func smallFiles(_ count: Int) -> (files: String, job: String) {
    let names = "seq 0 \(count - 1) | awk '{ print \"env/\" int($1 / 100) \"/\" $1 }'"
    let files = """
      \(names) | python3 -c 'import os, sys
      for name in sys.stdin.read().split():
        os.makedirs(os.path.dirname(name), exist_ok=True)
        with open(name, "wb") as file: file.write(os.urandom(8192))'
      """
    return (files, "sums=$(\(names) | xargs cksum); echo \"$sums\" | cksum")
  }
}
