import Support

/// A dictionary with file versions as keys, of which a range can be read without visiting the rest.
///
/// File IDs are hashes, so their first byte divides the versions into 256 ordered shards of about
/// equal size.
struct VersionTable<Value: Sendable>: Sendable {
  /// The memory of one entry at the minimum load factor of a growing dictionary, which is 3/8.
  static var entryBytes: Int { MemoryLayout<(FileVersion, Value)>.stride * 8 / 3 }

  private var storage = [[FileVersion: Value]](repeating: [:], count: 256)
  /// The number of entries.
  private(set) var count = 0

  subscript(version: FileVersion) -> Value? { storage[Self.shard(of: version)][version] }

  /// Changes, adds or removes an entry in place.
  mutating func update(_ version: FileVersion, _ body: (inout Value?) -> Void) {
    let shard = Self.shard(of: version)
    count -= storage[shard].count
    body(&storage[shard][version])
    count += storage[shard].count
    // A dictionary never shrinks by itself.
    if storage[shard].capacity > 3 * storage[shard].count + 6 {
      storage[shard] = Dictionary(uniqueKeysWithValues: storage[shard].map { ($0.key, $0.value) })
    }
  }

  /// Returns the shards that hold the versions from `first` through `last`, in ascending order.
  /// The outer two may hold other versions too.
  func shards(from first: FileVersion = .lowest, through last: FileVersion? = nil)
    -> ArraySlice<[FileVersion: Value]>
  {
    storage[Self.shard(of: first)...(last.map(Self.shard(of:)) ?? 255)]
  }

  private static func shard(of version: FileVersion) -> Int { Int(version.file.high >> 56) }
}

extension FileVersion {
  /// The version that precedes all others.
  static let lowest = FileVersion(file: FileID(high: 0, low: 0), change: 0)

  /// Returns whether this version sorts before `other` in SYNC pages.
  func precedes(_ other: FileVersion) -> Bool {
    (file.high, file.low, change) < (other.file.high, other.file.low, other.change)
  }
}
