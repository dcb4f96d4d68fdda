import AdminAPI
import ClusterRPC
import NodeIdentity
import Settings
import Support
import Terminal

/// The mounts of this node's cluster in all mount namespaces, and what uses them.
///
/// Everything comes from the kernel's tables. No mounted path is looked up, because that would
/// block while the mount's server is down.
public struct ClusterMounts: Sendable {
  private var servers: [Endpoint]
  /// The mount points of the lines that `join` has added, whatever their server is now.
  private let added: [String]
  /// The devices of mounts that were made before another server took the address of the MDS.
  private var stale: Set<String> = []
  private let adopted = Set(AdoptedMount.load().keys)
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

  private func contains(_ mount: KernelMount) -> Bool {
    contains(mount.entry) || stale.contains(mount.device)
      || mount.entry.server != nil && added.contains(mount.entry.directory)
  }

  /// The mounts in this process's namespace. Each precedes those that are mounted below it.
  var local: [KernelMount] {
    KernelMount.all(of: "self").filter { contains($0) }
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

  /// Returns the mount points of the cluster's lines in /etc/fstab, including the site's own.
  /// - Throws: the reason why the file cannot be read.
  public func listed() throws -> [String] { try MountEntry.all().filter(contains).map(\.directory) }

  /// Returns one line for each mount, with its users.
  /// - Parameter onlyBusy: whether the mounts that could be unmounted now are omitted.
  public func describe(onlyBusy: Bool = false) -> [String] {
    users().sorted { $0.key < $1.key }.compactMap { name, users in
      if users.isEmpty, onlyBusy { return nil }
      // Any user can choose the name of a process, and the line goes to root's terminal.
      return TextTable.printable("\(name): \(MountUsers.describe(users))")
    }
  }

  private func users() -> [String: [String]] {
    let table = KernelMount.all(of: "self")
    let found = MountUsers { contains($0) }
    var users = found.byDirectory
    for mount in local {
      let directory = mount.entry.directory
      // Adopted paths are made again with the mounts below them.
      let below = table.filter { $0.parent == mount.id && !contains($0) && !isAdopted(directory) }
      users[directory, default: []] += below.map { "the mount \($0.entry.directory)" }
    }
    for device in Set(devices).subtracting(found.devices) {
      users["detached file system \(device)"] = ["an overlay, or a program from before 'umount -l'"]
    }
    return users
  }

  private func isAdopted(_ directory: String) -> Bool { adopted.contains(directory) }

  private static func rows(_ file: String) -> [[String]] {
    ((try? PrivateFile.read(file)) ?? "").split(separator: "\n").map { line in
      line.split(separator: " ").map { String($0).octalUnescaped }
    }
  }
}
