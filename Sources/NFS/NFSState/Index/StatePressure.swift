import NFSv4
import Support

/// A limit on client state. The raw value is its label in metrics.
public enum StateLimit: String, CaseIterable, Sendable {
  /// An open or a lock was delayed because descriptors are scarce.
  case descriptors
  /// An open or a lock was delayed because the host's opens and locks fill its share of memory.
  case memory
  /// An open was delayed because the client has the maximum number of opens.
  case opensPerClient = "opens_per_client"
  /// A delegation was withheld to save descriptors.
  case delegatedFiles = "delegated_files"
  /// A delegation was withheld or recalled because the host is near its share of memory.
  case recallableMemory = "recallable_memory"
  /// A layout or a grant was refused, so the client reads from the metadata server.
  case peerReads = "peer_reads"
  /// A delegation was withheld because the client has the maximum number.
  case delegationsPerClient = "delegations_per_client"
}

/// Records which limits on client state were reached, and paces the recalls that follow.
///
/// Clients work without recallable state (delegations, layouts and grants), so it must never keep
/// an OPEN from succeeding. It does not count against the limits on opens and locks, and it is
/// recalled when resources are short. Delegations are withheld first, because they only save RPCs.
/// Layouts and grants are what lets peers serve, so they are refused only as a last resort.
struct StatePressure: Sendable {
  /// The minimum time between two rounds of recalls. A round visits every client under the lock,
  /// and Linux retries a delayed OPEN after 100 ms.
  private static let roundInterval = Duration.milliseconds(100)
  /// The maximum number of delegations recalled from one client in a round.
  static let recallsPerClient = 256
  /// A round stops after this many recalls, which bounds how long it holds the lock.
  static let recallsPerRound = 4096

  /// How often each limit was reached since the start.
  private(set) var hits: [StateLimit: Int] = [:]
  /// A host was near its share of memory since the last round.
  var isMemoryShort = false
  /// An open or a lock was refused for lack of descriptors since the last round. The refusal closes
  /// the request's own descriptors, so the shortage may not be visible afterwards.
  var areDescriptorsShort = false
  /// The time of the last periodic maintenance, which runs about once a second.
  var now = Instant.zero
  private(set) var unreported: [StateLimit: Clientid4] = [:]
  private var lastRound: Instant?

  mutating func reached(_ limit: StateLimit, by clientid: Clientid4) {
    hits[limit, default: 0] += 1
    unreported[limit] = clientid
  }

  mutating func takeUnreported() -> [StateLimit: Clientid4] {
    defer { unreported = [:] }
    return unreported
  }

  /// - Returns: false if the last round was too recent.
  mutating func beginRound(now: Instant) -> Bool {
    if let lastRound, now - lastRound < Self.roundInterval { return false }
    lastRound = now
    areDescriptorsShort = false
    isMemoryShort = false
    return true
  }
}
