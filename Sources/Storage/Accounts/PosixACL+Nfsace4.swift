import NFSv4

/// Converts between POSIX ACLs and NFSv4 ACLs (RFC 8881 §6.2.1).
///
/// POSIX applies only the first matching class: the owner, a named user, the groups, or others.
/// NFSv4 evaluates entries in order until every permission is decided. Each POSIX entry therefore
/// becomes an ALLOW entry and, if a later entry would grant more, a DENY entry for the rest. All
/// groups' ALLOW entries precede their DENY entries, because one matching group is enough. A
/// default ACL becomes inherit-only entries. The order and flags are those of the kernel's server,
/// because scripts remove entries by position or by their text.
///
///     read     READ_DATA
///     write    WRITE_DATA, APPEND_DATA, and DELETE_CHILD for directories
///     execute  EXECUTE
///     always   READ_ATTRIBUTES, READ_ACL, SYNCHRONIZE
///     owner    also WRITE_ATTRIBUTES, WRITE_ACL
///
/// The reverse conversion accepts any list of ALLOW and DENY entries and never grants more than
/// that list does. A permission is granted only if all of its bits are allowed. A denial for a
/// group applies to every possible member that was not already allowed.
extension PosixACL {
  private static let always = ACE4.READ_ATTRIBUTES | ACE4.READ_ACL | ACE4.SYNCHRONIZE
  private static let owners = ACE4.WRITE_ATTRIBUTES | ACE4.WRITE_ACL
  private static let inherited = ACE4.FILE_INHERIT_ACE | ACE4.DIRECTORY_INHERIT_ACE

  private static func bits(_ rights: UInt16, isDirectory: Bool) -> UInt32 {
    var bits: UInt32 = 0
    if rights & 4 != 0 { bits |= ACE4.READ_DATA }
    if rights & 2 != 0 {
      bits |= ACE4.WRITE_DATA | ACE4.APPEND_DATA
      if isDirectory { bits |= ACE4.DELETE_CHILD }
    }
    if rights & 1 != 0 { bits |= ACE4.EXECUTE }
    return bits
  }

  fileprivate static func rights(_ bits: UInt32, isDirectory: Bool) -> UInt16 {
    var rights: UInt16 = 0
    for right: UInt16 in [4, 2, 1] {
      let needed = Self.bits(right, isDirectory: isDirectory)
      if bits & needed == needed { rights |= right }
    }
    return rights
  }

  /// - Parameter isDefault: whether this is a directory's default ACL.
  package func aces(isDirectory: Bool, isDefault: Bool = false) -> [Nfsace4] {
    let flags = isDefault ? Self.inherited | ACE4.INHERIT_ONLY_ACE : 0
    var aces: [Nfsace4] = []
    func allow(_ who: String, _ rights: UInt16, isGroup: Bool = false, more: UInt32 = 0) {
      aces.append(
        Nfsace4(
          type: ACE4.ACCESS_ALLOWED_ACE_TYPE, flag: flags | (isGroup ? ACE4.IDENTIFIER_GROUP : 0),
          accessMask: Self.bits(rights, isDirectory: isDirectory) | Self.always | more,
          who: Array(who.utf8)))
    }
    func deny(_ who: String, _ rights: UInt16, isGroup: Bool = false) {
      guard rights != 0 else { return }
      aces.append(
        Nfsace4(
          type: ACE4.ACCESS_DENIED_ACE_TYPE, flag: flags | (isGroup ? ACE4.IDENTIFIER_GROUP : 0),
          accessMask: Self.bits(rights, isDirectory: isDirectory), who: Array(who.utf8)))
    }
    let ofGroups = groups.reduce(effective(group)) { $0 | effective($1.rights) } | other
    let ofAll = users.reduce(ofGroups) { $0 | effective($1.rights) }
    deny("OWNER@", ofAll & ~owner)
    allow("OWNER@", owner, more: Self.owners)
    for user in users {
      deny("\(user.id)", ofGroups & ~effective(user.rights))
      allow("\(user.id)", effective(user.rights))
    }
    allow("GROUP@", effective(group))
    for group in groups { allow("\(group.id)", effective(group.rights), isGroup: true) }
    deny("GROUP@", other & ~effective(group))
    for group in groups { deny("\(group.id)", other & ~effective(group.rights), isGroup: true) }
    allow("EVERYONE@", other)
    return aces
  }

