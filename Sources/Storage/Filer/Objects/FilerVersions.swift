import Exports
import FilerClients
import Linux
import NFSv4
import NIOCore
import Support
import Synchronization
import Telemetry

/// Computes the change attributes under which clients and peers cache a filer's objects.
///
/// That of a settled object depends only on what the filer reports, so caches outlast a restart of
/// the MDS. See `RemoteChange`.
final class FilerVersions: Sendable {
  /// The stored form of `ended`, in which a `FilerStatus.fingerprint` takes the place of the inode.
  /// It includes the ctime, so all ctimes are 0 there, and a period covers all versions.
  private struct Stored: Codable {
    /// How often the state with each fingerprint has ended.
    var counts: [UInt64: UInt64] = [:]
    /// How often all versions have ended.
    var period: UInt64 = 0
    var grants: ReadDelegations.Grants?
  }

  /// The document is rewritten as a whole. When it is full, peers check all their files again.
  private static let endedLimit = 4096

  let writeBack = WriteBackClock()
  private let current: Mutex<ReadDelegations>
  private let store: any StateStore
  private let document: String
  private let problems: ProblemTracker
  private let startSeconds = HostClock.coarse.seconds
  private let clock = Mutex(RemoteClock())
  private let ended: EndedVersions
  /// The grants in the document. The lock is held while that is written.
  private let saving: Mutex<ReadDelegations.Grants?>

  /// - Parameter watcher: see `ReadDelegations.watcher`.
  /// - Throws: if a shared store cannot be read.
  init(
    watcher: (any FilerClient)?, store: any StateStore, document: String, problems: ProblemTracker
  ) throws(StorageError) {
    let stored = try store.readJSON(Stored.self, from: document) ?? Stored()
    var table = EndedVersions.Table()
    for (key, count) in stored.counts { table.end(inode: key, ctime: 0, count: count, limit: .max) }
    if stored.period > 0 { table.end(0...0, count: stored.period) }
    ended = EndedVersions(table, isStored: true)
    saving = Mutex(stored.grants)
    current = Mutex(ReadDelegations(watcher: watcher, grants: stored.grants))
    self.store = store
    self.document = document
    self.problems = problems
  }

  var delegations: ReadDelegations { current.withLock { $0 } }

  /// Starts or stops to watch for hidden overwrites. That ends all versions, because none of them
  /// may return after such a change.
  /// - Returns: the previous watcher.
  func watch(with watcher: (any FilerClient)?) -> (any FilerClient)? {
    let grants = saving.withLock { grants in
      ended.update { $0.end(0...0) }
      grants?.lastingTokens = [:]
      return grants
    }
    save()
    let delegations = ReadDelegations(watcher: watcher, grants: grants)
    return current.withLock { exchange(&$0, with: delegations) }.watcher
  }

  /// Whether the filer's clock had left an object's ctime behind when the call was sent.
  func isSettled(_ status: FilerStatus, sentAt: Instant) -> Bool {
    let (now, uptime) = (HostClock.coarse, MonotonicClock.now())
    let changed = (status.changed.seconds, status.changed.nseconds)
    let object = Int(
      truncatingIfNeeded: status.fileid ^ status.fsid.major &* 31 ^ status.fsid.minor)
    guard clock.withLock({ $0.isSettled(changed, of: object, now: now, uptime: uptime) }) else {
      return false
    }
    // The check above uses the present time, but a slow reply may describe a much earlier one.
    let delay = (uptime - sentAt) / .seconds(1)
    return delay < 1 || Double(now.seconds) - Double(changed.0) > RemoteClock.skewLimit + delay
  }

  /// Whether the filer's clock may still be in the tick of an object's ctime.
  func mayBeCurrent(_ status: FilerStatus) -> Bool {
    let changed = (status.changed.seconds, status.changed.nseconds)
    return Double(HostClock.coarse.seconds) - Double(changed.0) < RemoteClock.skewLimit
      || clock.withLock { $0.mayShow(changed, uptime: MonotonicClock.now()) }
  }

  /// Whether an earlier run may have seen these attributes.
  func isOld(_ status: FilerStatus) -> Bool { status.changed.seconds < startSeconds }

  /// Returns the change attribute that an object has once it has settled.
  func change(of object: FilerObject, _ seen: FilerObject.Snapshot) -> Changeid4 {
    let fingerprint = seen.status.fingerprint
    let (count, period) = ended.counts(inode: fingerprint, ctime: 0)
    var bytes = ByteBuffer()
    let token = delegations.token(of: object, seen)
    bytes.writeMultipleIntegers(fingerprint, count, period, token ^ seen.salt)
    return RemoteChange.settled(
      ctime: seen.status.packedChangeTime, hash: xxh3Hash64(bytes, seed: 0))
  }

  /// Gives an object with these attributes another change attribute. Call `save` afterwards.
  func end(_ status: FilerStatus) {
    ended.update { $0.end(inode: status.fingerprint, ctime: 0, limit: Self.endedLimit) }
  }

  /// Stores the ended versions if necessary. A failure is reported.
  /// - Returns: whether they are stored. Until then, peers must get no file.
  @discardableResult
  func save() -> Bool {
    saving.withLock { grants in
      if let changed = delegations.takeChangedGrants() {
        grants = changed
        // The grants share the document, so the table must be stored again.
        ended.update { _ in }
      }
      guard !ended.isStored else { return true }
      let table = ended.table
      var stored = Stored(period: table.counts(inode: 0, ctime: 0).period, grants: grants)
      for (version, count) in table.files { stored.counts[version.inode] = count }
      do {
        try store.writeJSON(stored, to: document)
        ended.recordStored(table)
        return true
      } catch {
        problems.report(Problem(.filerStateNotSaved, subject: document, detail: "\(error)"))
        return false
      }
    }
  }

  func expire(now: Instant) {
    clock.withLock { $0.sightings.expire(unusedFor: .seconds(300), now: now) }
    delegations.expire(now: now)
  }

  var tableSizes: [TableSize] {
    [
      TableSize("remote_ctimes", clock.withLock { $0.sightings.count }),
      TableSize("ended_versions", ended.table.files.count),
      TableSize("filer_delegations", delegations.count),
    ]
  }
}
