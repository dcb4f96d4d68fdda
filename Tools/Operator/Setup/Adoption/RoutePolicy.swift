import Settings

/// Decides which route a mount should take. The service keeps it up to date for the mount helper.
struct RoutePolicy: Codable, Equatable, Sendable {
  /// An export of a followed filer.
  struct Offer: Codable, Equatable, Sendable {
    var host: String
    var path: String
    /// The path at which the peer has it.
    var pseudo: String
    /// Why its mounts stay on the filer.
    var obstacle: String?
  }

  /// The options that mean the same on a mount of the peer.
  private static let keptOptions: Set<Substring> = [
    "ro", "rw", "suid", "nosuid", "dev", "nodev", "exec", "noexec", "sync", "async", "dirsync",
    "atime", "noatime", "relatime", "strictatime", "nodiratime", "lazytime", "nosymfollow", "hard",
    "softreval", "timeo", "retrans", "nocto", "acregmin", "acregmax", "acdirmin",
    "acdirmax", "actimeo", "nosharecache", "context", "fscontext", "defcontext", "rootcontext",
  ]
  /// A change by another client can be seen four seconds late through a peer.
  private static let ageLimitSeconds = 3

  static let nodeBypass = "'p2pnfs bypass' was run on this node"

  /// The followed filers, by each of their addresses.
  var hosts: [String: String] = [:]
  var offers: [Offer] = []
  /// Why all mounts use the filer for now; nil if they may use the peer.
  var absence: String? = "the MDS has not replied yet"
  /// Whether the mounts of the peer hang.
  var isPeerSilent = false
  /// The loopback address of the peer.
  var mountAddress: String?
  /// Whether a line without `sec` may become a Kerberos mount.
  var hasKerberos = false
  /// The offers for which the kernel has chosen `sec=sys`, by pseudo path.
  var plainOffers: Set<String> = []
  var connections = 1

  static func load() -> RoutePolicy? { AdoptionFiles.read("policy") }

  func save() throws { try AdoptionFiles.write(self, to: "policy") }

  /// Returns the followed filer that a line mounts. It blocks on the name service.
  func filer(of line: MountEntry) -> String? {
    guard let server = line.server else { return nil }
    return hosts[server.host] ?? LocalHost.resolve(server.host).compactMap { hosts["\($0)"] }.first
  }

  func route(of mount: KernelMount) -> Route {
    mountAddress != nil && mount.entry.server?.host == mountAddress ? .peer : .filer
  }

  /// Updates `plainOffers` from the direct mounts whose lines have left the choice to the kernel.
  mutating func notePlainMounts() {
    let stacks: [String: MountStack] = MountStack.visible()
    for (directory, mount) in AdoptedMount.load() where mount.line.option("sec") == nil {
      guard let top = stacks[directory]?.top, route(of: top) == .filer,
        top.entry.option("sec") == "sys", let offer = offer(for: mount)
      else { continue }
      plainOffers.insert(offer.pseudo)
    }
  }

  /// The innermost export that has a path.
  func offer(for mount: AdoptedMount) -> Offer? {
    offers.filter { $0.host == mount.host && mount.path.isWithin($0.path) }
      .max { $0.path.count < $1.path.count }
  }

  /// Why a mount stays on the filer even while the MDS works; nil if it need not.
  func obstacle(to mount: AdoptedMount) -> String? {
    let line: MountEntry = mount.line
    if let flavor = line.option("sec"), flavor != "sys" { return "it uses sec=\(flavor)" }
    if let mode = line.option("xprtsec"), mode != "none" { return "it uses xprtsec=\(mode)" }
    if let port = line.option("port"), !["0", "2049"].contains(port) {
      return "it uses port \(port), which may belong to another server"
    }
    let ages: [String] = ["actimeo", "acregmin", "acregmax", "acdirmin", "acdirmax"]
    let short: String? = ages.first { Int(line.option($0) ?? "") ?? .max < Self.ageLimitSeconds }
    let lookups: String? = line.option("lookupcache").flatMap { $0 == "all" ? nil : "lookupcache" }
    if let option = line.has("noac") ? "noac" : short ?? lookups {
      return "its option \(option) asks for fresher attributes than a peer has"
    }
    let recoveries: Set<Substring> = ["hard", "soft", "softerr"]
    let recovery: Substring? = line.options.split(separator: ",").last { recoveries.contains($0) }
    if let recovery, recovery != "hard" {
      return "its option \(recovery) would turn an outage of the MDS into I/O errors"
    }
    if line.has("nolock") || line.option("local_lock") ?? "none" != "none" {
      return "it keeps its locks on this node"
    }
    guard let offer = offer(for: mount) else {
      return "\(mount.path) lies in no export that the filer lists"
    }
    let inner: Offer? = offers.first {
      $0.host == mount.host && $0.path.isWithin(mount.path) && $0.obstacle != nil
    }
    if let obstacle = offer.obstacle ?? inner?.obstacle { return obstacle }
    if hasKerberos, line.option("sec") == nil, !plainOffers.contains(offer.pseudo) {
      return "the kernel may choose Kerberos for it, which its first direct mount will show"
    }
    return nil
  }

  /// Returns why each mount of a group should use the filer now, by mount point.
  ///
  /// Two mounts of the same files are two NFS clients, and a program must not write through one and
  /// read through the other. A group with a writable mount therefore has one route.
  func reasonsForFiler(in group: [AdoptedMount]) -> [String: String] {
    var reasons: [String: String] = [:]
    for mount in group { reasons[mount.line.directory] = obstacle(to: mount) }
    let first: String? = group.contains(where: \.isWritable) ? reasons.keys.min() : nil
    for mount in group where reasons[mount.line.directory] == nil {
      reasons[mount.line.directory] = first.map { "it shares files with \($0)" } ?? absence
    }
    return reasons
  }

  /// The line that mounts the same files from the peer. It keeps the name of the filer, so that
  /// `mount -a` and the site's checks recognize the mount.
  func line(for mount: AdoptedMount) -> MountEntry? {
    guard let offer = offer(for: mount), let mountAddress else { return nil }
    let rest: Substring = mount.path.dropFirst(offer.path.count)
    // A comma within quotes belongs to an SELinux context.
    let words: [Substring] = mount.line.options.matches(of: #/(?:[^,"]|"[^"]*")+/#).map(\.output)
    let kept: [Substring] = words.filter { Self.keptOptions.contains($0.prefix { $0 != "=" }) }
    var line = MountEntry(
      source: mount.line.source.prefix { $0 != "/" } + (offer.pseudo + "/" + rest).normalizedPath,
      directory: mount.line.directory,
      options: (kept + ["vers=4.2", "sec=sys", "addr=\(mountAddress)", "clientaddr=127.0.0.1"])
        .joined(separator: ","))
    line.connections = connections
    return line
  }
}
