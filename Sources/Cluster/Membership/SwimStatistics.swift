/// The counters of a ``Swim`` since it was created.
public struct SwimStatistics: Hashable, Sendable {
  // MARK: Refused

  /// Datagrams that were truncated, too long or contained unknown values.
  public var malformed: UInt64 = 0
  /// Datagrams of another wire format.
  public var otherFormat: UInt64 = 0
  /// Records whose version range does not overlap ours.
  public var versionsRefused: UInt64 = 0
  /// Requests dropped by the per-source rate limit.
  public var workRefused: UInt64 = 0
  /// Members refused because the table was full.
  public var tableFull: UInt64 = 0
  /// Claims rejected because their incarnation was too far ahead.
  public var implausible: UInt64 = 0
  /// Datagrams received that this process had sent itself.
  public var localDatagrams: UInt64 = 0

  // MARK: Broadcasts

  /// Other members' broadcasts that were delivered.
  public var delivered: UInt64 = 0
  /// Broadcasts that were already delivered or were older than the replay window.
  public var duplicates: UInt64 = 0
  /// Broadcasts dropped by the per-origin rate limit.
  public var broadcastsRefused: UInt64 = 0
  /// Broadcasts from unknown members.
  public var broadcastsFromUnknownMembers: UInt64 = 0
  /// Rumors dropped from a full queue before all their retransmissions.
  public var queueDropped: UInt64 = 0

  // MARK: Failure detection

  /// Probes started.
  public var probes: UInt64 = 0
  /// Probes that were answered by an indirect ack only.
  public var probesSavedByOthers: UInt64 = 0
  /// Probes that got no ack.
  public var probesFailed: UInt64 = 0
  /// Indirect probes made for other members.
  public var relays: UInt64 = 0
  /// Times this member refuted a suspicion.
  public var refutations: UInt64 = 0
  /// Calls that were later than ``SwimSettings/latenessAllowed``.
  public var lateCalls: UInt64 = 0
  /// Comparisons of the member list that found a difference.
  public var syncsThatDiffered: UInt64 = 0

  public init() {}
}
