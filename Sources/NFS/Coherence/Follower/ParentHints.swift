import NFSv4
import Support

/// Remembers which directory lists a file, because most calls name only its filehandle.
///
/// A client can know millions of files, so a hint takes only about 18 bytes. It can be wrong, and
/// the caller must look the file up in that directory.
struct ParentHints: Sendable {
  /// A directory, and the `DirectoryObject.fingerprint` of the file's name there. Unlike the number
  /// of a page, that is known from a relayed reply, and stays valid while the directory grows.
  typealias Hint = (directory: NfsFh4, fingerprint: UInt32)
  /// Maps a file's hash to its hint, with the hash of the directory.
  private typealias Generation = [FastKey<UInt32>: (
    directory: FastKey<UInt32>, fingerprint: UInt32
  )]
  /// When `recent` is full, it becomes `older`, and the previous `older` is dropped.
  private typealias Shard = (recent: Generation, older: Generation)

  /// The table is split, so that growing it never takes long.
  private var shards = [Shard](repeating: ([:], [:]), count: 256)
  private var directories: BoundedCache<FastKey<UInt32>, NfsFh4>
  private let generationLimit: Int
  private(set) var count = 0

  /// - Parameter capacity: the maximum number of files.
  init(capacity: Int) {
    generationLimit = max(1, capacity / 512)
    directories = BoundedCache(capacity: capacity / 48)
  }

  mutating func parent(of file: FileID) -> Hint? {
    let (shard, hash) = Self.position(of: file)
    let recent = shards[shard].recent[hash]
    guard let (key, fingerprint) = recent ?? shards[shard].older[hash],
      let directory = directories.use(key)
    else { return nil }
    if recent == nil { set((directory, fingerprint), of: file) }
    return (directory, fingerprint)
  }

  /// - Parameter directoryKey: the directory's `PROXY_SYNC.key`, if the caller has it.
  mutating func set(_ parent: Hint?, of file: FileID, directoryKey: UInt64? = nil) {
    let (shard, hash) = Self.position(of: file)
    var hint: Generation.Value?
    if let (directory, fingerprint) = parent {
      let key = FastKey(UInt32(truncatingIfNeeded: directoryKey ?? PROXY_SYNC.key(of: directory)))
      if directories.use(key) != directory { directories[key] = directory.detached() }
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
