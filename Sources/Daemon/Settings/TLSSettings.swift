import Support

/// Where a node's certificates come from. By default the MDS runs a CA and issues them.
public struct TLSSettings: Hashable, Sendable {
  /// The certificates that the site supplies.
  public var files: CertificateFiles
  /// Whether the MDS issues certificates to new nodes. Always false with a site certificate.
  public var allowsJoining: Bool
  /// How long the node certificates that the MDS issues are valid, 30 days by default.
  public var lifetime: Duration
  /// Additional host names and addresses for the certificate that the MDS issues to itself.
  public var names: [String]

  /// Whether the node's certificate comes from the site's CA instead of the MDS.
  public var hasSiteCertificate: Bool { files.site != nil }

  private static let siteKeys = ["ca_file", "cert_file", "key_file"]
  static let peerKeys = siteKeys + ["client_ca_file"]
  static let serverKeys = peerKeys + ["join", "certificate_lifetime", "names"]

  init(_ section: Section) {
    let path = Kind.absolutePath("the absolute path of a PEM file")
    files = CertificateFiles(clientCA: section.optional("client_ca_file", path))
    let join = section.optional("join", .boolean)
    let duration = Kind<Int>.seconds(10...3650 * 86_400)
      .which("a duration from 10s to 3650d, such as 30d") { _ in true }
    let seconds: Int = section.optional("certificate_lifetime", duration) ?? 30 * 86_400
    lifetime = .seconds(seconds)
    let name = Kind.text("").which("a host name or an IP address") {
      MemberIdentity.isValidName($0) || IPAddress($0) != nil
    }
    names = section.list("names", name, orOne: true, mayBeEmpty: true, limit: 32) ?? []
    allowsJoining = join ?? true
    guard Self.siteKeys.contains(where: section.has) else { return }
    allowsJoining = false
    files.site = CertificateFiles.Site(
      ca: section.required("ca_file", path) ?? "/",
      certificate: section.required("cert_file", path) ?? "/",
      key: section.required("key_file", path) ?? "/")
    let reason = "because the MDS issues no certificates when 'cert_file' is set"
    if join == true { section.refuse("join", expected: "false, \(reason)") }
  }
}
