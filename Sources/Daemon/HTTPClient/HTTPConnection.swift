import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

/// The client's end of an HTTP/1.1 connection, which carries one request at a time.
public struct HTTPConnection: Sendable {
  /// How the server is reached.
  public enum Transport: Sendable {
    /// A new TCP connection. With a TLS context, the server's certificate must name the host.
    case tcp(tls: NIOSSLContext?)
    /// A new connection to the Unix socket with this name.
    case unixSocket(String)
    /// A connected socket, which the connection takes over.
    case connected(CInt)
  }

  /// A complete response.
  public struct Response: Hashable, Sendable {
    /// The HTTP status code.
    public var status = 0
    /// The body, without its transfer encoding.
    public var body: [UInt8] = []
  }

  /// A limit that a response exceeded. The connection is then closed.
  public enum Failure: Error {
    /// The response was not complete at the deadline.
    case timedOut
    /// The body is longer than the limit.
    case tooLarge
  }

  /// The underlying channel.
  public let channel: any Channel
  private let authority: String
  /// It outlives the pipeline, so that a request learns why the TLS handshake before it failed.
  private let reader: NIOLoopBound<ResponseReader>

  /// Opens a connection. The future fails with NIO's errors.
  /// - Parameters:
  ///   - host: the server's name or address, which each request names in its `Host` header.
  ///   - bodyLimit: the maximum size of a response body, in bytes.
  public static func open(
    host: String, port: Int, over transport: Transport, bodyLimit: Int = 64 << 20,
    on group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton, deadline: NIODeadline
  ) -> EventLoopFuture<Self> {
    let address = try? SocketAddress(ipAddress: host, port: port)
    let bootstrap = ClientBootstrap(group: group).connectTimeout(deadline - NIODeadline.now())
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let pipeline = channel.pipeline.syncOperations
          if case .tcp(let context?) = transport {
            // SNI cannot carry an address. Without a name, the remote address is verified.
            let name: String? = address == nil ? host : nil
            try pipeline.addHandler(NIOSSLClientHandler(context: context, serverHostname: name))
          }
          try pipeline.addHTTPClientHandlers()
          try pipeline.addHandler(ResponseReader(bodyLimit: bodyLimit))
        }
      }
    let connected: EventLoopFuture<any Channel> =
      switch (transport, address) {
      case (.tcp, let address?): bootstrap.connect(to: address)
      case (.tcp, nil): bootstrap.connect(host: host, port: port)
      case (.unixSocket(let name), _): bootstrap.connect(unixDomainSocketPath: name)
      case (.connected(let socket), _): bootstrap.withConnectedSocket(socket)
      }
    let authority = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    return connected.flatMapThrowing { channel in
      let reader = try channel.pipeline.syncOperations.handler(type: ResponseReader.self)
      return Self(
        channel: channel, authority: authority,
        reader: NIOLoopBound(reader, eventLoop: channel.eventLoop))
    }
  }

  /// Sends a request. The future fails with ``Failure``, with `ChannelError.eof` if the server
  /// closes the connection instead of responding, or with the error of TLS or of the HTTP parser.
  /// - Parameter json: the body, which may be empty.
  public func send(
    _ method: HTTPMethod, _ path: String, headers: HTTPHeaders = [:], json: ByteBuffer = .init(),
    deadline: NIODeadline
  ) -> EventLoopFuture<Response> {
    var head = HTTPRequestHead(version: .http1_1, method: method, uri: path, headers: headers)
    head.headers.add(name: "Host", value: authority)
    if method != .GET { head.headers.add(name: "Content-Length", value: "\(json.readableBytes)") }
    if json.readableBytes > 0 { head.headers.add(name: "Content-Type", value: "application/json") }
    let parts: [HTTPClientRequestPart] = [.head(head), .body(.byteBuffer(json)), .end(nil)]
    let loop = channel.eventLoop
    return loop.flatSubmit {
      let reader = self.reader.value
      if let failure = reader.failure { return loop.makeFailedFuture(failure) }
      let promise = loop.makePromise(of: Response.self)
      reader.promise = promise
      let timer = loop.scheduleTask(deadline: deadline) {
        self.channel.pipeline.fireErrorCaught(Failure.timedOut)
      }
      // A write error is ignored, because the reader gets its cause or an early response.
      for part in parts { self.channel.write(part, promise: nil) }
      self.channel.flush()
      return promise.futureResult.always { _ in timer.cancel() }
    }
  }

  /// Sends a single request and closes the connection, also if the task is cancelled.
  /// - Throws: the errors of ``send(_:_:headers:json:deadline:)``.
  public func sendAndClose(
    _ method: HTTPMethod, _ path: String, headers: HTTPHeaders = [:], json: ByteBuffer = .init(),
    deadline: NIODeadline
  ) async throws -> Response {
    defer { close() }
    var headers = headers
    headers.add(name: "Connection", value: "close")
    let response = send(method, path, headers: headers, json: json, deadline: deadline)
    return try await withTaskCancellationHandler {
      try await response.get()
    } onCancel: {
      channel.pipeline.fireErrorCaught(CancellationError())
    }
  }

  /// Whether the connection can carry another request. Use it only on the channel's event loop.
  public var isReusable: Bool { channel.isActive && reader.value.failure == nil }

  /// Closes the connection without waiting.
  public func close() { channel.close(promise: nil) }
}

/// Collects the response to a connection's current request.
private final class ResponseReader: ChannelInboundHandler {
  typealias InboundIn = HTTPClientResponsePart

  var promise: EventLoopPromise<HTTPConnection.Response>?
  /// Why the connection cannot carry another request.
  private(set) var failure: (any Error)?
  private let bodyLimit: Int
  private var response = HTTPConnection.Response()

  init(bodyLimit: Int) { self.bodyLimit = bodyLimit }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch unwrapInboundIn(data) {
    case .head(let head):
      response.status = Int(head.status.code)
      if !head.isKeepAlive { failure = ChannelError.eof }
    case .body(let bytes):
      guard bytes.readableBytes <= bodyLimit - response.body.count else {
        return errorCaught(context: context, error: HTTPConnection.Failure.tooLarge)
      }
      bytes.withUnsafeReadableBytes { response.body.append(contentsOf: $0) }
    case .end:
      finish(.success(response))
    }
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    failure = failure ?? error
    finish(.failure(error))
    context.close(promise: nil)
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    failure = failure ?? ChannelError.eof
    finish(.failure(ChannelError.eof))
  }

  private func finish(_ result: Result<HTTPConnection.Response, any Error>) {
    let waiting = promise
    promise = nil
    response = HTTPConnection.Response()
    waiting?.completeWith(result)
  }
}
