import Support

/// The options of one client in exports(5).
package struct ExportOptions: Sendable {
  /// The options that can vary by security flavor.
  private struct Flags: Hashable {
    var isWritable = false
    var isSecure = true
    var squashesRoot = true
    var squashesAll = false
  }

  /// Options that concern only older protocols or the kernel's implementation.
  private static let needless: Set<String> = [
    "wdelay", "no_wdelay", "hide", "nohide", "secure_locks", "auth_nlm", "insecure_locks",
    "no_auth_nlm", "acl", "no_acl", "nordirplus", "reexport", "sign_fh", "uuid",
  ]
  /// Options without which an entry still gives its clients the same access, with the reasons why
  /// they are refused.
  private static let dispensable = [
    "subtree_check": "filehandles cannot be forged, but stay valid if a file leaves the export",
    "security_label": "clients cannot read or set security labels",
    "replicas": "no other servers are named to clients; see docs/deploy/failover.md",
    "pnfs": "layouts name peers, not block devices",
  ]

  private var latest = Flags()
  /// The flavors that `sec=` has listed, each with its own flags.
  private var listed: [(flavor: String, flags: Flags)] = []
  /// The options that are the same for all flavors.
  private var common = ClientOptions()
  private var unsupported: String?
  package private(set) var isRoot = false
  package private(set) var crossesMounts = false
  /// The value of `mountpoint`, which is empty for the export's own path.
  package private(set) var mountPoint: String?
  /// The options that are left out of the entry, with the reasons.
  package private(set) var refusals: [String: String] = [:]
  /// Options that do not do what the file's author probably expects.
  package private(set) var remarks: [String] = []

  /// Why the whole entry is refused; nil if it is not.
  var obstacle: String? {
    unsupported ?? (runs.isEmpty ? "it has no supported security flavor" : nil)
  }

  /// One set of options for each run of flavors that have the same flags.
  var runs: [ClientOptions] {
    var runs: [(flavors: [SecurityFlavor], flags: Flags)] = listed.isEmpty ? [([.sys], latest)] : []
    for (name, flags) in listed {
      guard let flavor = SecurityFlavor(rawValue: name) else { continue }
      if runs.last?.flags != flags { runs.append(([], flags)) }
      runs[runs.count - 1].flavors.append(flavor)
    }
    return runs.map { flavors, flags in
      var options = common
      options.access = flags.isWritable ? .readWrite : .readOnly
      options.squash = flags.squashesAll ? .all : flags.squashesRoot ? .root : .none
      options.isSecure = flags.isSecure
      options.flavors = flavors
      return options
    }
  }

  /// Applies a comma-separated list of options.
  mutating func apply(_ list: Substring) {
    var flavors: [Substring] = []
    for option in list.split(separator: ",") {
      let name = String(option.prefix { $0 != "=" })
      let value = option.dropFirst(name.count + 1)
      if let (flag, isSet) = Self.flag(String(option)) {
        latest[keyPath: flag] = isSet
        for index in listed.indices where flavors.contains(listed[index].flavor[...]) {
          listed[index].flags[keyPath: flag] = isSet
        }
        if flavors.isEmpty, listed.contains(where: { $0.flags[keyPath: flag] != isSet }) {
          remarks.append("'\(option)' is ignored, as by exportfs, because of the default sec=")
        }
        continue
      }
      let number = Int64(value).map { UInt32(truncatingIfNeeded: $0) } ?? .max
      let words = value.split(separator: ":")
      let transports = words.compactMap { TransportSecurity(rawValue: String($0)) }
      switch name {
      case "sec":
        flavors = words
        for flavor in words.map(String.init) where !listed.contains(where: { $0.flavor == flavor })
        {
          listed.append((flavor, latest))
          if SecurityFlavor(rawValue: flavor) == nil {
            refusals["sec=\(flavor)"] = "the flavors are sys, krb5, krb5i and krb5p"
          }
        }
      case "anonuid" where number != .max: common.anonymousUID = number
      case "anongid" where number != .max: common.anonymousGID = number
      case "xprtsec" where !words.isEmpty && transports.count == words.count:
        common.transports = transports
      case "sync", "async": common.isAsync = name == "async"
      case "fsid": isRoot = value == "root" || value.wholeMatch(of: #/(0[xX])?0+/#) != nil
      case "crossmnt", "nocrossmnt": crossesMounts = name == "crossmnt"
      case "mountpoint", "mp": mountPoint = String(value)
      case "no_subtree_check", "no_pnfs": refusals[String(name.dropFirst(3))] = nil
      case "refer": unsupported = "'refer' would send clients to another server; mount that instead"
      default:
        if let reason = Self.dispensable[name] {
          refusals[name] = reason
        } else if !Self.needless.contains(name) {
          unsupported = "'\(option)' is unknown or invalid, and may be meant as a restriction"
        }
      }
    }
  }

  private static func flag(_ name: String) -> (WritableKeyPath<Flags, Bool>, Bool)? {
    switch name {
    case "rw", "ro": return (\Flags.isWritable, name == "rw")
    case "secure", "insecure": return (\Flags.isSecure, name == "secure")
    case "root_squash", "no_root_squash": return (\Flags.squashesRoot, name == "root_squash")
    case "all_squash", "no_all_squash": return (\Flags.squashesAll, name == "all_squash")
    default: return nil
    }
  }
}
