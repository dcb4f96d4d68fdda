import Support

/// The hosts that an entry of `clients` names, in the forms of exports(5).
public enum ClientPattern: Hashable, Sendable, CustomStringConvertible {
  /// An address range or one address.
  case range(CIDR)
  /// A host name, in lower case.
  case name(String)
  /// A host name with `*`, `?` or `[…]`, in lower case. Wildcards match dots too.
  case wildcard(String)
  /// The name of a netgroup, without the `@`.
  case netgroup(String)
  /// `*`
  case everyone

  /// Parses a pattern. Returns nil if it is malformed.
  public init?(_ text: String) {
    func isName(_ text: some StringProtocol, allowing others: String = "") -> Bool {
      (1...253).contains(text.count)
        && text.allSatisfy {
          $0.isASCII && ($0.isLetter || $0.isNumber) || "-_.\(others)".contains($0)
        }
    }
    // A mistyped address, such as 10.0.0.256, 10.0.0.O or 10.0.*, must not pass for a name.
    let labels = text.split(separator: ".")
    let isNumeric =
      !text.contains(where: \.isLetter) || labels.last?.allSatisfy(\.isNumber) == true
      || labels.count == 4 && labels.prefix(3).joined().allSatisfy(\.isNumber)
    if let range = CIDR(text) {
      self = .range(range)
    } else if text == "*" {
      self = .everyone
    } else if text.hasPrefix("@"), isName(text.dropFirst()) {
      self = .netgroup(String(text.dropFirst()))
    } else if !isNumeric, isName(text, allowing: "*?[]^!"), !Self.hasNumberRange(text) {
      self = isName(text) ? .name(text.lowercased()) : .wildcard(text.lowercased())
    } else {
      return nil
    }
  }

  /// Whether text has a range as in Slurm's `node[01-16]`. A pattern would take that for a set of
  /// single characters.
  public static func hasNumberRange(_ text: String) -> Bool {
    text.utf8.contains(UInt8(ascii: "["))
      && text.contains(#/\[[^\]]*(\d\d-\d+[\],]|\d-\d\d+[\],]|\d,\d)/#)
  }

  /// The pattern as it is written, without quotes.
  public var description: String {
    switch self {
    case .range(let range): "\(range)"
    case .name(let text), .wildcard(let text): text
    case .netgroup(let name): "@" + name
    case .everyone: "*"
    }
  }

  /// The matching addresses; empty if they depend on the name service.
  public var ranges: [CIDR] {
    switch self {
    case .range(let range): [range]
    case .everyone: CIDR.everyone
    case .name, .wildcard, .netgroup: []
    }
  }

  /// Of the patterns that match a host, the one with the lowest rank decides.
  fileprivate var rank: Int {
    switch self {
    case .name: 0
    case .range(let range): range.network.bitCount - range.prefixLength
    case .wildcard: 129
    case .netgroup: 130
    case .everyone: 131
    }
  }
}

/// One entry of an export's `clients`.
public struct ClientEntry: Hashable, Sendable {
  public var host: ClientPattern
  /// The entry's options, with the export's values for those that it does not set.
  public var options: ClientOptions

  package init(host: ClientPattern, options: ClientOptions) {
    self.host = host
    self.options = options
  }

  /// The entry in configuration syntax, with the options that differ from the export's.
  public func text(defaults: ClientOptions) -> String {
    let name = "\(host)".contains { "*?[@".contains($0) } ? "\"\(host)\"" : "\(host)"
    let own = zip(options.values, defaults.values).filter { $0.value != $1.value }
      .map { ", \($0.0.key): \($0.0.value)" }
    return own.isEmpty ? name : "{host: \(name)\(own.joined())}"
  }

  static func list(_ section: Section, defaults: ClientOptions) -> [ClientEntry] {
    guard section.has("clients") else {
      section.missing(
        "clients",
        "the client addresses that may use this export, such as [10.0.0.0/8], "
          + "or [0.0.0.0/0, \"::/0\"] for all hosts")
      return []
    }
    let expected = "an address, a range such as 10.0.0.0/8, a host name or a @netgroup"
    let kind = Kind<ClientEntry>(expected: expected) {
      text throws(Kind<ClientEntry>.InvalidValue) in
      guard !ClientPattern.hasNumberRange(text) else {
        throw Kind<ClientEntry>.InvalidValue(
          expected: "one character in each [...], as in \"node0[1-9]\" and \"node1[0-6]\" for "
            + "node01 to node16")
      }
      guard !["all", "any", "everyone", "0.0.0.0", "::"].contains(text.lowercased()) else {
        throw Kind<ClientEntry>.InvalidValue(expected: "\"*\" for all hosts")
      }
      do throws(Kind<CIDR>.InvalidValue) {
        let host = try Kind<CIDR>.cidr.read(text).map(ClientPattern.range) ?? ClientPattern(text)
        return host.map { ClientEntry(host: $0, options: defaults) }
      } catch {
        throw Kind<ClientEntry>.InvalidValue(expected: error.expected)
      }
    }
    let keys = ["host", "cidr"] + defaults.values.map(\.key)
    let entries = section.mixedList("clients", kind, keys: keys) { entry in
      let options = ClientOptions(entry, defaults: defaults)
      if entry.has("cidr"), entry.has("host") {
        entry.refuse("cidr", expected: "either 'host' or 'cidr', not both")
      }
      return entry.required(entry.has("cidr") ? "cidr" : "host", kind)
        .map { ClientEntry(host: $0.host, options: options) }
    }
    for (host, options) in ClientList(entries).hosts {
      let flavors = options.flatMap { Set($0.flavors) }
      if Set(flavors).count < flavors.count {
        section.refuse("clients", expected: "one entry for \(host), or one for each 'sec' flavor")
      }
    }
    return entries
  }
}

/// The entries of an export in their order of precedence: single hosts, ranges from the narrowest
/// to the widest, wildcards, netgroups and `*`. Among equals, the first one listed decides.
public struct ClientList: Sendable {
  /// A pattern has several sets of options if they vary by flavor.
  public let hosts: [(pattern: ClientPattern, options: [ClientOptions])]

