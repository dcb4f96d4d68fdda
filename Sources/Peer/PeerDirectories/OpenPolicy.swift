import NFSv4
import Support

/// Decides which OPENs of its mounts a peer answers, and which it leaves to the MDS.
package struct OpenPolicy: Sendable {
  /// How an OPEN that a peer can answer names its file.
  package enum Target: Equatable, Sendable {
    case name(Component4)
    case currentFile
    /// The client reclaims an open after a restart of the MDS.
    case previousOpen
  }

  /// Whether the peer opens a file, or else why the MDS does.
  package enum Decision: Sendable {
    /// The peer answers if the caller may read the file and its contents can be pinned.
    case answer
    case notRegular
    case tooLarge
    /// The client has written the file and probably still has it, so a pin would be a waste.
    case written
    /// A delegation from the MDS saves the client more calls than it costs.
    case wantsDelegation
  }

  /// The files that have been locked recently. Without a delegation, each lock is a call to the MDS
  /// and empties the page cache.
  private var locked = BoundedCache<FileID, Bool>(capacity: 4096)

  /// The files that clients have written, with the number of OPENs that the MDS is yet to get.
  private var written: BoundedCache<FileID, Int> = BoundedCache(capacity: 16_384)

  /// After this many OPENs of a written file, fetching it costs less than relaying further ones.
  private static let relayedOpenCount: Int = 4
  /// For how long a client is assumed to keep an unused file that it has written.
  private static let writeMemory: Duration = .seconds(600)

  package init() {}

  package var count: Int { locked.count + written.count }

  /// Returns nil unless an OPEN only reads an existing file, and denies nothing to others.
  package static func target(of arguments: OPEN4args) -> Target? {
    let want = arguments.shareAccess & OPEN4.SHARE_ACCESS_WANT_DELEG_MASK
    guard arguments.shareAccess & ~OPEN4.extendedShareAccessBits == OPEN4.SHARE_ACCESS_READ | want,
      want <= OPEN4.SHARE_ACCESS_WANT_CANCEL, arguments.shareDeny == OPEN4.SHARE_DENY_NONE,
      case .nocreate = arguments.openhow
    else { return nil }
    switch arguments.claim {
    case .null(let name): return .name(name)
    case .fh: return .currentFile
    case .previous(.OPEN_DELEGATE_NONE): return .previousOpen
    default: return nil
    }
  }

  /// Decides who answers an OPEN of a file.
  package mutating func decide(on file: ListedFile) -> Decision {
    guard file.type == .NF4REG else { return .notRegular }
    guard file.size <= PROXY_REOPEN.fileLimitBytes else { return .tooLarge }
    if let count = written[file.id] {
      written[file.id] = count > 1 ? count - 1 : nil
      return .written
    }
    return locked[file.id] == nil ? .answer : .wantsDelegation
  }

  /// Whether the decision to answer still holds when the file's contents have arrived.
  /// - Parameter source: the object that `DirectoryQuery` now gives for the file's directory.
  package static func confirm(
    _ file: ListedFile, in source: Directory, _ cache: inout DirectoryCache, now: Instant
  ) -> Bool {
    source.name == file.source && cache.mayShow(file, now: now)
  }

  /// Records that the MDS has granted a lock on a file.
  package mutating func recordLock(on file: FileID) { locked[file] = true }

  /// Records that a client has written to a file.
  package mutating func recordWrite(to file: FileID) { written[file] = Self.relayedOpenCount }

  /// Call it about once a second.
  package mutating func expire(now: Instant) {
    locked.expire(now: now)
    written.expire(unusedFor: Self.writeMemory, now: now)
  }
}
