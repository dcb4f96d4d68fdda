import Support

/// The sizes of the files to generate for a run, such as `16MiB` or `4x16MiB,100x64KiB`.
public struct FileSizes: Hashable, Sendable, CustomStringConvertible {
  /// The size of each file. None is zero.
  public let bytes: [Int]
  /// The text that was parsed.
  public let description: String

  /// The maximum number of files in a run.
  public static let countLimit = 100_000

  /// Parses a list of sizes, each with an optional count. Returns nil for malformed text, a size of
  /// zero, or more than `countLimit` files.
  public init?(_ text: String) {
    var bytes: [Int] = []
    for word in text.split(separator: ",", omittingEmptySubsequences: false) {
      let parts = word.split(separator: "x", omittingEmptySubsequences: false)
      guard (1...2).contains(parts.count), let last = parts.last,
        let size = ByteSize(String(last))?.bytes, size > 0
      else { return nil }
      let count = parts.count == 2 ? Int(parts[0]) : 1
      guard let count, count > 0, count <= Self.countLimit - bytes.count else { return nil }
      bytes += Array(repeating: size, count: count)
    }
    self.bytes = bytes
    description = text
  }

  /// Divides `total` bytes into 16 MiB files and one file for the remainder.
  public init(total: Int) {
    let step = 16 << 20
    let total = max(1, min(total, step * Self.countLimit))
    bytes =
      Array(repeating: step, count: total / step) + (total % step > 0 ? [total % step] : [])
    description = "\(total)"
  }
}
