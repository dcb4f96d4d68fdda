import Exports
import Support

/// Remembers which peer last fetched each digest, so that the next one can borrow the data from it.
///
/// Peers find blocks by name, and a name includes the file's ctime. After `touch`, no peer has the
/// new names although many have the bytes. The borrower verifies them against the new version's
/// manifest, so a wrong entry costs only a round trip.
struct Lenders: Sendable {
  private struct Entry {
    /// The part of the digest's hash that does not select the set.
    var tag: UInt32
    /// A hash of the version.
    var name: UInt32
    var member: MemberID
  }

  private static let entriesPerSet = 64

  /// A set-associative cache, with the least recently fetched digest of each set first. Its 4 MiB
  /// are enough for 64 GiB in large files, or for 262,144 small ones.
  private var sets = [[Entry]](repeating: [], count: 4096)
  private(set) var count = 0

  /// Records that a member is fetching the pieces of a block.
  ///
  /// Only files with the same readers are matched, so that nobody can find out what others have
  /// read by writing a file with the same contents.
  /// - Returns: the other member that fetched most of the pieces under another name, and their
  ///   positions. For the same name, the block exchange has already chosen among the holders.
  mutating func record(
    _ digests: [[UInt8]], of version: FileVersion, for audience: Audience, by member: MemberID
  ) -> (lender: MemberID, positions: [Int])? {
    let file = version.file
    let name = UInt32(truncatingIfNeeded: version.hashValue)
    let readers: UInt64 =
      switch audience {
      case .everyone: 0
      case .admitted(let id): id
      case .member: file.high
      }
    let seed = readers ^ UInt64(file.export)
    var positions: [MemberID: [Int]] = [:]
    for (position, digest) in digests.enumerated() {
      // The hash has a secret key, so that nobody can make a digest match one of other readers.
      var hasher = Hasher()
      hasher.combine(seed)
      digest.withUnsafeBytes { hasher.combine(bytes: $0) }
      let hash = hasher.finalize()
      let entry = Entry(tag: UInt32(truncatingIfNeeded: hash >> 32), name: name, member: member)
      if let known = insert(entry, inSet: hash & (sets.count - 1)), known.member != member,
        known.name != name
      {
        positions[known.member, default: []].append(position)
      }
    }
    return positions.max { $0.value.count < $1.value.count }.map { ($0, $1) }
  }

  /// Returns the previous entry with the same tag.
  private mutating func insert(_ entry: Entry, inSet set: Int) -> Entry? {
    defer { sets[set].append(entry) }
    if let index = sets[set].firstIndex(where: { $0.tag == entry.tag }) {
      return sets[set].remove(at: index)
    }
    if sets[set].count == Self.entriesPerSet { sets[set].removeFirst() } else { count += 1 }
    return nil
  }
}
