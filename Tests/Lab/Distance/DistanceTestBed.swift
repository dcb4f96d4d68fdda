import Foundation
import Synchronization

/// Stock clients, and a ``Filer`` at the far end of a ``Wiretap``.
///
/// ```
///   storage: the filer, ◀── far link ──┬─ gateway: an MDS or a re-export
///   and perhaps an MDS                 ├─ node1: a peer and client1, on one address
///                                      └─ node2 …
/// ```
///
/// The daemons run on the host. Closing the network stops everything.
public final class DistanceTestBed: Sendable {
  /// How the clients reach the files.
  public enum Setup: String, CaseIterable, Sendable, Encodable {
    /// They mount the filer.
    case direct
    /// They mount the kernel's server on the gateway, which has mounted the filer with the options
    /// of knfsd-cache-utils. It may be ten minutes stale.
    case reexport
    /// They mount their peers, and the MDS is on the gateway.
    case near
    /// They mount their peers, and the MDS is beside the filer.
    case far
    /// Like `far`, but the MDS exports a copy of the files on its own disk.
    case disk

    public var hasPeers: Bool { self != .direct && self != .reexport }
  }

  /// What a job cost.
  public struct Cost: Sendable, Encodable {
    /// The longest chain of round trips on the far link while the job ran. Periodic requests are
    /// part of it if they are sent while nothing else is in flight.
    public var roundTrips = 0
    /// The time on the slowest node.
    public var seconds = 0.0
    /// The bytes on the far link in both directions, until it is quiet again.
    public var bytes = 0
    /// The filer's work in the same time.
    public var filer = Filer.Counts()
  }

  /// Where the clients mount the files. Each job has a directory there.
  public static let path = "/mnt/data"
  /// The ordinary user who runs the jobs, and whose second group owns the files.
  public static let user = FilerTestBed.user
  private static let limit = Duration.seconds(1800)
  /// A guest's network driver charges each frame about 25 times its size, so Linux's default limits
  /// would allow a window of only 150 KiB. These give the usual 64 KiB to 4 MiB.
  private static let widenReceiveWindow = "echo 4096 1638400 104857600 >/proc/sys/net/ipv4/tcp_rmem"

  public let link: Wiretap
  public let filer: Filer
  public let clients: [Guest]
  private let storage: Node
  private let gateway: Node
  private let jobs: [DistanceJob]
  /// What each job prints on the filer itself.
  private let outputs: [String: String]
  private let nameCount = Atomic<Int>(0)

  /// Boots the guests and makes the files of the jobs. The link has no delay yet.
  /// - Parameter delegates: false switches the filer's delegations off. The MDS is not told.
  /// - Throws: ``LabError`` if a guest does not come up, or a job fails on the filer.
  public init(on network: Network, jobs: [DistanceJob], nodeCount: Int, delegates: Bool = true)
    async throws
  {
    let storage = try await network.node("storage")
    link = try await Wiretap(on: storage)
    gateway = try await network.node("gateway")
    let cluster = try Cluster(mdsNode: gateway, nodes: await network.nodes("node", nodeCount))
    // The daemons use Linux's default congestion control if the host has it, as the guests do.
    for node in [storage, gateway] + cluster.nodes {
      let route = "ip route change \(network.subnet).0.0/16 dev br0 congctl cubic"
      _ = try await node.attempt(["sh", "-c", route])
    }
    async let clients = cluster.bootGuests(
      userland: .whole, sharesNodeAddress: true, memoryMiB: 512)
    filer = try await Filer(on: storage, delegates: delegates)
    outputs = try await Self.populate(filer, for: jobs)
    self.clients = try await clients
    self.storage = storage
    self.jobs = jobs
    try await (self.clients + [filer.guest]).concurrentMap {
      try await $0.check(Self.widenReceiveWindow)
    }
  }

  private static func populate(_ filer: Filer, for jobs: [DistanceJob]) async throws
    -> [String: String]
  {
    try await filer.addDisk("disk")
    try await filer.export("disk")
    for job in jobs {
      guard let tree = job.tree else { continue }
      try await filer.guest.mount(hostDirectory: tree, at: "/run/" + job.name)
    }
    try await filer.populate(
      populationScript(for: jobs, in: "/mnt/disk/data") { "/run/" + $0.name })
    var outputs: [String: String] = [:]
    for job in jobs {
      let steps = [job.producer, job.preparation, job.command, job.verification].compactMap { $0 }
      outputs[job.name] = try await filer.guest.check(
        "set -e; cd /mnt/disk/data/\(job.name); run=\(job.name)\n" + steps.joined(separator: "\n"),
        as: user, within: limit)
    }
    return outputs
  }

