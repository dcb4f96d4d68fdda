/// The tunables of ``Swim`` and their costs. The presets are ``lan``, ``wan`` and ``local``.
///
/// With n members and h = 76 bytes of UDP, IPv4 and encryption overhead per datagram:
///
///     idle traffic, bytes/s      ≈ 2 · (h + 33) / probeInterval + 2 · (h + 22) / syncInterval
///     first probe after a crash  ≈ 1.6 · probeInterval, averaged over the cluster
///     that probe's timeout       = probeInterval
///     from suspicion to death    = suspicionMultiplier · max(1, log10 n) · probeInterval, with
///                                  suspicionMultiplier − 2 confirmations by others; up to
///                                  suspicionMaximum times that with none
///     a broadcast takes          ≈ log(n) / log(1 + gossipFanout) hops that average an eighth of
///                                  gossipInterval, and is sent by each member
///                                  retransmitMultiplier · ceil(log10(n + 1)) times
///
/// All members should use the same settings, but differences do no harm.
public struct SwimSettings: Hashable, Sendable {
  // MARK: Failure detection

  /// The interval between probes. Detection time and idle traffic scale with it: each member sends
  /// one ping and, on average, one ack per interval, regardless of cluster size.
  public var probeInterval = Duration.seconds(1)
  /// How long to wait for an ack before requesting indirect probes. It should exceed the p99
  /// round-trip time and be at most half of `probeInterval`, to leave time for the indirect probes.
  public var probeTimeout = Duration.milliseconds(500)
  /// The number of indirect probes after an unanswered ping (k in the SWIM paper). Each costs 4
  /// datagrams.
  public var indirectProbes = 3
  /// Scales the time a suspect has to refute. A larger value causes fewer false positives and
  /// slower detection.
  public var suspicionMultiplier = 4
  /// The factor by which the suspicion timeout is longer without any confirmation (Lifeguard's β is
  /// 6).
  public var suspicionMaximum = 6
  /// The maximum local health score (Lifeguard's S is 8). The probe interval and timeout grow by a
  /// factor of up to 1 + this value after failed probes, missing nacks and refutations.
  public var localHealthMaximum = 8
  /// A call this much later than ``Swim/nextDeadline`` means that the local process stalled, and
  /// the lost time is excluded from all deadlines. It should exceed normal timer jitter and be less
  /// than `probeTimeout`.
  public var latenessAllowed = Duration.milliseconds(200)

  // MARK: Dissemination

  /// The interval between gossip rounds while rumors are queued. Nothing is sent when idle. A new
  /// rumor is first sent within a quarter of this interval.
  public var gossipInterval = Duration.milliseconds(100)
  /// The number of random members that receive each gossip datagram.
  public var gossipFanout = 3
  /// The maximum number of datagrams per target in one round. A node sends at most gossipFanout ·
  /// gossipBurst · (28 + 1,400) / gossipInterval bytes/s. Dividing that by the number of
  /// retransmissions gives the rate of rumors that the cluster can spread.
  public var gossipBurst = 4
  /// λ: each member sends each rumor λ · ceil(log10(n + 1)) times. The probability that a member
  /// misses a rumor is about e to the minus that number; anti-entropy repairs the loss.
  public var retransmitMultiplier = 4
  /// The capacity of the broadcast queue. When it is full, the most often sent and then the oldest
  /// broadcasts are dropped and counted. Each takes at most 1,100 bytes.
  public var broadcastLimit = 1024
  /// The rate limit for broadcasts from one origin, with bursts of twice as many. Excess broadcasts
  /// are dropped and counted.
  public var broadcastsPerSecond = 100
  /// The minimum interval between load updates. Above 64 members it is multiplied by n / 64, so the
  /// traffic per node is independent of n: about 64 · 45 · retransmissions / loadInterval bytes/s
  /// if every load changes constantly.
  public var loadInterval = Duration.seconds(1)
  /// A load is gossiped when one of its metrics changes by more than this fraction of the larger
  /// value.
  public var loadChange = 0.2

  // MARK: Joining and anti-entropy

  /// The initial interval between join attempts. It doubles after each attempt, up to 32 times this
  /// value.
  public var joinInterval = Duration.seconds(1)
  /// The maximum number of member list datagrams, of about 12 members each, that a seed sends to a
  /// joining member. The rest of the list comes from those members.
  public var joinPages = 8
  /// The total rate limit for member list datagrams sent to joining members. When it is exhausted,
  /// each gets only one datagram.
  public var joinPagesPerSecond = 64
  /// The interval between comparisons of the member list with another member's. After a member
  /// joins, the next one happens within a third of it. Identical lists cost two small datagrams.
  public var syncInterval = Duration.seconds(10)
  /// The maximum number of datagrams that each side sends when the lists differ. The rest waits for
  /// the next comparison, which is then scheduled soon.
  public var syncPages = 16
  /// How often a dead member, or a seed that is not a member, is contacted. This heals partitions
  /// that outlast the suspicion timeout.
  public var reviveInterval = Duration.seconds(15)
  /// How long a dead or departed member's record is kept and retried. After that only a tombstone
  /// remains, so that old rumors cannot resurrect it.
  public var forgetAfter = Duration.seconds(24 * 3600)

  // MARK: Bounds

  /// The maximum number of other members, including dead ones. At the limit, the longest dead are
  /// evicted; if there are none, new members are refused and counted. Each takes about 300 bytes.
  public var memberLimit = 20_000
  /// The maximum size of a datagram before encryption.
  public var datagramBytes = 1352
  /// The maximum bytes of rumors piggybacked on a ping or an ack.
  public var piggybackBytes = 1200
  /// The rate limit for work requested by one source address, with bursts of twice as much. A reply
  /// costs 1, an indirect probe 2 and a page of members 4. Excess requests are dropped and counted.
  public var workPerSecond = 200
  /// The maximum number of concurrent indirect probes. Excess requests are dropped and counted.
  public var relayLimit = 256

  /// For a single data center. Measured with 64 members: each sends 234 bytes/s when idle, a
  /// broadcast reaches 95% in 120 ms, and all detect a crash in 8.6 to 10.8 s.
  public static let lan = SwimSettings()

  /// For links with latencies of a few hundred milliseconds. Measured with 64 members: 49 bytes/s
  /// when idle, 290 ms for a broadcast, and a minute to detect a crash.
  public static let wan = SwimSettings(
    probeInterval: .seconds(5), probeTimeout: .milliseconds(2500), suspicionMultiplier: 6,
    latenessAllowed: .seconds(1), gossipInterval: .milliseconds(500), gossipFanout: 4,
    loadInterval: .seconds(5), joinInterval: .seconds(3), syncInterval: .seconds(30),
    reviveInterval: .seconds(60))

  /// For tests on one machine. Measured with three members: 1.3 kB/s when idle, 5 ms for a
  /// broadcast, and 1 to 1.4 s to detect a crash.
  public static let local = SwimSettings(
    probeInterval: .milliseconds(200), probeTimeout: .milliseconds(100), suspicionMultiplier: 3,
    latenessAllowed: .milliseconds(50), gossipInterval: .milliseconds(20),
    loadInterval: .milliseconds(100), joinInterval: .milliseconds(200), syncInterval: .seconds(1),
    reviveInterval: .seconds(1), forgetAfter: .seconds(60))
}
