import Exports
import FilerClients
import Linux
import NFSv4
import NIOCore
import ONCRPC
import Support
import Synchronization
import Telemetry

/// Computes the change attributes under which clients and peers cache a filer's objects.
///
/// That of a settled object depends only on what the filer reports, so caches outlast a restart of
/// the MDS. It is the ctime plus a hash of less than a second, which keeps versions in order.
final class Versions: Sendable {
  /// The versions whose contents have changed although their attributes have not.
  private struct Ended: Codable {
    /// How often the state with each `FilerStatus.fingerprint` has ended.
    var counts: [UInt64: UInt64] = [:]
    /// How often all versions have ended, because `counts` was full.
    var period: UInt64 = 0
  }

  /// The document is rewritten as a whole. When it is full, peers check all their files again.
  private static let endedLimit = 4096
  /// It starts at the current time, so that no earlier process has used its values.
  private static let lastTransient = Atomic(UInt64(clamping: HostClock.realtimeNanoseconds))

  private let watcher: Mutex<ReadDelegations?>
  private let store: any StateStore
  private let document: String
  private let problems: ProblemTracker
  private let startSeconds = HostClock.coarse.seconds
  private let clock = Mutex(RemoteClock())
  private let ended: Mutex<Ended>
  private let isStored = Atomic(true)
  private let saving = Mutex(())

  /// - Throws: if a shared store cannot be read.
  init(
    delegations: ReadDelegations?, store: any StateStore, document: String, problems: ProblemTracker
  ) throws(StorageError) {
    ended = Mutex(try store.readJSON(Ended.self, from: document) ?? Ended())
    watcher = Mutex(delegations)
    self.store = store
    self.document = document
    self.problems = problems
  }

  /// Nil unless the filer can hide a change from all attributes.
  var delegations: ReadDelegations? { watcher.withLock { $0 } }

  /// Starts or stops to watch for hidden changes. That ends all versions, because none of them may
  /// return after such a change.
  /// - Returns: the previous watcher.
  func watch(with delegations: ReadDelegations?) -> ReadDelegations? {
    ended.withLock { $0 = Ended(period: $0.period + 1) }
    isStored.store(false, ordering: .releasing)
    save()
    return watcher.withLock { exchange(&$0, with: delegations) }
  }

