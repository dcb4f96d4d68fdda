import Accounts
import Exports
import FilerClients
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import XDR

/// Everything about an object from which a filer derives a user's rights. The MDS compares these
/// values, and leaves their meaning to the filer.
struct FilerPermissions: Hashable, Sendable {
  private var fsid: Fsid4
  private var type: NfsFtype4
  private var mode: UInt32
  private var owner: OwnerName
  private var group: OwnerName
  /// Nil if the filer does not show it.
  let acl: [Nfsace4]?
  /// Set if rules may apply that the MDS cannot see, so that the object is a class of its own.
  private var individual: [UInt64]?

  /// - Parameter state: distinguishes the states of an object that is a class of its own.
  init(_ object: FilerObject, _ status: FilerStatus, acl: [Nfsace4]?, state: UInt64) {
    fsid = status.fsid
    type = status.type
    mode = status.mode
    owner = status.owner
    group = status.group
    self.acl = acl
    if acl == nil || object.export.definition.checksEachFile {
      individual = [status.fileid, state]
    }
  }

  /// The rights to read (4) and to execute or search (1) that the mode and the ACL give to all.
  var rightsOfEveryone: UInt32 { mode >> 6 & mode >> 3 & mode & (acl?.rightsOfEveryone ?? 0) }

  /// Returns the input of a digest.
  /// - Parameter guards: the digests of the directories above the object.
  func encoded(in export: UInt32, below guards: [UInt64]) -> ByteBuffer {
    var encoder = XDREncoder()
    encoder.opaque(Array("permissions at a filer".utf8))
    let numbers = [UInt64(export), fsid.major, fsid.minor, UInt64(type.rawValue), UInt64(mode)]
    for list in [numbers, individual ?? [], guards] { encoder.array(list) { $1.uint64($0) } }
    owner.encode(to: &encoder)
    group.encode(to: &encoder)
    encoder.array(acl ?? []) { $0.encode(to: &$1) }
    return encoder.finishContiguous()
  }
}

/// The filer's replies to ACCESS. Cached names and data are served only with the caller's own.
final class Verdicts: Sendable {
  private struct Key: Hashable, Sendable {
    let permissions: FilerPermissions
    let user: AuthsysParms
    /// New files share verdicts only with each other, because their ACLs were merely inferred.
    var isNew = false
  }

  private struct State: Sendable {
    var verdicts = BoundedCache<Key, (rights: Access4, sentAt: Instant)>(capacity: 65_536)
    /// The replies to calls before this `Ticket.serial` are not recorded.
    var firstSerial: UInt64 = 0
  }

  /// For how long a change of the filer's groups or export options can go unnoticed. Each renewal
  /// costs one ACCESS for each user and class in use. Only an outage extends it.
  private static let lifetime = Duration.seconds(60)

  private let state = Mutex(State())

  var count: Int { state.withLock { $0.verdicts.count } }

  /// Returns a user's rights to an object whose attributes are no older than `since`.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  func rights(of user: AuthsysParms, to object: FilerObject, since: Instant? = nil)
    throws(Nfsstat4) -> Access4
  {
    let known = object.cached(since: since ?? object.export.recently).flatMap {
      cached(user, object, $0)
    }
    let rights = if let known { known } else { try ask(user, object) }
    if !rights.isDisjoint(with: [.READ, .LOOKUP, .EXECUTE]) {
      object.export.readers.record(user, for: object)
    }
    return rights
  }

  private func key(_ user: AuthsysParms, _ object: FilerObject, _ seen: FilerObject.Snapshot) -> Key
  {
    let isNew = object.state.withLock { $0.plainEpoch } == seen.epoch
    // Fetching the ACL would cost as much as the ACCESS that it might save.
    let acl = isNew ? [] : object.cachedACL(seen) ?? nil
    return Key(
      permissions: FilerPermissions(object, seen.status, acl: acl, state: seen.epoch), user: user,
      isNew: isNew)
  }

  private func cached(_ user: AuthsysParms, _ object: FilerObject, _ seen: FilerObject.Snapshot)
    -> Access4?
  {
    let key = key(user, object, seen)
    guard let known = state.withLock({ $0.verdicts.use(key) }) else { return nil }
    let age = MonotonicClock.now() - known.sentAt
    let export = object.export
    let isValid =
      age < Self.lifetime || export.isOutOfReach && age < export.definition.revalidateTime
    return isValid ? known.rights : nil
  }

  private func ask(_ user: AuthsysParms, _ object: FilerObject) throws(Nfsstat4) -> Access4 {
    let before = object.lastSeen
    let ticket = Ticket()
    let (rights, found) = try object.export.client.access(to: object.remote, as: user)
    let after =
      if let found { try object.absorb(found, ticket) } else {
        try object.snapshot(since: ticket.sentAt)
      }
    // The filer reads the attributes after it has decided, so they may be of a newer state.
    guard after.status.fingerprint == before.status.fingerprint else { return rights }
    let earlier = key(user, object, before)
    let key = earlier.isNew ? earlier : key(user, object, after)
    state.withLock { state in
      guard ticket.serial >= state.firstSerial else { return }
      state.verdicts[key] = (rights, ticket.sentAt)
    }
    return rights
  }

  /// Ends all verdicts.
  func removeAll() { state.withLock { $0 = State(firstSerial: Ticket.next()) } }

  /// - Parameter time: for how long a verdict can be used during an outage.
  func expire(keptFor time: Duration, now: Instant) {
    state.withLock { $0.verdicts.expire(unusedFor: max(time, Self.lifetime), now: now) }
  }
}
