import NFSv4
import ONCRPC

/// An open of one file by one owner of one client (RFC 8881 §9.1).
public struct OpenState<OpenFile: Sendable>: Sendable {
  public var stateid: Stateid4
  public let clientid: Clientid4
  let owner: [UInt8]
  public let file: NfsFh4
  /// The union of the OPEN4_SHARE_ACCESS_* and OPEN4_SHARE_DENY_* bits of the open-owner's OPENs.
  public internal(set) var access: UInt32
  public internal(set) var deny: UInt32
  /// The combinations of access and deny bits that the OPENs requested.
  var combinations: ShareCombinations
  /// Whether the open allows writing but has not been used for that yet. Peers keep serving the
  /// file until then.
  public internal(set) var isIdle: Bool
  /// The file, open for at least `access`, except that an idle open may not be ready for writing.
  /// OPEN_DOWNGRADE does not reopen it.
  public internal(set) var openFile: OpenFile
  /// The user who opened the file. READ and WRITE by this user need no further permission check.
  public internal(set) var opener: RPCPrincipal

  /// Whether the open allows writing and is not idle.
  public var isWriting: Bool { access & OPEN4.SHARE_ACCESS_WRITE != 0 && !isIdle }
}

/// The state that authorizes a client's READ, WRITE or similar operation.
public enum FileUse<OpenFile: Sendable>: Sendable {
  /// An open of the client, made by the user `opener`.
  case open(OpenFile, opener: RPCPrincipal)
  /// A read delegation, with the file that is open for all its holders. `opener` is the user whose
  /// open the delegation replaces, if any.
  case readDelegation(OpenFile, opener: RPCPrincipal?)
  /// A delegation, without a usable open.
  case delegation
  /// A special stateid.
  case special
}

/// How the state limits apply to a new open.
public enum OpenCapacity: Sendable {
  /// The usual limits apply.
  case needed
  /// `OpenTable.reserve` has already checked the limits.
  case reserved
  /// The open replaces a delegation that the client is returning. It may exceed the limits, because
  /// the client would otherwise lose its open.
  case exchanged
  /// The client held the open before a restart. It may also exceed the limits, and is admitted
  /// while descriptors are scarce, because a delay could outlast the grace period.
  case reclaimed
}

/// Counts the share reservations of a file (RFC 8881 §9.7).
struct ShareCounts: Sendable {
  var readers = 0
  var writers = 0
  var readDeniers = 0
  var writeDeniers = 0

  mutating func add(access: UInt32, deny: UInt32, _ sign: Int) {
    if access & OPEN4.SHARE_ACCESS_READ != 0 { readers += sign }
    if access & OPEN4.SHARE_ACCESS_WRITE != 0 { writers += sign }
    if deny & OPEN4.SHARE_DENY_READ != 0 { readDeniers += sign }
    if deny & OPEN4.SHARE_DENY_WRITE != 0 { writeDeniers += sign }
  }

  /// Whether this many opens can add up to these counts.
  func arePossible(openCount: Int) -> Bool {
    min(min(readers, writers), min(readDeniers, writeDeniers)) >= 0
      && max(max(readers, writers), max(readDeniers, writeDeniers)) <= openCount
  }

  func conflicts(access: UInt32, deny: UInt32) -> Bool {
    access & OPEN4.SHARE_ACCESS_READ != 0 && readDeniers > 0
      || access & OPEN4.SHARE_ACCESS_WRITE != 0 && writeDeniers > 0
      || deny & OPEN4.SHARE_DENY_READ != 0 && readers > 0
      || deny & OPEN4.SHARE_DENY_WRITE != 0 && writers > 0
  }
}
