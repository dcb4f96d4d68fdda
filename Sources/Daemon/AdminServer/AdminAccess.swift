import AdminAPI
import Settings
import Synchronization

/// The tokens and the certificate of the admin API. They can be replaced while it runs.
public final class AdminAccess: Sendable {
  struct Secrets: Sendable {
    var token: String?
    var readToken: String?
    var tls: AdminTLS?
  }

  private let secrets: Mutex<Secrets>

  var current: Secrets { secrets.withLock { $0 } }

  /// - Parameters:
  ///   - token: permits every request.
  ///   - readToken: permits the requests that change nothing.
  public init(token: String? = nil, readToken: String? = nil) {
    secrets = Mutex(Secrets(token: token, readToken: readToken))
  }

  /// Replaces the tokens and the certificate with the contents of the configured files.
  /// - Throws: `ConfigurationError` or `AdminError`. Nothing has been replaced then.
  public func load(_ settings: AdminSettings) throws {
    var loaded = Secrets()
    loaded.token = try settings.tokenFile.map { try TokenFile.load(file: $0).token }
    loaded.readToken = try settings.readTokenFile.map { try TokenFile.load(file: $0).token }
    guard loaded.token == nil || loaded.token != loaded.readToken else {
      throw AdminError(
        "admin.read_token_file has the same token as admin.token_file; "
          + "create another with `p2pnfs key new --output FILE`")
    }
    if let files = settings.tls {
      loaded.tls = try AdminTLS(certificateFile: files.certificateFile, keyFile: files.keyFile)
    }
    secrets.withLock { $0 = loaded }
  }
}
