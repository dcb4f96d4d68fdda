import Accounts
import Exports
import Linux
import NFSv4
import ONCRPC
import Support

/// Finds out what every user may do with an object: the mode must give the right to all, no visible
/// ACL may withhold it, and the filer must grant it to the anonymous user.
///
/// That decides only what a node may store. Each reader still needs a verdict of their own.
struct CommonRights {
  /// The size up to which peers get a file in a bundle.
  private static let bundledBytes: UInt64 = 96 << 10

  let export: FilerExport

  /// The credentials of `ExportDefinition.anonymousUsers`.
  var anonymousUsers: [AuthsysParms] {
    export.definition.anonymousUsers.map { AuthsysParms(uid: $0.uid, gid: $0.gid) }
  }

  /// Returns the rights that nothing known rules out. It asks no filer.
  func presumed(_ object: FilerObject, _ seen: FilerObject.Snapshot) -> WorldRights {
    if let known = confirmed(object, seen) { return known }
    guard !export.definition.squashesAll, object.type != .NF4LNK else { return .all }
    return WorldRights(mode: seen.status.mode)
      .intersection(object.cachedACL(seen).map(allowed) ?? .all)
  }

  /// An ACL that cannot be read although the filer shows others is likely to withhold something.
  private func allowed(by acl: [Nfsace4]?) -> WorldRights {
    guard let acl else { return export.client.facts.hasACLs ? [] : .all }
    return WorldRights(rawValue: acl.rightsOfEveryone)
  }

  private func confirmed(_ object: FilerObject, _ seen: FilerObject.Snapshot) -> WorldRights? {
    let known = object.state.withLock { $0.commonRights }
    return known?.epoch == seen.epoch && known?.rules == export.rulesNumber ? known?.rights : nil
  }

  /// Returns the rights, and asks the filer once for each state of the object.
  /// - Throws: I/O errors.
  func confirm(_ object: FilerObject, _ seen: FilerObject.Snapshot) throws(Nfsstat4) -> WorldRights
  {
    let expected = presumed(object, seen)
    guard !expected.isEmpty, object.type != .NF4LNK, confirmed(object, seen) == nil else {
      return expected
    }
    let rules = export.rulesNumber
    let rights: WorldRights = try Visibility.worldRights(
      among: expected, in: export.definition, hasHiddenRules: true,
      shown: { () throws(Nfsstat4) in allowed(by: try object.acl(seen)) },
      granted: { user throws(Nfsstat4) in try granted(to: user, on: object) })
    object.state.withLock { $0.commonRights = (rights, seen.epoch, rules) }
    if rights != expected { object.ancestors.first?.state.withLock { $0.hasExceptions = true } }
    return rights
  }

  private func granted(to anonymous: CallerIdentity, on object: FilerObject) throws(Nfsstat4)
    -> WorldRights
  {
    let user: AuthsysParms = AuthsysParms(uid: anonymous.uid, gid: anonymous.gid)
    switch export.accessReplies.rights(
      of: user, to: [object], since: .distantPast, isReader: false)[0]
    {
    case .failure(.NFS4ERR_ACCESS), .failure(.NFS4ERR_PERM): return []
    case .failure(let error): throw error
    case .success(let access):
      var rights: WorldRights = access.contains(.READ) ? .read : []
      if !access.isDisjoint(with: [.LOOKUP, .EXECUTE]) { rights.insert(.execute) }
      return rights
    }
  }

  /// Sends the calls that `confirm` will need for these objects, all in one round trip.
  func prepare(_ objects: [FilerObject]) {
    let open = objects.filter {
      $0.type != .NF4LNK && confirmed($0, $0.lastSeen) == nil && !presumed($0, $0.lastSeen).isEmpty
    }
    guard !open.isEmpty, !export.isOutOfReach else { return }
    let checks = anonymousUsers.map { user -> @Sendable () -> Void in
      { [export] in
        export.accessReplies.rights(of: user, to: open, since: .distantPast, isReader: false)
      }
    }
    concurrently(checks + [{ FilerObject.fetchACLs(of: open) }])
  }

  /// The same for some of the files that travel in no bundle, whose READ would answer for them.
  func prepare(forLargeFilesAmong objects: [FilerObject]) {
    let large = objects.filter { $0.type == .NF4REG && $0.lastSeen.status.size > Self.bundledBytes }
    prepare(Array(large.prefix(16)))
  }
}

extension Instant {
  /// A time before any reply.
  static let distantPast = Instant.seconds(Int32.min)
}