  /// Converts NFSv4 entries to an access ACL and, for a directory with inheritable entries, a
  /// default ACL. If no inheritable entry names the owner, the group or everyone, the default ACL
  /// takes that entry from the access ACL, as setfacl(1) and the kernel's server do.
  /// - Throws: NFS4ERR_ATTRNOTSUPP for AUDIT and ALARM entries and for single-level inheritance;
  ///   NFS4ERR_INVAL for inheritance on a non-directory and for unknown types and flags;
  ///   NFS4ERR_BADOWNER for an unknown name.
  package static func translate(
    _ aces: [Nfsace4], isDirectory: Bool
  ) throws(Nfsstat4) -> (access: PosixACL, inherited: PosixACL?) {
    var access = Translation()
    var inherited = Translation()
    let known =
      Self.inherited | ACE4.INHERIT_ONLY_ACE | ACE4.IDENTIFIER_GROUP | ACE4.INHERITED_ACE
    for ace in aces {
      switch ace.type {
      case ACE4.ACCESS_ALLOWED_ACE_TYPE, ACE4.ACCESS_DENIED_ACE_TYPE: break
      case ACE4.SYSTEM_AUDIT_ACE_TYPE, ACE4.SYSTEM_ALARM_ACE_TYPE: throw .NFS4ERR_ATTRNOTSUPP
      default: throw .NFS4ERR_INVAL
      }
      if ace.flag & ACE4.NO_PROPAGATE_INHERIT_ACE != 0 { throw .NFS4ERR_ATTRNOTSUPP }
      guard ace.flag & ~known == 0 else { throw .NFS4ERR_INVAL }
      let who = try Translation.Who(ace)
      let isPassedOn = ace.flag & Self.inherited != 0
      guard isDirectory || !isPassedOn else { throw .NFS4ERR_INVAL }
      let isAllowed = ace.type == ACE4.ACCESS_ALLOWED_ACE_TYPE
      if isPassedOn { inherited.apply(ace.accessMask, isAllowed: isAllowed, to: who) }
      if !isPassedOn || ace.flag & ACE4.INHERIT_ONLY_ACE == 0 {
        access.apply(ace.accessMask, isAllowed: isAllowed, to: who)
      }
    }
    if !inherited.named.contains(.owner) { inherited.owner = access.owner }
    if !inherited.named.contains(.group) { inherited.group = access.group }
    if !inherited.named.contains(.everyone) { inherited.other = access.other }
    return (
      access.acl(isDirectory: isDirectory),
      inherited.named.isEmpty ? nil : inherited.acl(isDirectory: isDirectory)
    )
  }
}

/// The permissions allowed and denied to each principal so far, while entries are processed in
/// order.
private struct Translation {
  enum Who: Hashable {
    case owner, group, everyone
    case user(UInt32)
    case namedGroup(UInt32)

    init(_ ace: Nfsace4) throws(Nfsstat4) {
      switch String(decoding: ace.who, as: UTF8.self) {
      case "OWNER@": self = .owner
      case "GROUP@": self = .group
      case "EVERYONE@": self = .everyone
      default:
        let isGroup = ace.flag & ACE4.IDENTIFIER_GROUP != 0
        let id = try OwnerName(ace.who).numericID()
        self = isGroup ? .namedGroup(id) : .user(id)
      }
    }
  }

  /// Each bit is decided by the first entry that names it.
  struct Bits {
    var allowed: UInt32 = 0
    var denied: UInt32 = 0

    /// - Returns: the bits that are denied so far.
    @discardableResult
    mutating func decide(_ bits: UInt32, isAllowed: Bool) -> UInt32 {
      if isAllowed { allowed |= bits & ~denied } else { denied |= bits & ~allowed }
      return denied
    }
  }

