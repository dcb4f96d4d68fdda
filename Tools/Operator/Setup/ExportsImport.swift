import NodeIdentity
import Settings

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
      /// The client has the same access, but the operator should know of a difference.
      case note
    }

    public var kind: Kind
    /// `FILE:LINE`.
    public var source: String
    /// The exported directory.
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

  /// An entry with its addresses.
  private struct Rule {
    /// The kinds of client specification, in their order of precedence.
    enum Kind: CaseIterable { case host, network, pattern, everyone, flavor }

    var entry: ExportsFile.Entry
    var kind: Kind
    /// Empty if the addresses are unknown.
    var ranges: [CIDR] = []
    var obstacle: String?
  }

  /// The result; nil if no export could be converted.
  public private(set) var configuration: ServerConfiguration?
  /// Everything that was not converted exactly.
  public private(set) var notes: [Note] = []

  /// Reads `file` and the files `FILE.d/*.exports`, as exportfs(8) does. Host names and mount
  /// points are looked up on this machine.
  /// - Throws: if a file cannot be read or has a syntax error.
  public init(file: String, port: Int) throws {
    let others = try LocalHost.names(in: file + ".d")
      .filter { $0.hasSuffix(".exports") && !$0.hasPrefix(".") }
      .sorted { Self.versionKey($0) < Self.versionKey($1) }
    var entries: [ExportsFile.Entry] = []
    for path in [file] + others.map({ "\(file).d/\($0)" }) {
      guard let text = try PrivateFile.read(path) else {
        throw SetupError("\(path) does not exist; pass the NFS server's exports file")
      }
      entries += try ExportsFile.parse(text, file: path)
    }
    let mountPoints = try LocalHost.mountPoints()
    self.init(
      entries, port: port, mountPoints: mountPoints, canonical: LocalHost.canonical,
      resolve: LocalHost.resolve)
  }

  /// Pads numbers, because exportfs reads `9.exports` before `10.exports`.
  private static func versionKey(_ name: String) -> String {
    var key = ""
    var rest = name[...]
    while let isNumber = rest.first?.isNumber {
      let run = rest.prefix { $0.isNumber == isNumber }
      key += String(repeating: "0", count: isNumber ? max(0, 20 - run.count) : 0) + String(run)
      rest = rest.dropFirst(run.count)
    }
    return key
  }

  init(
    _ written: [ExportsFile.Entry], port: Int, mountPoints: [String],
    canonical: (String) -> String, resolve: (String) -> [IPAddress]
  ) {
    var entries = written
    for index in entries.indices {
      entries[index].path = canonical(written[index].path)
      if entries[index].path != written[index].path {
        add(.note, export: written[index], "exported as \(entries[index].path), as by exportfs")
      }
    }
    let groups = Dictionary(grouping: entries) { $0.path }
    let root = entries.first { $0.options.isRoot }?.path ?? "/"
    var exports: [ServerConfiguration.Export] = []
    // An export depends on the exports below it, so those are converted first.
    for (path, group) in groups.sorted(by: { $0.key > $1.key }) {
      guard path.isWithin(root) else {
        add(.omitted, export: group[0], "it is outside the NFSv4 root \(root) (fsid=0)")
        continue
      }
      let children = exports.map(\.path).filter { $0.parentPath == path }
      func isExposed(_ other: String) -> Bool {
        other != path && other.isWithin(path) && !children.contains { other.isWithin($0) }
      }
      if let inner = groups.keys.filter(isExposed).min() {
        add(
          .omitted, export: group[0],
          "it would expose the export \(inner), which was omitted or is not directly below it; "
            + "remove one of the two")
      } else if !group.allSatisfy({ $0.options.crossesMounts }),
        let inner = mountPoints.first(where: isExposed)
      {
        add(
          .omitted, export: group[0],
          "it would expose the file system on \(inner); add 'crossmnt' if that is acceptable")
      } else if var export = convert(group.map { Self.rule($0, resolve: resolve) }) {
        let pseudo = String(path.dropFirst(root.count)).normalizedPath
        if pseudo != path { export.options.insert("pseudo: \(pseudo.yamlScalar)", at: 0) }
        exports.append(export)
      }
    }
    var seen = Set<Note>()
    notes = notes.filter { seen.insert($0).inserted }
      .sorted { Self.versionKey($0.source) < Self.versionKey($1.source) }
    if !exports.isEmpty {
      configuration = ServerConfiguration(exports: exports.reversed(), port: port)
    }
  }

  private static func rule(_ entry: ExportsFile.Entry, resolve: (String) -> [IPAddress]) -> Rule {
    let client = entry.client
    var rule = Rule(entry: entry, kind: .host, obstacle: entry.options.obstacle)
    if client == "*" || client.isEmpty {
      rule.kind = .everyone
      rule.ranges = CIDR.everyone
    } else if client.hasPrefix("gss/") {
      rule.kind = .flavor
      rule.obstacle = "this syntax is obsolete; use *(sec=\(client.dropFirst(4))) instead"
    } else if client.contains(where: { "@*?[".contains($0) }) {
      rule.kind = .pattern
      rule.obstacle = "netgroups and wildcards are not supported; list addresses or ranges"
    } else if client.contains("/") {
      rule.kind = .network
      rule.ranges = CIDR(masking: client).map { [$0] } ?? []
      if rule.ranges.isEmpty { rule.obstacle = "the range is invalid; use a form like 10.0.0.0/24" }
    } else {
      let addresses = IPAddress(client).map { [$0] } ?? resolve(client)
      rule.ranges = addresses.compactMap { CIDR(network: $0, prefixLength: $0.bitCount) }
      if rule.ranges.isEmpty { rule.obstacle = "the name does not resolve; use its address" }
    }
    return rule
  }

  /// The read-only rights that suit the most rules. In p2pnfs, only `access` can vary by client.
  private static func sharedRights(_ rules: [Rule]) -> ExportRights {
    // Broad ranges come first, so that they win a tie against single hosts.
    let all = rules.reversed().filter { $0.obstacle == nil }.map { $0.entry.options.rights }
    var best = (rights: ExportRights(), count: 0)
    for forcesSecure in [false, true] {
      for var rights in all {
        rights.flags.isWritable = false
        if forcesSecure { rights.flags.isSecure = true }
        let count = all.filter { rights.isWithin($0) }.count
        if count > best.count { best = (rights, count) }
      }
    }
    return best.rights
  }

  /// Converts the rules of one directory. In exports(5) the first matching rule applies, and in
  /// p2pnfs the longest prefix. The two agree once ranges within an earlier range are removed.
  private mutating func convert(_ unordered: [Rule]) -> ServerConfiguration.Export? {
    let rules = Rule.Kind.allCases.flatMap { kind in unordered.filter { $0.kind == kind } }
    let shared = Self.sharedRights(rules)
    let defaults = ExportRights().sharedLines
    var export = ServerConfiguration.Export(
      path: rules[0].entry.path, clients: [],
      options: shared.sharedLines.filter { !defaults.contains($0) })
    var omitted: [Rule] = []
    var earlier: [CIDR] = []
    for rule in rules {
      defer { earlier += rule.ranges }
      let entry = rule.entry
      let local = rule.entry.options.rights
      var granted = shared
      granted.flags.isWritable = local.flags.isWritable
      let imposed = shared.sharedLines.filter { !local.sharedLines.contains($0) }
      let conflict = "all clients of this export share '\(imposed.joined(separator: "', '"))'"
      // The hosts of an omitted rule must not gain access through a broader one.
      let stricter = omitted.filter {
        $0.entry.options.obstacle != nil || !granted.isWithin($0.entry.options.rights)
      }
      var obstacle = rule.obstacle
      if obstacle == nil, !granted.isWithin(local) {
        obstacle = conflict + "; add a second export with another 'pseudo'"
      } else if obstacle == nil, let unknown = stricter.first(where: { $0.ranges.isEmpty }) {
        obstacle = "it could give \(unknown.entry.client) more access; convert that entry first"
      }
      if let obstacle {
        add(.omitted, client: entry, obstacle)
        omitted.append(rule)
        continue
      }
      let holes = stricter.flatMap(\.ranges)
      let ranges = rule.ranges.flatMap { $0.subtracting(holes) }
        .filter { range in !earlier.contains { $0.covers(range) } }
      guard !ranges.isEmpty else {
        add(.note, client: entry, "it never applies, because another entry takes precedence")
        continue
      }
      for range in ranges { export.clients.append((range, local.flags.isWritable)) }
      if !imposed.isEmpty { add(.restricted, client: entry, conflict) }
      for flavor in entry.options.restrictedFlavors {
        add(
          .restricted, client: entry,
          "sec=\(flavor) cannot have options of its own; add a second export with another 'pseudo'")
      }
      if !shared.flavors.contains("sys") {
        add(
          .note, export: entry,
          "with Kerberos, peers serve its files only if you add 'serve.private'")
      }
      if entry.client.isEmpty {
        add(.note, client: entry, "no host is named, so all are admitted; look for a stray space")
      } else if rule.kind == .host, IPAddress(entry.client) == nil {
        add(.note, client: entry, "replaced by its current addresses \(rule.ranges)")
      }
      for remark in entry.options.remarks { add(.note, export: entry, remark) }
    }
    return export.clients.isEmpty ? nil : export
  }

  private mutating func add(_ kind: Note.Kind, export entry: ExportsFile.Entry, _ text: String) {
    notes.append(Note(kind: kind, source: entry.source, path: entry.path, client: nil, text: text))
  }

  private mutating func add(_ kind: Note.Kind, client entry: ExportsFile.Entry, _ text: String) {
    let name = entry.client.isEmpty ? "*" : entry.client
    notes.append(Note(kind: kind, source: entry.source, path: entry.path, client: name, text: text))
  }
}
