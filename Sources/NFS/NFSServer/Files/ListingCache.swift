import NFSv4
import NIOCore
import ONCRPC
import Support

/// Caches recent READDIR replies, because many nodes that start the same program list the same
/// directories.
///
/// A reply is valid while the directory's version is unchanged and none of its files was modified
/// through this server. Changes that local processes make to files, but not to the directory
/// itself, become visible after `lifetime`.
///
/// Beyond `limitBytes` the oldest listings are evicted.
struct ListingCache: Sendable {
  /// Must be shorter than the period that `NamespaceReading.wasChanged` covers.
  static let lifetime = Duration.milliseconds(900)
  private static let limitBytes = 32 << 20

  /// The cache key: everything that a reply depends on except the files' attributes.
  struct Question: Hashable, Sendable {
    var directory: NfsFh4
    var principal: RPCPrincipal
    /// The options of the client's entry, which map the principal to an identity.
    var options: ClientOptions?
    var cookie: UInt64
    var mask: Bitmap4
    var dircount: UInt32
    /// The space available for the reply, in bytes.
    var limitBytes: Int
    /// The directory's version, from `NamespaceReading.listingVersion`.
    var version: Int64
  }

  struct Reply: Sendable {
    var bytes: ByteBuffer
    /// The file IDs of the entries.
    var fileids: [UInt64]
    /// When the first entry was read.
    var asked: Instant

    /// The memory used by the listing, including an estimate of the table's overhead.
    var chargedBytes: Int { bytes.readableBytes + 8 * fileids.count + 512 }
  }

  private var replies = BoundedCache<Question, Reply>(capacity: 16_384)
  private var byteCount = 0

  var count: Int { replies.count }

  func reply(to question: Question, now: Instant) -> Reply? {
    guard let listing = replies[question], now - listing.asked < Self.lifetime else { return nil }
    return listing
  }

  mutating func record(_ listing: Reply, to question: Question) {
    byteCount -= replies.removeValue(forKey: question)?.chargedBytes ?? 0
    byteCount -= replies.insert(listing, forKey: question)?.value.chargedBytes ?? 0
    byteCount += listing.chargedBytes
    evict { byteCount, _ in byteCount > Self.limitBytes }
  }

  /// Removes the listings that are too old to be used.
  mutating func expire(now: Instant) {
    evict { _, oldest in now - oldest.asked >= Self.lifetime }
  }

  private mutating func evict(while condition: (_ byteCount: Int, _ oldest: Reply) -> Bool) {
    while let oldest = replies.oldest?.value, condition(byteCount, oldest) {
      replies.removeOldest()
      byteCount -= oldest.chargedBytes
    }
  }
}
