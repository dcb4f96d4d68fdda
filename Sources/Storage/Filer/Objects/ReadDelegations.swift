import Exports
import FilerClients
import Linux
import NFSv4
import ONCRPC
import Support
import Synchronization
import Telemetry

/// Ends the versions of files that may have changed without a trace.
///
/// A client of Linux 7.2 that holds a write delegation can overwrite a file and leave all of its
/// attributes as they were (RFC 9754 §5). Once contents have been read, their version therefore
/// lasts only while the MDS holds a read delegation, or else for `revalidate_seconds`. Peers then
/// ask for new digests, and keep the blocks that are equal.
///
/// Nothing is hidden on a file system that grants no delegations, so its versions *last*. Linux
/// also declines when it is busy or a file is in demand, so only many refusals for idle files show
/// that.
final class ReadDelegations: Sendable {
  /// What the next run of the MDS must know.
  struct Grants: Codable, Sendable {
    /// The time of this host, in seconds, before which refusals prove nothing because of a grant.
    var doubtUntil: Int64 = 0
    /// For each file system whose versions last, the token of its files.
    var lastingTokens: [UInt64: UInt64] = [:]
  }

  private struct Entry: Sendable {
    /// The part of the change attribute that this class decides.
    var token: UInt64
    /// Set once contents have been read under that token, with when they were last known to be
    /// unchanged and for how long that suffices.
    var proof: (delegation: (any FilerDelegation)?, at: Instant, lifetime: Duration)?
    /// Whether the previous token has ended because the file had no delegation.
    var hasLapsed = false
  }

  /// The evidence about one file system.
  private struct Survey: Sendable {
    /// Idle files that are in use, by fileid.
    var candidates = BoundedCache<UInt64, Weak<FilerObject>>(capacity: refusalCount)
    /// The idle files that the filer has declined since its last grant.
    var declined: Set<UInt64> = []
    /// Whether a file was used since the last probe, if versions last, and otherwise declined.
    var isDue = false
    var probedAt = Instant.distantPast
  }

  private struct State: Sendable {
    /// By `FilerObject.identity`.
    var entries = BoundedCache<UInt64, Entry>(capacity: 65_536)
    /// The token of all other files. The previous run's delegations are gone, so it is random.
    var token = UInt64.random(in: 0...(.max))
    var grants = Grants()
    var areGrantsChanged = false
    /// By `FilerStatus.fileSystem`.
    var surveys = BoundedCache<UInt64, Survey>(capacity: fileSystemLimit)
  }

  /// For how long the delegation of an unused file is kept.
  private static let idleTime = Duration.seconds(3600)
  /// The number of idle files in a row that a file system must decline.
  private static let refusalCount = 64
  /// The age of an idle file's ctime. Linux declines a file for up to a minute after a recall.
  private static let idleSeconds: Int64 = 120
  /// For how long a grant is remembered at least, and how much longer so that it is rarely stored.
  private static let doubtSeconds: (least: Int64, margin: Int64) = (3600, 300)
  /// The number of file systems whose versions can last.
  private static let fileSystemLimit = 1024

  /// An NFSv4.2 client of the filer, whose handles are the same in all versions of NFS.
  let client: any FilerClient
  private let meter: FilerMeter
  private let state = Mutex(State())

  init(client: any FilerClient, meter: FilerMeter) {
    self.client = client
    self.meter = meter
  }

  var count: Int { state.withLock { $0.entries.count } }

  func resume(_ grants: Grants) { state.withLock { $0.grants = grants } }

  /// Returns what must be stored; nil if it has not changed since the last call.
  func takeChangedGrants() -> Grants? {
    state.withLock { exchange(&$0.areGrantsChanged, with: false) ? $0.grants : nil }
  }

  // MARK: Tokens

  func token(of object: FilerObject, _ status: FilerStatus) -> UInt64 {
    guard status.type == .NF4REG else { return 0 }
    let (key, now) = (status.fileSystem, HostClock.coarse.seconds)
    return state.withLock { state in
      let lasting = state.grants.lastingTokens[key]
      if now >= state.grants.doubtUntil || lasting != nil, Self.isIdle(status) {
        state.surveys[key, default: Survey()].candidates[status.fileid] = Weak(object)
      }
      if lasting != nil { state.surveys.update(key) { $0.isDue = true } }
      return current(object, status, &state)?.token ?? lasting ?? state.token
    }
  }

  private static func isIdle(_ status: FilerStatus) -> Bool {
    status.changed.seconds < HostClock.coarse.seconds - idleSeconds
  }

  private func current(_ object: FilerObject, _ status: FilerStatus, _ state: inout State) -> Entry?
  {
    let key = object.identity(in: status)
    guard let entry = state.entries.use(key) else { return nil }
    guard let proof = entry.proof, state.grants.lastingTokens[status.fileSystem] == nil else {
      return entry
    }
    let now = MonotonicClock.now()
    if proof.delegation?.isValid == true {
      state.entries.update(key) { $0.proof?.at = now }
      return entry
    }
    // An outage takes the delegation, and must not stop the readers of the file.
    if proof.delegation == nil || meter.isOutOfReach, now < proof.at + proof.lifetime {
      return entry
    }
    state.entries[key] = Entry(token: .random(in: 0...(.max)), hasLapsed: proof.delegation == nil)
    return state.entries[key]
  }

  /// Whether `protect` must be called before a settled file is read.
  func isExposed(_ object: FilerObject, _ status: FilerStatus) -> Bool {
    state.withLock { state in
      state.grants.lastingTokens[status.fileSystem] == nil
        && current(object, status, &state)?.proof == nil
    }
  }

