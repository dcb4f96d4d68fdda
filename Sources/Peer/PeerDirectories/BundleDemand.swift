import ClusterWire
import Support

/// Decides whether a peer fetches a small file alone, or the bundle that has its neighbours too.
///
/// A bundle saves requests if clients go on to read its other files, and wastes bytes otherwise. So
/// the peer fetches single files until they have cost a quarter of their bundle, or until the
/// earlier bundles of the same pack have proved useful. A request to far storage costs as much as
/// the bytes that could have arrived during its round trip, so even the first file comes in a
/// bundle, and further bundles are prefetched.
package struct BundleDemand: Sendable {
  /// The cost of a request, as a number of bytes. A higher value fetches bundles sooner.
  static let requestBytes = 4096
  /// The rate at which a round trip is converted to bytes, which is that of a link of 100 Mbit/s.
  /// It is not measured, because all nodes must decide alike in order to share what they fetch.
  private static let bytesPerSecond = 12e6

  /// The maximum number of bundles that one open prefetches.
  private static let prefetchLimit = 4

  private struct Account {
    /// The cost of the files that were fetched alone, by the first position of their bundle.
    var alone: [UInt16: Int] = [:]
    /// The cost that all opened files would have had alone, and the size of the fetched bundles.
    var opened = 0
    var bundled = 0
    /// Whether a bundle has been fetched since all others were last found to be cached.
    var mayLackBundles = false
  }

  private var accounts = BoundedCache<DirectoryObject.Pack, Account>(capacity: 65_536)

  package init() {}

  package var count: Int { accounts.count }

  /// Records that a client has opened a file of a pack.
  /// - Parameter roundTrip: the time to the storage; zero if it is near.
  /// - Returns: whether to call `prefetch`.
  @discardableResult
  package mutating func recordOpen(
    byteCount: Int, in pack: DirectoryObject.Pack, roundTrip: Duration = .zero
  ) -> Bool {
    accounts[pack, default: Account()].opened += Self.cost(of: byteCount, roundTrip)
    return roundTrip > .zero && accounts[pack]?.mayLackBundles == true
  }

  private static func cost(of byteCount: Int, _ roundTrip: Duration) -> Int {
    byteCount + requestBytes + Int(min(roundTrip.inSeconds, 1) * bytesPerSecond)
  }

  /// Returns how many further bundles of a pack to fetch before a client asks for them.
  /// - Parameter sizes: those of the bundles that no peer has, the likeliest first.
  package mutating func prefetch(_ sizes: [Int], in pack: DirectoryObject.Pack) -> Int {
    guard var account = accounts[pack] else { return 0 }
    defer { accounts[pack] = account }
    let count = sizes.prefix(Self.prefetchLimit).prefix { size in
      guard account.bundled + size <= 2 * account.opened else { return false }
      account.bundled += size
      return true
    }.count
    account.mayLackBundles = count < sizes.count
    return count
  }

  /// Records that a file has to be fetched.
  /// - Returns: whether to fetch its whole bundle.
  package mutating func wantsBundle(
    of member: DirectoryObject.Member, byteCount: Int, in pack: DirectoryObject.Pack,
    roundTrip: Duration = .zero
  ) -> Bool {
    var account = accounts[pack] ?? Account()
    defer { accounts[pack] = account }
    let cost =
      account.alone[member.files.lowerBound, default: 0] + Self.cost(of: byteCount, roundTrip)
    let isWanted =
      4 * cost >= member.byteCount || account.bundled > 0 && 2 * account.opened >= account.bundled
    account.alone[member.files.lowerBound] = isWanted ? nil : cost
    if isWanted {
      account.bundled += Int(member.byteCount)
      account.mayLackBundles = true
    }
    return isWanted
  }
}
