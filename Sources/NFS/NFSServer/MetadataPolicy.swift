import Placement
import Support
import Synchronization

/// The configuration that the MDS's operations depend on.
public struct MetadataPolicy: Sendable {
  /// Whether file layouts are granted.
  public var grantsLayouts = true
  /// The sizes that decide whether a file is read from the MDS.
  public let thresholds = FileThresholds()
  public var leaseSeconds: UInt32
  /// The maximum size of one READ, in bytes.
  public var maxReadBytes: UInt32 = 1024 * 1024
  /// The maximum number of bytes that one COPY copies. It occupies a thread until it replies.
  public var maxCopyBytes: UInt64 = 64 * 1024 * 1024
  /// Encodes layouts and devices.
  public var layoutDriver: any LayoutDriver = FilesLayoutDriver()
  /// The maximum number of opens, locks, delegations, layouts and similar states across all
  /// clients. Each takes about 1.3 KB.
  public var rememberedLimit = 4_000_000
  /// The maximum number of delegations that one client holds.
  public var delegationsPerClient = 100_000
  /// The number of delegated files above which clients get no delegations on further files.
  public var delegatedFiles = Int.max
  /// Returns the locality of a client or data server from its address in network byte order.
  public var locality: @Sendable (HostAddress) -> Locality
  /// Whether `localities` is configured. Clients without a locality then stay on their own host.
  public var hasLocalities: @Sendable () -> Bool = { false }
  /// Removes the labels that `localities` assigns by address from a locality that a peer declares.
  /// Clients have only such labels, so a peer cannot attract clients by declaring theirs.
  public var unassignedLabels: @Sendable (Locality) -> Locality = { $0 }
  /// Whether a peer may advertise an address that is neither its source nor in its certificate.
  public var mayAdvertise: @Sendable (HostAddress) -> Bool = { _ in false }
  /// How far from a client its data server may be.
  public var maxDistance = Distance.elsewhere
  /// Whether an advertised address stays unused until `recordProbe` has verified it.
  public var probesAddresses = false

  public init(leaseSeconds: UInt32, locality: @escaping @Sendable (HostAddress) -> Locality) {
    self.leaseSeconds = leaseSeconds
    self.locality = locality
  }
}

/// The part of a ``MetadataPolicy`` that can change at run time. All copies of a policy share it.
public final class FileThresholds: Sendable {
  private let least = Atomic<UInt64>(0)
  private let firstRead = Atomic<UInt64>(0)

  /// Files smaller than this are read from the MDS.
  public var minFileBytes: UInt64 {
    get { least.load(ordering: .relaxed) }
    set { least.store(newValue, ordering: .relaxed) }
  }

  /// Files up to this size are read from the MDS the first time they are opened.
  public var firstReadBytes: UInt64 {
    get { firstRead.load(ordering: .relaxed) }
    set { firstRead.store(newValue, ordering: .relaxed) }
  }

  /// Takes both sizes from a placement policy.
  public func adopt(_ policy: Policy) {
    minFileBytes = UInt64(policy.effective(\.minFileBytes))
    firstReadBytes = UInt64(policy.effective(\.firstReadBytes))
  }
}
