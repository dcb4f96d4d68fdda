import NFSv4
import Support

/// Remembers which directory object lists a file, because most calls name only its filehandle.
///
/// A client can know millions of files, so a hint takes only about 12 bytes. It can be wrong, and
/// the caller must look the file up in that object.
struct ParentHints: Sendable {
  /// Maps a file's hash to that of the directory object that lists it. When `recent` is full, it
  /// becomes `older`, and the previous `older` is dropped.
  private typealias Shard = (recent: [UInt32: UInt32], older: [UInt32: UInt32])

  /// The table is split, so that growing it never takes long.
  private var shards = [Shard](repeating: ([:], [:]), count: 256)
  private var objects: BoundedCache<UInt32, (directory: NfsFh4, part: UInt32)>
  private let generationLimit: Int
  private(set) var count = 0

  /// - Parameter capacity: the maximum number of files.
  init(capacity: Int) {
    generationLimit = max(1, capacity / 512)
    objects = BoundedCache(capacity: capacity / 48)
  }

  mutating func parent(of file: FileID) -> (directory: NfsFh4, part: UInt32)? {
    let (shard, hash) = Self.position(of: file)
    if let object = shards[shard].recent[hash] { return objects.use(object) }
    let parent = shards[shard].older[hash].flatMap { objects[$0] }
    if parent != nil { set(parent, of: file) }
    return parent
  }

  mutating func set(_ parent: (directory: NfsFh4, part: UInt32)?, of file: FileID) {
    let (shard, hash) = Self.position(of: file)
    count -= shards[shard].recent.count + shards[shard].older.count
    defer { count += shards[shard].recent.count + shards[shard].older.count }
    shards[shard].recent[hash] = nil
    shards[shard].older[hash] = nil
    guard let (directory, part) = parent else { return }
    let object = UInt32(truncatingIfNeeded: PROXY_SYNC.key(of: directory)) &+ part
    if objects.use(object).map({ $0 == (directory, part) }) != true {
      objects[object] = (directory.detached(), part)
    }
    if shards[shard].recent.count == generationLimit { shards[shard] = ([:], shards[shard].recent) }
    shards[shard].recent[hash] = object
  }

  private static func position(of file: FileID) -> (shard: Int, hash: UInt32) {
    (Int(file.high >> 56), UInt32(truncatingIfNeeded: file.high))
  }
}
