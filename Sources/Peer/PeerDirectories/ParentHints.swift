import NFSv4
import Support

/// The directory that probably lists a file.
package struct ParentHint: Sendable {
  package let directory: NfsFh4
  /// The directory's `PROXY_SYNC.key`.
  package let key: UInt64
  /// The `DirectoryObject.fingerprint` of the file's name there. Unlike the number of a page, that
  /// is known from a relayed reply, and stays valid while the directory grows.
  package let fingerprint: UInt32

  init(_ directory: NfsFh4, key: UInt64? = nil, fingerprint: UInt32) {
    self.directory = directory
    self.key = key ?? PROXY_SYNC.key(of: directory)
    self.fingerprint = fingerprint
  }
}

/// Remembers which directory lists a file, because most calls name only its filehandle.
///
/// A client can know millions of files, so a hint takes only about 18 bytes. It can be wrong, and
/// the caller must look the file up in that directory.
struct ParentHints: Sendable {
  /// Maps a file's hash to its hint, with the hash of the directory.
  private typealias Generation = [FastKey<UInt32>: (
    directory: FastKey<UInt32>, fingerprint: UInt32
  )]
  /// When `recent` is full, it becomes `older`, and the previous `older` is dropped.
  private typealias Shard = (recent: Generation, older: Generation)

  /// The table is split, so that growing it never takes long.
  private var shards = [Shard](repeating: ([:], [:]), count: 256)
  private var directories: BoundedCache<FastKey<UInt32>, (handle: NfsFh4, key: UInt64)>
  private let generationLimit: Int
  private(set) var count = 0

  /// - Parameter capacity: the maximum number of files.
  init(capacity: Int) {
    generationLimit = max(1, capacity / 512)
    directories = BoundedCache(capacity: capacity / 48)
  }

  mutating func parent(of file: FileID) -> ParentHint? {
    let (shard, hash) = Self.position(of: file)
    let recent = shards[shard].recent[hash]
    guard let (key, fingerprint) = recent ?? shards[shard].older[hash],
      let directory = directories.use(key)
    else { return nil }
    let hint = ParentHint(directory.handle, key: directory.key, fingerprint: fingerprint)
    if recent == nil { set(hint, of: file) }
    return hint
  }

  mutating func set(_ parent: ParentHint?, of file: FileID) {
    let (shard, hash) = Self.position(of: file)
    var hint: Generation.Value?
    if let parent {
      let (key, fingerprint) = (FastKey(UInt32(truncatingIfNeeded: parent.key)), parent.fingerprint)
      if directories.use(key)?.key != parent.key {
        directories[key] = (parent.directory.detached(), parent.key)
      }
      if let known = shards[shard].recent[hash], known == (key, fingerprint) { return }
      hint = (key, fingerprint)
    }
    count -= shards[shard].recent.count + shards[shard].older.count
    defer { count += shards[shard].recent.count + shards[shard].older.count }
    shards[shard].recent[hash] = nil
    shards[shard].older[hash] = nil
    guard let hint else { return }
    if shards[shard].recent.count == generationLimit { shards[shard] = ([:], shards[shard].recent) }
    shards[shard].recent[hash] = hint
  }

  private static func position(of file: FileID) -> (shard: Int, hash: FastKey<UInt32>) {
    (Int(file.high >> 56), FastKey(UInt32(truncatingIfNeeded: file.high)))
  }
}
