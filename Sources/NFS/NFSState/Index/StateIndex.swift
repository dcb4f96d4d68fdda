import NFSv4
import Support

/// The data that all state tables share.
///
/// There is one record per file and one per client, so that a request finds all state of its file
/// or client with a single lookup. Each table declares its own part of these records, and only that
/// table can change the part.
public struct StateIndex<OpenFile: Sendable>: Sendable {
  /// The state of each file.
  public var files = FileTable<OpenFile>()
  /// The state of each client, and the quotas that it counts against.
  public var clients: ClientTable
  public let limits: StateLimits
  var events = StateEvents<OpenFile>()
  private let instance: UInt32
  private var nextState: UInt64 = 1

  init(instance: UInt32, limits: StateLimits) {
    self.instance = instance
    self.limits = limits
    clients = ClientTable(limits: limits)
  }

  /// A result of `promiseStateid`, which the next new state gets.
  public var promised: StateidOther?

  /// Returns and clears the events recorded since the last call.
  public mutating func takeEvents() -> StateEvents<OpenFile>? {
    guard !events.isEmpty else { return nil }
    defer { events = StateEvents() }
    return events
  }

  /// Returns the identifier of a stateid whose open or lock will be created later.
  public mutating func promiseStateid(isLock: Bool) -> StateidOther {
    newStateid(isLock ? .lock : .open).other
  }

  mutating func newStateid(_ kind: StateidKind) -> Stateid4 {
    if let other = promised.take() { return Stateid4(seqid: 1, other: other) }
    defer { nextState += 1 }
    return Stateid4(
      seqid: 1, other: StateidOther(high: kind.rawValue << 56 | nextState, low: instance))
  }
}

/// The key of state that a client can hold once per file.
struct ClientFile: FastHashable, Sendable {
  let clientid: Clientid4
  let file: NfsFh4

  var hashedWords: (UInt64, UInt64) { (file.hashedWords.0, clientid) }
}
