import FoundationEssentials
import NIOCore
import NIOPosix

/// A client of etcd's v3 JSON API.
///
/// A call goes to the member that replied last. After an error or 200 ms without a reply it is also
/// sent to the next member, and so on until its timeout; the first reply counts. etcd may therefore
/// apply a call more than once, even after it has returned. Give writes conditions that allow this.
public final class EtcdClient: Sendable {
  /// A thread that does nothing else, so that a busy server does not delay lease renewals. Callers
  /// encode and decode on their own threads for the same reason.
  private static let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

  private let pool: ConnectionPool

  /// Creates a client without connecting. The PEM files are read again for each new connection.
  /// - Parameters:
  ///   - endpoints: the members, as `https://HOST:PORT` or `http://HOST:PORT`.
  ///   - caFile: the CAs of the members' certificates; nil for the system's.
  ///   - certFile: the client's certificate chain, if etcd requires one.
  ///   - keyFile: the unencrypted key of that certificate.
  /// - Throws: an error of kind `configuration` if there is no endpoint, or if an endpoint or a TLS
  ///   file is invalid.
  public init(
    endpoints: [String], caFile: String?, certFile: String?, keyFile: String?
  ) throws(EtcdError) {
    guard !endpoints.isEmpty else { throw EtcdError(.configuration, "no etcd endpoint is set") }
    var members: [ConnectionPool.Member] = []
    for url in endpoints { members.append(try ConnectionPool.Member(url)) }
    var tls = TLSFiles(ca: caFile, certificate: certFile, key: keyFile)
    if members.contains(where: \.usesTLS) { tls.reload() }
    if let failure = tls.failure { throw EtcdError(.configuration, failure) }
    pool = ConnectionPool(members: members, tls: tls, loop: Self.group.next())
  }

  deinit { close() }

  /// Performs a call. Cancelling the task does not end it before `timeout`.
  /// - Throws: an error of kind `unavailable` if no member replies in time, in which case the call
  ///   may still be applied; `leaseNotFound` or `refused` if etcd rejects it.
  public func send<Value>(
    _ call: EtcdCall<Value>, timeout: Duration
  ) async throws(EtcdError) -> Value {
    let response: Result<Data, EtcdError>
    do {
      response = .success(try await start(call, timeout).get())
    } catch {
      response = .failure(EtcdError(transport: error))
    }
    return try call.value(of: response)
  }

  /// Performs a call and blocks until it ends. It must not be used on an event loop.
  /// - Throws: an error of kind `unavailable` if no member replies in time, in which case the call
  ///   may still be applied; `leaseNotFound` or `refused` if etcd rejects it.
  public func wait<Value>(for call: EtcdCall<Value>, timeout: Duration) throws(EtcdError) -> Value {
    let response = Result<Data, any Error> { try start(call, timeout).wait() }
    return try call.value(of: response.mapError { EtcdError(transport: $0) })
  }

  /// Closes the idle connections, and the others when their calls end.
  public func close() { pool.loop.execute { [pool] in pool.close() } }

  private func start<Value>(_ call: EtcdCall<Value>, _ timeout: Duration) -> EventLoopFuture<Data> {
    let request = HedgedRequest(
      path: call.path, body: ByteBuffer(string: call.json), replyBytes: call.replyBytes,
      deadline: NIODeadline.now() + TimeAmount(max(timeout, .zero)), pool: pool)
    return pool.loop.flatSubmit { request.start() }
  }
}
