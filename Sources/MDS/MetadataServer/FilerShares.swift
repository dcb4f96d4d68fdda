import DequeModule
import NFSv4
import ONCRPC
import Origin
import Support

/// Limits the slots of a client's session that wait for one filer, so that the others remain for
/// its calls to other exports. One user of one export gets three quarters of that share. A
/// user with few calls may exceed it by a quarter, so that busy users cannot keep others out.
///
/// Further calls queue while the share turns over quickly. The caller rejects each with
/// NFS4ERR_DELAY after a time, which frees its slot. Some large calls queue for longer, because
/// Linux sends a rejected WRITE again after 0.1 s, and its other calls wait behind those bytes.
struct FilerShares<Call: Sendable>: Sendable {
  /// A client's calls to one filer.
  struct Key: Hashable, Sendable {
    let client: Clientid4
    let filer: ExportThreads.Filer
  }

  /// A call's place in a share.
  struct Ticket: Hashable, Sendable {
    let key: Key
    let export: UInt32
    let user: RPCPrincipal
    /// The number of calls that the share allows.
    let limit: Int
    fileprivate var number: UInt64 = 0

    init(_ key: Key, export: UInt32, user: RPCPrincipal, limit: Int) {
      self.key = key
      self.export = export
      self.user = user
      self.limit = limit
    }
  }

  enum Decision {
    /// `finish` must follow.
    case run(Ticket)
    case queued(Ticket, for: Duration)
    case rejected
  }

  private struct Share {
    /// The oldest comes first.
    var running: [(ticket: Ticket, since: Instant)] = []
    var waiting = Deque<(ticket: Ticket, call: Call)>()
    /// When a call last ended, or the first one began.
    var progress: Instant

    /// Returns when the oldest of the calls began that keep another from running; nil if none does.
    func obstacle(to ticket: Ticket) -> Instant? {
      let own = running.filter {
        $0.ticket.export == ticket.export && $0.ticket.user == ticket.user
      }
      let limit = own.count < max(1, ticket.limit / 8) ? ticket.limit * 5 / 4 : ticket.limit
      guard running.count < limit else { return running.first?.since }
      return own.count < max(1, ticket.limit * 3 / 4) ? nil : own.first?.since
    }
  }

  /// How long a call may queue. A longer time spares a busy client more retries, and delays its
  /// other exports for longer when a filer stops.
  static var timeLimit: Duration { .milliseconds(500) }
  /// The same for a large call, while the filer makes progress.
  static var largeTimeLimit: Duration { .seconds(5) }

  /// A share ends with its last call.
  private var shares: [Key: Share] = [:]
  private var lastNumber: UInt64 = 0

  mutating func enter(_ call: Call, _ ticket: Ticket, isLarge: Bool, now: Instant) -> Decision {
    var ticket = ticket
    lastNumber += 1
    ticket.number = lastNumber
    guard let oldest = shares[ticket.key]?.obstacle(to: ticket) else {
      shares[ticket.key, default: Share(progress: now)].running.append((ticket, now))
      return .run(ticket)
    }
    // With the calls that exceed the share, that leaves a sixteenth of a client's slots.
    let isHeld =
      shares[ticket.key].map {
        isLarge && $0.waiting.count < ticket.limit * 5 / 8
          && now - $0.progress < Self.largeTimeLimit
      } == true
    guard isHeld || now - oldest < Self.timeLimit else { return .rejected }
    shares[ticket.key]?.waiting.append((ticket, call))
    return .queued(ticket, for: isHeld ? Self.largeTimeLimit : Self.timeLimit)
  }

  /// Ends a running call, and returns the one that runs in its place.
  mutating func finish(_ ticket: Ticket, now: Instant) -> (ticket: Ticket, call: Call)? {
    guard var share = shares.removeValue(forKey: ticket.key) else { return nil }
    share.running.removeAll { $0.ticket.number == ticket.number }
    share.progress = now
    let next = share.waiting.firstIndex { share.obstacle(to: $0.ticket) == nil }
      .map { share.waiting.remove(at: $0) }
    if let next { share.running.append((next.ticket, now)) }
    if !share.running.isEmpty { shares[ticket.key] = share }
    return next
  }

  /// Removes and returns a call that is still queued.
  mutating func cancel(_ ticket: Ticket) -> Call? {
    shares[ticket.key]?.waiting.firstIndex { $0.ticket.number == ticket.number }
      .flatMap { shares[ticket.key]?.waiting.remove(at: $0).call }
  }
}
