import Support

/// The configuration of one node, read from a YAML file.
public enum NodeSettings: Hashable, Sendable {
  /// A metadata server.
  case mds(MetadataServerSettings)
  /// A peer.
  case peer(PeerSettings)

  /// Loads a configuration file of at most 1 MiB.
  /// - Throws: all problems in the file: malformed YAML, unknown, missing or duplicate keys, and
  ///   invalid values.
  public static func load(file: String) throws(ConfigurationError) -> NodeSettings {
    try read(FileContents.configuration(file, limit: YAMLDocument.byteLimit), file: file)
  }

  /// Parses the contents of a configuration file. `file` is the name used in error messages.
  /// - Throws: every problem that was found, such as invalid YAML, an unknown key or a value out of
  ///   range.
  public static func read(
    _ bytes: [UInt8], file: String
  ) throws(ConfigurationError) -> NodeSettings {
    let log = ProblemLog(file: file)
    let document: YAMLDocument
    do {
      document = try YAMLDocument(bytes)
    } catch {
      log.add(line: error.line, key: nil, found: error.found, expected: error.expected)
      throw ConfigurationError(problems: log.problems)
    }
    for problem in document.problems {
      log.add(line: problem.line, key: nil, found: problem.found, expected: problem.expected)
    }
    let settings = read(document, log)
    guard let settings, log.problems.isEmpty else {
      throw ConfigurationError(problems: log.problems)
    }
    return settings
  }

  /// Returns an MDS's settings with the valid exports of a file that may have mistakes, so that a
  /// mistake keeps no earlier list of clients in force. If any entry is unreadable, the exports
  /// that no valid entry replaces are suspended.
  /// - Returns: nil for a peer.
  public func adoptingExports(of bytes: [UInt8]) -> NodeSettings? {
    guard case .mds(var settings) = self else { return nil }
    let log = ProblemLog(file: "")
    var found: [ExportSettings] = []
    if let document = try? YAMLDocument(bytes), document.problems.isEmpty,
      case .mds(let next) = Self.read(document, log)
    {
      found = next.exports
    }
    let mistakes = log.problems.compactMap(\.key).filter { $0.hasPrefix("exports") }
    // An entry that is no mapping is left out, which shifts the numbers of the others.
    if mistakes.contains(where: { !$0.contains(".") }) { found = [] }
    var valid = found.indices.filter { index in
      !mistakes.contains { $0.hasPrefix("exports[\(index)]") }
    }.map { found[$0] }
    if found.isEmpty || !mistakes.isEmpty {
      // A new entry may be meant to restrict a part of a valid one, so it keeps its place too.
      let placed = found.indices.filter { index in
        !["path", "filer", "pseudo"].contains { mistakes.contains("exports[\(index)].\($0)") }
      }.map { found[$0] }
      for var export in settings.exports + placed
      where !valid.contains(where: { $0.pseudo == export.pseudo }) {
        export.isSuspended = true
        valid.append(export)
      }
    }
    for index in valid.indices where settings.isTrial { valid[index].makeReadOnly() }
    settings.exports = valid
    return .mds(settings)
  }

  /// The cluster's key file, if the node has one.
  public var keyFile: String? {
    switch self {
    case .mds(let settings): settings.gossip.keyFile
    case .peer(let settings): settings.keyFile
    }
  }

  /// The settings for choosing data servers and block sources.
  public var placement: PlacementSettings {
    switch self {
    case .mds(let settings): settings.placement
    case .peer(let settings): settings.placement
    }
  }

  /// The role that the node's certificate must name.
  public var role: MemberIdentity.Role {
    switch self {
    case .mds: .mds
    case .peer: .peer
    }
  }

  /// The source of the node's certificate.
  public var tls: TLSSettings {
    switch self {
    case .mds(let settings): settings.tls
    case .peer(let settings): settings.tls
    }
  }

  /// The failover settings of an MDS that has them.
  public var failover: FailoverSettings? {
    guard case .mds(let settings) = self else { return nil }
    return settings.failover
  }

  /// The admin API settings.
  public var admin: AdminSettings {
    get {
      switch self {
      case .mds(let settings): settings.admin
      case .peer(let settings): settings.admin
      }
    }
    set {
      switch self {
      case .mds(var settings):
        settings.admin = newValue
        self = .mds(settings)
      case .peer(var settings):
        settings.admin = newValue
        self = .peer(settings)
      }
    }
  }

  /// Returns the top-level configuration keys whose values differ from those in `other`, in the
  /// order in which they are documented.
  public func keysChanged(since other: NodeSettings) -> [String] {
    switch (self, other) {
    case (.mds(let now), .mds(let before)): now.keysChanged(since: before)
    case (.peer(let now), .peer(let before)): now.keysChanged(since: before)
    default: ["role"]
    }
  }

  /// A one-line summary of the configuration.
  public var summary: String {
    switch self {
    case .mds(let settings):
      let paths = settings.exports.map(\.pseudo).joined(separator: ", ")
      return "role mds, serves \(paths) on \(settings.listen)"
    case .peer(let settings):
      let size = ByteSize(bytes: settings.cache.bytes)
      return "role peer, MDS \(settings.mdsText), serves on \(settings.listen), cache size \(size)"
    }
  }

  private enum Role: String, CaseIterable {
    case mds, peer
  }

  /// Returns nil only after adding a problem to `log`.
  private static func read(_ document: YAMLDocument, _ log: ProblemLog) -> NodeSettings? {
    guard let root = document.root, case .mapping(let entries) = root.content else {
      log.add(
        line: document.root?.line, key: nil,
        found: Section.describe(document.root?.content ?? .null),
        expected: "a mapping that begins with 'role: mds' or 'role: peer'")
      return nil
    }
    // Parse the role first, because it determines which other keys are valid.
    let role = Section(
      entries.filter { $0.key == "role" && $0.earlierLine == nil }, line: root.line, path: "",
      keys: ["role"], log: log
    ).required("role", Kind<Role>.word())
    switch role ?? guess(entries) {
    case .mds:
      return .mds(
        MetadataServerSettings(
          Section(
            entries, line: root.line, path: "", keys: MetadataServerSettings.keys, log: log)))
    case .peer:
      return .peer(
        PeerSettings(
          Section(entries, line: root.line, path: "", keys: PeerSettings.keys, log: log)))
    case nil:
      return nil
    }
  }

  /// Infers the role of a file that lacks a valid one, so that its other keys can be checked.
  private static func guess(_ entries: [YAMLDocument.Entry]) -> Role? {
    let keys = Set(entries.map(\.key))
    if keys.contains("exports") || keys.contains("state_dir") { return .mds }
    return keys.contains("mds") || keys.contains("cache") ? .peer : nil
  }
}
