import Coherence
import NFSv4
import Support

/// Decides whether a peer has a filer's directory read whole, or relays the calls on it.
///
/// To load or check a directory object, the filer must list every entry, and each entry costs it
/// about as many bytes as a call. That pays if programs list the directory or use many of its
/// names. A reserve also lets a job load small directories at their first use, as long as the
/// earlier ones have saved calls. All amounts are numbers of entries.
package struct ListingDemand: Sendable {
  private struct Account {
    /// The directory's size attribute, and its number of entries if that is known for this size.
    var byteCount: UInt64 = 0
    var entryCount: Int?
    /// What its calls since `windowStart` are worth, less what has been listed for them.
    var demand = 0
    var windowStart: Instant?
    /// The arrival of the last call, which may ask several times.
    var lastCall: Instant?
  }

  /// The estimate for a directory of up to `smallEntryCount` entries, whose size says little.
  private static let usualEntryCount = 32
  private static let smallEntryCount = 256
  /// The bytes for one entry in the size of a directory, as on ext4 and XFS.
  package static let usualEntryBytes: UInt64 = 32
  /// What one call is worth. Higher values load a directory sooner, and waste more on a job that
  /// then leaves it. At far storage, a relayed call also costs a round trip.
  private static let callWorth = (near: 2, far: 4)
  /// Only calls that come within this time add up, because a check lasts for just a few seconds.
  private static let window = Duration.seconds(10)
  /// The size of the reserve, of which one directory can take an eighth. A higher value starts a
  /// job with fewer relayed calls, and wastes more on one that uses a name in each directory.
  private static let reserveLimit = 1024
  /// The time in which the reserve grows by one entry without any call.
  private static let refillTime = Duration.seconds(2)

  private var accounts = BoundedCache<FileID, Account>(capacity: 16_384)
  /// The same for the exports that have shown a lower value. ZFS counts one for each entry.
  private var entryBytes = BoundedCache<UInt32, UInt64>(capacity: 1024)
  /// It is negative after directories have turned out to be larger than estimated. Further ones
  /// then need more demand.
  private var reserve = ListingDemand.reserveLimit
  private var refilledAt = Instant.zero

  package init() {}

  package var count: Int { accounts.count }

  /// Whether a filer's directory with this size attribute is too large for the reserve.
  func isLarge(_ directory: NfsFh4, byteCount: UInt64) -> Bool {
    directory.isOfFiler && estimate(for: directory, byteCount) > Self.smallEntryCount
  }

  private func estimate(for directory: NfsFh4, _ byteCount: UInt64) -> Int {
    let count = Int(clamping: byteCount / (entryBytes[directory.exportID] ?? Self.usualEntryBytes))
    return count > Self.smallEntryCount ? min(count, 1 << 30) : Self.usualEntryCount
  }

  private func entryCount(of directory: NfsFh4) -> Int {
    let account = accounts[FileID(hashing: directory.bytes)]
    return account?.entryCount ?? estimate(for: directory, account?.byteCount ?? 0)
  }

  /// Records the size attribute of a directory.
  package mutating func recordSize(_ byteCount: UInt64, of directory: NfsFh4) {
    update(directory) {
      if exchange(&$0.byteCount, with: byteCount) != byteCount { $0.entryCount = nil }
    }
  }

  /// Records that a call needs a directory.
  /// - Parameter isAnswered: whether the peer has it, and so saves the filer a call.
  package mutating func recordCall(
    on directory: NfsFh4, arrival: Instant, isAnswered: Bool, isFar: Bool
  ) {
    var isNew = false
    update(directory, at: arrival) { account in
      isNew = exchange(&account.lastCall, with: arrival) != arrival
      if isNew { account.demand += isFar ? Self.callWorth.far : Self.callWorth.near }
    }
    if isNew, isAnswered { add(1) }
  }

  /// Records that a program lists a directory, which a direct mount would read whole too.
  package mutating func recordListing(of directory: NfsFh4, now: Instant) {
    let count = entryCount(of: directory) + Self.reserveLimit
    update(directory, at: now) { $0.demand = max($0.demand, count) }
  }

  /// Whether it pays to have a directory listed now.
  /// - Parameter entryCount: that of the part to be checked; nil for the whole directory.
  package func pays(for directory: NfsFh4, entryCount: Int? = nil) -> Bool {
    guard directory.isOfFiler else { return true }
    let demand = accounts[FileID(hashing: directory.bytes)]?.demand ?? 0
    return entryCount ?? self.entryCount(of: directory) <= demand + reserve / 8
  }

  /// Records that the filer has listed a whole directory for this peer.
  /// - Parameter entryCount: nil if the MDS has refused it, perhaps because it is too large. Each
  ///   further attempt then needs twice the demand.
  package mutating func charge(_ entryCount: Int?, to directory: NfsFh4) {
    let expected = self.entryCount(of: directory)
    let count = entryCount ?? max(expected, min(2 * expected, 2 * Self.reserveLimit))
    var byteCount: UInt64 = 0
    update(directory) { account in
      account.entryCount = count
      byteCount = account.byteCount
    }
    // A size in whole blocks says nothing about the bytes for an entry.
    if let entryCount, entryCount > 1, byteCount % 512 != 0 {
      entryBytes[directory.exportID] =
        max(1, min(byteCount / UInt64(entryCount), Self.usualEntryBytes))
    }
    charge(part: count, to: directory)
  }

  /// The same for some of its entries.
  mutating func charge(part entryCount: Int, to directory: NfsFh4) {
    var rest = 0
    update(directory) { account in
      rest = max(0, entryCount - account.demand)
      account.demand -= entryCount - rest
    }
    add(-rest)
  }

  /// Call it about once a second.
  package mutating func expire(now: Instant) {
    accounts.expire(unusedFor: .seconds(900), now: now)
    guard now - refilledAt >= Self.refillTime else { return }
    refilledAt = now
    add(1)
  }

  private mutating func add(_ amount: Int) {
    reserve = min(max(reserve + amount, -Self.reserveLimit), Self.reserveLimit)
  }

  private mutating func update(
    _ directory: NfsFh4, at time: Instant? = nil, _ body: (inout Account) -> Void
  ) {
    guard directory.isOfFiler else { return }
    let id = FileID(hashing: directory.bytes)
    var account = accounts[id] ?? Account()
    if let time, account.windowStart.map({ time - $0 > Self.window }) ?? true {
      account.demand = 0
      account.windowStart = time
    }
    body(&account)
    accounts[id] = account
  }
}
