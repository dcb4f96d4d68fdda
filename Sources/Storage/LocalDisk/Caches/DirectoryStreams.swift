import Linux
import NFSv4

/// A partly listed directory. Only one READDIR uses it at a time.
struct DirectoryStream: Sendable {
  let descriptor: Descriptor
  var buffer = DirectoryBuffer()
}

/// Caches unfinished directory listings by directory, caller and cookie, so that the next READDIR
/// continues without opening and seeking. A directory that has changed since is reopened, because
/// the buffered records may be outdated.
///
/// At the limit the oldest stream is evicted, and its client's next READDIR reopens the directory.
struct DirectoryStreams: Sendable {
  struct Key: Hashable {
    var handle: NfsFh4
    var identity: CallerIdentity
    var cookie: UInt64
    /// The directory's change attribute.
    var change: Changeid4
  }

  private let limit: Int
  private var waiting: [(key: Key, stream: DirectoryStream)] = []

  init(limit: Int) { self.limit = limit }

  var count: Int { waiting.count }

  /// Removes and returns the stream that stopped at this cookie.
  mutating func take(_ key: Key) -> DirectoryStream? {
    guard let index = waiting.lastIndex(where: { $0.key == key }) else { return nil }
    return waiting.remove(at: index).stream
  }

  /// - Returns: the evicted stream, which the caller must release outside the lock.
  mutating func put(_ stream: DirectoryStream, _ key: Key) -> DirectoryStream? {
    waiting.append((key, stream))
    return waiting.count > limit ? waiting.removeFirst().stream : nil
  }

  mutating func removeAll() -> [DirectoryStream] {
    defer { waiting = [] }
    return waiting.map(\.stream)
  }
}
