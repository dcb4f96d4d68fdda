import Support

/// Records every version of every block and checks each read against them.
///
/// A read is correct if it returns what the block held at some time between the read's start and
/// end. A version that was replaced directly on the server may be returned for `localBound` longer.
struct CoherenceOracle {
  private struct Version {
    let stamp: UInt64?
    let from: UInt64
    /// When the version was replaced, and whether that was done directly on the server.
    var replaced: (at: UInt64, time: Instant, isLocal: Bool)?
  }

  private struct Block: Hashable {
    let file: UInt64
    let index: UInt32
  }

  /// How long a change made outside NFS may go undetected.
  let localBound: Duration
  private var versions: [Block: [Version]] = [:]
  private(set) var readCount = 0

  init(localBound: Duration) { self.localBound = localBound }

  /// Records a block's new content. A nil stamp means that the file ends before the block.
  mutating func changed(
    _ file: UInt64, _ index: UInt32, to stamp: UInt64?, at moment: UInt64, time: Instant,
    isLocal: Bool
  ) {
    let block = Block(file: file, index: index)
    if let last = versions[block]?.indices.last {
      guard versions[block]?[last].stamp != stamp else { return }
      versions[block]?[last].replaced = (moment, time, isLocal)
    }
    versions[block, default: []].append(Version(stamp: stamp, from: moment))
  }

  /// Checks a read.
  /// - Parameters:
  ///   - began: the logical and virtual time at which the read started.
  ///   - now: the logical time at which it ended.
  /// - Returns: a description of the violation, or nil if the read is correct.
  mutating func read(
    _ file: UInt64, _ index: UInt32, _ stamp: UInt64?, began: (moment: UInt64, time: Instant),
    now: UInt64
  ) -> String? {
    readCount += 1
    let known = versions[Block(file: file, index: index)] ?? []
    for version in known.reversed() where version.stamp == stamp && version.from <= now {
      guard let replaced = version.replaced, replaced.at < began.moment else { return nil }
      guard replaced.isLocal else { continue }
      let late = began.time - replaced.time
      guard late <= localBound else { continue }
      return nil
    }
    let current = known.last?.stamp.map { "\($0)" } ?? "nothing"
    return "block \(index) of file \(file): read \(stamp.map { "\($0)" } ?? "nothing"), "
      + "which was replaced before; it holds \(current)"
  }
}
