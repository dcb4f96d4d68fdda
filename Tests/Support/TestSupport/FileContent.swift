/// The content of a file in memory.
extension [UInt8] {
  /// Returns at most `count` bytes, and whether they reach the end of the file.
  public func read(at offset: UInt64, count: Int) -> (data: ArraySlice<UInt8>, isEnd: Bool) {
    let rest = dropFirst(Int(clamping: offset))
    return (rest.prefix(count), rest.count <= count)
  }

  /// Truncates the file, or extends it with zeros.
  public mutating func resize(to size: Int) {
    self = size < count ? Array(prefix(size)) : self + Array(repeating: 0, count: size - count)
  }

  /// Replaces the bytes at an offset. A gap after the previous end of the file reads as zeros.
  public mutating func write(_ bytes: [UInt8], at offset: Int) {
    let end = offset + bytes.count
    if count < end { resize(to: end) }
    replaceSubrange(offset..<end, with: bytes)
  }
}
