import NFSv4
import Support
import Synchronization

/// Counts the requests that the MDS has served since it started.
public final class MetadataCounters: Sendable {
  let reads = Atomic<UInt64>(0)
  let readBytes = Atomic<UInt64>(0)
  let writes = Atomic<UInt64>(0)
  let writtenBytes = Atomic<UInt64>(0)
  let opens = Atomic<UInt64>(0)
  let referrals = Atomic<UInt64>(0)

  /// The estimated bytes read from each recently sampled file. `takeFileSamples` empties it.
  private let fileSamples = TableLock(BoundedCache<NfsFh4, Int>(capacity: 64))
  /// One READ is sampled for every 2^16 bytes served.
  private static let sampleShift: UInt64 = 16

  init() {}

  /// The number of READs served by the MDS itself.
  public var readCount: UInt64 { reads.load(ordering: .relaxed) }
  /// The bytes of file data that those READs returned.
  public var readByteCount: UInt64 { readBytes.load(ordering: .relaxed) }
  public var writeCount: UInt64 { writes.load(ordering: .relaxed) }
  /// The bytes of file data written.
  public var writtenByteCount: UInt64 { writtenBytes.load(ordering: .relaxed) }
  public var openCount: UInt64 { opens.load(ordering: .relaxed) }
  /// The number of replies that named a peer as the location of an export.
  public var referralCount: UInt64 { referrals.load(ordering: .relaxed) }

  /// Returns the estimated bytes read of the busiest files since the last call.
  public func takeFileSamples() -> [(file: NfsFh4, byteCount: Int)] {
    fileSamples.withLock { samples in
      defer { samples.removeAll() }
      return samples.map { (file: $0.key, byteCount: $0.value) }
    }
  }

  func read(_ byteCount: UInt64, of file: NfsFh4) {
    reads.add(1, ordering: .relaxed)
    let (old, new) = readBytes.add(byteCount, ordering: .relaxed)
    let samples = new >> Self.sampleShift - old >> Self.sampleShift
    guard samples > 0 else { return }
    let file = file.detached()
    fileSamples.withLock { $0[file, default: 0] += Int(samples << Self.sampleShift) }
  }

  func wrote(_ byteCount: Int) {
    writes.add(1, ordering: .relaxed)
    writtenBytes.add(UInt64(byteCount), ordering: .relaxed)
  }
}
