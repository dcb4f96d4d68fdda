import Support

/// What a client may do in an export.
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
  /// The security flavors, in order of preference.
  var flavors = ["sys"]

  private var squash: String { flags.squashesAll ? "all" : flags.squashesRoot ? "root" : "none" }

  /// Whether these rights permit nothing that `other` forbids. `all_squash` is not simply stricter
  /// than `root_squash`, because it gives every user the anonymous user's files.
  func isWithin(_ other: ExportRights) -> Bool {
    if flags.isWritable, !other.flags.isWritable { return false }
    if !flags.isSecure, other.flags.isSecure { return false }
    return transports.isSubset(of: other.transports) && flavors.allSatisfy(other.flavors.contains)
      && (anonymousUID, anonymousGID) == (other.anonymousUID, other.anonymousGID)
      && (squash == other.squash || (squash, other.squash) == ("root", "none"))
  }

  /// The configuration lines that apply to all clients of an export, including default values.
  var sharedLines: [String] {
    [
      "secure: \(flags.isSecure)", "squash: \(squash)", "anonuid: \(anonymousUID)",
      "anongid: \(anonymousGID)", "xprtsec: [\(transports.sorted().joined(separator: ", "))]",
      "sec: [\(flavors.joined(separator: ", "))]",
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
  /// The supported flavors that `sec=` has listed, each with its own flags.
  private var listed: [(flavor: String, flags: ExportRights.Flags)] = []
  private var unsupported: String?
  private(set) var isRoot = false
  private(set) var crossesMounts = false
  /// Differences that do not prevent the conversion.
  private(set) var remarks: [String] = []

  /// In p2pnfs all flavors of an export have the same rights. These are the rights of one flavor,
  /// chosen so that as many others as possible permit at least as much.
  var rights: ExportRights {
    func rights(_ flags: ExportRights.Flags) -> ExportRights {
      var rights = latest
      rights.flags = flags
      return rights
    }
    let choices = listed.map { entry in
      var shared = rights(entry.flags)
      shared.flavors = listed.filter { rights(entry.flags).isWithin(rights($0.flags)) }.map(
        \.flavor)
      return shared
    }
    return choices.max { $0.flavors.count < $1.flavors.count } ?? latest
  }

  /// The flavors that have more or other rights than ``rights`` gives them.
  var restrictedFlavors: [String] { listed.filter { $0.flags != rights.flags }.map(\.flavor) }

  /// Why the client cannot be admitted; nil if it can.
  var obstacle: String? {
    listsFlavors && listed.isEmpty
      ? "it has none of the flavors sys, krb5, krb5i and krb5p" : unsupported
  }

  /// Applies a comma-separated list of options.
  mutating func apply(_ list: Substring) {
    var flavors: [Substring] = []
    for option in list.split(separator: ",") {
      let name = String(option.prefix { $0 != "=" })
      let value = option.dropFirst(name.count + 1)
      if let (flag, isSet) = Self.flag(String(option)) {
        latest.flags[keyPath: flag] = isSet
        for index in listed.indices where flavors.contains(listed[index].flavor[...]) {
          listed[index].flags[keyPath: flag] = isSet
        }
        if flavors.isEmpty, listed.contains(where: { $0.flags[keyPath: flag] != isSet }) {
          // exportfs ignores such an option, although the file's author expects it to apply.
          unsupported = "'\(option)' is ambiguous after a default sec=; put sec= before it"
        }
        continue
      }
      let number = Int64(value).map { UInt32(truncatingIfNeeded: $0) } ?? .max
      let words = value.split(separator: ":")
      switch name {
      case "sec":
        flavors = words
        listsFlavors = true
        for flavor in words.map(String.init) where !listed.contains(where: { $0.flavor == flavor })
        {
          if SecurityFlavor(rawValue: flavor) != nil {
            listed.append((flavor, latest.flags))
          } else {
            remarks.append("sec=\(flavor) is not supported")
          }
        }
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
