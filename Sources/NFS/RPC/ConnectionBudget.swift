/// Limits the memory that all connections of a listener use for calls in progress, unsent replies
/// and incomplete requests.
///
/// Half is for calls and replies. A connection is not read while it uses its share of that half,
/// and none is read when the half is exhausted. The other half is for requests. When it is
/// exhausted, reading pauses for requests of more than 8 KiB. Stalled connections are closed, and
/// sooner when the budget is low; see `StallClock`.
public final class ConnectionBudget: Sendable {
  /// 1 GiB, or an eighth of the machine's memory if that is less.
  public static var defaultBytes: Int {
    min(1 << 30, MachineMemory.bytes.map { $0 / 8 } ?? .max)
  }

  /// The minimum budget at which connections can make progress.
  static let leastBytes = 16 << 20
  /// The charge for a call in progress: the size of the largest READ reply.
  static let callBytes = 1 << 20
  /// A request may always use this much, so that small requests never wait for large ones.
  static let leastRequestBytes = 8 << 10

  let replies: ByteBudget
  let requests: ByteBudget

  /// - Parameter limitBytes: values below 16 MiB are raised to that.
  public init(limitBytes: Int = ConnectionBudget.defaultBytes) {
    let limit = max(limitBytes, Self.leastBytes)
    replies = ByteBudget(limitBytes: limit / 2)
    requests = ByteBudget(limitBytes: limit / 2)
  }

  /// How many calls a connection that is not a member's may now have in progress, at least.
  public var callsPerConnection: Int { max(1, replies.shareBytes / Self.callBytes) }

  /// The bytes that connections use now. Each call in progress counts as 1 MiB.
  public var heldBytes: Int { replies.usedBytes + requests.usedBytes }
}
