import Accounts
import Exports
import NFSv4
import ONCRPC
import Support

/// Finds out what every user may do with an object: the mode must give the right to all, no visible
/// ACL may withhold it, and the filer must grant it to the anonymous user.
///
/// That decides only what a node may store. Each reader still needs a verdict of their own.
struct CommonRights {
  /// The rights as bits of a mode.
  static let read: UInt32 = 4
  static let search: UInt32 = 1

  /// The size up to which peers get a file in a bundle.
  private static let bundledBytes: UInt64 = 96 << 10

  let export: FilerExport

  /// The users as whom the export's clients act once they are squashed.
  var anonymousUsers: [AuthsysParms] {
    Array(
      Set(
        export.definition.clients.map { AuthsysParms(uid: $0.anonymousUID, gid: $0.anonymousGID) }))
  }

  /// Whether those are the export's only users, so that the mode does not matter.
  private var squashesAll: Bool { export.definition.clients.allSatisfy { $0.squash == .all } }

  /// Returns the rights that nothing known rules out. It asks no filer.
  func presumed(_ object: FilerObject, _ seen: FilerObject.Snapshot) -> UInt32 {
    if let known = confirmed(object, seen) { return known }
    let all = Self.read | Self.search
    guard !squashesAll, object.type != .NF4LNK else { return all }
    let mode = seen.status.mode
    return all & mode >> 6 & mode >> 3 & mode & (object.cachedACL(seen).map(allowed) ?? all)
  }

  /// An ACL that cannot be read although the filer shows others is likely to withhold something.
  private func allowed(by acl: [Nfsace4]?) -> UInt32 {
    acl?.rightsOfEveryone ?? (export.client.facts.hasACLs ? 0 : .max)
  }

  private func confirmed(_ object: FilerObject, _ seen: FilerObject.Snapshot) -> UInt32? {
    let known = object.state.withLock { $0.commonRights }
    return known?.epoch == seen.epoch && known?.rules == export.rulesNumber ? known?.bits : nil
  }

  /// Returns the rights, and asks the filer once for each state of the object.
  /// - Throws: I/O errors.
  func confirm(_ object: FilerObject, _ seen: FilerObject.Snapshot) throws(Nfsstat4) -> UInt32 {
    let expected = presumed(object, seen)
    guard expected != 0, object.type != .NF4LNK, confirmed(object, seen) == nil else {
      return expected
    }
    let rules = export.rulesNumber
    var bits = expected
    if !squashesAll { bits &= allowed(by: try object.acl(seen)) }
    for user in anonymousUsers where bits != 0 {
      switch export.verdicts.rights(of: user, to: [object], since: .distantPast, isReader: false)[0]
      {
      case .failure(.NFS4ERR_ACCESS), .failure(.NFS4ERR_PERM): bits = 0
      case .failure(let error): throw error
      case .success(let rights):
        if !rights.contains(.READ) { bits &= ~Self.read }
        if rights.isDisjoint(with: [.LOOKUP, .EXECUTE]) { bits &= ~Self.search }
      }
    }
    object.state.withLock { $0.commonRights = (bits, seen.epoch, rules) }
    if bits != expected { object.ancestors.first?.state.withLock { $0.hasExceptions = true } }
    return bits
  }

  /// Sends the calls that `confirm` will need for these objects, all in one round trip.
  func prepare(_ objects: [FilerObject]) {
    let open = objects.filter {
      $0.type != .NF4LNK && confirmed($0, $0.lastSeen) == nil && presumed($0, $0.lastSeen) != 0
    }
    guard !open.isEmpty, !export.isOutOfReach else { return }
    let checks = anonymousUsers.map { user -> @Sendable () -> Void in
      { [export] in export.verdicts.rights(of: user, to: open, since: .distantPast, isReader: false)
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
