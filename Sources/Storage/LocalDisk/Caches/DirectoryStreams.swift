import Linux
import NFSv4

/// A partly listed directory. Only one READDIR uses it at a time.
package struct DirectoryStream: Sendable {
  package let descriptor: Descriptor
  package var buffer = DirectoryBuffer()

  package init(descriptor: Descriptor) { self.descriptor = descriptor }
}

/// Caches unfinished directory listings by directory, caller and cookie, so that the next READDIR
/// continues without opening and seeking. A directory that has changed since is reopened, because
/// the buffered records may be outdated.
///
/// At the limit the oldest stream is evicted, and its client's next READDIR reopens the directory.
package struct DirectoryStreams: Sendable {
  package struct Key: Hashable, Sendable {
    package var handle: NfsFh4
    package var identity: CallerIdentity
    package var cookie: UInt64
    /// The directory's change attribute.
    package var change: Changeid4

    package init(handle: NfsFh4, identity: CallerIdentity, cookie: UInt64, change: Changeid4) {
      self.handle = handle
      self.identity = identity
      self.cookie = cookie
      self.change = change
    }
  }

  private let limit: Int
  private var waiting: [(key: Key, stream: DirectoryStream)] = []

  init(limit: Int) { self.limit = limit }

  package var count: Int { waiting.count }

  /// Removes and returns the stream that stopped at this cookie.
  package mutating func take(_ key: Key) -> DirectoryStream? {
    guard let index = waiting.lastIndex(where: { $0.key == key }) else { return nil }
    return waiting.remove(at: index).stream
  }

  /// - Returns: the evicted stream, which the caller must release outside the lock.
  package mutating func put(_ stream: DirectoryStream, _ key: Key) -> DirectoryStream? {
    waiting.append((key, stream))
    return waiting.count > limit ? waiting.removeFirst().stream : nil
  }

  package mutating func removeAll() -> [DirectoryStream] {
    defer { waiting = [] }
    return waiting.map(\.stream)
  }
}
