/// A failure that a ``FailoverTestBed`` can inject. It lasts until the clients have recovered,
/// unless they cannot recover without its repair.
public enum FailoverFault: String, CaseIterable, Codable, Sendable {
  /// An operator runs `p2pnfs failover`.
  case handover
  /// The leader and its supervisor get SIGKILL.
  case kill
  /// The leader's replies are dropped for 0.7 seconds before it is killed, so that clients repeat
  /// changes that it has made.
  case lostReplies = "lost-replies"
  /// The leader's host loses its link.
  case cut
  /// The leader gets SIGSTOP, and SIGCONT once its successor serves.
  case freeze
  /// Packets between the leader and etcd are dropped.
  case etcdPartition = "etcd-partition"
  /// Packets between the leader and all clients and peers are dropped.
  case clientPartition = "client-partition"
  /// The leader crashes, and its successor is killed with its supervisor during the grace period.
  case secondFailure = "second-failure"
  /// One etcd member loses its link for longer than the etcd lease. The leader must not change.
  case etcdMember = "etcd-member"
  /// Two of the three etcd members lose their links until the leader has stopped.
  case etcdQuorum = "etcd-quorum"
  /// A peer is killed, and starts again with an empty disk. It must get its name back.
  case replacement
  /// Each peer is restarted with the other build, and then each with this one.
  case peerUpgrade = "peer-upgrade"
  /// Both servers and all peers are restarted with the other build, and then with this one, one at
  /// a time and in random order.
  case upgrade
}

/// The longest waits that one fault caused, in seconds.
public struct FailoverRound: Codable, Sendable {
  public var fault: FailoverFault
  /// When the fault began, on the clock of the ``FailoverHistory``.
  public var time: Double
  /// From the fault until the last new leader passed `/readyz`, or nil if the leader stayed.
  public var takeover: Double?
  /// A read of an open file that the client's peer has cached.
  public var cachedRead: Double
  /// The start of a cached program from an export with metadata on peers.
  public var programStart: Double
  /// An open for reading at the MDS, with its close.
  public var open: Double
  /// A write, with its fsync or with its open and close, or a series of changes of names.
  public var write: Double
}