  /// Ensures that any later change of some files gives them other versions.
  /// - Parameter isOpen: whether the user has opened the files, and may read them despite a
  ///   refusal.
  /// - Returns: for each file, the filer's refusal to open it or an I/O error, if there was one.
  func protect(_ objects: [FilerObject], as user: AuthsysParms, isOpen: Bool) -> [Nfsstat4?] {
    guard let export = objects.first?.export else { return [] }
    let lifetime = max(FilerObject.cacheTime, export.definition.revalidateTime)
    let (statuses, sentAt) = (objects.map(\.lastSeen.status), MonotonicClock.now())
    let replies = client.readDelegations(of: objects.map(\.remote), as: user)
    var isRehashed = false
    defer {
      let problem = Problem(.filerFilesRehashed, subject: export.definition.pseudo)
      if isRehashed { export.problems.report(problem, for: .seconds(60)) }
    }
    record(replies, statuses)
    // On a slow link, a version must still outlast the READ that follows.
    let start = max(sentAt, MonotonicClock.now() - lifetime / 3)
    return objects.indices.map { index in
      let (object, status, reply) = (objects[index], statuses[index], replies[index])
      if case .failure(let error) = reply, !isOpen || error == .NFS4ERR_DELAY { return error }
      let delegation = (try? reply.get())?.delegation
      state.withLock { state in
        guard state.grants.lastingTokens[status.fileSystem] == nil else { return }
        var entry = current(object, status, &state) ?? Entry(token: state.token)
        isRehashed = isRehashed || entry.hasLapsed && delegation == nil
        entry.proof = entry.proof ?? (delegation, start, lifetime)
        // The evicted file must not return to a token that it has had.
        if state.entries.insert(entry, forKey: object.identity(in: status)) != nil {
          state.token = .random(in: 0...(.max))
        }
      }
      return nil
    }
  }

  /// Returns a file's delegation, because the MDS is about to change the file itself.
  func release(_ object: FilerObject) {
    let key = object.identity(in: object.lastSeen.status)
    state.withLock { state in
      guard state.entries[key] != nil else { return }
      state.entries[key] = Entry(token: .random(in: 0...(.max)))
    }
  }

  func expire(now: Instant) {
    state.withLock { state in
      let count = state.entries.count
      state.entries.expire(unusedFor: Self.idleTime, now: now)
      if state.entries.count != count { state.token = .random(in: 0...(.max)) }
    }
  }

  // MARK: File systems that grant none

  private func record(_ replies: [Result<DelegationReply, Nfsstat4>], _ statuses: [FilerStatus]) {
    let now = HostClock.coarse.seconds
    state.withLock { state in
      for case (.success(let reply), let status) in zip(replies, statuses) {
        switch reply {
        case .granted: recordGrant(&state, now: now)
        case .declined where Self.isIdle(status) && now >= state.grants.doubtUntil:
          recordRefusal(of: status, &state)
        case .declined, .impossible: break
        }
      }
    }
  }

  /// Records a delegation that the filer has granted for another purpose.
  func recordGrant() { state.withLock { recordGrant(&$0, now: HostClock.coarse.seconds) } }

  private func recordGrant(_ state: inout State, now: Int64) {
    guard state.grants.doubtUntil < now + Self.doubtSeconds.least else {
      return
    }
    if !state.grants.lastingTokens.isEmpty {
      state.entries.removeAll()
      state.token = .random(in: 0...(.max))
    }
    state.surveys.removeAll()
    state.grants = Grants(doubtUntil: now + Self.doubtSeconds.least + Self.doubtSeconds.margin)
    state.areGrantsChanged = true
  }

  private func recordRefusal(of status: FilerStatus, _ state: inout State) {
    let key = status.fileSystem
    guard state.grants.lastingTokens[key] == nil,
      state.grants.lastingTokens.count < Self.fileSystemLimit
    else { return }
    state.surveys[key, default: Survey()].declined.insert(status.fileid)
    state.surveys.update(key) { $0.isDue = true }
    guard state.surveys[key]?.declined.count ?? 0 >= Self.refusalCount else { return }
    state.surveys.update(key) { $0.declined = [] }
    state.grants.lastingTokens[key] = state.token
    state.areGrantsChanged = true
  }

  /// Asks for one file of each file system in use whose versions last, once in `interval`. Where
  /// that is still open, it asks for enough files to decide it. It may block.
  func probe(every interval: Duration) {
    let now = MonotonicClock.now()
    let due = state.withLock { state in
      state.surveys.map { $0 }.compactMap { key, survey -> ([Weak<FilerObject>], Int)? in
        let isLasting = state.grants.lastingTokens[key] != nil
        guard survey.isDue, !isLasting || now - survey.probedAt >= interval else { return nil }
        state.surveys.update(key) { ($0.isDue, $0.probedAt) = (false, now) }
        let files = survey.candidates.filter { !survey.declined.contains($0.key) }.map(\.value)
        return (files, isLasting ? 1 : files.count)
      }
    }
    let objects = due.flatMap { files, count in files.compactMap(\.value).shuffled().prefix(count) }
    for (user, files) in Dictionary(grouping: objects, by: { $0.export.readers.likeliest(for: $0) })
    {
      record(
        client.readDelegations(of: files.map(\.remote), as: user), files.map(\.lastSeen.status))
    }
  }
}

extension FilerStatus {
  /// Stands for the fsid.
  fileprivate var fileSystem: UInt64 { mix64(fsid.major) ^ fsid.minor }
}

extension Problem.Kind {
  static let filerFilesRehashed = Problem.Kind(
    "filer_files_rehashed",
    summary: "a filer can hide overwrites, so the MDS reads files again to be sure of them",
    remedy: "set fs.leases-enable=0 on the filer and 'filer_delegates: false' on the export, and "
      + "then reload the MDS")
}
