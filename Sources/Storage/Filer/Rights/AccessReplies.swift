import Exports
import FilerClients
import NFSv4
import ONCRPC
import Support
import Synchronization

/// The filer's replies to ACCESS. Cached names and data are served only with the caller's own.
///
/// A reply holds for one user and one state of one object. Equal permissions prove nothing about
/// another object, which may be immutable, lie in a snapshot or have an ACL that the filer hides.
final class AccessReplies: Sendable {
  private struct Key: Hashable, Sendable {
    /// The `FilerObject.Snapshot.epoch`, which no other object has.
    let epoch: UInt64
    let user: AuthsysParms
  }

  private struct Reply: Sendable {
    let rights: Access4
    let object: Weak<FilerObject>
    /// False while only `lapsed` has asked for it.
    var isNeeded = true
  }

  private struct State: Sendable {
    var replies = AnswerCache<Key, UInt64, Instant, Reply>(capacity: 262_144)
    var searchedAt = Instant.distantPast
    /// The replies to calls before this `Ticket.serial` are not recorded.
    var firstSerial: UInt64 = 0
  }

  /// For how long a change of the filer's groups or export options can go unnoticed. Each renewal
  /// costs one ACCESS for each user and object in use. Only an outage extends it.
  private static let lifetime = Duration.seconds(60)

  /// The most verdicts that are renewed ahead of their use, and the time between two searches for
  /// them. Higher values save a repeated job round trips, and waste more on one that is different.
  private static let renewal = (limit: 1024, interval: Duration.seconds(5))

  private let state = Mutex(State())

  var count: Int { state.withLock { $0.replies.count } }

  /// Returns a user's rights to an object whose attributes are no older than `since`.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  func rights(of user: AuthsysParms, to object: FilerObject, since: Instant? = nil)
    throws(Nfsstat4) -> Access4
  {
    try rights(of: user, to: [object], since: since ?? object.export.recently)[0].get()
  }

  /// The same for many objects of one export, in one round trip.
  /// - Parameter isReader: whether the MDS may go on to read them as this user.
  @discardableResult
  func rights(
    of user: AuthsysParms, to objects: [FilerObject], since: Instant, isReader: Bool = true
  ) -> [Result<Access4, Nfsstat4>] {
    let known = objects.map { cached(user, $0, since: since) }
    let missing = zip(objects, known).filter { $1 == nil }.map(\.0)
    let others = lapsed(with: missing, of: user)
    var replies = concurrently(
      beside: others.isEmpty ? [] : [{ [self] in renew(others, of: user) }]
    ) {
      [self] in ask(user, missing)[...]
    }
    return zip(objects, known).map { object, known in
      let result = known.map(Result.success) ?? replies.removeFirst()
      if isReader, (try? result.get())?.isDisjoint(with: [.READ, .LOOKUP, .EXECUTE]) == false {
        object.export.readers.record(user, for: object)
      }
      return result
    }
  }

  /// Returns the rights that are known without asking the filer.
  func cached(_ user: AuthsysParms, _ object: FilerObject, since: Instant) -> Access4? {
    guard let seen = object.cached(since: since) else { return nil }
    let key = Key(epoch: seen.epoch, user: user)
    let known = state.withLock { state in
      state.replies.update(key) { $0.value.isNeeded = true }
      return state.replies.use(key)
    }
    guard let known else { return nil }
    let now = MonotonicClock.now()
    let export = object.export
    let isValid =
      known.isValid(for: seen.epoch, now: now, lifetime: Self.lifetime)
      || export.isOutOfReach
        && known.isValid(for: seen.epoch, now: now, lifetime: export.definition.revalidateTime)
    return isValid ? known.value.rights : nil
  }

  /// Returns the objects whose verdicts have ended together with that on one of these. A job that
  /// is run again would otherwise wait for a far filer at each directory. With NFSv3, each of them
  /// would cost a request.
  private func lapsed(with objects: [FilerObject], of user: AuthsysParms) -> [FilerObject] {
    guard let first = objects.first, first.export.meter.isFar, first.export.isResponsive,
      first.export.client.facts.version != .v3
    else { return [] }
    let (now, own) = (MonotonicClock.now(), Set(objects.map(\.lastSeen.epoch)))
    let key = Key(epoch: first.lastSeen.epoch, user: user)
    let found = state.withLock { state -> [Weak<FilerObject>] in
      guard let then = state.replies[key]?.askedAt, now - then >= Self.lifetime,
        now - state.searchedAt >= Self.renewal.interval
      else { return [] }
      state.searchedAt = now
      return state.replies.lazy.filter { key, reply in
        key.user == user && reply.value.isNeeded && now - reply.askedAt >= Self.lifetime
          && reply.askedAt > then - Self.lifetime && reply.askedAt < then + Self.lifetime
          && !own.contains(key.epoch)
      }.prefix(Self.renewal.limit).map(\.value.value.object)
    }
    return found.compactMap(\.value)
  }

  private func renew(_ objects: [FilerObject], of user: AuthsysParms) {
    let keys = objects.map { Key(epoch: $0.lastSeen.epoch, user: user) }
    _ = FilerMeter.$isPrefetching.withValue(true) { ask(user, objects) }
    state.withLock { state in
      for key in keys { state.replies.update(key) { $0.value.isNeeded = false } }
    }
  }

  private func ask(_ user: AuthsysParms, _ objects: [FilerObject]) -> [Result<Access4, Nfsstat4>] {
    guard let client = objects.first?.export.client else { return [] }
    let before = objects.map(\.lastSeen.status.fingerprint)
    let ticket = Ticket()
    return client.access(to: objects.map(\.remote), as: user).enumerated().map { index, reply in
      Result { () throws(Nfsstat4) in
        let (rights, found) = try reply.get()
        let after =
          if let found { try objects[index].absorb(found, ticket) } else {
            try objects[index].snapshot(since: ticket.sentAt)
          }
        // The filer reads the attributes after it has decided, so they may be of a newer state.
        if after.status.fingerprint == before[index] {
          record(rights, of: user, to: objects[index], after, ticket)
        }
        return rights
      }
    }
  }

  /// Records the rights that have followed an object's attributes in a reply.
  func record(_ rights: Access4?, of user: AuthsysParms, to object: FilerObject, _ ticket: Ticket) {
    guard let rights, case let seen = object.lastSeen, seen.ticket.serial == ticket.serial else {
      return
    }
    record(rights, of: user, to: object, seen, ticket)
  }

  private func record(
    _ rights: Access4, of user: AuthsysParms, to object: FilerObject, _ seen: FilerObject.Snapshot,
    _ ticket: Ticket
  ) {
    if let report = object.export.definition.onRemoteObject {
      var found = FileAttributes()
      (found.type, found.fsid, found.mode) = (seen.status.type, seen.status.fsid, seen.status.mode)
      (found.owner, found.ownerGroup) = (seen.status.owner, seen.status.group)
      report(RemoteSighting(object.remote, found, grant: (user, rights)))
    }
    state.withLock { state in
      guard ticket.serial >= state.firstSerial else { return }
      state.replies[Key(epoch: seen.epoch, user: user)] = Answer(
        Reply(rights: rights, object: Weak(object)), stamp: seen.epoch, askedAt: ticket.sentAt)
    }
  }

  /// Ends all verdicts.
  func removeAll() { state.withLock { $0 = State(firstSerial: Ticket.next()) } }

  /// - Parameter time: for how long a verdict can be used during an outage, or be renewed.
  func expire(keptFor time: Duration, now: Instant) {
    state.withLock { $0.replies.expire(unusedFor: max(time, Self.lifetime), now: now) }
  }
}