  var owner = Bits()
  var group = Bits()
  var other = Bits()
  /// The permissions of any principal that no entry has named yet.
  var everyone = Bits()
  var users: [UInt32: Bits] = [:]
  var groups: [UInt32: Bits] = [:]
  /// The principals that have had an entry.
  var named: Set<Who> = []

  mutating func apply(_ bits: UInt32, isAllowed: Bool, to who: Who) {
    named.insert(who)
    switch who {
    case .owner:
      owner.decide(bits, isAllowed: isAllowed)
    case .user(let id):
      let denied = users[id, default: everyone].decide(bits, isAllowed: isAllowed)
      // The file's owner may be this user.
      owner.decide(denied, isAllowed: false)
    case .group:
      let denied = group.decide(bits, isAllowed: isAllowed)
      if !isAllowed { denyPossibleMembers(denied) }
    case .namedGroup(let id):
      let denied = groups[id, default: everyone].decide(bits, isAllowed: isAllowed)
      if !isAllowed { denyPossibleMembers(denied) }
    case .everyone:
      owner.decide(bits, isAllowed: isAllowed)
      group.decide(bits, isAllowed: isAllowed)
      other.decide(bits, isAllowed: isAllowed)
      everyone.decide(bits, isAllowed: isAllowed)
      for id in users.keys { users[id]?.decide(bits, isAllowed: isAllowed) }
      for id in groups.keys { groups[id]?.decide(bits, isAllowed: isAllowed) }
    }
  }

  private mutating func denyPossibleMembers(_ bits: UInt32) {
    owner.decide(bits, isAllowed: false)
    group.decide(bits, isAllowed: false)
    everyone.decide(bits, isAllowed: false)
    for id in users.keys { users[id]?.decide(bits, isAllowed: false) }
    for id in groups.keys { groups[id]?.decide(bits, isAllowed: false) }
  }

  func acl(isDirectory: Bool) -> PosixACL {
    func rights(_ bits: Bits) -> UInt16 {
      PosixACL.rights(bits.allowed, isDirectory: isDirectory)
    }
    var acl = PosixACL(mode: 0)
    acl.owner = rights(owner)
    acl.group = rights(group)
    acl.other = rights(other)
    acl.users = users.map { PosixACL.Named(id: $0.key, rights: rights($0.value)) }
    acl.groups = groups.map { PosixACL.Named(id: $0.key, rights: rights($0.value)) }
    acl.users.sort { $0.id < $1.id }
    acl.groups.sort { $0.id < $1.id }
    if !users.isEmpty || !groups.isEmpty {
      let mask = (acl.users + acl.groups).reduce(acl.group) { $0 | $1.rights }
      // Linux ignores all entries if the mask is 0, so a denied user would get the permissions of
      // others.
      acl.mask = mask == 0 ? acl.other : mask
    }
    return acl
  }
}

extension [Nfsace4] {
  /// The rights to read (4) and to execute (1) that are allowed to EVERYONE@ and denied to no one.
  /// The mode does not prove them, because a filer may report 0777 for an ACL that names a few
  /// users. An empty ACL withholds nothing, because it belongs to an object that has only a mode.
  package var rightsOfEveryone: UInt32 {
    var (allowed, denied): (UInt32, UInt32) = (isEmpty ? .max : 0, 0)
    for ace in self where ace.flag & ACE4.INHERIT_ONLY_ACE == 0 {
      if ace.type == ACE4.ACCESS_DENIED_ACE_TYPE { denied |= ace.accessMask }
      if ace.type == ACE4.ACCESS_ALLOWED_ACE_TYPE, ace.who.elementsEqual("EVERYONE@".utf8) {
        allowed |= ace.accessMask
      }
    }
    let granted = allowed & ~denied
    return (granted & ACE4.READ_DATA != 0 ? 4 : 0) | (granted & ACE4.EXECUTE != 0 ? 1 : 0)
  }
}
