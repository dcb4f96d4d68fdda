import Glibc
import NodeIdentity
import Settings
import Support

/// Converts a kernel NFS server's exports (exports(5)) without giving any client more access.
public struct ExportsImport {
  /// A difference between the input and the result.
  public struct Note: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The effect on clients.
    public enum Kind: String, Codable, Sendable {
      /// The client or the directory is not in the result.
      case omitted
      /// The client has less access than before.
      case restricted
      /// p2pnfs cannot honour an option.
      case refused
      /// The client has the same access, but the operator should know of a difference.
      case note
    }

    public var kind: Kind
    /// `FILE:LINE`.
    public var source: String
    /// The exported directory, or the key in nfs.conf(5).
    public var path: String
    /// The client specification; nil if the note applies to the whole export.
    public var client: String?
    /// The cause, and the remedy if there is one.
    public var text: String

    /// The note as one line.
    public var description: String {
      "\(source): \(kind.rawValue): \(path)\(client.map { " for " + $0 } ?? ""): \(text)"
    }
  }

  private typealias Entry = ExportsFile.Entry

  /// What the conversion needs to know about the server.
  struct Host {
    var settings = KernelServerSettings()
    var mountPoints: [String]
    var hasIPv6 = false
    var canonical: (String) -> String = LocalHost.canonical
    var exists: (String) -> Bool = LocalHost.exists
    var hasNetgroup: (String) -> Bool = { _ in true }

    /// This machine's addresses and name service, without its mounts.
    static var local: Host {
      var host = Host(mountPoints: [])
      host.hasIPv6 = LocalHost.addresses().contains { !$0.address.isIPv4 }
      host.hasNetgroup = { name in
        defer { endnetgrent() }
        return setnetgrent(name) == 1
      }
      return host
    }

    /// The directory to which the paths in the exports file are relative.
    var top: String { canonical(settings["exports.rootdir"]?.text ?? "/").normalizedPath }
  }

  /// The result; nil if no export could be converted.
  public private(set) var configuration: ServerConfiguration?
  /// Everything that was not converted exactly.
  public private(set) var notes: [Note] = []

  /// The notes as lines, with the refusals in a list of their own.
  public var report: [String] {
    let refusals = notes.filter { $0.kind == .refused }.map(\.description)
    return notes.filter { $0.kind != .refused }.map(\.description)
      + (refusals.isEmpty ? [] : ["p2pnfs cannot honour these options:"] + refusals)
  }

  /// Reads `file` and the files `FILE.d/*.exports`, as exportfs(8) does. Mount points are looked up
  /// on this machine.
  /// - Parameter settingsFile: the server's nfs.conf(5); nil for the standard one, if it exists.
  /// - Throws: if a file cannot be read or has a syntax error.
  public init(file: String, port: Int, settingsFile: String? = nil) throws {
    let entries = try ExportsFile(reading: file).entries()
    var host = Host.local
    host.mountPoints = try LocalHost.mountPoints()
    if let settingsFile, !LocalHost.exists(settingsFile) {
      throw SetupError("\(settingsFile) does not exist; pass the NFS server's nfs.conf")
    }
    try host.settings.read(settingsFile ?? "/etc/nfs.conf")
    self.init(entries, port: port, host: host)
  }

  /// Gives a filer's directory the client entries that it has in a copy of that filer's exports.
  /// - Throws: if a file cannot be read, has a syntax error or does not export that directory.
  public init(file: String, filer: FilerSettings) throws {
    try self.init(ExportsFile(reading: file).entries(), filer: filer, host: .local)
  }

  init(_ written: [ExportsFile.Entry], port: Int, host: Host) {
    var entries = written
    for index in entries.indices {
      let path = (host.top + written[index].path).normalizedPath
      entries[index].path = host.canonical(path)
      if entries[index].path != path {
        add(.note, export: written[index], "exported as \(entries[index].path), as by exportfs")
      }
    }
    let root = entries.first { $0.options.isRoot }?.path ?? host.top
    for entry in entries where entry.options.isRoot && entry.path != root {
      add(.refused, export: entry, "'fsid=0': all clients have the same root, which is \(root)")
    }
    let exports = convert(Dictionary(grouping: entries, by: \.path), root: root, host)
    if !exports.isEmpty {
      // The kernel's server also listens on IPv6, where names and '*' admit clients.
      let needsIPv6 = host.hasIPv6 && entries.contains { CIDR($0.host) == nil }
      let address = listenAddress(host.settings, port: port) ?? (needsIPv6 ? IPAddress("::") : nil)
      configuration = ServerConfiguration(exports: exports, port: port, address: address)
    }
    sortNotes()
  }

  init(_ entries: [ExportsFile.Entry], filer: FilerSettings, host: Host) throws {
    let all = Set(entries.map(\.path))
    let paths = Entry.paths(of: filer, in: entries)
    guard paths.count == 1, let path = paths.first else {
      throw SetupError(
        "\(filer.path) must be exactly one of the file's exports, which are: "
          + all.sorted().joined(separator: ", ") + ". Correct the path, or use --clients.")
    }
    let kept = usable(entries.filter { $0.path == path }, host).entries
    // The filer sees only the MDS, so it cannot apply the entries of an export below this one.
    let inner = entries.filter { $0.path != path && $0.path.isWithin(path) }
    for entry in inner {
      add(
        .note, export: entry,
        "these entries do not apply below \(path); if this is another file system, give it an "
          + "export of its own in mds.yml")
    }
    var export = ServerConfiguration.Export(
      path: filer.path, clients: kept.flatMap(\.written), filer: filer)
    if !inner.isEmpty || !kept.allSatisfy(\.options.crossesMounts) {
      export.options.append("crossmnt: false")
    }
    if !kept.isEmpty {
      let needsIPv6 = host.hasIPv6 && kept.contains { CIDR($0.host) == nil }
      configuration = ServerConfiguration(
        exports: [export], port: 2049, address: needsIPv6 ? IPAddress("::") : nil)
    }
    sortNotes()
  }

  private mutating func sortNotes() {
    var seen = Set<Note>()
    notes = notes.filter { seen.insert($0).inserted }
      .sorted { ExportsFile.versionKey($0.source) < ExportsFile.versionKey($1.source) }
  }

  // MARK: Directories

  /// Arranges the exports as the kernel does for NFSv4. It changes to a nested export only at a
  /// mount point, and gives other mounts the entries of the nearest export that has `crossmnt`.
  private mutating func convert(_ written: [String: [Entry]], root: String, _ host: Host)
    -> [ServerConfiguration.Export]
  {
    let groups = written.mapValues { usable($0, host) }
    let mountPoints = Set(host.mountPoints)
    // Clients must not reach these file systems with the options of another export.
    let crossing = Set(written.filter { $1.contains(where: \.options.crossesMounts) }.keys)
    let incomplete = mountPoints.union(crossing).filter { groups[$0]?.isComplete == false }
    // Nor may they reach the mounts below these directories with those of an export above.
    let barriers = incomplete.union(crossing.subtracting(mountPoints))
    var converted: [String: (entries: [Entry], coversMounts: Bool)] = [:]
    var exports: [ServerConfiguration.Export] = []
    for path in mountPoints.union(written.keys).sorted() {
      let above = sequence(first: path) { $0 == "/" || $0 == root ? nil : $0.parentPath }
        .compactMap { converted[$0] }
      let offered =
        above.first?.coversMounts == true
        ? [] : above.map { $0.entries.filter(\.options.crossesMounts) }
      let inherited = offered.first { !$0.isEmpty } ?? []
      let isExcluded = incomplete.union(["/proc", "/sys", "/dev"]).contains(where: path.isWithin)
      let entries = groups[path]?.entries ?? (isExcluded ? [] : inherited)
      guard let first = entries.first, let pseudo = pseudoPath(of: path, first, root: root, host)
      else { continue }
      var export = ServerConfiguration.Export(path: path, clients: entries.flatMap(\.written))
      if pseudo != path { export.options.append("pseudo: \(pseudo.yamlScalar)") }
      let mountPoint =
        groups[path] == nil ? path : entries.compactMap { $0.mountPoint(on: host) }.max()
      if let mountPoint { export.options.append("mountpoint: \(mountPoint.yamlScalar)") }
      let crossesMounts =
        entries.allSatisfy(\.options.crossesMounts)
        && !barriers.contains { $0 != path && $0.isWithin(path) }
      if crossesMounts {
        export.options.append("crossmnt: true")
      } else {
        for entry in entries where entry.options.crossesMounts {
          add(.note, client: entry, "'crossmnt' covers only the file systems that are mounted now")
        }
      }
      var coversMounts = crossesMounts
      if let outer = above.first {
        let isMount = mountPoints.contains(path) || mountPoint == path
        export.options.append("nesting: \(isMount ? "inner_first" : "outer_first")")
        // For the outer export's clients, these entries apply only to the mounts below this path.
        if !isMount { coversMounts = false }
        let hosts = Set(entries.map(\.host))
        if isMount {
          for entry in offered.joined() where hosts.isDisjoint(with: [entry.host, "*"]) {
            add(.restricted, client: entry, "'crossmnt' does not reach \(path); list it there")
          }
        } else if export.clients != outer.entries.flatMap(\.written) {
          add(
            .note, export: first,
            "like the kernel's NFSv4 server, p2pnfs ignores this line for clients of "
              + "\(outer.entries[0].path); set 'nesting: inner_first' in mds.yml to apply it")
        }
      }
      if host.settings.managesGroups { export.options.append("manage_gids: true") }
      converted[path] = (entries, coversMounts)
      exports.append(export)
    }
    return exports
  }

  /// Returns the path that clients mount; nil if another directory has it.
  private mutating func pseudoPath(of path: String, _ entry: Entry, root: String, _ host: Host)
    -> String?
  {
    if path.isWithin(root) { return String(path.dropFirst(root.count)).normalizedPath }
    let pseudo = String(path.dropFirst(host.top.count)).normalizedPath
    guard path.isWithin(host.top), !host.exists(root + pseudo) else {
      add(.omitted, export: entry, "it is outside the NFSv4 root \(root), and its path is in use")
      return nil
    }
    add(.note, export: entry, "it is outside the NFSv4 root \(root), and keeps its NFSv3 path")
    return pseudo
  }

  // MARK: Clients

  /// Returns the entries of one directory that can apply, and whether none had to be left out.
  private mutating func usable(_ entries: [Entry], _ host: Host)
    -> (entries: [Entry], isComplete: Bool)
  {
    var kept: [Entry] = []
    var isComplete = true
    for (entry, verdict) in Entry.judge(entries, other: { $0.obstacle(on: host) }) {
      switch verdict {
      case .shadowed:
        add(.note, client: entry, "it never applies, because another entry takes precedence")
      case .refused(let obstacle):
        add(.refused, client: entry, obstacle + ". The entry is left out")
        isComplete = false
      case .omitted(let other):
        add(.omitted, client: entry, "it could admit \(other); correct that entry first")
        isComplete = false
      case .kept:
        kept.append(entry)
        if entry.client.isEmpty {
          add(.note, client: entry, "no host is named, so all are admitted; look for a stray space")
        } else if entry.kind == .flavor {
          add(.note, client: entry, "it becomes '*' with that flavor, so all hosts see its name")
        } else if entry.kind == .netgroup, !host.hasNetgroup(String(entry.client.dropFirst())) {
          add(.note, client: entry, "this machine knows no such netgroup, so it matches no host")
        }
        for remark in entry.options.remarks { add(.note, client: entry, remark) }
        for (option, reason) in entry.options.refusals.sorted(by: <) {
          add(.refused, export: entry, "'\(option)': \(reason). The other options apply")
        }
      }
    }
    let options = kept.flatMap(\.written).map(\.options)
    if options.contains(where: { $0["async"] != nil && $0["access"] != nil }) {
      add(.note, export: kept[0], "with 'async', a crash of this host can lose acknowledged writes")
    }
    if !kept.isEmpty, options.allSatisfy({ $0["sec"]?.contains("sys") == false }) {
      add(.note, export: kept[0], "with Kerberos, peers serve its files only with 'serve.private'")
    }
    return (kept, isComplete)
  }

  // MARK: Addresses

  private mutating func listenAddress(_ settings: KernelServerSettings, port: Int) -> IPAddress? {
    func add(_ kind: Note.Kind, _ key: String, _ text: String) {
      let source = settings["nfsd." + key]?.source ?? ""
      notes.append(Note(kind: kind, source: source, path: key, client: nil, text: text))
    }
    if settings.isOn("nfsd.rdma") || Int(settings["nfsd.rdma"]?.text ?? "") ?? 0 > 0 {
      add(.refused, "rdma", "clients must mount with TCP")
    }
    if let used = Int(settings["nfsd.port"]?.text ?? ""), ![0, 2049, port].contains(used) {
      add(.note, "port", "p2pnfs listens on port \(port), unless you give --port \(used)")
    }
    guard let names = settings["nfsd.host"]?.text.split(whereSeparator: { ", ".contains($0) })
    else { return nil }
    let addresses = names.flatMap { LocalHost.resolve(String($0)) }
    // Listening on all addresses would open the server to other networks.
    guard let address = addresses.first ?? IPAddress("127.0.0.1") else { return nil }
    if addresses.count != 1 {
      let cause = addresses.isEmpty ? "it does not resolve" : "'listen' takes one address or all"
      add(.refused, "host", "\(cause), so the server listens only on \(address)")
    }
    return address
  }

  private mutating func add(_ kind: Note.Kind, export entry: ExportsFile.Entry, _ text: String) {
    notes.append(Note(kind: kind, source: entry.source, path: entry.path, client: nil, text: text))
  }

  private mutating func add(_ kind: Note.Kind, client entry: ExportsFile.Entry, _ text: String) {
    let name = entry.client.isEmpty ? "*" : entry.client
    notes.append(Note(kind: kind, source: entry.source, path: entry.path, client: name, text: text))
  }
}

extension ExportsFile.Entry {
  /// The entries of `clients` as they are written in the configuration.
  fileprivate var written: [ServerConfiguration.Client] {
    clients.map { client in
      let changed = zip(client.options.values, ClientOptions().values).filter {
        $0.value != $1.value
      }
      let options = Dictionary(uniqueKeysWithValues: changed.map { ($0.0.key, $0.0.value) })
      return ServerConfiguration.Client(host: host, options: options)
    }
  }

  fileprivate func mountPoint(on server: ExportsImport.Host) -> String? {
    options.mountPoint.map {
      $0.isEmpty ? path : server.canonical((server.top + $0).normalizedPath)
    }
  }

  /// Returns why the entry cannot be converted for this server; nil if it can.
  fileprivate func obstacle(on server: ExportsImport.Host) -> String? {
    guard let point = mountPoint(on: server), !path.isWithin(point) else { return nil }
    return "'mountpoint' must be the export's path or a directory above it"
  }
}
