import Support

@testable import Contents

/// Version `change` of file number `file`.
func version(_ file: UInt64, change: UInt64 = 1) -> FileVersion {
  FileVersion(file: FileID(high: ~file, low: file), change: change)
}

/// Returns the key of block `index` of a file version.
func key(_ file: UInt64, _ index: UInt32 = 0, change: UInt64 = 1) -> BlockKey {
  BlockKey(version: version(file, change: change), index: index)
}

/// The bitmap of some runs.
func blocks(_ runs: ClosedRange<UInt32>...) -> BlockBitmap {
  var bitmap = BlockBitmap()
  for run in runs {
    bitmap.formUnion(BlockBitmap(BlockRun(first: run.lowerBound, last: run.upperBound)))
  }
  return bitmap
}

/// Returns every second block of the `count` blocks from `first`, a pattern that runs cannot
/// compress. Both arguments must be multiples of 64.
func comb(_ count: Int, from first: Int = 0) -> BlockBitmap {
  var bitmap = BlockBitmap()
  bitmap.form = .words(
    base: first / 64, ContiguousArray(repeating: 0x5555_5555_5555_5555, count: count / 64))
  bitmap.compact()
  return bitmap
}

let us = MemberID(rawValue: 100)
let alice = MemberID(rawValue: 1)
let bob = MemberID(rawValue: 2)

extension BlockBitmap {
  /// The wire form.
  var encoded: [UInt8] {
    var writer = ByteWriter()
    encode(into: &writer)
    return writer.bytes
  }

  init(decoding bytes: [UInt8]) throws(ContentsError) {
    var reader = ContentsReader(bytes)
    try self.init(decoding: &reader)
    try reader.finish()
  }

  var indices: [UInt32] { runs.flatMap { Array($0.first...$0.last) } }
}

extension ContentsDelta {
  /// Returns an encoded delta with the given entries and, by default, a root that matches no view.
  static func sample(
    _ sequence: UInt64, _ entries: [(FileVersion, Change)], generation: UInt64 = 1,
    root: UInt64 = 0
  ) -> [UInt8] {
    ContentsDelta(
      summary: ContentsSummary(generation: generation, sequence: sequence, root: root),
      entries: entries.map { Entry(version: $0.0, change: $0.1) }
    ).encoded
  }
}

extension ContentsView {
  /// Runs a complete pull from `owner`, encoding and decoding every message.
  @discardableResult
  mutating func pull(
    _ member: MemberID, from owner: Holdings, now: Duration
  ) throws -> (outcome: AntiEntropyPull.Outcome?, messages: Int, bytes: Int) {
    guard var pull = beginPull(from: member, now: now) else { return (nil, 0, 0) }
    var bytes = 0
    while let request = pull.request {
      let question = request.encoded
      let answer = owner.response(to: try AntiEntropyRequest(decoding: question)).encoded
      bytes += question.count + answer.count
      try receive(AntiEntropyResponse(decoding: answer), in: &pull, now: now)
    }
    return (pull.outcome, pull.messages, bytes)
  }
}

/// Thrown when a helper unexpectedly has no result.
struct NothingThere: Error {}

extension Holdings {
  /// Returns the next delta, or throws if there is none.
  mutating func delta() throws -> [UInt8] {
    guard let delta = takeDelta(limitBytes: 900) else { throw NothingThere() }
    return delta
  }
}

extension ContentsView {
  /// Starts a pull, or throws if the member limit is reached.
  mutating func begin(_ member: MemberID, now: Duration) throws -> AntiEntropyPull {
    guard let pull = beginPull(from: member, now: now) else { throw NothingThere() }
    return pull
  }
}
