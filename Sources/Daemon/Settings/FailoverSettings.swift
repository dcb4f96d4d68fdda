/// The etcd cluster in which several metadata servers elect a leader and keep their state.
public struct FailoverSettings: Hashable, Sendable {
  /// The client URL of an etcd member.
  public struct Member: Hashable, Sendable, CustomStringConvertible {
    public var address: Endpoint
    /// Whether the scheme is `https`. It is false only for a loopback address.
    public var usesTLS: Bool

    /// The URL, such as `https://10.0.0.5:2379`.
    public var description: String { "\(usesTLS ? "https" : "http")://\(address)" }
  }

  /// The name that the servers of one p2pnfs cluster share.
  public var cluster: String
  /// The members of the etcd cluster, 1 to 16.
  public var endpoints: [Member]
  /// The PEM file with the CAs of etcd's certificates. It is set if any endpoint uses TLS.
  public var caFile: String?
  /// The PEM files of the client certificate and its key. Both or neither are set.
  public var certificateFile: String?
  public var keyFile: String?
  /// The leader's lease in etcd in seconds, 5 by default, 3 to 60.
  public var leaseSeconds: Int
  /// Whether locks are kept from a shared file system (key `local_locks`); false by default.
  public var hasLocalLocks: Bool

  /// The prefix of all keys of this cluster: `/p2pnfs/NAME/`.
  public var keyPrefix: String { "/p2pnfs/\(cluster)/" }

  static let keys = [
    "cluster", "endpoints", "ca_file", "cert_file", "key_file", "lease_seconds", "local_locks",
  ]

  init(_ section: Section) {
    let name = Kind.text("").which("a name of up to 64 letters, digits, '.', '_' and '-'") { text in
      text.count <= 64
        && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "._-".contains($0)) }
    }
    cluster = section.required("cluster", name) ?? ""
    if section.has("endpoints") {
      endpoints = section.list("endpoints", .etcdMember, orOne: true, limit: 16) ?? []
    } else {
      section.missing("endpoints", "etcd's client URLs, such as [https://10.0.0.5:2379]")
      endpoints = []
    }
    leaseSeconds = section.optional("lease_seconds", .seconds(3...60)) ?? 5
    hasLocalLocks = section.optional("local_locks", .boolean) ?? false
    let path = Kind.absolutePath("the absolute path of a PEM file")
    let usesTLS = endpoints.contains { $0.usesTLS }
    caFile = usesTLS ? section.required("ca_file", path) : section.optional("ca_file", path)
    guard section.has("cert_file") || section.has("key_file") else { return }
    certificateFile = section.required("cert_file", path)
    keyFile = section.required("key_file", path)
  }
}

extension Kind<FailoverSettings.Member> {
  fileprivate static var etcdMember: Kind {
    Kind(expected: "a URL such as https://10.0.0.5:2379") { text throws(InvalidValue) in
      let usesTLS = text.hasPrefix("https://")
      guard usesTLS || text.hasPrefix("http://") else { return nil }
      let authority = text.dropFirst(usesTLS ? 8 : 7).dropLast(text.hasSuffix("/") ? 1 : 0)
      guard let address = Endpoint(String(authority), defaultPort: 2379), address.port > 0 else {
        return nil
      }
      let isLoopback =
        ["localhost", "::1"].contains(address.host)
        || address.address != nil && address.host.hasPrefix("127.")
      guard usesTLS || isLoopback else {
        throw InvalidValue(expected: "an https:// URL, because etcd stores the cluster's secrets")
      }
      return FailoverSettings.Member(address: address, usesTLS: usesTLS)
    }
  }
}
