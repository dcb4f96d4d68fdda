extension [UInt64] {
  /// Returns whether the array, which must be sorted, contains an element.
  public func hasSorted(_ element: UInt64) -> Bool {
    dropFirst(partitionPoint { $0 >= element }).first == element
  }
}

extension Array {
  /// Returns the first index whose element matches, or `count`, in logarithmic time.
  /// - Parameter matches: must be false for a prefix of the array, and true for the rest.
  @inlinable public func partitionPoint(where matches: (Element) -> Bool) -> Int {
    var (low, high) = (0, count)
    while low < high {
      let middle = (low + high) / 2
      if matches(self[middle]) { high = middle } else { low = middle + 1 }
    }
    return low
  }
}
