import Support

/// The options of one client in exports(5).
struct ExportOptions {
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
    "no_auth_nlm", "acl", "no_acl", "nordirplus", "reexport", "sign_fh",
  ]
  /// Options without which an entry still gives its clients the same access, with the reasons why
  /// they are refused.
  private static let dispensable = [
    "subtree_check": "filehandles cannot be forged, but stay valid if a file leaves the export",
    "security_label": "clients cannot read or set security labels",
    "replicas": "no other servers are named to clients; see docs/guides/failover.md",
    "pnfs": "layouts name peers, not block devices",
  ]

  private var latest = Flags()
  /// The flavors that `sec=` has listed, each with its own flags.
  private var listed: [(flavor: String, flags: Flags)] = []
  /// The configuration keys that are the same for all flavors and are not at their defaults.
  private var values: [String: String] = [:]
  private var unsupported: String?
  private(set) var isRoot = false
  private(set) var crossesMounts = false
  /// The value of `mountpoint`, which is empty for the export's own path.
  private(set) var mountPoint: String?
  /// The options that are left out of the entry, with the reasons.
  private(set) var refusals: [String: String] = [:]
  /// Options that do not do what the file's author probably expects.
  private(set) var remarks: [String] = []

  /// Why the whole entry is refused; nil if it is not.
  var obstacle: String? {
    unsupported ?? (clients(named: "").isEmpty ? "it has no supported security flavor" : nil)
  }

  /// Returns one client entry for each run of flavors that have the same options.
  func clients(named host: String) -> [ServerConfiguration.Client] {
    var runs: [(flavors: [String], flags: Flags)] = listed.isEmpty ? [(["sys"], latest)] : []
    for (flavor, flags) in listed where SecurityFlavor(rawValue: flavor) != nil {
      if runs.last?.flags != flags { runs.append(([], flags)) }
      runs[runs.count - 1].flavors.append(flavor)
    }
    return runs.map { flavors, flags in
      var options = values
      options["access"] = flags.isWritable ? "rw" : nil
      options["squash"] = flags.squashesAll ? "all" : flags.squashesRoot ? nil : "none"
      options["secure"] = flags.isSecure ? nil : "false"
      options["sec"] = flavors == ["sys"] ? nil : "[\(flavors.joined(separator: ", "))]"
      return ServerConfiguration.Client(host: host, options: options)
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
      case "anonuid" where number != .max, "anongid" where number != .max:
        values[name] = number == 65534 ? nil : "\(number)"
      case "xprtsec" where !words.isEmpty: values[name] = "[\(words.joined(separator: ", "))]"
      case "sync", "async": values["async"] = name == "async" ? "true" : nil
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
