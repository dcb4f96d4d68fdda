/// The directory of another NFS server that an export serves.
public struct FilerSettings: Hashable, Sendable {
  /// A version of NFS.
  public enum Version: String, CaseIterable, Hashable, Sendable {
    case v42 = "4.2"
    case v41 = "4.1"
    case v3 = "3"
  }

  /// A name or an IP address.
  public var host: String
  /// The absolute path that a client of the filer mounts.
  public var path: String
  /// The key `filer_version`; nil for the newest that works.
  public var version: Version?
  /// The key `filer_port`; nil for the standard one.
  public var port: Int?
  /// Whether the filer may grant write delegations (key `filer_delegates`); true by default.
  public var mayDelegate = true
  /// Whether locks exclude only the clients of this MDS (key `local_locks`); false by default.
  public var hasLocalLocks = false
  /// The key `filer_ca_file`; nil for plain TCP.
  public var caFile: String?
  /// The keys `filer_cert_file` and `filer_key_file`; nil unless TLS is mutual.
  public var certificateFile: String?
  public var keyFile: String?

  /// Whether the key `filer` has a host alone, which stands for all of its exports and clients.
  public var isFollowed = false

  /// The keys of an export that need `filer`.
  static let keys = [
    "filer_version", "filer_port", "filer_delegates", "local_locks", "filer_ca_file",
    "filer_cert_file", "filer_key_file",
  ]

  /// The directory as mount(8) takes it, `HOST:/PATH`, or the host if that is followed.
  public var source: String {
    (host.contains(":") ? "[\(host)]" : host) + (isFollowed ? "" : ":" + path)
  }

  /// Parses a host alone, with an IPv6 address in brackets; nil for any other text.
  public init?(following host: String) {
    guard !host.contains("/") else { return nil }
    self.init(source: host + ":/")
    isFollowed = true
  }

  /// Parses `HOST:/PATH`, with an IPv6 address in brackets; nil for any other text.
  public init?(source: String) {
    guard let slash = source.firstIndex(of: "/"), source[..<slash].last == ":" else { return nil }
    var host = source[..<slash].dropLast()
    let isBracketed = host.first == "[" && host.last == "]"
    if isBracketed { host = host.dropFirst().dropLast() }
    let names = source[slash...].split(separator: "/")
    let signs = isBracketed ? ":.%" : ".-_"
    guard !host.isEmpty, host.allSatisfy({ $0.isLetter || $0.isNumber || signs.contains($0) }),
      !source[slash...].hasPrefix("//"), !names.contains("."), !names.contains(".."),
      source.utf8.count < 1024,
      source.utf8.allSatisfy({ $0 >= 32 })
    else { return nil }
    self.host = String(host)
    path = "/" + names.joined(separator: "/")
  }

  init?(_ section: Section) {
    guard section.has("filer") else {
      for key in Self.keys where section.has(key) {
        section.refuse(key, expected: "this key only in an export with 'filer'")
      }
      return nil
    }
    for key in ["path", "mountpoint"] where section.has(key) {
      section.refuse(key, expected: "no '\(key)' beside 'filer', which needs no mount")
    }
    let kind = Kind<Self>(expected: "HOST:/PATH, such as filer:/data, or a host alone") {
      Self(source: $0) ?? Self(following: $0)
    }
    guard let parsed = section.optional("filer", kind) else { return nil }
    self = parsed
    version =
      isFollowed
      ? section.required("filer_version", .word()) : section.optional("filer_version", .word())
    for key in ["filer_port", "filer_ca_file"] where isFollowed && section.has(key) {
      section.refuse(key, expected: "this key only with 'filer: HOST:/PATH'")
    }
    port = section.optional("filer_port", .number("a port", 1...65_535))
    mayDelegate = section.optional("filer_delegates", .boolean) ?? true
    hasLocalLocks = section.optional("local_locks", .boolean) ?? false
    let file = Kind.absolutePath("the absolute path of a PEM file")
    let isMutual = section.has("filer_cert_file") || section.has("filer_key_file")
    caFile =
      isMutual ? section.required("filer_ca_file", file) : section.optional("filer_ca_file", file)
    guard isMutual else { return }
    certificateFile = section.required("filer_cert_file", file)
    keyFile = section.required("filer_key_file", file)
  }
}
