/// Limits on the state that clients can create.
public struct StateLimits: Sendable {
  public var opensPerClient = 100_000
  /// How long a client's opens are delayed at a limit before they fail. It must exceed the lease,
  /// within which delegations are returned and the state of dead clients is released.
  public var openTimeout = Duration.seconds(180)
  /// The maximum number of lock states (lock-owner and file pairs) per client.
  public var locksPerClient = 100_000
  /// Does not apply to data servers, whose delegations last only as long as their grants.
  public var delegationsPerClient = 100_000
  /// Files with any delegation, above which clients get no delegations on further files. Each
  /// file costs up to two descriptors.
  public var delegatedFiles = Int.max
  /// Layouts of one client above which LAYOUTGET is refused.
  public var layoutsPerClient = 100_000
  /// The maximum number of lock waiters per client. It has to poll for further locks.
  public var lockWaitsPerClient = 1024
  public var dataServers = 16_384
  public var grantsPerServer = 1_000_000
  /// The maximum number of state entries of all clients, counting each locked range. A host may add
  /// entries while it has fewer than an eighth of the remaining capacity. Each takes about 1.3 KB.
  public var remembered = 4_000_000
  /// How many opens and locks a host may hold while descriptors are scarce; nil if they are not.
  /// Called under the state's lock.
  public var scarceShare: @Sendable () -> Int? = { nil }
  public init() {}
}
