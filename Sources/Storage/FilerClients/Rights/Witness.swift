import Exports
import FoundationEssentials
import Kerberos
import NFSv4
import NIOCore
import ONCRPC
import VFS

/// An object at a filer whose mode makes the replies to ACCESS reveal a host's export options.
///
/// No protocol tells a client those options. The MDS and a node therefore ask for the same rights,
/// each from its own address, and ``NodeRights`` follows from the differences.
package struct Witness: Codable, Hashable, Sendable {
  /// What an object can reveal.
  package enum Kind: Int, CaseIterable, Codable, Sendable {
    /// Its owner or group may read it, and others may not.
    case userReads
    case userWrites
    case rootReads
    case rootWrites
    case openFile
    /// A directory in which everyone may create names.
    case openDirectory
    /// Only an ACL lets its `grantee` read it.
    case aclReads
    case aclWrites
  }

  /// A user to whom the filer has given a right that the object's mode does not explain.
  package struct Grantee: Codable, Hashable, Sendable {
    let uid: UInt32
    let gid: UInt32
    let gids: [UInt32]
    package let kinds: Set<Kind>

    /// Returns nil if the mode explains the user's rights. Never blocks.
    package init?(_ sighting: RemoteSighting) {
      guard let (user, rights) = sighting.grant, user.uid != 0,
        let mode = sighting.attributes.mode
      else { return nil }
      let explained: Set<Kind> = Witness.kinds(of: sighting.attributes)
      var kinds: Set<Kind> = []
      if rights.contains(.READ), mode & 4 == 0, !explained.contains(.userReads) {
        kinds.insert(.aclReads)
      }
      if rights.contains(.MODIFY), mode & 2 == 0, !explained.contains(.userWrites) {
        kinds.insert(.aclWrites)
      }
      guard !kinds.isEmpty else { return nil }
      (uid, gid, gids, self.kinds) = (user.uid, user.gid, user.gids, kinds)
    }
  }

  /// On whose behalf a host asks.
  package enum Caller: Int, CaseIterable, Sendable {
    /// The grantee, or else the owner or, if that is root, a member of the group.
    case member
    case stranger
    case root
  }

  /// The rights of each `Caller`, limited to `Witness.rights`.
  package typealias Replies = [UInt32]

  static let rights: Access4 = [.READ, .MODIFY]
  /// An ID that no site assigns, and that is valid for servers with signed IDs.
  static let strangerID: UInt32 = 2_147_483_601

  private let bytes: Data
  let mode: UInt32
  let uid: UInt32
  let gid: UInt32
  let isDirectory: Bool
  package let grantee: Grantee?
  /// What the filer has replied to the MDS.
  package var replies: Replies = []

  package var handle: NfsFh4 { NfsFh4(ByteBuffer(bytes: bytes)) }

  /// It may block on the name service.
  package init(_ handle: NfsFh4, _ found: FileAttributes, grantee: Grantee? = nil) {
    func id(_ owner: OwnerName?, isGroup: Bool) -> UInt32 {
      switch owner {
      case .id(let id): id
      case .name(let name): Self.isRoot(owner) ? 0 : IDMap.id(of: name, isGroup: isGroup) ?? 65534
      case nil: 65534
      }
    }
    bytes = Data(handle.bytes.readableBytesView)
    mode = (found.mode ?? 0) & 0o777
    uid = id(found.owner, isGroup: false)
    gid = id(found.ownerGroup, isGroup: true)
    isDirectory = found.type == .NF4DIR
    self.grantee = grantee
  }

  package var kinds: Set<Kind> {
    grantee?.kinds
      ?? Self.kinds(mode: mode, isDirectory: isDirectory, hasUser: uid != 0, hasGroup: gid != 0)
  }

  /// Whether the filer has given the member more than a stranger.
  package var favorsMember: Bool {
    !replies.isEmpty && Self.advantage(of: .member, in: replies) != 0
  }

  /// What an object would reveal as a witness. Never blocks.
  package static func kinds(of found: FileAttributes) -> Set<Kind> {
    guard let mode = found.mode, found.type == .NF4DIR || found.type == .NF4REG else { return [] }
    return kinds(
      mode: mode, isDirectory: found.type == .NF4DIR, hasUser: !isRoot(found.owner),
      hasGroup: !isRoot(found.ownerGroup))
  }

  private static func kinds(mode: UInt32, isDirectory: Bool, hasUser: Bool, hasGroup: Bool)
    -> Set<Kind>
  {
    let member: UInt32 = hasUser ? mode >> 6 : hasGroup ? mode >> 3 : mode
    let write: UInt32 = isDirectory ? 3 : 2
    var kinds: Set<Kind> = []
    if mode & 4 == 0 {
      if member & 4 != 0 { kinds.insert(.userReads) }
      if !hasUser { kinds.insert(.rootReads) }
    }
    if mode & write == write { return kinds.union([isDirectory ? .openDirectory : .openFile]) }
    if member & write == write { kinds.insert(.userWrites) }
    if !hasUser { kinds.insert(.rootWrites) }
    return kinds
  }

  private static func isRoot(_ owner: OwnerName?) -> Bool {
    guard case .name(let name) = owner else { return owner == .id(0) }
    return name.starts(with: "root@".utf8)
  }

  package var owner: AuthsysParms { AuthsysParms(uid: uid, gid: gid) }

  package func hasOwners(of other: Witness) -> Bool { uid == other.uid && gid == other.gid }

  /// Whether an object still is as the MDS has found it. Two hosts may map a name differently.
  func matches(_ found: FileAttributes) -> Bool {
    func isSame(_ owner: OwnerName?, _ id: UInt32) -> Bool {
      if case .id(let number) = owner { number == id } else { true }
    }
    return (found.mode ?? mode) & 0o777 == mode && isSame(found.owner, uid)
      && isSame(found.ownerGroup, gid)
  }

  package func credential(of caller: Caller) -> AuthsysParms {
    if caller == .member, let grantee {
      return AuthsysParms(uid: grantee.uid, gid: grantee.gid, gids: grantee.gids)
    }
    let stranger: UInt32 = Self.strangerID
    return switch caller {
    case .member: AuthsysParms(uid: uid == 0 ? stranger : uid, gid: gid == 0 ? stranger : gid)
    case .stranger: AuthsysParms(uid: stranger, gid: stranger)
    case .root: AuthsysParms(uid: 0, gid: 0)
    }
  }

  /// The rights of a caller beyond those of a stranger, in some replies.
  static func advantage(of caller: Caller, in replies: Replies) -> UInt32 {
    replies[caller.rawValue] & ~replies[Caller.stranger.rawValue]
  }
}

extension FilerClient {
  /// Asks for the rights of all callers to a witness.
  /// - Returns: the replies, and the object's present attributes if they came with them.
  /// - Throws: the filer's error; NFS4ERR_DELAY if it does not reply.
  package func examine(_ witness: Witness) throws(Nfsstat4) -> (Witness.Replies, FileAttributes?) {
    var replies: Witness.Replies = []
    var attributes: FileAttributes?
    for caller in Witness.Caller.allCases {
      let reply = try access(to: [witness.handle], as: witness.credential(of: caller))[0].get()
      replies.append(reply.0.intersection(Witness.rights).rawValue)
      attributes = reply.1 ?? attributes
    }
    return (replies, attributes)
  }
}
