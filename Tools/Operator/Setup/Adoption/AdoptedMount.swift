import Glibc
import Settings

/// The way from a mount to the filer's files.
enum Route: String, Codable, Sendable {
  case filer
  case peer = "p2pnfs"
}

/// What a node remembers about a mount of a followed filer, also for a while after its end.
struct AdoptedMount: Codable, Equatable, Sendable {
  /// By mount point.
  typealias Table = [String: AdoptedMount]

  /// For how long the kernel may keep names and attributes of a mount that has ended. That is the
  /// limit of `acdirmax`.
  static let memorySeconds = 3600

  /// The site's own line, which makes the direct mount.
  var line: MountEntry
  /// The filer, as the MDS names it.
  var host: String
  var route: Route
  /// The process that is making the mount.
  var mounter: Int32?
  /// When the mount was first found missing.
  var endedAt: Int?

  /// The path at the filer.
  var path: String { line.export.normalizedPath }
  var isWritable: Bool { !line.isReadOnly }
  var isBeingMade: Bool { mounter.map { kill($0, 0) == 0 } ?? false }

  /// Whether both show some of the same files.
  func overlaps(_ other: AdoptedMount) -> Bool {
    host == other.host && (path.isWithin(other.path) || other.path.isWithin(path))
  }

  static func load() -> Table { AdoptionFiles.read("mounts") ?? [:] }

  static func save(_ table: Table) throws { try AdoptionFiles.write(table, to: "mounts") }

  /// Divides mounts into the groups that must change their route together: those of overlapping
  /// paths at the filer.
  static func groups(of mounts: some Sequence<AdoptedMount>) -> [[AdoptedMount]] {
    // In this order, a path is followed by all those below it.
    let keyed = mounts.map { ([$0.host] + $0.path.split(separator: "/").map(String.init), $0) }
    var groups: [[AdoptedMount]] = []
    for (_, mount) in keyed.sorted(by: { $0.0.lexicographicallyPrecedes($1.0) }) {
      if groups.last?[0].overlaps(mount) == true {
        groups[groups.count - 1].append(mount)
      } else {
        groups.append([mount])
      }
    }
    return groups.map { $0.sorted { $0.line.directory < $1.line.directory } }
  }
}

extension MountEntry {
  /// Whether `ro` is the last of the options `ro` and `rw`.
  var isReadOnly: Bool { options.split(separator: ",").last { $0 == "ro" || $0 == "rw" } == "ro" }
}

extension AdoptedMount.Table {
  /// Returns the table with what the kernel has mounted. That includes the mounts that were made
  /// before the adoption, and bind mounts.
  func updated(to stacks: [String: MountStack], _ policy: RoutePolicy) -> Self {
    let now: Int = AdoptionFiles.now
    var table: Self = mapValues { mount in
      var mount: AdoptedMount = mount
      guard !mount.isBeingMade else { return mount }
      mount.mounter = nil
      mount.endedAt = mount.endedAt ?? now
      return mount
    }
    for (directory, stack) in stacks where table[directory]?.isBeingMade != true {
      if stack.top.isGate { table[directory]?.endedAt = nil }
      guard let server = stack.top.entry.server, !stack.isAutomatic || self[directory] != nil else {
        continue
      }
      let route: Route = policy.route(of: stack.top)
      var found: AdoptedMount?
      if let known = self[directory],
        stack.top.entry.export.normalizedPath == known.path
          || stack.top.entry.source == policy.line(for: known)?.source,
        route == .peer || policy.hosts[server.host] == known.host
      {
        found = known
      } else if let host = policy.hosts[server.host] {
        found = AdoptedMount(line: stack.top.entry, host: host, route: route)
        // mountd may have another port by the time of the next mount.
        found?.line.options = stack.top.entry.options(without: "mountport", "mountproto")
      } else if route == .peer {
        found = bindMount(stack.top, in: stacks)
      }
      guard var mount = found else { continue }
      // `mount -o remount` does not pass through the table.
      mount.line.adoptRestrictions(of: stack.top.entry)
      (mount.route, mount.mounter, mount.endedAt) = (route, nil, nil)
      table[directory] = mount
    }
    return table.filter { now - ($0.value.endedAt ?? now) < AdoptedMount.memorySeconds }
  }

  /// Describes a bind mount of an adopted mount by that one's line.
  private func bindMount(_ mount: KernelMount, in stacks: [String: MountStack]) -> AdoptedMount? {
    let path: String = mount.entry.export
    for known in values {
      guard let top = stacks[known.line.directory]?.top, top.entry.server == mount.entry.server,
        top.entry.host == mount.entry.host, path.isWithin(top.entry.export)
      else { continue }
      var line: MountEntry = known.line
      line.source += path.dropFirst(top.entry.export.count)
      line.directory = mount.entry.directory
      return AdoptedMount(line: line, host: known.host, route: .peer)
    }
    return nil
  }
}

extension MountEntry {
  fileprivate mutating func adoptRestrictions(of other: MountEntry) {
    for (option, opposite) in [
      ("ro", "rw"), ("nosuid", "suid"), ("nodev", "dev"), ("noexec", "exec"),
    ]
    where has(option) != other.has(option) {
      options = options(without: option, opposite) + "," + (other.has(option) ? option : opposite)
    }
  }
}
