import AdminAPI
import ClusterRPC
import FoundationEssentials
import NodeIdentity
import Settings
import Support

/// The mounts of this node's cluster in all mount namespaces, and what uses them.
///
/// Everything comes from the kernel's tables. No mounted path is looked up, because that would
/// block while the mount's server is down.
public struct ClusterMounts: Sendable {
  /// A line of proc_pid_mountinfo(5).
  struct Mount: Sendable {
    let id: String
    let parent: String
    let device: String
    /// Whether mounts and unmounts below this one are propagated to it.
    let isPropagated: Bool
    let entry: MountEntry

    static func all(of process: String) -> [Mount] {
      let table: String = (try? PrivateFile.read("/proc/\(process)/mountinfo")) ?? ""
      return MountTableRow.parse(table).map { row in
        // The file system's options begin with "ro" or "rw", which the mount's own override.
        let entry = MountEntry(
          source: row.source, directory: row.target,
          options: row.mountOptions + row.fileSystemOptions.dropFirst(2), type: row.type)
        return Mount(
          id: "\(row.id)", parent: "\(row.parentID)", device: row.device,
          isPropagated: row.optionalFields.contains(":"), entry: entry)
      }
    }
  }

  private static let listedUserLimit = 20

  private var servers: [Endpoint]
  /// The mount points of the lines that `join` has added, whatever their server is now.
  private let added: [String]
  /// The devices of mounts that were made before another server took the address of the MDS.
  private var stale: Set<String> = []
  /// The loopback address at which this node mounts its peer.
  let mountAddress: String?

  /// - Parameter includesMDS: whether mounts of the MDS count, which only read through the peer.
  public init(includesMDS: Bool) {
    var peer: PeerSettings?
    if case .peer(let settings)? = try? PeerSetup.settingsInUse() {
      peer = settings
    }
    servers = (includesMDS ? peer?.mds ?? [] : []).flatMap { [$0] + Self.addresses(of: $0) }
    added = (includesMDS ? (try? MountEntry.all()) ?? [] : []).filter(\.isAdded).map(\.directory)
    // The certificate tells this peer's mount address from that of another cluster.
    let identity = peer.flatMap(PeerSetup.identity)
    mountAddress = identity?.issued?.certificate.member?.addresses
      .compactMap { IPAddress(bytes: $0)?.description }.first { $0.hasPrefix("127.80.") }
  }

  /// Omits the working mounts of another NFS server that has taken the address of the MDS. Unlike
  /// the other methods, it contacts the servers, with time limits.
  public func withoutOtherServers() async -> ClusterMounts {
    var result = self
    // A node that has joined a trial keeps its port after the MDS has taken over the usual one.
    for server in Set(servers) where server.port == Trial.port {
      let usual = Endpoint(host: server.host, port: 2049)
      if await ServerKind(at: usual) == .mds { result.servers.append(usual) }
    }
    guard !devices.isEmpty else { return result }
    for server in Set(servers) where await ServerKind(at: server) == .other {
      result.servers.removeAll { $0 == server }
      for mount in local where mount.entry.server == server {
        if await mount.entry.isStale { result.stale.insert(mount.device) }
      }
    }
    return result
  }

  /// Describes the mounts that other hosts have of the peer; nil if there are none.
  public static func describeRemote() async -> String? {
    guard let admin = try? PeerSetup.settingsInUse().admin,
      let status = try? await AdminClient(local: admin).status()
    else {
      // The peer removes its records with the last mount, and can exit before it removes the mark.
      let names = (try? LocalHost.names(in: PeerSetup.runtimeDirectory)) ?? []
      guard names.contains("remote-mounts"), names.contains(where: { $0.hasPrefix("mounts-") })
      else { return nil }
      return "the mounts of virtual machines or containers (they wait until the peer is started)"
    }
    guard status.detail["has_remote_mounts"] == .bool(true) else { return nil }
    return "the mounts of virtual machines or containers ('ss -tn sport = :2049' lists the clients)"
  }

  private static func addresses(of server: Endpoint) -> [Endpoint] {
    LocalHost.resolve(server.host).map { Endpoint(host: "\($0)", port: server.port) }
  }

  private func contains(_ server: Endpoint) -> Bool {
    servers.contains(server)
      || mountAddress.map { $0 == server.host } ?? server.host.hasPrefix("127.80.")
  }

  func contains(_ entry: MountEntry) -> Bool {
    guard let server = entry.server, !entry.hasOldVersion else { return false }
    return contains(server) || Self.addresses(of: server).contains(where: contains)
  }

  private func contains(_ mount: Mount) -> Bool {
    contains(mount.entry) || stale.contains(mount.device)
      || mount.entry.server != nil && added.contains(mount.entry.directory)
  }

  /// The mounts in this process's namespace. Each precedes those that are mounted below it.
  var local: [Mount] {
    Mount.all(of: "self").filter { contains($0) }
      .sorted { $0.entry.directory < $1.entry.directory }
  }

