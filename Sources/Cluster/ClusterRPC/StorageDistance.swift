import Support
import Synchronization

/// A peer's network round trip to the storage of each export, through the MDS.
public final class StorageDistance: Sendable {
  private let times = Mutex<(mds: Duration, filers: [UInt32: Duration])>((.zero, [:]))
  @usableFromInline let hasFarExport = Atomic(false)

  /// Creates a distance at which all storage is near.
  public init() {}

  /// Records the latest measurements.
  /// - Parameters:
  ///   - mds: the shortest round trip to the MDS; nil if it is not known now.
  ///   - filers: the round trips from the MDS to those of its filers that are far, by export.
  public func update(mds: Duration?, filers: [UInt32: Duration]) {
    times.withLock { times in
      if let mds { times.mds = mds < .farRoundTrip ? .zero : mds }
      times.filers = filers
      hasFarExport.store(times.mds > .zero || !filers.isEmpty, ordering: .relaxed)
    }
  }

  /// Whether the storage of any export is far. It takes no lock.
  @inlinable public var isAnyFar: Bool { hasFarExport.load(ordering: .relaxed) }

  /// Whether the MDS itself is far.
  @inlinable public var isMDSFar: Bool { isAnyFar && mdsRoundTrip != nil }

  /// The round trip to the MDS; nil if it is near.
  public var mdsRoundTrip: Duration? { times.withLock { $0.mds > .zero ? $0.mds : nil } }

  /// Returns the round trip to the storage of an export, or zero if it is near.
  @inlinable public func roundTrip(to export: UInt32) -> Duration {
    isAnyFar ? recordedRoundTrip(to: export) : .zero
  }

  @usableFromInline func recordedRoundTrip(to export: UInt32) -> Duration {
    times.withLock { $0.mds + ($0.filers[export] ?? .zero) }
  }
}
