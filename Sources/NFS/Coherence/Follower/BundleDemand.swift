import ClusterWire
import Support

/// Decides whether a peer fetches a small file alone, or the bundle that has its neighbours too.
///
/// A bundle saves requests if clients go on to read its other files, and wastes bytes otherwise. So
/// the peer fetches single files until they have cost a quarter of their bundle, or until the
/// earlier bundles of the same pack have proved useful.
package struct BundleDemand: Sendable {
  /// The cost of a request, as a number of bytes. A higher value fetches bundles sooner.
  static let requestBytes = 4096

  private struct Account {
    /// The cost of the files that were fetched alone, by the first position of their bundle.
    var alone: [UInt16: Int] = [:]
    /// The cost that all opened files would have had alone, and the size of the fetched bundles.
    var opened = 0
    var bundled = 0
  }

  private var accounts = BoundedCache<DirectoryObject.Pack, Account>(capacity: 65_536)

  package init() {}

  package var count: Int { accounts.count }

  /// Records that a client has opened a file of a pack.
  package mutating func recordOpen(byteCount: Int, in pack: DirectoryObject.Pack) {
    accounts[pack, default: Account()].opened += byteCount + Self.requestBytes
  }

  /// Records that a file has to be fetched.
  /// - Returns: whether to fetch its whole bundle.
  package mutating func wantsBundle(
    of member: DirectoryObject.Member, byteCount: Int, in pack: DirectoryObject.Pack
  ) -> Bool {
    var account = accounts[pack] ?? Account()
    defer { accounts[pack] = account }
    let cost = account.alone[member.files.lowerBound, default: 0] + byteCount + Self.requestBytes
    let isWanted =
      4 * cost >= member.byteCount || account.bundled > 0 && 2 * account.opened >= account.bundled
    account.alone[member.files.lowerBound] = isWanted ? nil : cost
    if isWanted { account.bundled += Int(member.byteCount) }
    return isWanted
  }
}
