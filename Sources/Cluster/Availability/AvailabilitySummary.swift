/// A 24-byte summary of the blocks that a member has announced, which lets other members check
/// whether their view is current. It precedes every delta and every SYNC response.
public struct AvailabilitySummary: Hashable, Sendable {
  /// A random number that a member chooses each time it starts a new list. It is only compared for
  /// equality, so clocks do not matter.
  public var generation: UInt64
  /// A number that increases whenever the announced blocks change within a generation.
  public var sequence: UInt64
  /// The sum, modulo 2^64, of an XXH3-64 digest for each version and its announced blocks.
  ///
  /// A sum is updated in constant time and does not depend on the order of changes. A malicious
  /// member could invent versions that produce a given sum, but would only misrepresent its own
  /// cache, which it can do anyway.
  public var digest: UInt64
}
