import Foundation
import Lab
import Synchronization
import Testing

/// A filer whose volumes each have two directories. The nodes mount one directly, as the control,
/// and the other through p2pnfs. The login node mounts both directly.
final class TwinSite: Sendable {
  /// How the filer is reached.
  enum Variant: String, CaseIterable, Sendable {
    case v3, v4
    /// NFSv4.2, with the filer's delegations switched off. The MDS is not told.
    case v4Plain = "v4-plain"

    /// The profiles of Tests/Support/vendor-filer.py. The one for PowerScale sends numeric owners
    /// here, as a site that mounts it with NFSv4 makes it do.
    case efs, ontap, powerscale, truenas

    /// The version that `init` must choose, and that the direct mounts use.
    var version: Filer.Version { self == .v3 || self == .ontap ? .v3 : .v4 }
    var isVendor: Bool { ![.v3, .v4, .v4Plain].contains(self) }

    /// Those in the comma-separated list P2PNFS_TEST_FILERS, or else the three of Linux itself.
    static var selected: [Self] {
      let names = ProcessInfo.processInfo.environment["P2PNFS_TEST_FILERS"]?.split(separator: ",")
      return allCases.filter { names?.contains(Substring($0.rawValue)) ?? !$0.isVendor }
    }
  }

  /// What a test needs beyond the defaults.
  struct Setup: Equatable, Sendable {
    var nodeCount = 2
    /// The lease of the MDS; nil for the one that `init` leaves.
    var leaseSeconds: Int?
    var filerLeaseSeconds = 90
    /// Each has an export. The one named `btrfs` has that file system, and the others have ext4.
    var volumes = ["ext4", "btrfs"]
    /// Whether the MDS also exports /mnt/local, a disk of its own.
    var hasLocalExport = false
    /// Otherwise the nodes mount the MDS, and read through layouts.
    var mountsPeers = true
  }

  enum Side: String, CaseIterable, Sendable { case control, tested }

  enum Host: Hashable, Sendable {
    case node(Int)
    case login, filer, mds
  }

  let variant: Variant
  let setup: Setup
  let bed: FilerTestBed
  /// The link between the filer and the login node on one side, and everything else.
  let line: Wiretap
  private let launchers: [Host: GuestProcess.Launcher]
  private let mountPoints = Mutex<[Host: Set<String>]>([:])

  /// The sites that a later test may use, because booting takes longer than most tests.
  private static let idle = Mutex<[Variant: TwinSite]>([:])

  /// Runs `body` with a site of each variant, all at the same time.
  /// - Parameters:
  ///   - isAlone: whether the variants take turns, so that they do not disturb a measurement.
  ///   - spoils: whether `body` leaves the site unfit for other tests.
  static func each(
    _ setup: Setup = Setup(), isAlone: Bool = false, spoils: Bool = false,
    at location: SourceLocation = #_sourceLocation,
    _ body: @escaping @Sendable (TwinSite) async throws -> Void
  ) async {
    let unfit = idle.withLock { sites in
      defer { sites = sites.filter { $0.value.setup == setup } }
      return sites.values.filter { $0.setup != setup }
    }
    for site in unfit { await site.bed.cluster.network.close() }
    await withTaskGroup(of: Void.self) { tasks in
      for variant in Variant.selected {
        tasks.addTask {
          var site = idle.withLock { $0.removeValue(forKey: variant) }
          do {
            let running = if let site { site } else { try await TwinSite(variant, setup) }
            site = running
            try await body(running)
            if !spoils, !isAlone { return idle.withLock { $0[variant] = running } }
          } catch {
            let text = "\(variant.rawValue): \(error)\n\(site?.warnings ?? "")"
            Issue.record("\(text)", sourceLocation: location)
          }
          await site?.bed.cluster.network.close()
        }
        if isAlone { await tasks.waitForAll() }
      }
    }
  }

  private init(_ variant: Variant, _ setup: Setup) async throws {
    let bed = try await FilerTestBed(
      on: Network.create(), shares: [], nodeCount: setup.nodeCount,
      delegates: [.v3, .v4].contains(variant),
      isFar: true, filerLeaseSeconds: setup.filerLeaseSeconds)
    self.variant = variant
    self.setup = setup
    self.bed = bed
    line = try #require(bed.line)
    line.conditions = Wiretap.Conditions()
    var guests: [Host: Guest] = [.login: bed.login, .filer: bed.filer.guest]
    for (index, client) in bed.clients.enumerated() { guests[.node(index + 1)] = client }
    if setup.hasLocalExport { guests[.mds] = bed.mds }
    let starts = guests.mapValues { guest in Task { try await GuestProcess.Launcher(on: guest) } }
    let host = variant.isVendor ? try await Self.imitate(variant, in: bed) : bed.filer.guest.address
    for volume in setup.volumes {
      if volume == "btrfs" {
        try await bed.filer.addBtrfsDisk(volume)
      } else {
        try await bed.filer.addDisk(volume, hasQuotas: true)
      }
      try await bed.filer.export(volume, options: "rw,crossmnt")
      try await bed.filer.guest.check("cd /mnt/\(volume) && mkdir control tested")
      let path = (variant.version == .v3 ? "/mnt" : "") + "/\(volume)/tested"
      let choice = variant == .v3 ? "--filer-version 3" : ""
      try await bed.addExport(
        "/" + volume, fromInit: "\(host):\(path) \(choice) --private --writable")
    }
    if setup.hasLocalExport {
      try await bed.mds.check(
        """
        set -e; mkdir /mnt/local; mkfs.ext4 -q /run/lab/local.disk 1G
        busybox mount -t ext4 -o loop /run/lab/local.disk /mnt/local; mkdir /mnt/local/tested
        """)
      try await bed.addExport("/local", fromInit: "/mnt/local/tested --private --writable")
    }
    bed.cluster.mds.configuration.leaseSeconds = setup.leaseSeconds
    try await bed.start()
    var launchers: [Host: GuestProcess.Launcher] = [:]
    for (host, start) in starts { launchers[host] = try await start.value }
    self.launchers = launchers
  }