  private static func populationScript(
    for jobs: [DistanceJob], in root: String, tree: (DistanceJob) -> String
  ) -> String {
    let parts = jobs.map { job in
      "mkdir -p \(root)/\(job.name); cd \(root)/\(job.name)\n"
        + (job.tree == nil ? "" : "cp -dR '\(tree(job))/.' .\n") + job.files
    }
    return (["umask 002"] + parts + ["chown -hR 4202:4200 \(root)"]).joined(separator: "\n")
  }

  private func newName(_ prefix: String) -> String {
    prefix + String(nameCount.wrappingAdd(1, ordering: .relaxed).newValue)
  }

  // MARK: Setups

  /// How a setup mounts and exports the files.
  public struct Options: Sendable {
    /// The version with which a direct mount or the MDS calls the filer.
    public var version = Filer.Version.v4
    public var revalidateSeconds: Int?
    /// The export's `filer_delegates`; nil for the default.
    public var filerDelegates: Bool?
    /// Further options for the clients' mounts, such as `nconnect=8`.
    public var mountOptions: String?
    /// The read-ahead of the clients' mounts. By default, a mount of a peer has that of
    /// `p2pnfs join`, and other mounts have the kernel's.
    public var readAheadKiB: Int?

    public init(version: Filer.Version = .v4, revalidateSeconds: Int? = nil) {
      self.version = version
      self.revalidateSeconds = revalidateSeconds
    }
  }

  /// Calls `body` while all clients have mounted ``path`` in a setup whose caches were empty.
  /// - Parameter body: receives the daemons, if the setup has any.
  /// - Throws: ``LabError`` if a step fails, or the error of `body`. The bed is then unusable.
  public func with<Value>(
    _ setup: Setup, options: Options = Options(), _ body: (Cluster?) async throws -> Value
  ) async throws -> Value {
    let cluster = setup.hasPeers ? try await startCluster(setup, options) : nil
    let proxy = setup == .reexport ? try await startProxy() : nil
    let extra = options.mountOptions.map { "," + $0 } ?? ""
    try await clients.concurrentMap { [filer] client in
      if let cluster {
        try await client.mountFromPeer(
          cluster.mds.node.address, path: "/data", at: Self.path, options: "vers=4.2" + extra)
      } else {
        try await (proxy ?? filer).mount(
          proxy == nil ? "disk/data" : "data", on: client, at: Self.path,
          version: proxy == nil ? options.version : .v4, options: "hard" + extra)
      }
      if let size = options.readAheadKiB ?? (setup.hasPeers ? 512 : nil) {
        try await Self.setReadAhead(size, on: client)
      }
    }
    let value = try await body(cluster)
    try await clients.concurrentMap { client in
      try await client.unmount(Self.path)
      // The volume outlives the mount while requests are in flight.
      try await client.check("while grep -q '^v[34]' /proc/fs/nfsfs/volumes; do sleep 0.1; done")
    }
    await proxy?.guest.powerOff()
    if let cluster {
      await cluster.mds.kill()
      for peer in cluster.peers { await peer.kill() }
      let folders = cluster.peers.flatMap { [$0.configuration.cache.path, $0.runtimeDirectory] }
      try await gateway.run(
        ["rm", "-rf", cluster.mds.configuration.stateDirectory] + folders, within: Self.limit)
    }
    return value
  }

  private func startCluster(_ setup: Setup, _ options: Options) async throws -> Cluster {
    let cluster = try Cluster(
      mdsNode: setup == .near ? gateway : storage, nodes: clients.map(\.node))
    var export = Export(
      path: "\(filer.guest.address):\(options.version == .v3 ? "/mnt" : "")/disk/data",
      pseudo: "/data", isWritable: true, servesMetadata: true,
      overrides: ["filer_version: '\(options.version.rawValue)'"])
    if setup == .disk {
      export.path = cluster.exportPath + "/" + newName("data")
      export.overrides = []
      let script = Self.populationScript(for: jobs, in: export.path) { $0.tree ?? "" }
      try await storage.run(["sh", "-ec", script], within: Self.limit)
      try await Task.sleep(for: Cluster.settlingTime)
    }
    export.servesPrivate = true
    export.overrides += options.revalidateSeconds.map { ["revalidate_seconds: \($0)"] } ?? []
    export.overrides += options.filerDelegates.map { ["filer_delegates: \($0)"] } ?? []
    try await cluster.mds.start { $0.exports = [export] }
    try await cluster.peers.concurrentMap { try await $0.start() }
    return cluster
  }

