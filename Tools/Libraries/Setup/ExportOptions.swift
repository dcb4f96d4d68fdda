/// What a client that uses AUTH_SYS may do in an export.
struct ExportRights: Hashable {
  /// The options that exports(5) lets vary by security flavor.
  struct Flags: Hashable {
    var isWritable = false
    var isSecure = true
    var squashesRoot = true
    var squashesAll = false
  }

  var flags = Flags()
  var anonymousUID: UInt32 = 65534
  var anonymousGID: UInt32 = 65534
  var transports: Set<String> = ["none", "tls", "mtls"]

  private var squash: String { flags.squashesAll ? "all" : flags.squashesRoot ? "root" : "none" }

  /// Whether these rights permit nothing that `other` forbids. `all_squash` is not simply stricter
  /// than `root_squash`, because it gives every user the anonymous user's files.
  func isWithin(_ other: ExportRights) -> Bool {
    if flags.isWritable, !other.flags.isWritable { return false }
    if !flags.isSecure, other.flags.isSecure { return false }
    return transports.isSubset(of: other.transports)
      && (anonymousUID, anonymousGID) == (other.anonymousUID, other.anonymousGID)
      && (squash == other.squash || (squash, other.squash) == ("root", "none"))
  }

  /// The configuration lines that apply to all clients of an export, including default values.
  var sharedLines: [String] {
    [
      "secure: \(flags.isSecure)", "squash: \(squash)", "anonuid: \(anonymousUID)",
      "anongid: \(anonymousGID)", "xprtsec: [\(transports.sorted().joined(separator: ", "))]",
    ]
  }
}

/// The options of one client in exports(5).
struct ExportOptions {
  /// Options that p2pnfs always follows, or that concern only the kernel's implementation.
  private static let needless: Set<String> = [
    "sync", "wdelay", "no_wdelay", "no_subtree_check", "hide", "nohide", "secure_locks", "auth_nlm",
    "insecure_locks", "no_auth_nlm", "acl", "nordirplus", "pnfs", "no_pnfs", "reexport",
  ]
  private static let ignored = [
    "async": "the server syncs changes before it acknowledges them",
    "subtree_check": "filehandles cannot be forged, but stay valid if a file leaves the export",
    "no_acl": "ACLs are always visible to clients",
    "security_label": "security labels are not supported",
    "replicas": "see docs/guides/failover.md for standby servers",
  ]

  private var latest = ExportRights()
  private var listsFlavors = false
  /// The flags of the flavor `sys`, once `sec=` has listed it.
  private var system: ExportRights.Flags?
  private var unsupported: String?
  private(set) var isRoot = false
  private(set) var crossesMounts = false
  /// Differences that do not prevent the conversion.
  private(set) var remarks: [String] = []

  var rights: ExportRights {
    var rights = latest
    rights.flags = system ?? latest.flags
    return rights
  }

  /// Why the client cannot be admitted; nil if it can.
  var obstacle: String? {
    listsFlavors && system == nil ? "only sec=sys is supported, not Kerberos" : unsupported
  }

  /// Applies a comma-separated list of options.
  mutating func apply(_ list: Substring) {
    var flavors: [Substring] = []
    for option in list.split(separator: ",") {
      let name = String(option.prefix { $0 != "=" })
      let value = option.dropFirst(name.count + 1)
      if let (flag, isSet) = Self.flag(String(option)) {
        latest.flags[keyPath: flag] = isSet
        if flavors.contains("sys") {
          system?[keyPath: flag] = isSet
        } else if flavors.isEmpty, let system, system[keyPath: flag] != isSet {
          // exportfs ignores such an option, although the file's author expects it to apply.
          unsupported = "'\(option)' is ambiguous after a default sec=; put sec=sys before it"
        }
        continue
      }
      let number = Int64(value).map { UInt32(truncatingIfNeeded: $0) } ?? .max
      let words = value.split(separator: ":")
      switch name {
      case "sec":
        (flavors, listsFlavors) = (words, true)
        if flavors.contains("sys"), system == nil { system = latest.flags }
        if flavors != ["sys"] { remarks.append("of '\(option)', only sec=sys is supported") }
      case "anonuid" where number != .max: latest.anonymousUID = number
      case "anongid" where number != .max: latest.anonymousGID = number
      case "xprtsec" where !words.isEmpty: latest.transports = Set(words.map { String($0) })
      case "fsid": isRoot = value == "root" || Int(value) == 0
      case "crossmnt", "nocrossmnt": crossesMounts = name == "crossmnt"
      case "mountpoint", "mp":
        unsupported = "'\(name)' is not supported; remove it if the file system is in /etc/fstab"
      default:
        if let reason = Self.ignored[name] {
          remarks.append("'\(name)' has no effect: \(reason)")
        } else if !Self.needless.contains(name) {
          unsupported = "'\(option)' is not supported"
        }
      }
    }
  }

  private static func flag(_ name: String) -> (WritableKeyPath<ExportRights.Flags, Bool>, Bool)? {
    typealias Flags = ExportRights.Flags
    switch name {
    case "rw", "ro": return (\Flags.isWritable, name == "rw")
    case "secure", "insecure": return (\Flags.isSecure, name == "secure")
    case "root_squash", "no_root_squash": return (\Flags.squashesRoot, name == "root_squash")
    case "all_squash", "no_all_squash": return (\Flags.squashesAll, name == "all_squash")
    default: return nil
    }
  }
}
