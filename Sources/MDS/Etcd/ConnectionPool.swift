import FoundationEssentials
import Glibc
import HTTPClient
import NIOCore
import NIOPosix
import NIOSSL

/// The HTTP connections to etcd's members. It is confined to `loop`.
///
/// A connection carries one request at a time, so a large request never delays a small one.
final class ConnectionPool: @unchecked Sendable {
  struct Member {
    let url: String
    let host: String
    let port: Int
    let usesTLS: Bool

    init(_ url: String) throws(EtcdError) {
      // `parts.host` is always nil, because it decodes IDNA and the programs have no ICU data.
      guard let parts = URLComponents(string: url), let host = parts.encodedHost, !host.isEmpty,
        parts.scheme == "https" || parts.scheme == "http", (1...65535).contains(parts.port ?? 2379)
      else { throw EtcdError(.configuration, "the etcd endpoint \(url) is not https://HOST:PORT") }
      self.url = url
      self.host = host.filter { $0 != "[" && $0 != "]" }
      port = parts.port ?? 2379
      usesTLS = parts.scheme == "https"
    }
  }

  let members: [Member]
  let loop: any EventLoop
  /// The member that the next call asks first.
  var preferred = 0
  private(set) var tls: TLSFiles
  private var idle: [[HTTPConnection]]
  /// The maximum number of idle connections to one member.
  private var idleLimit = 4

  init(members: [Member], tls: TLSFiles, loop: any EventLoop) {
    self.members = members
    self.tls = tls
    self.loop = loop
    idle = members.map { _ in [] }
  }

  func close() {
    idleLimit = 0
    for connection in idle.joined() { connection.close() }
  }

  /// Sends a request to one member and returns the body of a successful response.
  func post(
    _ body: ByteBuffer, to path: String, at member: Int, deadline: NIODeadline
  ) -> EventLoopFuture<Data> {
    connection(to: member, deadline: deadline).flatMap { connection in
      // With this header, a member without a leader reports that, instead of holding the request.
      connection.send(
        .POST, "/v3/" + path, headers: ["Grpc-Metadata-Hasleader": "true"], json: body,
        deadline: deadline
      ).always { _ in
        guard connection.isReusable, self.idle[member].count < self.idleLimit else {
          return connection.close()
        }
        self.idle[member].append(connection)
      }
    }.flatMapThrowing { response in
      // Every result begins with a header. Without this check, an error in a stream (which has
      // status 200) or a proxy's "{}" would read as a missing lease or key.
      let start = String(decoding: response.body.prefix(64), as: UTF8.self)
      guard response.status == 200, start.contains("\"header\"") else {
        throw EtcdError(status: response.status, body: Data(response.body))
      }
      return Data(response.body)
    }
  }

  private func connection(to index: Int, deadline: NIODeadline) -> EventLoopFuture<HTTPConnection> {
    while let connection = idle[index].popLast() {
      if connection.isReusable { return loop.makeSucceededFuture(connection) }
    }
    let member = members[index]
    if member.usesTLS { tls.reload() }
    return HTTPConnection.open(
      host: member.host, port: member.port, over: .tcp(tls: member.usesTLS ? tls.context : nil),
      bodyLimit: 16 << 20, on: loop, deadline: deadline)
  }
}

extension EtcdError {
  /// Describes a failure of a connection.
  init(transport error: any Error) {
    if let error = error as? EtcdError {
      self = error
      return
    }
    if let failure = error as? HTTPConnection.Failure {
      self =
        failure == .tooLarge
        ? Self(.refused, "the reply is too large") : Self(.unavailable, "no reply in time")
      return
    }
    let cause = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
    var text = "\(cause)"
    if let failure = cause as? IOError {
      text = String(cString: strerror(failure.errnoCode))
    } else if cause is NIOConnectionError {
      text = "unknown host name"
    } else if cause is ChannelError || cause as? NIOSSLError == NIOSSLError.uncleanShutdown {
      text = "the connection was closed"
    } else if cause is NIOSSLExtraError {
      text = "its certificate does not name this host"
    } else if text.contains("CERTIFICATE_VERIFY_FAILED") {
      text = "its certificate has expired or is not from a CA in ca_file"
    } else if text.contains("_ALERT_") {
      text = "it rejected the TLS handshake, so check cert_file and etcd's trusted CA: \(text)"
    }
    self.init(.unavailable, text)
  }
}