  /// The devices of the file systems, including those that no mount table shows any more.
  var devices: [String] {
    Self.rows("/proc/fs/nfsfs/volumes").compactMap { fields in
      guard fields.count > 3, fields[0] == "v4", let port = Int(fields[2], radix: 16) else {
        return nil
      }
      let digits = fields[1].compactMap(\.hexDigitValue)
      let bytes = stride(from: 1, to: digits.count, by: 2).map {
        UInt8(digits[$0 - 1] * 16 + digits[$0])
      }
      let server = IPAddress(bytes: bytes).map { Endpoint(host: "\($0)", port: port) }
      return server.map(contains) == true ? fields[3] : nil
    }
  }

  /// Returns one line for each mount, with its users.
  /// - Parameter onlyBusy: whether the mounts that could be unmounted now are omitted.
  public func describe(onlyBusy: Bool = false) -> [String] {
    users().sorted { $0.key < $1.key }.compactMap { name, users in
      if users.isEmpty, onlyBusy { return nil }
      let rest = users.count - Self.listedUserLimit
      let listed = users.prefix(Self.listedUserLimit) + (rest > 0 ? ["and \(rest) more"] : [])
      let line =
        "\(name): " + (users.isEmpty ? "idle" : "used by " + listed.joined(separator: ", "))
      // Any user can choose the name of a process, and the line goes to root's terminal.
      return String(
        line.unicodeScalars.map { $0.properties.generalCategory == .control ? "?" : Character($0) })
    }
  }

  private func users() -> [String: [String]] {
    let table = Mount.all(of: "self")
    let local = local
    var users: [String: [String]] = [:]
    for mount in local {
      let below = table.filter { $0.parent == mount.id && !contains($0) }
      users[mount.entry.directory, default: []] += below.map { "the mount \($0.entry.directory)" }
    }
    for device in (try? LocalHost.names(in: "/sys/block")) ?? [] {
      guard let file = try? PrivateFile.read("/sys/block/\(device)/loop/backing_file"),
        let mount = local.last(where: { file.isWithin($0.entry.directory) })
      else { continue }
      users[mount.entry.directory, default: []].append("/dev/\(device)")
    }

    var namespaces = [Self.link("/proc/self/ns/mnt"): local]
    for pid in ((try? LocalHost.names(in: "/proc")) ?? []).compactMap({ Int($0) }).sorted() {
      // A process that waits for a mount may hold a lock that its files in /proc need.
      let calls = TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }
      guard case let namespace?? = calls.run({ Self.link("/proc/\(pid)/ns/mnt") }) else { continue }
      let name = Self.rows("/proc/\(pid)/comm").joined().joined(separator: " ") + " (\(pid))"
      if namespaces[namespace] == nil {
        let other = Mount.all(of: "\(pid)")
        let mounts = other.filter { contains($0) }
        namespaces[namespace] = mounts
        for mount in mounts where !Self.isUnmounted(mount, in: other, with: table) {
          users[mount.entry.directory, default: []].append("the mount namespace of \(name)")
        }
      }
      guard let mounts = namespaces[namespace], !mounts.isEmpty else { continue }
      for directory in calls.run({ Self.directories(of: mounts, usedBy: pid) }) ?? [] {
        users[directory, default: []].append(name)
      }
    }
    for device in Set(devices).subtracting(namespaces.values.joined().map(\.device)) {
      users["detached file system \(device)"] = ["an overlay, or a program from before 'umount -l'"]
    }
    return users
  }

  /// Whether a mount in another namespace ends with its original, as in a service's sandbox.
  private static func isUnmounted(_ copy: Mount, in other: [Mount], with table: [Mount]) -> Bool {
    guard let parent = other.first(where: { $0.id == copy.parent }), parent.isPropagated else {
      return false
    }
    return table.contains { original in
      original.device == copy.device && copy.entry.directory.hasSuffix(original.entry.directory)
        && table.contains { $0.id == original.parent && $0.device == parent.device }
    }
  }

  private static func directories(of mounts: [Mount], usedBy pid: Int) -> Set<String> {
    func directories(_ folder: String, _ others: [String]) -> Set<String> {
      let names = ((try? LocalHost.names(in: "/proc/\(pid)/\(folder)")) ?? []).map { folder + $0 }
      let paths = Set((names + others).compactMap { link("/proc/\(pid)/\($0)") })
      return Set(paths.compactMap { mounts.map(\.entry.directory).filter($0.isWithin).max() })
    }
    let open = directories("fd/", ["cwd", "root", "exe"])
    return open.isEmpty ? directories("map_files/", []) : open
  }

  private static func link(_ path: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: path)
  }

  private static func rows(_ file: String) -> [[String]] {
    ((try? PrivateFile.read(file)) ?? "").split(separator: "\n").map { line in
      line.split(separator: " ").map { String($0).octalUnescaped }
    }
  }
}
