/// The content of a file in memory.
extension [UInt8] {
  /// Returns at most `count` bytes, and whether they reach the end of the file.
  public func read(at offset: UInt64, count: Int) -> (data: ArraySlice<UInt8>, isEnd: Bool) {
    let rest = dropFirst(Int(clamping: offset))
    return (rest.prefix(count), rest.count <= count)
  }
}