  /// Returns a change attribute that has never been reported, and is higher than any settled one.
  static func transient() -> Changeid4 {
    1 << 62 | lastTransient.wrappingAdd(1, ordering: .relaxed).newValue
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

  /// Whether an earlier run may have seen these attributes.
  func isOld(_ status: FilerStatus) -> Bool { status.changed.seconds < startSeconds }

  /// Returns the change attribute of a settled object.
  func change(of status: FilerStatus) -> Changeid4 {
    let fingerprint = status.fingerprint
    let (count, period) = ended.withLock { ($0.counts[fingerprint] ?? 0, $0.period) }
    var bytes = ByteBuffer()
    bytes.writeMultipleIntegers(fingerprint, count, period, delegations?.token(of: status) ?? 0)
    return status.packedChangeTime &+ xxh3Hash64(bytes, seed: 0) >> 34
  }

  /// Gives an object with these attributes another change attribute. Call `save` afterwards.
  func end(_ status: FilerStatus) {
    ended.withLock { ended in
      if ended.counts.count >= Self.endedLimit { ended = Ended(period: ended.period + 1) }
      ended.counts[status.fingerprint, default: 0] += 1
    }
    isStored.store(false, ordering: .releasing)
  }

  /// Stores the ended versions if necessary. A failure is reported.
  /// - Returns: whether they are stored. Until then, peers must get no file.
  @discardableResult
  func save() -> Bool {
    saving.withLock { _ in
      guard !isStored.exchange(true, ordering: .acquiringAndReleasing) else { return true }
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
    delegations?.expire(now: now)
  }

  var tableSizes: [TableSize] {
    [
      TableSize("remote_ctimes", clock.withLock { $0.sightings.count }),
      TableSize("ended_versions", ended.withLock { $0.counts.count }),
      TableSize("filer_delegations", delegations?.count ?? 0),
    ]
  }
}

/// Ends the versions of files that may have changed without a trace.
///
/// A client of Linux 7.2 that holds a write delegation can overwrite a file and leave all of its
/// attributes as they were (RFC 9754 §5). Once contents have been read, their version therefore
/// lasts only while the MDS holds a read delegation, or else for `revalidate_seconds`. Peers then
/// ask for new digests, and keep the blocks that are equal.
final class ReadDelegations: Sendable {
  private struct Entry: Sendable {
    /// The part of the change attribute that this class decides.
    var token: UInt64
    /// Set once contents have been read under that token, with when they were last known to be
    /// unchanged and for how long that suffices.
    var proof: (delegation: (any FilerDelegation)?, at: Instant, lifetime: Duration)?
  }

  private struct State: Sendable {
    /// By `FilerStatus.fingerprint`.
    var entries = BoundedCache<UInt64, Entry>(capacity: 65_536)
    /// The token of all other files. The previous run's delegations are gone, so it is random.
    var token = UInt64.random(in: 0...(.max))
  }

  /// For how long the delegation of an unused file is kept.
  private static let idleTime = Duration.seconds(3600)

  /// An NFSv4.2 client of the filer, whose handles are the same in all versions of NFS.
  let client: any FilerClient
  private let meter: FilerMeter
  private let state = Mutex(State())

  init(client: any FilerClient, meter: FilerMeter) {
    self.client = client
    self.meter = meter
  }

  var count: Int { state.withLock { $0.entries.count } }

  func token(of status: FilerStatus) -> UInt64 {
    guard status.type == .NF4REG else { return 0 }
    return state.withLock { current(status.fingerprint, &$0)?.token ?? $0.token }
  }

  private func current(_ key: UInt64, _ state: inout State) -> Entry? {
    guard let entry = state.entries.use(key) else { return nil }
    guard let proof = entry.proof else { return entry }
    let now = MonotonicClock.now()
    if proof.delegation?.isValid == true {
      state.entries.update(key) { $0.proof?.at = now }
      return entry
    }
    // An outage takes the delegation, and must not stop the readers of the file.
    if proof.delegation == nil || meter.isOutOfReach, now < proof.at + proof.lifetime {
      return entry
    }
    state.entries[key] = Entry(token: .random(in: 0...(.max)))
    return state.entries[key]
  }

  /// Call this before reading a settled file.
  /// - Parameters:
  ///   - isOpen: whether the user has opened the file, and may read it despite a refusal.
  ///   - lifetime: for how long the version lasts without a delegation.
  /// - Returns: false if the filer has just declined to delegate the file.
  /// - Throws: the filer's refusal to open the file, or an I/O error.
  func protect(
    _ object: FilerObject, _ status: FilerStatus, as user: AuthsysParms, isOpen: Bool,
    lifetime: Duration
  ) throws(Nfsstat4) -> Bool {
    let key = status.fingerprint
    guard state.withLock({ current(key, &$0)?.proof == nil }) else { return true }
    var delegation: (any FilerDelegation)?
    do throws(Nfsstat4) {
      delegation = try client.readDelegation(of: object.remote, as: user)
    } catch {
      guard isOpen, error != .NFS4ERR_DELAY else { throw error }
    }
    state.withLock { state in
      var entry = current(key, &state) ?? Entry(token: state.token)
      entry.proof = entry.proof ?? (delegation, MonotonicClock.now(), lifetime)
      // The evicted file must not return to a token that it has had.
      if state.entries.insert(entry, forKey: key) != nil { state.token = .random(in: 0...(.max)) }
    }
    return delegation != nil
  }

  /// Returns a file's delegation, because the MDS is about to change the file itself.
  func release(_ status: FilerStatus) {
    state.withLock { state in
      guard state.entries[status.fingerprint] != nil else { return }
      state.entries[status.fingerprint] = Entry(token: .random(in: 0...(.max)))
    }
  }

  func expire(now: Instant) {
    state.withLock { state in
      let count = state.entries.count
      state.entries.expire(unusedFor: Self.idleTime, now: now)
      if state.entries.count != count { state.token = .random(in: 0...(.max)) }
    }
  }
}

extension Problem.Kind {
  static let filerFilesRehashed = Problem.Kind(
    "filer_files_rehashed",
    summary: "a filer can hide overwrites, so the MDS reads files again to be sure of them",
    remedy: "set fs.leases-enable=0 on the filer and 'filer_delegates: false' on the export, and "
      + "then reload the MDS")
}
