/// Settings for the HTTP admin API, which serves status, metrics and the dashboard.
public struct AdminSettings: Hashable, Sendable {
  /// The PEM files with which the API is served over TLS.
  public struct TLS: Hashable, Sendable {
    /// The path of the server's certificate, followed by any intermediate certificates.
    public var certificateFile: String
    /// The path of the unencrypted private key.
    public var keyFile: String
  }

  /// The listen address, 127.0.0.1:9701 by default. Port 0 selects a free port.
  public var listen: Endpoint
  /// The address of a listener that serves only metrics and health checks, if any.
  public var metricsListen: Endpoint?
  /// Whether root and the daemon's user can use the API without a token, through a Unix socket.
  public var hasSocket = true
  /// The path of the token that permits every request (see `TokenFile`).
  public var tokenFile: String?
  /// The path of the token that permits only requests that change nothing.
  public var readTokenFile: String?
  /// If set, `listen` accepts only HTTPS.
  public var tls: TLS?

  static let keys = ["listen", "metrics_listen", "socket", "token_file", "read_token_file", "tls"]
  static let defaultListen = Endpoint(host: "127.0.0.1", port: 9701)

  /// Creates the default settings for an address.
  public init(listen: Endpoint) { self.listen = listen }

  init(_ section: Section) {
    listen = section.optional("listen", .listener("127.0.0.1:9701")) ?? Self.defaultListen
    metricsListen = section.optional("metrics_listen", .listener("0.0.0.0:9700"))
    hasSocket = section.optional("socket", .boolean) ?? true
    let token = Kind<String>.absolutePath(
      "the absolute path of a token file; create one with `p2pnfs key new --output FILE`")
    tokenFile = section.optional("token_file", token)
    readTokenFile = section.optional("read_token_file", token)
    if section.has("tls") {
      let files = section.section("tls", keys: ["cert_file", "key_file"])
      let pem = Kind<String>.absolutePath("the absolute path of a PEM file")
      tls = TLS(
        certificateFile: files.required("cert_file", pem) ?? "",
        keyFile: files.required("key_file", pem) ?? "")
    }
    if metricsListen?.overlaps(listen) == true {
      section.refuse(
        "metrics_listen", expected: "a port that is not used by 'admin.listen' (\(listen))")
    }
  }

  /// The paths of the configured tokens.
  public var tokenFiles: [String] { [tokenFile, readTokenFile].compactMap { $0 } }

  /// The paths of all files that the admin API reads.
  public var files: [String] { tokenFiles + (tls.map { [$0.certificateFile, $0.keyFile] } ?? []) }

  var values: [String: String?] {
    [
      "admin.listen": listen.description, "admin.metrics_listen": metricsListen?.description,
      "admin.socket": hasSocket.description, "admin.token_file": tokenFile,
      "admin.read_token_file": readTokenFile, "admin.tls.cert_file": tls?.certificateFile,
      "admin.tls.key_file": tls?.keyFile,
    ]
  }
}

extension Section {
  /// Reports a problem if the NFS listener would bind the address of an admin listener.
  func checkPorts(_ listen: Endpoint, _ admin: AdminSettings) {
    if listen.overlaps(admin.listen) {
      refuse("listen", expected: "a port that is not used by 'admin.listen' (\(admin.listen))")
    } else if let metrics = admin.metricsListen, listen.overlaps(metrics) {
      refuse("listen", expected: "a port that is not used by 'admin.metrics_listen' (\(metrics))")
    }
  }
}

extension Endpoint {
  /// Whether only one of the two addresses can be bound at a time.
  fileprivate func overlaps(_ other: Endpoint) -> Bool {
    let hosts = Set([host, other.host])
    let isShared = hosts.count == 1 || !hosts.isDisjoint(with: ["0.0.0.0", "::"])
    return port != 0 && port == other.port && isShared
  }
}
