/// The sequence of reads of one reader.
public struct ReadPlan: Hashable, Sendable {
  /// One read, of one block or a part of it.
  public struct Step: Hashable, Sendable {
    /// The block's number within the ``FileSet``.
    public var block: Int32
    /// The number of uncompressed bytes that are read.
    public var bytes: Int32
    /// The earliest time of the read after the reader's start. 0 means as soon as possible.
    public var notBeforeNanoseconds: Int64
    /// Whether a wait for this step postpones the times of all later steps.
    var isAwaited = false
  }

  /// The reads, in the order in which the application consumes them.
  public var steps: [Step]

  /// Creates a plan that reads whole files, one after another.
  public init(files order: some Sequence<Int>, of set: FileSet) {
    steps = order.flatMap { file in
      set.blocks(of: file).map { block in
        Step(
          block: Int32(block), bytes: Int32(set.uncompressedBytes(of: block)),
          notBeforeNanoseconds: 0)
      }
    }
  }

  /// Creates a plan from recorded reads, split at block boundaries and truncated at end of file.
  init(_ reads: [RecordedRead], of set: FileSet, fileIndex: [String: Int]) {
    steps = []
    for read in RecordedRead.inOrderOfUse(reads) {
      guard let file = fileIndex[read.file] else { continue }
      let blocks = set.blocks(of: file)
      let end = min(read.offset + read.length, set.files[file].bytes)
      var offset = read.offset
      while offset < end {
        let index = offset / set.blockBytes(ofFile: file)
        let count = min(end, (index + 1) * set.blockBytes(ofFile: file)) - offset
        steps.append(
          Step(
            block: Int32(blocks.lowerBound + index), bytes: Int32(count),
            notBeforeNanoseconds: read.nanoseconds, isAwaited: read.isAwaited))
        offset += count
      }
    }
  }

  /// The blocks that are read at least once.
  public var blocks: Set<Int32> { Set(steps.map(\.block)) }
}