  private func startProxy() async throws -> Filer {
    let proxy = try await Filer(newName("proxy"), on: gateway, modules: ["cachefiles"])
    try await proxy.guest.check(Self.widenReceiveWindow)
    try await proxy.guest.startFSCache()
    try await filer.mount(
      "disk/data", on: proxy.guest, at: Self.path, version: .v3,
      options: "hard,nocto,actimeo=600,nconnect=16,fsc")
    try await Self.setReadAhead(8192, on: proxy.guest)
    try await proxy.export("data")
    return proxy
  }

  private static func setReadAhead(_ kibibytes: Int, on guest: Guest) async throws {
    try await guest.check(
      "echo \(kibibytes) >/sys/class/bdi/$(mountpoint -d \(path))/read_ahead_kb")
  }

  // MARK: Jobs

  /// Runs a job on some clients at once. Its producer runs on the last client.
  /// - Throws: ``LabError`` if the job fails, or prints anything else than on the filer itself.
  @discardableResult
  public func run(_ job: DistanceJob, on guests: [Guest], within limit: Duration = .seconds(1800))
    async throws -> Cost
  {
    let variables = "set -e; run=\(newName("run"))\n"
    let prelude = variables + "cd \(Self.path)/\(job.name)\n"
    if let script = job.preparation {
      try await guests.concurrentMap { try await $0.check(variables + script, as: Self.user) }
    }
    if let script = job.producer {
      try await clients.last?.check(prelude + script, as: Self.user, within: limit)
    }
    // The guest measures the time, without the start of a shell.
    let timed = """
      read start _ < /proc/uptime
      \(prelude + job.command)
      read end _ < /proc/uptime; echo $start $end >&2
      """
    var results: [(Guest, CommandOutput)] = []
    var cost = try await measure {
      results = try await guests.concurrentMap {
        ($0, try await $0.run(timed, as: Self.user, within: limit))
      }
    }
    cost.seconds = try await results.concurrentMap { [expected = outputs[job.name]] guest, result in
      var output = result.output
      if result.status == 0, let script = job.verification {
        output += try await guest.check(prelude + script, as: Self.user, within: limit)
      }
      let times = result.error.split(whereSeparator: \.isWhitespace).suffix(2).compactMap(
        Double.init)
      guard result.status == 0, output == expected, times.count == 2 else {
        throw LabError(
          "\(job.name) ended with status \(result.status) on \(guest.name), and printed "
            + "\(output.debugDescription) instead of \((expected ?? "").debugDescription)",
          logTail: String(result.error.suffix(2000)))
      }
      return times[1] - times[0]
    }.reduce(0, max)
    return cost
  }

  /// Runs `p2pnfs warm` for the directory of a job, on all peers.
  /// - Throws: ``LabError`` if the command fails.
  public func warm(_ job: DistanceJob, in cluster: Cluster) async throws -> Cost {
    // A new MDS holds a job back for five seconds, until its peers have returned.
    try await Task.sleep(for: .seconds(5))
    return try await measure {
      try await cluster.mds.node.run(
        [Daemon.program("p2pnfs"), "warm", "/data/" + job.name], within: Self.limit)
    }
  }

  private func measure(_ body: () async throws -> Void) async throws -> Cost {
    var cost = Cost()
    let counts = try await filer.counts {
      let before = link.totals
      let start = ContinuousClock.now
      try await body()
      cost.seconds = (.now - start) / .seconds(1)
      cost.roundTrips = (link.totals - before).roundTrips
      try await waitUntilQuiet()
      cost.bytes = (link.totals - before).bytes
    }
    cost.filer = counts
    return cost
  }

  /// Waits for the end of what is fetched ahead, but not for periodic requests, which are small.
  private func waitUntilQuiet() async throws {
    let interval = Duration.milliseconds(200 + 4 * link.conditions.roundTripMilliseconds)
    for _ in 0..<50 {
      let before = link.totals
      try await Task.sleep(for: interval)
      if (link.totals - before).bytes < 16 << 10 { return }
    }
  }
}
