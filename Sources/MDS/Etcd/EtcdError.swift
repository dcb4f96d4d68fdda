import FoundationEssentials

/// A failure of an ``EtcdClient``.
public struct EtcdError: Error, Hashable, Sendable, CustomStringConvertible {
  /// What the caller can conclude from a failure.
  public enum Kind: Hashable, Sendable {
    /// An endpoint or a TLS file is invalid.
    case configuration
    /// No member gave a valid reply in time. The call may have been applied, or may still be.
    case unavailable
    /// The call names a lease that has expired or was revoked.
    case leaseNotFound
    /// etcd rejected the call, and repeating it will not help until an operator acts.
    case refused
  }

  /// The class of the failure.
  public let kind: Kind
  /// The cause and, where it is known, the remedy.
  public let description: String

  init(_ kind: Kind, _ description: String) {
    self.kind = kind
    self.description = description
  }

  /// Interprets an HTTP response that contains no result.
  init(status: Int, body: Data) {
    struct Status: Decodable {
      let message: String
    }
    struct StreamStatus: Decodable {
      let error: Status
    }
    let decoded =
      (try? JSONDecoder().decode(Status.self, from: body))
      ?? (try? JSONDecoder().decode(StreamStatus.self, from: body))?.error
    let text = decoded?.message ?? String(decoding: body.prefix(300), as: UTF8.self)
    let message = String(text.prefix(300).prefix { !$0.isNewline })
    // The gRPC codes are ambiguous: a full database and an overloaded member have the same one.
    if message.hasSuffix("requested lease not found") {
      self.init(.leaseNotFound, message)
    } else if message.hasSuffix("database space exceeded") {
      self.init(.refused, "\(message); compact and defragment etcd, then run etcdctl alarm disarm")
    } else if message.hasSuffix("user name is empty") || message.hasPrefix("CommonName") {
      self.init(
        .refused,
        "etcd has user authentication enabled, which its JSON API cannot combine with client "
          + "certificates; use an etcd that relies on --client-cert-auth alone")
    } else if decoded != nil, [400, 401, 403].contains(status) {
      self.init(.refused, message)
    } else if status == 404 {
      self.init(.unavailable, "no v3 JSON API; use etcd 3.4 or later with enable-grpc-gateway")
    } else {
      self.init(.unavailable, "\(message) (HTTP status \(status))")
    }
  }
}
