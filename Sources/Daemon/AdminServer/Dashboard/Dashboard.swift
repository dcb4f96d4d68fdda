import CResources

/// The static files in this directory, which are embedded in the program.
enum Dashboard {
  /// Allows only inline content and requests to this server.
  static let contentSecurityPolicy =
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; "
    + "connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; "
    + "frame-ancestors 'none'"

  /// The dashboard page. It shows the cluster on an MDS and the local node on a peer.
  static let page = Array(String(cString: cresources_dashboard).utf8)

  /// The OpenAPI 3.1 description of the admin API.
  static let openAPI = Array(String(cString: cresources_openapi).utf8)
}
