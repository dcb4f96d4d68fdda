import Support

/// Decides when one process may lead, from what it reads in etcd. It does no I/O: `Elector` renews
/// the lease, reads the keys and carries out the directives.
///
/// A leader's process ends at ``deadline``, which is ``margin`` before its lease can expire. A
/// standby campaigns only if one of these proves that the previous leader's process has ended:
///
/// - The term is marked as ended, because its process was reaped or another standby had proof.
/// - etcd reported less than a second of its lease left, so its deadline has passed.
/// - The leader key has been absent for a whole lease, so no renewal was confirmed in that time.
///
/// The absence of the key alone proves nothing, because an operator can delete it. Times are on the
/// local monotonic clock. Clocks must run at about the same rate, but need not agree.
struct Election {
  /// The record of the latest leader. Unlike the leader key, it outlives the lease.
  struct Term: Codable, Equatable {
    var epoch: UInt64
    /// The name of the MDS, for operators.
    var name: String
    /// Identifies the supervisor, which runs one process at a time.
    var server: String
    var leaseSeconds: Int
    var hasEnded = false
  }

  /// The result of one linearizable read of the election's keys.
  struct View {
    var term: Term?
    /// The lease of the leader key; nil if the key is absent.
    var leaderLease: Int64?
    /// The whole seconds left on that lease, or -1 if unknown.
    var secondsLeft = -1
    /// Whether a standby other than this process is listed.
    var hasOtherStandby = false
  }

  enum Directive: Equatable {
    case wait
    /// Become the leader with this epoch, if the term is unchanged and the leader key is absent.
    case campaign(epoch: UInt64)
    /// Mark the term as ended and delete the leader key, if the term is unchanged.
    case endTerm
    /// Serve, and make sure that the process does not outlive this time.
    case lead(until: Instant)
    /// End the process.
    case stop
  }

  /// How long before its lease can expire a leader must have exited. It must be at least a second,
  /// because etcd reports the remaining time of a lease in whole seconds.
  static let margin = Duration.seconds(1)
  /// If two reads are further apart than this, a standby assumes that the lease was just renewed.
  private static let gapLimit = Duration.seconds(2)

  let server: String
  private(set) var isLeading = false
  /// When this process stops using its lease, unless a renewal is confirmed first.
  private(set) var deadline = Instant.zero
  private var heldLease: (id: Int64, duration: Duration)?
  private var term: Term?
  private var highestEpoch: UInt64 = 0
  private var lastRead: Instant?
  /// The latest of all estimates of when the lease of `term` expires.
  private var expiry = Instant.zero
  /// Whether the leader of `term` is known to be gone by `expiry`.
  private var isExpiryFinal = false
  /// If etcd lost or rolled back a term's record, the time by which that leader must have exited.
  private var lostTermExpiry = Instant.zero
  private var vacantSince: Instant?

  init(server: String) { self.server = server }

  /// Returns the lease to renew, or nil if a new one is needed. A lease is never used after its
  /// deadline, because other servers may have concluded that its holder is gone.
  func lease(now: Instant) -> Int64? { now < deadline ? heldLease?.id : nil }

  /// Records a standby's new lease, which was requested at `sent`.
  mutating func granted(_ lease: Int64, seconds: Int, sent: Instant) {
    guard !isLeading else { return }
    heldLease = (lease, .seconds(seconds))
    deadline = sent + .seconds(seconds) - Self.margin
  }

  /// Handles a read that followed an attempt to renew the lease.
  /// - Parameter renewed: when the renewal was sent; nil if etcd replied that the lease is gone.
  mutating func observed(
    _ view: View, renewed: Instant?, now: Instant, unixSeconds: UInt64
  ) -> Directive {
    guard let renewed, let lease = heldLease, now < deadline else {
      heldLease = nil
      return isLeading ? .stop : .wait
    }
    let holdsKey = view.leaderLease == lease.id && view.term?.server == server
    if isLeading, !holdsKey { return .stop }
    deadline = renewed + lease.duration - Self.margin
    isLeading = holdsKey
    if isLeading { return .lead(until: deadline) }

    follow(view, now: now)
    if let term, !term.hasEnded {
      return term.server == server || isExpiryFinal && now >= expiry ? .endTerm : .wait
    }
    guard view.leaderLease == nil, now >= lostTermExpiry else { return .wait }
    let since = vacantSince ?? now
    vacantSince = since
    // The server that led last gives the others one lease to take over.
    if term?.server == server, view.hasOtherStandby, now - since < lease.duration { return .wait }
    // The time of day raises the epoch even if etcd was restored from a backup.
    return .campaign(epoch: max(min(highestEpoch, .max - 1) + 1, unixSeconds))
  }

  /// Updates what is known about the end of the current term.
  private mutating func follow(_ view: View, now: Instant) {
    if view.term?.epoch != term?.epoch || view.term?.server != term?.server {
      if let term, (view.term?.epoch ?? 0) <= term.epoch {
        lostTermExpiry = now + .seconds(term.leaseSeconds)
      }
      lastRead = nil
      vacantSince = nil
      expiry = now
      isExpiryFinal = false
    }
    term = view.term
    guard let term else { return }
    highestEpoch = max(highestEpoch, term.epoch)
    let duration = Duration.seconds(term.leaseSeconds)
    guard view.leaderLease != nil else {
      if !isExpiryFinal {
        expiry = now + duration
        isExpiryFinal = true
      }
      return
    }
    // A lease's remaining time is not read linearizably: an etcd member that was frozen can report
    // too little. Waiting for the latest of all reported ends makes one such reply harmless.
    let isContinuous = lastRead.map { now - $0 <= Self.gapLimit } ?? false
    if !isContinuous { expiry = max(expiry, now + duration - Self.margin) }
    lastRead = now
    if view.secondsLeft > 0 {
      expiry = max(expiry, now + .seconds(min(view.secondsLeft, term.leaseSeconds)))
      isExpiryFinal = false
    } else if view.secondsLeft == 0, !isExpiryFinal {
      expiry = max(expiry, now + Self.margin / 2)
      isExpiryFinal = true
    }
  }
}
