import Support

extension ExportsFile {
  /// One client of one directory.
  package struct Entry: Sendable {
    /// The kinds of client specification, in their order of precedence.
    package enum Kind: Comparable { case host, network, wildcard, netgroup, everyone, flavor }

    /// What becomes of an entry.
    package enum Disposition: Sendable {
      case kept
      /// Another entry takes precedence for all of its hosts.
      case shadowed
      /// It cannot be converted, for this reason.
      case refused(String)
      /// It could admit the hosts of this entry, which was left out.
      case omitted(after: String)
    }

    /// `FILE:LINE`.
    package var source: String
    package var path: String
    /// The client specification. An empty one admits every host.
    package var client: String
    package var options: ExportOptions

    package var kind: Kind {
      if client == "*" || client.isEmpty { return .everyone }
      if client.hasPrefix("gss/") { return .flavor }
      if client.hasPrefix("@") { return .netgroup }
      if client.contains(where: { "*?[".contains($0) }) { return .wildcard }
      return client.contains("/") ? .network : .host
    }

    private var range: CIDR? { CIDR(masking: client) ?? CIDR(client) }

    /// The client specification in the configuration's syntax.
    package var host: String {
      if kind >= .everyone { return "*" }
      return range?.description ?? (kind == .netgroup ? client : client.lowercased())
    }

    /// The same as entries of `clients`; empty if it has an `obstacle`.
    package var clients: [ClientEntry] {
      guard obstacle == nil, let pattern = ClientPattern(host) else { return [] }
      var all = options.runs
      if let flavor {
        all = [all[0]]
        all[0].flavors = [flavor]
      }
      return all.map { ClientEntry(host: pattern, options: $0) }
    }

    private var flavor: SecurityFlavor? {
      kind == .flavor ? SecurityFlavor(rawValue: String(client.dropFirst("gss/".count))) : nil
    }

    /// Why the entry cannot be converted; nil if it can.
    private var obstacle: String? {
      if ClientPattern.hasNumberRange(host) {
        return "[...] matches one character; write node0[1-9] and node1[0-6] for node01 to node16"
      }
      if ClientPattern(host) == nil || kind == .flavor && flavor == nil {
        return "it is neither a name nor a range such as 10.0.0.0/24"
      }
      return options.obstacle
    }

    /// Sorts the entries of one directory by precedence, and decides which of them can apply.
    ///
    /// In exports(5) the first matching range applies, and in p2pnfs the longest prefix. The two
    /// agree once ranges within an earlier range are removed.
    /// - Parameter other: returns a further reason why an entry cannot be converted.
    package static func judge(_ entries: [Entry], other: (Entry) -> String? = { _ in nil })
      -> [(entry: Entry, verdict: Disposition)]
    {
      var earlier = Set<String>()
      // The first refused entry, the first that may match any host, and the first in each range.
      var refused: (first: String?, name: String?, within: [CIDR: String]) = (nil, nil, [:])
      return entries.sorted { $0.kind < $1.kind }.map { entry in
        let range = entry.range
        let name = entry.kind == .flavor ? entry.client : entry.host
        let shadowing = range?.enclosing.map(\.description) ?? [name, entry.host]
        defer { earlier.insert(name) }
        if shadowing.contains(where: earlier.contains) { return (entry, .shadowed) }
        let verdict: Disposition
        if let obstacle = entry.obstacle ?? other(entry) {
          verdict = .refused(obstacle)
        } else if let first = range.map({ refused.name ?? refused.within[$0] }) ?? refused.first {
          verdict = .omitted(after: first)
        } else {
          return (entry, .kept)
        }
        refused.first = refused.first ?? entry.host
        if range == nil { refused.name = refused.name ?? entry.host }
        for range in range?.enclosing ?? [] where refused.within[range] == nil {
          refused.within[range] = entry.host
        }
        return (entry, verdict)
      }
    }

    /// The exported directories that a filer's path can mean. NFSv3 names a directory by its path,
    /// and NFSv4 by the path below the root.
    package static func paths(of filer: FilerSettings, in entries: [Entry]) -> Set<String> {
      let root = entries.first { $0.options.isRoot }?.path ?? "/"
      return Set(entries.map(\.path)).intersection([filer.path, (root + filer.path).normalizedPath])
    }
  }
}