  public init(_ entries: [ClientEntry]) {
    var patterns: [ClientPattern] = []
    var options: [ClientPattern: [ClientOptions]] = [:]
    for entry in entries where options[entry.host]?.contains(entry.options) != true {
      if options[entry.host] == nil { patterns.append(entry.host) }
      options[entry.host, default: []].append(entry.options)
    }
    hosts = patterns.sorted { $0.rank < $1.rank }.map { ($0, options[$0] ?? []) }
  }

  /// Whether any entry needs the name service.
  public var hasNames: Bool { hosts.contains { $0.pattern.ranges.isEmpty } }

  /// Returns the options of the host at an address; none if no entry matches it.
  ///
  /// An entry whose lookup has failed is skipped only for one that allows no more.
  /// - Parameter matches: decides a name, a wildcard or a netgroup.
  public func options(
    of client: HostAddress, matches: (ClientPattern) -> Resolution<Bool> = { _ in .failed }
  ) -> Resolution<[ClientOptions]> {
    guard let address = IPAddress(bytes: client) else { return .known([]) }
    var undecided: [(options: [ClientOptions], isPending: Bool)] = []
    var found: [ClientOptions] = []
    for (pattern, options) in hosts {
      let match: Resolution<Bool> =
        switch pattern {
        case .range(let range): .known(range.contains(address))
        case .everyone: .known(true)
        case .name, .wildcard, .netgroup: matches(pattern)
        }
      if match.value == true {
        found = options
        break
      }
      if match.value == nil { undecided.append((options, match == .pending)) }
    }
    if undecided.contains(where: { $0.isPending && $0.options != found }) { return .pending }
    let isSafe = undecided.allSatisfy { earlier in
      !found.isEmpty && found.allSatisfy { earlier.options.contains(where: $0.canStandIn) }
    }
    return isSafe ? .known(found) : .failed
  }
}

extension ClientOptions {
  /// Whether these options give neither a host nor any of its users more than `other` does.
  fileprivate func canStandIn(for other: Self) -> Bool {
    var nobody = ClientOptions()
    nobody.squash = .all
    return isWithin(other) && (squash != .all || mapsUsers(like: other) || mapsUsers(like: nobody))
  }

  /// Reads the options of an export or of one of its entries.
  init(_ section: Section, defaults: ClientOptions) {
    self.init()
    access = section.optional("access", .word()) ?? defaults.access
    isSecure = section.optional("secure", .boolean) ?? defaults.isSecure
    transports =
      section.list("xprtsec", Kind<TransportSecurity>.word(), orOne: true) ?? defaults.transports
    flavors =
      section.list("sec", Kind<SecurityFlavor>.word(), orOne: true, limit: 4) ?? defaults.flavors
    squash = section.optional("squash", .word()) ?? defaults.squash
    // To the kernel, 2^32 - 1 means "leave the ID unchanged".
    let ids = 0...Int(UInt32.max - 1)
    anonymousUID = UInt32(
      section.optional("anonuid", .number("a user ID", ids)) ?? Int(defaults.anonymousUID))
    anonymousGID = UInt32(
      section.optional("anongid", .number("a group ID", ids)) ?? Int(defaults.anonymousGID))
    isAsync = section.optional("async", .boolean) ?? defaults.isAsync
  }

  /// The options in configuration syntax.
  package var values: KeyValuePairs<String, String> {
    [
      "access": access.rawValue, "squash": squash.rawValue, "anonuid": "\(anonymousUID)",
      "anongid": "\(anonymousGID)", "secure": "\(isSecure)",
      "sec": "[\(flavors.map(\.rawValue).joined(separator: ", "))]",
      "xprtsec": "[\(transports.map(\.rawValue).joined(separator: ", "))]", "async": "\(isAsync)",
    ]
  }
}
