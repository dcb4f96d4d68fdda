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
///
/// On any filer, a local program can store to a mapped page of a *young* file unnoticed
/// (`WriteBackClock`). Such a version expires in the same way, and ends with the file's youth. A
/// grant shows that the file has no writable mapping, and a new one would move the ctime. The MDS
/// need not keep a delegation for that, so it delays no writer.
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
    /// Whether the file was young and had no delegation when it was last protected.
    var mayBeMapped = false
    let createdAt = MonotonicClock.now()
  }

  /// What is needed of a file in one state.
  private struct File {
    let seen: FilerObject.Snapshot
    /// Its `FilerObject.identity`.
    let key: UInt64
    let isYoung: Bool
    let isOutOfReach: Bool

    init(_ object: FilerObject, _ seen: FilerObject.Snapshot) {
      self.seen = seen
      key = object.identity(in: seen.status)
      isYoung = object.export.versions.writeBack.remainingTime(of: seen) != nil
      isOutOfReach = object.export.isOutOfReach
    }

    var fileSystem: UInt64 { seen.status.fileSystem }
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
    /// Is part of the token of a young file without an entry.
    var youngToken = UInt64.random(in: 0...(.max))
    /// The files for which a node has recently got no delegation, so that others do not ask.
    var declined = BoundedCache<UInt64, Bool>(capacity: 65_536)
    var grants: Grants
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

  /// An NFSv4.2 client of the filer, whose handles are the same in all versions of NFS. It is nil
  /// if no write delegation can hide an overwrite.
  let watcher: (any FilerClient)?
  private let state: Mutex<State>

  /// - Parameter grants: what the previous run has stored.
  init(watcher: (any FilerClient)?, grants: Grants?) {
    self.watcher = watcher
    state = Mutex(State(grants: (watcher == nil ? nil : grants) ?? Grants()))
  }

  var count: Int { state.withLock { $0.entries.count + $0.declined.count } }

  /// Returns what must be stored; nil if it has not changed since the last call.
  func takeChangedGrants() -> Grants? {
    state.withLock { exchange(&$0.areGrantsChanged, with: false) ? $0.grants : nil }
  }

  // MARK: Tokens

  func token(of object: FilerObject, _ seen: FilerObject.Snapshot) -> UInt64 {
    let status = seen.status
    guard status.type == .NF4REG else { return 0 }
    let (key, now) = (status.fileSystem, HostClock.coarse.seconds)
    let file = File(object, seen)
    return state.withLock { state in
      let lasting = state.grants.lastingTokens[key]
      if watcher != nil, now >= state.grants.doubtUntil || lasting != nil, Self.isIdle(status) {
        state.surveys[key, default: Survey()].candidates[status.fileid] = Weak(object)
      }
      if lasting != nil { state.surveys.update(key) { $0.isDue = true } }
      return current(file, &state)?.token ?? firstToken(of: file, state)
    }
  }

  /// The token of a file without an entry. That of a young file does not outlast a restart.
  private func firstToken(of file: File, _ state: State) -> UInt64 {
    if file.isYoung { return state.youngToken ^ file.seen.transient }
    return watcher == nil ? 0 : state.grants.lastingTokens[file.fileSystem] ?? state.token
  }

  private static func isIdle(_ status: FilerStatus) -> Bool {
    status.changed.seconds < HostClock.coarse.seconds - idleSeconds
  }

  private func mayHideOverwrites(of file: File, _ state: State) -> Bool {
    watcher != nil && state.grants.lastingTokens[file.fileSystem] == nil
  }

  private func current(_ file: File, _ state: inout State) -> Entry? {
    guard let entry = state.entries.use(file.key) else { return nil }
    if !mayHideOverwrites(of: file, state) {
      guard entry.mayBeMapped else { return entry }
      if !file.isYoung, !file.isOutOfReach {
        state.entries[file.key] = nil
        return nil
      }
    }
    guard let proof = entry.proof else { return entry }
    let now = MonotonicClock.now()
    if proof.delegation?.isValid == true {
      state.entries.update(file.key) { $0.proof?.at = now }
      return entry
    }
    // An outage takes the delegation, and must not stop the readers of the file.
    if proof.delegation == nil || file.isOutOfReach, now < proof.at + proof.lifetime {
      return entry
    }
    state.entries[file.key] = Entry(
      token: .random(in: 0...(.max)), hasLapsed: proof.delegation == nil,
      mayBeMapped: entry.mayBeMapped)
    return state.entries[file.key]
  }

  /// Whether `protect` must be called before a settled file is read.
  func isExposed(_ object: FilerObject, _ seen: FilerObject.Snapshot) -> Bool {
    let file = File(object, seen)
    return state.withLock { state in
      (file.isYoung || mayHideOverwrites(of: file, state)) && current(file, &state)?.proof == nil
    }
  }

  /// Whether a file's version is sure to last for as long as a new delegation does, and the filer
  /// has not just declined one.
  func mayDelegate(_ object: FilerObject) -> Bool {
    let file = File(object, object.lastSeen)
    return state.withLock { state in
      !file.isYoung && state.declined[file.key] == nil
        && state.grants.lastingTokens[file.fileSystem] == nil
        && (watcher == nil || current(file, &state)?.proof?.delegation?.isValid == true)
    }
  }

  /// Records the filer's replies for files that nodes want to have delegated.
  func recordReplies(_ replies: [Result<DelegationReply, Nfsstat4>], for objects: [FilerObject]) {
    for (reply, object) in zip(replies, objects) where (try? reply.get())?.delegation == nil {
      let key = object.identity(in: object.lastSeen.status)
      state.withLock { $0.declined[key] = true }
    }
  }

  /// Whether a file is young, and no delegation has shown that it has no writable mapping.
  func mayBeMapped(_ object: FilerObject) -> Bool {
    let file = File(object, object.lastSeen)
    return file.isYoung
      && state.withLock { current(file, &$0) }.map { $0.proof == nil || $0.mayBeMapped } ?? true
  }

  /// Ensures that any later change of some files gives them other versions.
  /// - Parameter isOpen: whether the user has opened the files, and may read them despite a
  ///   refusal.
  /// - Returns: for each file, the filer's refusal to open it or an I/O error, if there was one and
  ///   a write delegation may remain.
  func protect(_ objects: [FilerObject], as user: AuthsysParms, isOpen: Bool) -> [Nfsstat4?] {
    guard let export = objects.first?.export else { return [] }
    let lifetime = max(FilerObject.cacheTime, export.definition.revalidateTime)
    let (files, sentAt) = (objects.map { File($0, $0.lastSeen) }, MonotonicClock.now())
    let replies =
      export.definition.filerMayDelegate || watcher != nil
      ? (watcher ?? export.client).readDelegations(of: objects.map(\.remote), as: user)
      : objects.map { _ in .success(.impossible) }
    var isRehashed = false
    defer {
      let problem = Problem(.filerFilesRehashed, subject: export.definition.pseudo)
      if isRehashed { export.problems.report(problem, for: .seconds(60)) }
    }
    record(replies, files.map(\.seen.status))
    // On a slow link, a version must still outlast the READ that follows.
    let start = max(sentAt, MonotonicClock.now() - lifetime / 3)
    return zip(files, replies).map { file, reply in
      state.withLock { state in
        let mayHide = mayHideOverwrites(of: file, state)
        guard mayHide || file.isYoung else { return nil }
        if mayHide, case .failure(let error) = reply, !isOpen || error == .NFS4ERR_DELAY {
          return error
        }
        let delegation = mayHide ? (try? reply.get())?.delegation : nil
        var entry = current(file, &state) ?? Entry(token: firstToken(of: file, state))
        isRehashed = isRehashed || mayHide && entry.hasLapsed && delegation == nil && !file.isYoung
        if entry.proof == nil {
          entry.proof = (delegation, start, lifetime)
          entry.mayBeMapped = if case .success(.granted) = reply { false } else { file.isYoung }
        }
        // The evicted file must not return to a token that it has had.
        if let evicted = state.entries.insert(entry, forKey: file.key) {
          state.token = .random(in: 0...(.max))
          if sentAt - evicted.value.createdAt < WriteBackClock.delay {
            state.youngToken = .random(in: 0...(.max))
          }
        }
        return nil
      }
    }
  }

  /// Ends a file's version if a mapped page may have changed since its contents were read.
  func endIfMapped(_ object: FilerObject, readBefore time: Instant) {
    let key = object.identity(in: object.lastSeen.status)
    state.withLock { state in
      state.entries.update(key) { entry in
        if entry.mayBeMapped, entry.proof?.at ?? time < time { entry.proof?.lifetime = .zero }
      }
    }
  }

  /// Returns a file's delegation, because the MDS is about to change the file itself.
  func release(_ object: FilerObject) {
    guard watcher != nil else { return }
    let key = object.identity(in: object.lastSeen.status)
    state.withLock { state in
      guard state.entries[key] != nil else { return }
      state.entries[key] = Entry(token: .random(in: 0...(.max)))
    }
  }

  func expire(now: Instant) {
    state.withLock { state in
      state.declined.expire(unusedFor: .seconds(120), now: now)
      let count = state.entries.count
      state.entries.expire(unusedFor: Self.idleTime, now: now)
      if state.entries.count != count { state.token = .random(in: 0...(.max)) }
    }
  }

  // MARK: File systems that grant none

  private func record(_ replies: [Result<DelegationReply, Nfsstat4>], _ statuses: [FilerStatus]) {
    guard watcher != nil else { return }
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
  func recordGrant() {
    if watcher != nil { state.withLock { recordGrant(&$0, now: HostClock.coarse.seconds) } }
  }

  private func recordGrant(_ state: inout State, now: Int64) {
    guard state.grants.doubtUntil < now + Self.doubtSeconds.least else {
      return
    }
    if !state.grants.lastingTokens.isEmpty {
      state.entries.removeAll()
      state.token = .random(in: 0...(.max))
      state.youngToken = .random(in: 0...(.max))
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
    guard let watcher else { return }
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
        watcher.readDelegations(of: files.map(\.remote), as: user), files.map(\.lastSeen.status))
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
