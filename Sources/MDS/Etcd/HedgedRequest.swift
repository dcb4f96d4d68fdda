import FoundationEssentials
import NIOCore

/// Sends one request to one member after another until one replies. It is confined to the pool's
/// event loop.
///
/// Earlier attempts stay open, because their member may only be slow. A member is also asked more
/// than once, because it does not reply to a request that it forwarded to a failed leader.
final class HedgedRequest: @unchecked Sendable {
  /// How long to wait for a reply before also trying the next member. A shorter interval bypasses
  /// an unresponsive member sooner, but duplicates more requests.
  private static let interval = TimeAmount.milliseconds(200)
  /// The number of attempts that cover an election in etcd. Later ones are a second apart.
  private static let fastAttempts = 25

  private let path: String
  private let body: ByteBuffer
  private let transferTime: TimeAmount
  private let deadline: NIODeadline
  private let pool: ConnectionPool
  /// Nil once the request has ended.
  private var promise: EventLoopPromise<Data>?
  private var timer: Scheduled<Void>?
  private var firstMember = 0
  private var attempts = 0
  /// The last failure of each member that was asked.
  private var failures: [Int: String] = [:]

  init(
    path: String, body: ByteBuffer, replyBytes: Int, deadline: NIODeadline, pool: ConnectionPool
  ) {
    self.path = path
    self.body = body
    // The estimate assumes 2 MB/s, which even a busy etcd member exceeds.
    transferTime = .microseconds(Int64(body.readableBytes + replyBytes) / 2)
    self.deadline = deadline
    self.pool = pool
  }

  func start() -> EventLoopFuture<Data> {
    let promise = pool.loop.makePromise(of: Data.self)
    self.promise = promise
    firstMember = pool.preferred
    attempt()
    return promise.futureResult
  }

  private func attempt() {
    timer?.cancel()
    let member = (firstMember + attempts) % pool.members.count
    // This also moves on from an unresponsive member if the timeout allows only one attempt.
    pool.preferred = member
    let now = NIODeadline.now()
    guard now < deadline else { return finish(.failure(timeoutError)) }
    attempts += 1
    failures[member] = failures[member] ?? "no reply in time"
    let pause: TimeAmount = attempts < Self.fastAttempts ? Self.interval : .seconds(1)
    let next: NIODeadline = now + (pause + transferTime)
    timer = pool.loop.scheduleTask(deadline: min(next, deadline)) {
      if self.promise != nil { self.attempt() }
    }
    pool.post(body, to: path, at: member, deadline: deadline).whenComplete {
      self.received($0, from: member)
    }
  }

  private func received(_ result: Result<Data, any Error>, from member: Int) {
    guard promise != nil else { return }
    let result = result.mapError { EtcdError(transport: $0) }
    if case .failure(let error) = result, error.kind == .unavailable {
      if NIODeadline.now() < deadline { failures[member] = error.description }
      if attempts < pool.members.count { attempt() }
    } else {
      pool.preferred = member
      finish(result)
    }
  }

  private var timeoutError: EtcdError {
    var reasons = failures.map { "\(pool.members[$0.key].url): \($0.value)" }.sorted()
    if let failure = pool.tls.failure { reasons.append(failure) }
    return EtcdError(.unavailable, "etcd is unavailable (\(reasons.joined(separator: "; ")))")
  }

  private func finish(_ result: Result<Data, EtcdError>) {
    let waiting = promise
    promise = nil
    timer?.cancel()
    timer = nil
    waiting?.completeWith(result.mapError { $0 as any Error })
  }
}
