/// For each file, the numbers of the directory objects that describe it.
///
/// It takes about 14 bytes for a file with one describer. Files are known by a 32-bit hash, so the
/// result can include other objects.
struct Describers: Sendable {
  /// One describer of each file. The table is split, so that growing it never takes long.
  private var shards = [[UInt32: UInt32]](repeating: [:], count: 256)
  private var others: [UInt32: Set<UInt32>] = [:]
  /// The number of pairs of a file and an object.
  private(set) var count = 0

  static func hash(_ fileid: UInt64) -> UInt32 { UInt32((fileid &* 0x9e37_79b9_7f4a_7c15) >> 32) }

  subscript(fileid: UInt64) -> [UInt32] {
    let file = Self.hash(fileid)
    return shards[Int(file >> 24)][file].map { [$0] + (others[file] ?? []).sorted() } ?? []
  }

  /// - Parameter files: distinct results of `hash`.
  mutating func insert(_ files: [UInt32], of object: UInt32) {
    count += files.count
    for file in files {
      guard let previous = shards[Int(file >> 24)].updateValue(object, forKey: file) else {
        continue
      }
      others[file, default: []].insert(previous)
    }
  }

  mutating func remove(_ files: [UInt32], of object: UInt32) {
    count -= files.count
    for file in files {
      if others[file]?.remove(object) == nil {
        shards[Int(file >> 24)][file] = others[file]?.popFirst()
      }
      if others[file]?.isEmpty == true { others[file] = nil }
    }
  }
}
