import GossipCipher
import Support

/// Decides for each gossip address whether datagrams go there by UDP or over TCP, and finds out
/// which members cannot be reached by UDP.
///
///     (no entry) ── a ping or join gets no reply, or a datagram arrives over TCP ──▶ suspect
///     suspect ── four UDP echoes are lost while TCP replies ──▶ blocked
///     suspect, blocked ── a UDP echo returns ──▶ working ── 30 s ──▶ (no entry)
///     suspect, blocked ── TCP fails, or the member is gone ──▶ (no entry)
///
/// A dead member does not reply over TCP either, so its path never becomes blocked. None of the
/// timers of ``Swim`` depend on this type, so failure detection takes as long as with UDP alone.
public struct GossipPaths: Sendable {
  /// How a datagram is sent.
  public enum Transport: Hashable, Sendable {
    case udp
    /// By both UDP and TCP. The receiver's replay protection drops the second copy.
    case udpAndTCP
    case tcp
  }

  /// An action that the caller must perform.
  public enum Action: Hashable, Sendable {
    /// Retransmit a request whose reply is overdue.
    case retry([UInt8], to: GossipEndpoint)
    /// Send an echo request by UDP, and call ``echoReturned(from:now:)`` if it returns.
    case echo(GossipEndpoint)
    /// Make an empty call over TCP, and pass its result to ``tcpFinished(_:succeeded:)``.
    case checkTCP(GossipEndpoint)
  }

  static let checkInterval = Duration.seconds(1)
  /// Lost echoes after which a path is blocked. A lower value mistakes packet loss for a firewall;
  /// a higher one reports a firewall later.
  static let lostEchoLimit = 4
  /// Maximum number of suspect paths, and of other paths, that are checked per interval.
  static let checkLimit = 16
  /// How long an unused path is kept, unless it is a blocked path to a live member.
  static let idleLimit = Duration.seconds(10)
  /// How long a returned echo counts as evidence that UDP works.
  static let workingLimit = Duration.seconds(30)
  /// Maximum number of requests that wait for replies. Further ones are not retried.
  static let requestLimit = 512

  private enum State: Hashable {
    case working
    /// `isProbed`: a probe used the path, so its verdict counts towards ``prefersTCP``.
    case suspect(lostEchoes: Int = 0, tcpReplied: Bool = false, isProbed: Bool = false)
    case blocked
  }

  private struct Path {
    var state: State
    /// The time of the last use or, for a working path, of the last echo.
    var usedAt: Instant
    var checkedAt: Instant
  }

  private struct Request {
    /// The sequence number of a ping; nil for a join.
    var sequence: UInt32?
    var target: GossipEndpoint
    var payload: [UInt8]
    var transport: Transport
    var retryAt: Instant
  }

  /// Whether untested paths are assumed to be blocked, because UDP is blocked to most members. A
  /// member of a large cluster would otherwise have to discover each path separately.
  public private(set) var prefersTCP = false

  private let retryDelay: Duration
  private let pathLimit: Int
  private var paths: [GossipEndpoint: Path] = [:]
  /// Ordered by `retryAt`.
  private var requests: [Request] = []
  /// One bit for each of the last 16 probes, set if its path was blocked.
  private var recentProbes: UInt16 = 0
  private var nextCheckAt = Instant.zero
  private var actions: [Action] = []

  /// Starts with UDP for all addresses.
  public init(settings: SwimSettings) {
    // Retry early enough that two new TCP connections can be set up before the probe times out.
    retryDelay = settings.probeTimeout / 2
    pathLimit = settings.memberLimit
  }

  /// The number of addresses with an entry, at most ``SwimSettings/memberLimit``.
  public var count: Int { paths.count }

  /// The addresses that reply over TCP but not by UDP, in no particular order.
  public var blocked: [GossipEndpoint] { paths.filter { $0.value.state == .blocked }.map(\.key) }

  /// When ``tick(now:isMember:)`` is due; nil while there is nothing to do.
  public var nextDeadline: Instant? {
    [requests.first?.retryAt, paths.isEmpty ? nil : nextCheckAt].compactMap { $0 }.min()
  }

  /// Returns and clears the actions that earlier calls have queued.
  public mutating func takeActions() -> [Action] {
    defer { actions = [] }
    return actions
  }

  // MARK: Sending

  /// Chooses the transport for a datagram.
  /// - Parameter targetPrefersTCP: the target's record has ``MemberFlags/prefersTCP``.
  public mutating func transport(
    to target: GossipEndpoint, targetPrefersTCP: Bool, now: Instant
  ) -> Transport {
    if paths[target] == nil, prefersTCP || targetPrefersTCP { suspect(target, now: now) }
    guard let state = paths[target]?.state, state != .working else { return .udp }
    paths[target]?.usedAt = now
    return state == .blocked ? .tcp : .udpAndTCP
  }

  /// Records a payload of ``Swim`` that was sent. A ping or a join is retried once if its reply is
  /// overdue.
  public mutating func sent(
    _ payload: [UInt8], to target: GossipEndpoint, by transport: Transport, now: Instant
  ) {
    let sequence: UInt32?
    switch SwimDatagram.head(of: payload)?.head {
    case .ping(let number, _, _)?:
      sequence = number
      recordProbe(of: target)
    case .join?: sequence = nil
    default: return
    }
    guard requests.count < Self.requestLimit else { return }
    requests.append(
      Request(
        sequence: sequence, target: target, payload: payload, transport: transport,
        retryAt: now + retryDelay))
  }

  // MARK: Receiving

