// Eviction depends on memory use and must be deterministic, whereas an array's capacity varies with
// the allocator. Stored arrays are therefore trimmed, and their size is computed from their count.

extension Array {
  /// The heap memory of the trimmed array, including its header and the allocator's.
  var heapBytes: Int { isEmpty ? 0 : 48 + count * MemoryLayout<Element>.stride }

  /// Releases spare capacity, except what the allocator adds by rounding.
  mutating func trim() {
    if (capacity - count) * MemoryLayout<Element>.stride > 16 { self = map { $0 } }
  }
}
