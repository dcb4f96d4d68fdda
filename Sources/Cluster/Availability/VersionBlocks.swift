import CXXHash
import Support

/// Some blocks of one file version: an entry of a delta or of a SYNC page.
///
/// The wire form is the version (24 bytes), the number of runs, and for each run its distance from
/// the lowest block at which it could start and its length minus one. Numbers are varints.
public struct VersionBlocks: Hashable, Sendable {
  /// The size of an entry without blocks.
  private static let minimumBytes = ByteWriter.versionBytes + 1

  /// The file version.
  public var version: FileVersion
  /// The blocks.
  public var blocks: BlockBitmap

  /// The value that this entry adds to its member's ``AvailabilitySummary/digest``: XXH3-64 of the
  /// version and the runs as little-endian words, or 0 without blocks.
  var digest: UInt64 {
    guard !blocks.isEmpty else { return 0 }
    var words = [version.file.high, version.file.low, version.change].map(\.littleEndian)
    words += blocks.runs.lazy.map { (UInt64($0.first) << 32 | UInt64($0.last)).littleEndian }
    return words.withUnsafeBytes { cxxhash_64($0.baseAddress, $0.count, 0) }
  }

  /// Returns as many of the first runs as fit in `remainingBytes` on the wire, and subtracts their
  /// size. Returns nil if there is no run or none fits.
  func prefix(fitting remainingBytes: inout Int) -> VersionBlocks? {
    var count = 0
    var bytes = ByteWriter.versionBytes
    var lowest = UInt64(0)
    for run in blocks.runs {
      let runBytes =
        ByteWriter.varintBytes(UInt64(run.first) - lowest)
        + ByteWriter.varintBytes(UInt64(run.last - run.first))
      if bytes + runBytes + ByteWriter.varintBytes(UInt64(count + 1)) > remainingBytes { break }
      count = count + 1
      bytes = bytes + runBytes
      lowest = UInt64(run.last) + 2
    }
    guard count > 0 else { return nil }
    remainingBytes -= bytes + ByteWriter.varintBytes(UInt64(count))
    return VersionBlocks(version: version, blocks: BlockBitmap(runs: Array(blocks.runs[..<count])))
  }

  /// Appends a count and the entries.
  static func encode(_ entries: [VersionBlocks], into writer: inout ByteWriter) {
    writer.varint(UInt64(entries.count))
    for entry in entries {
      writer.version(entry.version)
      writer.varint(UInt64(entry.blocks.runs.count))
      var lowest: UInt64 = 0
      for run in entry.blocks.runs {
        writer.varint(UInt64(run.first) - lowest)
        writer.varint(UInt64(run.last - run.first))
        lowest = UInt64(run.last) + 2
      }
    }
  }

  /// Reads a count and the entries.
  static func decode(_ reader: inout AvailabilityReader) throws(AvailabilityError)
    -> [VersionBlocks]
  {
    var entries: [VersionBlocks] = []
    for _ in 0..<(try reader.count(elementBytes: minimumBytes)) {
      let version = try reader.version()
      var runs: [BlockRun] = []
      var lowest: UInt64 = 0
      for _ in 0..<(try reader.count(elementBytes: 2)) {
        let first = lowest + UInt64(try reader.index())
        let last = first + UInt64(try reader.index())
        guard last <= UInt32.max else { throw .outOfRange }
        runs.append(BlockRun(first: UInt32(first), last: UInt32(last)))
        lowest = last + 2
      }
      entries.append(VersionBlocks(version: version, blocks: BlockBitmap(runs: runs)))
    }
    return entries
  }
}
