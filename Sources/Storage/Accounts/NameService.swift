import Glibc
import Kerberos
import Linux
import NFSv4
import NIOPosix
import ONCRPC
import Support
import Telemetry
import VFS

extension Problem.Kind {
  static let groupLookupFailed = Problem.Kind(
    .nameLookupFailed,
    summary: "cannot look up a user's groups for manage_gids, so that user's calls wait")
  static let nameLookupFailed = Problem.Kind(
    .nameLookupFailed, summary: "cannot look up a Kerberos principal or the name of an owner")
}

/// This host's users and groups, for `manage_gids`, Kerberos principals and the names of owners.
public final class NameService: Sendable {
  private struct Owner: Hashable {
    let name: OwnerName
    let isGroup: Bool
  }

  private let groups: NameCache<UInt32, [UInt32]>
  private let users: NameCache<[UInt8], RPCPrincipal>
  /// Maps IDs to names and names to IDs. An unknown owner maps to itself.
  private let owners: NameCache<Owner, OwnerName>
  private let problems: ProblemTracker

  package convenience init(problems: ProblemTracker, keytab: String?) {
    self.init(problems: problems, keytab: keytab, groups: nil)
  }

  init(problems: ProblemTracker, keytab: String?, groups: NameCache<UInt32, [UInt32]>?) {
    self.problems = problems
    self.groups =
      groups
      ?? NameCache(
        problems: problems, failure: .groupLookupFailed, subject: { "uid \($0)" },
        lookup: Self.systemGroups)
    users = NameCache(
      problems: problems, failure: .nameLookupFailed,
      subject: { String(decoding: $0, as: UTF8.self) },
      lookup: { Self.lookUpUser($0, Keytab(path: keytab), problems) })
    owners = NameCache(
      problems: problems, failure: .nameLookupFailed,
      subject: { "owner " + String(decoding: $0.name.text, as: UTF8.self) },
      lookup: Self.lookUpOwner)
  }

  /// Discards all results, so that changes of accounts apply to the next request.
  public func invalidate() {
    groups.invalidate()
    users.invalidate()
    owners.invalidate()
    problems.resolve(.kerberosUserUnknown)
  }

  /// Returns a caller's IDs before squashing, or `none` for the anonymous user.
  /// - Throws: NFS4ERR_DELAY during the lookup, or NFS4ERR_ACCESS if that of a Kerberos user fails.
  package func user(_ caller: Caller, managesGroups: Bool) throws(Nfsstat4) -> RPCPrincipal {
    switch caller.principal {
    case .sys(let uid, let gid, _) where managesGroups:
      // A missing group can add rights, as with mode 0604. A refusal would lose cached writes.
      guard let gids = try groups.value(for: uid) else { throw .NFS4ERR_DELAY }
      return .sys(uid: uid, gid: gid, gids: gids)
    case .kerberos(let principal):
      guard let user = try users.value(for: principal.name) else { throw .NFS4ERR_ACCESS }
      if case .none = user { reportUnknown(principal.name, of: caller) }
      return user
    case .sys, .none: return caller.principal
    }
  }

  /// The problem names the client, so that `p2pnfs doctor` shows it there too.
  private func reportUnknown(_ principal: [UInt8], of caller: Caller) {
    guard !Self.isMachine(principal) else { return }
    let name = String(decoding: principal, as: UTF8.self)
    let detail = "on client \(caller.addressText); the ID domain is \(IDMap.loadedDomain ?? "?")"
    problems.report(Problem(.kerberosUserUnknown, subject: name, detail: detail))
  }

  /// Root on a client uses its machine's principal, which need not have an account.
  private static func isMachine(_ principal: [UInt8]) -> Bool {
    let name = principal.prefix { $0 != UInt8(ascii: "@") }
    return name.contains(UInt8(ascii: "/")) || name.last == UInt8(ascii: "$")
  }

