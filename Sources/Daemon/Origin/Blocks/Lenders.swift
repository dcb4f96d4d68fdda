import NIOCore
import PosixVFS
import Support

/// Remembers which peer last fetched each digest, so that the next one can borrow the data from it.
///
/// Peers find blocks by name, and a name includes the file's ctime. After `touch`, no peer has the
/// new names although many have the bytes. The borrower verifies them against the new version's
/// manifest, so a wrong entry costs only a round trip.
struct Lenders: Sendable {
  /// Enough for 64 GiB in large files, or for 262,144 small ones.
  private var members = BoundedCache<UInt64, (member: MemberID, name: Int)>(
    capacity: FileTableLimit.entries(usually: 1 << 18))

  var count: Int { members.count }

  /// Records that a member is fetching the pieces of a block.
  ///
  /// Only files with the same readers are matched, so that nobody can find out what others have
  /// read by writing a file with the same contents.
  /// - Returns: the other member that fetched most of the pieces under another name, and their
  ///   positions. For the same name, the block exchange has already chosen among the holders.
  mutating func record(
    _ digests: [[UInt8]], of version: FileVersion, for audience: Audience, by member: MemberID
  ) -> (lender: MemberID, positions: [Int])? {
    let (file, name) = (version.file, version.hashValue)
    let readers: UInt64 =
      switch audience {
      case .everyone: 0
      case .admitted(let id): id
      case .member: file.high
      }
    let seed = readers ^ UInt64(file.export)
    var positions: [MemberID: [Int]] = [:]
    for (position, digest) in digests.enumerated() {
      let key = xxh3Hash64(ByteBuffer(bytes: digest), seed: seed)
      if let known = members[key], known.member != member, known.name != name {
        positions[known.member, default: []].append(position)
      }
      members[key] = (member, name)
    }
    return positions.max { $0.value.count < $1.value.count }.map { ($0, $1) }
  }
}
