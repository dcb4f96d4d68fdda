import Glibc
import Support

/// Rendezvous hashing: the member with the highest score for a chunk is its tracker.
/// Members with the same view find the same tracker without communicating. A new member takes its
/// share evenly from all others, and a departing member's share is spread over all.
enum Rendezvous {
  /// Returns the tracker of a chunk.
  static func best(of members: some Sequence<MemberID>, for chunk: Chunk) -> MemberID? {
    let key = chunk.mixed
    return members.map { (draw(key, $0), $0) }.max(by: <)?.1
  }

  static func draw(_ key: UInt64, _ member: MemberID) -> UInt64 {
    mix64(key ^ mix64(member.rawValue))
  }

  /// Returns a score such that, of two members with weights v and w, the first wins with
  /// probability v / (v + w).
  static func score(_ draw: UInt64, weight: Double) -> Double {
    // Map the hash to the open interval (0, 1), with 53 bits of precision.
    let uniform = (Double(draw >> 11) + 0.5) * 0x1p-53
    return -weight / log(uniform)
  }

  /// Returns a hash (FNV-1a, mixed) that is the same on every machine, unlike the standard
  /// library's.
  static func hash(_ bytes: some Sequence<UInt8>) -> UInt64 {
    mix64(bytes.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 })
  }
}

extension Chunk {
  /// The chunk's hash key. The file ID is already a hash, so it only needs mixing with the other
  /// fields.
  fileprivate var mixed: UInt64 {
    var value = mix64(version.file.high ^ UInt64(number))
    value = mix64(value ^ version.file.low)
    return mix64(value ^ version.change)
  }
}
