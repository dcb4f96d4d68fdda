import Support
import Testing

@testable import Availability

/// Version `change` of file number `file`. Like real IDs, these are spread over all shards.
func version(_ file: UInt64, change: UInt64 = 1) -> FileVersion {
  FileVersion(file: FileID(high: file &* 0x9E37_79B9_7F4A_7C15, low: file), change: change)
}

/// Returns the key of block `index` of a file.
func key(_ file: UInt64, _ index: UInt32 = 0) -> BlockKey {
  BlockKey(version: version(file), index: index)
}

/// Returns the bitmap of ascending runs.
func blocks(_ runs: ClosedRange<UInt32>...) -> BlockBitmap {
  BlockBitmap(runs: runs.map { BlockRun(first: $0.lowerBound, last: $0.upperBound) })
}

/// Returns a bitmap of the first `count` even blocks.
func comb(_ count: UInt32) -> BlockBitmap {
  BlockBitmap(runs: (0..<count).map { BlockRun(first: 2 * $0, last: 2 * $0) })
}

/// Returns an entry for blocks of a file.
func entry(_ file: UInt64, _ blocks: BlockBitmap) -> VersionBlocks {
  VersionBlocks(version: version(file), blocks: blocks)
}

let us = MemberID(rawValue: 100)
let alice = MemberID(rawValue: 1)
let bob = MemberID(rawValue: 2)
/// A summary whose digest matches no view.
let mismatch = AvailabilitySummary(generation: 1, sequence: 1, digest: 1)

extension BlockBitmap {
  var indices: [UInt32] { runs.flatMap { Array($0.first...$0.last) } }
}

extension Holdings {
  /// Returns the next delta, which must exist.
  mutating func delta() throws -> [UInt8] {
    let delta = takeDelta(limitBytes: 900)
    return try #require(delta)
  }
}

extension AvailabilityView {
  /// Creates a view with limits other than the defaults.
  init(limiting change: (inout AvailabilityLimits) -> Void) {
    var limits = AvailabilityLimits()
    change(&limits)
    self.init(local: us, limits: limits)
  }

  /// Applies a delta whose digest matches no view.
  mutating func hear(
    _ member: MemberID, removed: [VersionBlocks] = [], added: [VersionBlocks] = [],
    now: Instant = .zero
  ) throws {
    let delta = AvailabilityDelta(summary: mismatch, removed: removed, added: added)
    try apply(delta.encoded, from: member, now: now)
  }

  /// Starts a pull, which must be possible.
  mutating func begin(_ member: MemberID, now: Instant = .zero) throws -> SyncPull {
    let pull = beginPull(from: member, now: now)
    return try #require(pull)
  }

  /// Runs a complete pull from `owner`, encoding and decoding every message.
  /// - Returns: the sizes of the responses.
  @discardableResult
  mutating func pull(_ member: MemberID, from owner: Holdings, now: Instant = .zero) throws
    -> [Int]
  {
    var pull = try begin(member, now: now)
    var sizes: [Int] = []
    while let request = pull.request {
      let bytes = owner.response(to: try SyncRequest(decoding: request.encoded)).encoded
      sizes.append(bytes.count)
      try receive(SyncResponse(decoding: bytes), in: &pull, now: now)
    }
    return sizes
  }

  /// Whether no pull will ever be due, because every member's claims match its summary.
  var isExact: Bool { needsSync(now: .seconds(1_000_000)).isEmpty }

  /// Returns the blocks of a version that `member` is believed to hold.
  func held(_ version: FileVersion, by member: MemberID) -> BlockBitmap {
    holders(of: version, .everything).first { $0.member == member }?.blocks ?? BlockBitmap()
  }
}