  /// Records a payload for ``Swim`` that arrived by either transport.
  public mutating func received(_ payload: [UInt8], from source: GossipEndpoint) {
    guard !requests.isEmpty, let (sender, head) = SwimDatagram.head(of: payload) else { return }
    switch head {
    // An ack forwarded by another member is no evidence about the direct path.
    case .ack(let sequence, let subject, _) where subject == sender:
      guard let index = requests.firstIndex(where: { $0.sequence == sequence }) else { return }
      if requests.remove(at: index).transport == .udp { recordProbe(isBlocked: false) }
    case .members: requests.removeAll { $0.sequence == nil && $0.target == source }
    default: break
    }
  }

  /// Records that a datagram arrived over TCP. Its sender is not receiving UDP replies, so replies
  /// use TCP as well.
  public mutating func arrivedOverTCP(from source: GossipEndpoint, now: Instant) {
    suspect(source, now: now)
  }

  /// Records that an echo returned, which proves that UDP works in both directions.
  public mutating func echoReturned(from target: GossipEndpoint, now: Instant) {
    guard let state = paths[target]?.state else { return }
    if case .suspect(_, _, isProbed: true) = state { recordProbe(isBlocked: false) }
    paths[target] = Path(state: .working, usedAt: now, checkedAt: now)
  }

  /// Records the result of a call over TCP.
  public mutating func tcpFinished(_ target: GossipEndpoint, succeeded: Bool) {
    guard let state = paths[target]?.state, state != .working else { return }
    if !succeeded {
      paths[target] = nil
    } else if case .suspect(let lostEchoes, _, let isProbed) = state {
      paths[target]?.state = .suspect(lostEchoes: lostEchoes, tcpReplied: true, isProbed: isProbed)
    }
  }

  /// Records that the member at an address has failed or left.
  public mutating func forget(_ target: GossipEndpoint) { paths[target] = nil }

  // MARK: Time

  /// Retries overdue requests and checks paths.
  /// - Parameter isMember: whether a live member has the address. Only those become blocked.
  public mutating func tick(now: Instant, isMember: (GossipEndpoint) -> Bool) {
    let overdue = Array(requests.prefix { $0.retryAt <= now })
    requests.removeFirst(overdue.count)
    for request in overdue {
      suspect(request.target, now: now)
      if request.sequence != nil, request.transport == .udp { recordProbe(of: request.target) }
      actions.append(.retry(request.payload, to: request.target))
    }
    guard nextCheckAt <= now else { return }
    nextCheckAt = now + Self.checkInterval
    paths = paths.filter { target, path in
      if path.state == .blocked, isMember(target) { return true }
      return now - path.usedAt < (path.state == .working ? Self.workingLimit : Self.idleLimit)
    }
    var undecided: [(target: GossipEndpoint, priority: Int)] = []
    var others: [(target: GossipEndpoint, checkedAt: Instant)] = []
    for (target, path) in paths
    where path.state != .working && now - path.checkedAt >= Self.checkInterval / 2 {
      if case .suspect(let lostEchoes, _, let isProbed) = path.state, isMember(target) {
        // Checks in progress go first, so that some finish even if many paths are suspect.
        undecided.append((target, lostEchoes + (isProbed ? Self.lostEchoLimit : 0)))
      } else {
        others.append((target, path.checkedAt))
      }
    }
    for entry in undecided.sorted(by: { $0.priority > $1.priority }).prefix(Self.checkLimit) {
      countLostEcho(entry.target)
      echo(entry.target, now: now)
      actions.append(.checkTCP(entry.target))
    }
    for entry in others.sorted(by: { $0.checkedAt < $1.checkedAt }).prefix(Self.checkLimit) {
      echo(entry.target, now: now)
    }
  }

  /// The last echo has not returned. That counts only if the member replied over TCP meanwhile.
  private mutating func countLostEcho(_ target: GossipEndpoint) {
    guard case .suspect(let lostEchoes, tcpReplied: true, let isProbed)? = paths[target]?.state
    else { return }
    if lostEchoes + 1 < Self.lostEchoLimit {
      paths[target]?.state = .suspect(lostEchoes: lostEchoes + 1, isProbed: isProbed)
    } else {
      paths[target]?.state = .blocked
      if isProbed { recordProbe(isBlocked: true) }
    }
  }

  private mutating func suspect(_ target: GossipEndpoint, now: Instant) {
    if let state = paths[target]?.state, state != .working {
      paths[target]?.usedAt = now
    } else if paths[target] != nil || paths.count < pathLimit {
      paths[target] = Path(state: .suspect(), usedAt: now, checkedAt: now)
      echo(target, now: now)
    }
  }

  private mutating func echo(_ target: GossipEndpoint, now: Instant) {
    paths[target]?.checkedAt = now
    actions.append(.echo(target))
  }

  /// Probes go to all members in turn, which makes them an unbiased sample of the paths.
  private mutating func recordProbe(of target: GossipEndpoint) {
    switch paths[target]?.state {
    case .suspect(let lostEchoes, let tcpReplied, _)?:
      paths[target]?.state = .suspect(
        lostEchoes: lostEchoes, tcpReplied: tcpReplied, isProbed: true)
    case .blocked?: recordProbe(isBlocked: true)
    case .working?, nil: break
    }
  }

  private mutating func recordProbe(isBlocked: Bool) {
    recentProbes = recentProbes << 1 | (isBlocked ? 1 : 0)
    // The gap between the two thresholds keeps the member's record from changing often.
    prefersTCP = recentProbes.nonzeroBitCount >= (prefersTCP ? 3 : 8)
  }
}