  /// See `AttributeReading.nameOwners`.
  package func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4) {
    try Self.mapOwners(in: &attributes) { owner throws(Nfsstat4) in
      do throws(Nfsstat4) {
        return try owners.value(for: owner) ?? owner.name
      } catch {
        // The client would retry the whole COMPOUND, which may already have changed something.
        guard MultiThreadedEventLoopGroup.currentEventLoop == nil else { throw error }
        return owner.name
      }
    }
  }

  /// See `AttributeReading.resolveOwners`.
  package func resolveOwners(in attributes: inout FileAttributes, for caller: Caller)
    throws(Nfsstat4)
  {
    // Linux sends its own numeric IDs on a mount that has negotiated Kerberos at the root. It
    // changes to names after this error (RFC 8881 §5.9).
    if caller.usesKerberos {
      for case .id? in [attributes.owner, attributes.ownerGroup] { throw .NFS4ERR_BADOWNER }
    }
    try Self.mapOwners(in: &attributes) { owner throws(Nfsstat4) in
      guard case .name(let name) = owner.name else { return owner.name }
      guard let found = try owners.value(for: owner) else { throw .NFS4ERR_BADOWNER }
      if case .id = found {
        problems.resolve(.idDomainMismatch, subject: "client \(caller.addressText)")
        return found
      }
      let parts = String(decoding: name, as: UTF8.self).lowercased().split(separator: "@")
      if let theirs = parts.dropFirst().last, let ours = IDMap.domain, theirs != ours.lowercased() {
        problems.report(
          Problem(
            .idDomainMismatch, subject: "client \(caller.addressText)",
            detail: "it has \(theirs), and the MDS has \(ours)"))
      }
      throw .NFS4ERR_BADOWNER
    }
  }

  /// Replaces the names that a filer has sent with numeric IDs. An unknown one becomes nobody, as
  /// on a direct mount.
  /// - Throws: NFS4ERR_DELAY while a name is being looked up.
  package func numberOwners(in attributes: inout FileAttributes) throws(Nfsstat4) {
    try Self.mapOwners(in: &attributes) { owner throws(Nfsstat4) in
      guard case .name = owner.name else { return owner.name }
      if case .id(let id)? = try owners.value(for: owner) { return .id(id) }
      return .id(65534)
    }
  }

  private static func mapOwners(
    in attributes: inout FileAttributes, _ transform: (Owner) throws(Nfsstat4) -> OwnerName
  ) throws(Nfsstat4) {
    if let name = attributes.owner {
      attributes.owner = try transform(Owner(name: name, isGroup: false))
    }
    if let name = attributes.ownerGroup {
      attributes.ownerGroup = try transform(Owner(name: name, isGroup: true))
    }
    // Special identifiers such as OWNER@ have no domain.
    for (index, ace) in (attributes.acl ?? []).enumerated() where ace.who.last != UInt8(ascii: "@")
    {
      let owner = Owner(name: OwnerName(ace.who), isGroup: ace.flag & ACE4.IDENTIFIER_GROUP != 0)
      attributes.acl?[index].who = try transform(owner).text
    }
  }

  // MARK: Lookups, which may block

  private static func lookUpOwner(_ owner: Owner) -> OwnerName? {
    let found: OwnerName? =
      switch owner.name {
      case .id(let id): IDMap.name(of: id, isGroup: owner.isGroup).map { .name($0) }
      case .name(let name): IDMap.id(of: name, isGroup: owner.isGroup).map { .id($0) }
      }
    return found ?? (isFailing(for: owner) ? nil : owner.name)
  }

  /// Whether looking up `owner` fails with an error. libnfsidmap reports errors as unknown names,
  /// so this asks the name service directly.
  private static func isFailing(for owner: Owner) -> Bool {
    var (user, foundUser) = (passwd(), UnsafeMutablePointer<passwd>?.none)
    var (entry, foundEntry) = (group(), UnsafeMutablePointer<group>?.none)
    let name = String(decoding: owner.name.text.prefix { $0 != UInt8(ascii: "@") }, as: UTF8.self)
    let size = 65_536
    var strings = [CChar](repeating: 0, count: size)
    let status =
      switch (owner.name, owner.isGroup) {
      case (.id(let id), false): getpwuid_r(id, &user, &strings, size, &foundUser)
      case (.id(let id), true): getgrgid_r(id, &entry, &strings, size, &foundEntry)
      case (.name, false): getpwnam_r(name, &user, &strings, size, &foundUser)
      case (.name, true): getgrnam_r(name, &entry, &strings, size, &foundEntry)
      }
    // The members of a large group may not fit in the buffer.
    return status != 0 && status != ENOENT && !(owner.isGroup && status == ERANGE)
  }

  private static func lookUpUser(_ principal: [UInt8], _ keytab: Keytab, _ problems: ProblemTracker)
    -> RPCPrincipal?
  {
    guard IDMap.domain != nil else { return nil }
    let name = String(decoding: principal, as: UTF8.self)
    do {
      if let (uid, gid) = try IDMap.user(ofPrincipal: principal, keytab: keytab) {
        problems.resolve(.kerberosUserUnknown, subject: name)
        return systemGroups(of: uid).map { .sys(uid: uid, gid: gid, gids: $0) }
      }
    } catch {
      if let problem = error as? Problem { problems.report(problem, for: Problem.recurrence) }
      // A machine needs no account to mount, so it stays anonymous.
      guard isMachine(principal) else { return nil }
    }
    if !isMachine(principal), isFailing(for: Owner(name: .name(principal), isGroup: false)) {
      return nil
    }
    return RPCPrincipal.none
  }

  /// Looks up a user's groups through the name service switch, as id(1) does.
  /// - Returns: the primary group first; no groups for an unknown user; nil if the lookup failed.
  public static func systemGroups(of uid: UInt32) -> [UInt32]? {
    var strings = [CChar](repeating: 0, count: 65_536)
    return strings.withUnsafeMutableBufferPointer { strings -> [UInt32]? in
      var user = passwd()
      var found: UnsafeMutablePointer<passwd>?
      guard let start = strings.baseAddress else { return nil }
      let status = getpwuid_r(uid, &user, start, strings.count, &found)
      guard found != nil else { return status == 0 || status == ENOENT ? [] : nil }
      // NGROUPS_MAX: the kernel accepts no more.
      var count: Int32 = 65_536
      var groups = [gid_t](repeating: 0, count: Int(count))
      guard getgrouplist(user.pw_name, user.pw_gid, &groups, &count) >= 0 else { return nil }
      return Array(groups.prefix(Int(count)))
    }
  }

  package var tableSizes: [TableSize] {
    [
      TableSize("user_groups", groups.count), TableSize("group_lookups", groups.pendingCount),
      TableSize("mapped_names", users.count + owners.count),
      TableSize("name_lookups", users.pendingCount + owners.pendingCount),
    ]
  }
}

extension OwnerName {
  fileprivate var text: [UInt8] {
    switch self {
    case .id(let id): Array("\(id)".utf8)
    case .name(let name): name
    }
  }

  /// - Throws: NFS4ERR_BADOWNER for a name, and for 2^32 - 1, which chown(2) would ignore.
  package func numericID() throws(Nfsstat4) -> UInt32 {
    guard case .id(let id) = self, id != .max else { throw .NFS4ERR_BADOWNER }
    return id
  }
}
