import ClusterWire
import Support
import Swarm

/// Decides whether to ask for the manifests of blocks before their data. That costs a round trip,
/// and pays only while blocks turn out to be cached under other names.
struct DuplicateHistory: Sendable {
  /// After this many consecutive blocks or pages of a file whose data was not already cached, the
  /// peer stops requesting manifests first, until it receives a duplicate. A lower value saves
  /// round trips; a higher one avoids downloading more duplicates.
  private static let newBlockLimit = 32
  /// A page of a short READ counts this many times, because a manifest saves few of its bytes.
  private static let shortReadWeight = 8
  /// Beyond that limit, one small file in this many is still described, because only the MDS knows
  /// whether another peer has its bytes.
  private static let sampleInterval: UInt = 16
  /// Up to this size, data costs less than a round trip.
  private static let smallBytes = 1024

  /// The size of an ordinary block.
  private let baseBytes: Int
  /// For each file, the blocks that have arrived since the last one that was cached already.
  private var newBlocks: BoundedCache<FileVersion, Int> = BoundedCache(capacity: 1024)
  /// The same for all files of an export that are too small to reach `newBlockLimit` by themselves.
  private var newSmallBlocks: BoundedCache<UInt32, Int> = BoundedCache(capacity: 1024)
  /// The requests for small files beyond that limit. A request can bring any number of pages.
  private var sampledRequests: UInt = 0

  init(baseBytes: Int) { self.baseBytes = baseBytes }

  /// The number of files and exports that have a history.
  var count: Int { newBlocks.count + newSmallBlocks.count }

  /// Returns whether the blocks of a file are ever described first.
  static func covers(_ file: BlockFile) -> Bool {
    file.size > smallBytes && !file.isDirectoryObject
  }

  /// Records a block of a file that the history covers.
  /// - Parameter isNew: whether none of its data was cached.
  mutating func record(_ file: BlockFile, isNew: Bool) {
    guard isCountedAlone(file) else {
      let export: UInt32 = file.version.file.export
      newSmallBlocks[export] = isNew ? (newSmallBlocks[export] ?? 0) + 1 : 0
      return
    }
    let isWindow: Bool = file.blockBytes >= baseBytes || file.blockBytes == Pages.windowPageBytes
    let weight: Int = isWindow ? 1 : Self.shortReadWeight
    let key: FileVersion = counted(file)
    newBlocks[key] = isNew ? (newBlocks[key] ?? 0) + weight : 0
  }

  /// Returns whether a request should ask for manifests only. Call it once for each request.
  /// - Parameter isFar: whether the request goes to an MDS that is far away.
  mutating func isWorthDescribing(_ file: BlockFile, isFar: Bool) -> Bool {
    guard Self.covers(file) else { return false }
    let isAlone: Bool = isCountedAlone(file)
    let newCount: Int? =
      isAlone ? newBlocks[counted(file)] : newSmallBlocks[file.version.file.export]
    // A far MDS is asked twice only if the last block was a duplicate.
    if isFar { return newCount == 0 }
    if newCount ?? 0 < Self.newBlockLimit { return true }
    guard !isAlone else { return false }
    defer { sampledRequests &+= 1 }
    return sampledRequests.isMultiple(of: Self.sampleInterval)
  }

  mutating func expire(now: Instant) {
    newBlocks.expire(now: now)
    newSmallBlocks.expire(now: now)
  }

  /// Whether a file can reach `newBlockLimit` by itself. Its many pages do not make a small file
  /// large, because a sparse reader gets only a few of them.
  private func isCountedAlone(_ file: BlockFile) -> Bool {
    file.size > Self.newBlockLimit * max(baseBytes, file.blockBytes)
  }

  /// Returns the key in `newBlocks`, which is the same for pages of all sizes.
  private func counted(_ file: BlockFile) -> FileVersion {
    guard file.blockBytes < baseBytes else { return file.version }
    return FileVersion(
      file: FileID(high: file.version.file.high, low: 0), change: file.version.change)
  }
}
