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
  /// The versions whose contents have changed although their attributes have not.
  private struct Ended: Codable {
    /// How often the state with each `FilerStatus.fingerprint` has ended.
    var counts: [UInt64: UInt64] = [:]
    /// How often all versions have ended, because `counts` was full.
    var period: UInt64 = 0
    var grants: ReadDelegations.Grants?

    mutating func endAll() {
      counts = [:]
      period += 1
    }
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
  private let ended: Mutex<Ended>
  private let isStored = Atomic(true)
  private let saving = Mutex(())

  /// - Parameter watcher: see `ReadDelegations.watcher`.
  /// - Throws: if a shared store cannot be read.
  init(
    watcher: (any FilerClient)?, store: any StateStore, document: String, problems: ProblemTracker
  ) throws(StorageError) {
    let stored = try store.readJSON(Ended.self, from: document) ?? Ended()
    ended = Mutex(stored)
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
    let grants = ended.withLock { ended in
      ended.endAll()
      ended.grants?.lastingTokens = [:]
      return ended.grants
    }
    isStored.store(false, ordering: .releasing)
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

  /// Returns the change attribute of a settled object.
  func change(of object: FilerObject, _ seen: FilerObject.Snapshot) -> Changeid4 {
    let fingerprint = seen.status.fingerprint
    let (count, period) = ended.withLock { ($0.counts[fingerprint] ?? 0, $0.period) }
    var bytes = ByteBuffer()
    let token = delegations.token(of: object, seen)
    bytes.writeMultipleIntegers(fingerprint, count, period, token)
    return RemoteChange.settled(
      ctime: seen.status.packedChangeTime, hash: xxh3Hash64(bytes, seed: 0))
  }

  /// Gives an object with these attributes another change attribute. Call `save` afterwards.
  func end(_ status: FilerStatus) {
    ended.withLock { ended in
      if ended.counts.count >= Self.endedLimit { ended.endAll() }
      ended.counts[status.fingerprint, default: 0] += 1
    }
    isStored.store(false, ordering: .releasing)
  }

  /// Stores the ended versions if necessary. A failure is reported.
  /// - Returns: whether they are stored. Until then, peers must get no file.
  @discardableResult
  func save() -> Bool {
    saving.withLock { _ in
      let grants = delegations.takeChangedGrants()
      if let grants { ended.withLock { $0.grants = grants } }
      guard !isStored.exchange(true, ordering: .acquiringAndReleasing) || grants != nil else {
        return true
      }
      do {
        try store.writeJSON(ended.withLock { $0 }, to: document)
        return true
      } catch {
        isStored.store(false, ordering: .releasing)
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
      TableSize("ended_versions", ended.withLock { $0.counts.count }),
      TableSize("filer_delegations", delegations.count),
    ]
  }
}
