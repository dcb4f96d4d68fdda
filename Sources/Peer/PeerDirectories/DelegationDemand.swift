import NFSv4
import Support

/// Chooses the files for which a peer asks the MDS for delegations.
///
/// A delegation costs the MDS an open file, and pays only if the node opens that file again. A file
/// that is opened once therefore costs the MDS nothing. When one is opened again, the peer asks for
/// it together with its neighbours, because programs that run side by side would otherwise cause a
/// request for each file.
package struct DelegationDemand: Sendable {
  /// For how long an open predicts another one. A longer time helps jobs that recur less often, and
  /// keeps more files open at the MDS.
  package static let memory = Duration.seconds(120)

  /// What it costs to ask for a neighbour that the node has not opened. Each open earns 1, and each
  /// delegation that is used earns twice this price. Wrong guesses therefore soon stop.
  private static let price = 16
  /// Enough credit for the modules of a large program.
  private static let creditLimit = 1024 * price

  /// For how long a neighbour must have been unchanged. A delegation makes the open of a writer on
  /// the server wait, or fail if it has `O_NONBLOCK`, so guesses avoid files that are in use.
  private static let quietSeconds: Int64 = 3600

  private var opened = BoundedCache<FileID, Bool>(capacity: 8192)
  private var credit = creditLimit

  package init() {}

  package var count: Int { opened.count }

  /// Records an open that has got no delegation.
  /// - Returns: whether the node has opened the file before.
  package mutating func recordOpen(of file: FileID) -> Bool {
    earn(1)
    defer { opened[file] = true }
    return opened[file] != nil
  }

  /// Records that a client has returned a delegation that it has used.
  package mutating func recordReturn(of file: FileID) { opened[file] = true }

  /// Records that an open has got a delegation.
  package mutating func recordUse() { earn(2 * Self.price) }

  private mutating func earn(_ amount: Int) { credit = min(Self.creditLimit, credit + amount) }

  /// Returns the files to ask for, and forgets their opens, so that each open causes at most one.
  /// - Parameters:
  ///   - file: the file that has been opened again.
  ///   - neighbours: the entries of its directory object that have no delegation.
  ///   - date: the current time in seconds since 1970.
  package mutating func choose(
    _ file: ListedFile, with neighbours: [ListedFile], limit: Int, date: Int64
  ) -> [ListedFile] {
    let others = neighbours.filter {
      $0 !== file && $0.type == .NF4REG && $0.size <= PROXY_REOPEN.fileLimitBytes
        && $0.flags.isSuperset(of: [.stable, .cacheable])
        && ($0.permissions === file.permissions || file.permissions.isRemote)
    }
    let known = ([file] + others.filter { opened[$0.id] != nil }).prefix(limit)
    // A guess would cost a filer a request that no direct mount makes.
    let guessCount = file.permissions.isRemote ? 0 : min(limit - known.count, credit / Self.price)
    let guessed = others.filter {
      opened[$0.id] == nil && $0.modified?.seconds ?? date <= date - Self.quietSeconds
    }.prefix(guessCount)
    credit -= guessed.count * Self.price
    for chosen in known { opened[chosen.id] = nil }
    return Array(known + guessed)
  }

  /// Call it about once a second.
  package mutating func expire(now: Instant) { opened.expire(unusedFor: Self.memory, now: now) }
}