  /// Makes the filer act as a vendor's, and returns the name by which the MDS knows it.
  private static func imitate(_ variant: Variant, in bed: FilerTestBed) async throws -> String {
    let (filer, network) = (bed.filer.guest, bed.cluster.network)
    let addresses = [filer.address, try network.reserveAddress()]
    let source = URL(filePath: #filePath + "/../../../../Support/vendor-filer.py").standardized
    let program = try filer.put(copyOf: source.path, as: "vendor")
    let users = [Twins.owner.uid, Twins.colleague.uid, 65534]
    try await bed.filer.setAccounts(users.map { Guest.User(uid: $0, gid: $0, groups: [$0]) })
    // With the link, NFSv4 has the paths of NFSv3 too, as at a vendor's filer.
    try await filer.check("busybox ip address add \(addresses[1])/32 dev vec0 && ln -s . /mnt/mnt")
    let options = variant == .powerscale ? "--numeric-owners" : ""
    _ = try filer.start(
      "echo $$ > /run/vendor.pid; exec python3 -S \(program) \(variant) "
        + "\(addresses.joined(separator: " ")) \(options) 2> /dev/console")
    try await filer.check("/run/wait-for /run/vendor-filer")
    guard variant == .powerscale else { return filer.address }
    // This stands for round-robin DNS. Both lines have the same length.
    let lines = addresses.map { $0.padding(toLength: 16, withPad: " ", startingAt: 0) + "filer" }
    try await bed.mds.check(
      "echo '\(lines[0])' > /run/hosts; busybox mount -o bind /run/hosts /etc/hosts")
    _ = try bed.mds.start(
      """
      while :; do for line in '\(lines[1])' '\(lines[0])'; do
        echo "$line" 1<> /run/hosts; sleep 0.3
      done; done
      """)
    return "filer"
  }

  var nodes: [Host] { (1...setup.nodeCount).map(Host.node) }

  /// The latest warnings of the MDS.
  var warnings: String {
    let log = try? String(
      contentsOfFile: bed.cluster.network.directory + "/mds.log", encoding: .utf8)
    return (log ?? "").split(separator: "\n").filter { $0.contains(#/warning|error|critical/#) }
      .suffix(8).joined(separator: "\n")
  }

  /// Starts a process in a directory of a volume, which is mounted at its first use.
  /// - Parameter cachesAttributes: whether the kernel trusts attributes for some seconds, as it
  ///   does by default.
  func start(
    on host: Host, _ side: Side, volume: String, directory: String, as user: Guest.User?,
    cachesAttributes: Bool = true
  ) async throws -> GuestProcess {
    let launcher = try #require(launchers[host])
    let (guest, source) = (launcher.guest, "\(volume)/\(side)")
    let isLocal = host == .filer || host == .mds
    let path = isLocal ? "/mnt/\(source)" : "/mnt/\(side)-\(volume)-\(cachesAttributes)"
    if !isLocal, mountPoints.withLock({ $0[host, default: []].insert(path).inserted }) {
      // These are the options that `p2pnfs join` writes.
      let options = "nosuid,nodev,noatime" + (cachesAttributes ? "" : ",actimeo=0")
      if side == .control || host == .login {
        try await bed.filer.mount(
          source, on: guest, at: path, version: variant.version,
          options: options + (variant == .efs ? ",vers=4.1" : ""))
      } else if setup.mountsPeers {
        try await guest.mountFromPeer(
          bed.mds.address, path: "/" + volume, at: path, options: "vers=4.2," + options)
      } else {
        try await guest.mount(
          bed.mds.address, path: "/" + volume, at: path, options: "vers=4.2," + options)
      }
    }
    return try await launcher.start(in: "\(path)/\(directory)", as: user)
  }

  /// Restarts the MDS, and waits until the nodes have recovered.
  func restartMDS(signal: Int32, meanwhile: () async throws -> Void = {}) async throws {
    try await bed.restartMDS(signal: signal) { try await meanwhile() }
    // An idle client would notice the restart only with its next renewal.
    let script = "for path in /mnt/tested-*; do [ ! -d $path ] || stat -f $path; done"
    for job in try bed.clients.map({ try $0.start(script) }) {
      try await job.check(within: .seconds(180))
    }
  }

  /// Reloads the MDS with a further setting for each export, and with the original ones afterwards.
  func reloadMDS(with setting: String, meanwhile: () async throws -> Void = {}) async throws {
    let original = bed.cluster.mds.configuration
    try await bed.reloadMDS {
      for index in setup.volumes.indices { $0.exports[index].overrides.append(setting) }
    }
    try await meanwhile()
    try await bed.reloadMDS { $0 = original }
  }
}
