import FoundationEssentials
import Glibc
import NIOCore
import NIOHTTP1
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

    var authority: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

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
  private var idle: [[any Channel]]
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
    for channel in idle.joined() { channel.close(promise: nil) }
  }

  /// Sends a request to one member and returns the body of a successful response.
  func post(
    _ body: ByteBuffer, to path: String, at member: Int, deadline: NIODeadline
  ) -> EventLoopFuture<Data> {
    let headers: HTTPHeaders = [
      "Host": members[member].authority, "Content-Type": "application/json",
      "Content-Length": "\(body.readableBytes)",
      // A member without a leader then reports that, instead of holding the request.
      "Grpc-Metadata-Hasleader": "true",
    ]
    let head = HTTPRequestHead(
      version: .http1_1, method: .POST, uri: "/v3/" + path, headers: headers)
    return connection(to: member, deadline: deadline).flatMap { channel in
      let promise = self.loop.makePromise(of: Data.self)
      let timer = self.loop.scheduleTask(deadline: deadline) { channel.close(promise: nil) }
      promise.futureResult.whenComplete { _ in
        timer.cancel()
        if channel.isActive, self.idle[member].count < self.idleLimit {
          self.idle[member].append(channel)
        } else {
          channel.close(promise: nil)
        }
      }
      if let reader = ResponseReader.usable(in: channel) {
        reader.promise = promise
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        channel.write(HTTPClientRequestPart.body(.byteBuffer(body)), promise: nil)
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
      } else {
        promise.fail(ChannelError.ioOnClosedChannel)
      }
      return promise.futureResult
    }
  }

  private func connection(to index: Int, deadline: NIODeadline) -> EventLoopFuture<any Channel> {
    while let channel = idle[index].popLast() {
      if ResponseReader.usable(in: channel) != nil { return loop.makeSucceededFuture(channel) }
    }
    let member = members[index]
    if member.usesTLS { tls.reload() }
    let context = member.usesTLS ? tls.context : nil
    // SNI cannot carry an address. Without a name, the remote address is verified.
    let address = try? SocketAddress(ipAddress: member.host, port: member.port)
    let bootstrap = ClientBootstrap(group: loop).connectTimeout(deadline - NIODeadline.now())
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let pipeline = channel.pipeline.syncOperations
          if let context {
            let name: String? = address == nil ? member.host : nil
            try pipeline.addHandler(NIOSSLClientHandler(context: context, serverHostname: name))
          }
          try pipeline.addHTTPClientHandlers()
          try pipeline.addHandler(ResponseReader())
        }
      }
    if let address { return bootstrap.connect(to: address) }
    return bootstrap.connect(host: member.host, port: member.port)
  }
}

/// Collects the response to a connection's current request.
private final class ResponseReader: ChannelInboundHandler {
  typealias InboundIn = HTTPClientResponsePart

  private static let bodyLimit = 16 << 20

  var promise: EventLoopPromise<Data>?
  private var isReusable = true
  private var status: UInt = 0
  private var body = Data()

  /// Returns the reader of a connection that can carry another request.
  static func usable(in channel: any Channel) -> ResponseReader? {
    let reader = try? channel.pipeline.syncOperations.handler(type: ResponseReader.self)
    return channel.isActive && reader?.isReusable == true ? reader : nil
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch unwrapInboundIn(data) {
    case .head(let head):
      status = head.status.code
      if !head.isKeepAlive { isReusable = false }
    case .body(let bytes):
      guard bytes.readableBytes <= Self.bodyLimit - body.count else {
        return errorCaught(context: context, error: EtcdError(.refused, "the reply is too large"))
      }
      bytes.withUnsafeReadableBytes { body.append(contentsOf: $0) }
    case .end:
      // Every result begins with a header. Without this check, an error in a stream (which has
      // status 200) or a proxy's "{}" would read as a missing lease or key.
      let hasHeader = String(decoding: body.prefix(64), as: UTF8.self).contains("\"header\"")
      if status == 200, hasHeader {
        finish(.success(body))
      } else {
        finish(.failure(EtcdError(status: status, body: body)))
      }
      if !isReusable { context.close(promise: nil) }
    }
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    isReusable = false
    finish(.failure(error))
    context.close(promise: nil)
  }

  func handlerRemoved(context: ChannelHandlerContext) { finish(.failure(ChannelError.eof)) }

  private func finish(_ result: Result<Data, any Error>) {
    let waiting = promise
    promise = nil
    body = Data()
    waiting?.completeWith(result)
  }
}

extension EtcdError {
  /// Describes a failure of a connection.
  init(transport error: any Error) {
    if let error = error as? EtcdError {
      self = error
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
