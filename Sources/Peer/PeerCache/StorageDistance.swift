import Support
import Synchronization

/// A peer's network round trip to the storage of each export, through the MDS.
package final class StorageDistance: Sendable {
  private let times = Mutex<(mds: Duration, filers: [UInt32: Duration])>((.zero, [:]))
  private let hasFarExport = Atomic(false)

  package init() {}

  /// - Parameters:
  ///   - mds: the shortest round trip to the MDS; nil if it is not known now.
  ///   - filers: the round trips from the MDS to those of its filers that are far, by export.
  package func update(mds: Duration?, filers: [UInt32: Duration]) {
    times.withLock { times in
      if let mds { times.mds = mds < .farRoundTrip ? .zero : mds }
      times.filers = filers
      hasFarExport.store(times.mds > .zero || !filers.isEmpty, ordering: .relaxed)
    }
  }

  /// Whether the storage of any export is far. It takes no lock.
  package var isAnyFar: Bool { hasFarExport.load(ordering: .relaxed) }

  /// Whether the MDS itself is far.
  package var isMDSFar: Bool { isAnyFar && times.withLock { $0.mds > .zero } }

  /// The round trip to the MDS; nil if it is near.
  package var mdsRoundTrip: Duration? { times.withLock { $0.mds > .zero ? $0.mds : nil } }

  /// Returns the round trip to the storage of an export, or zero if it is near.
  package func roundTrip(to export: UInt32) -> Duration {
    isAnyFar ? times.withLock { $0.mds + ($0.filers[export] ?? .zero) } : .zero
  }
}
