import Exports
import Glibc
import Linux
import NFSv4
import Support
import Synchronization
import Telemetry

/// Decides whether a client's change of names was the only change to its directory
/// (`change_info4.atomic`, RFC 8881 §3.3.3). If not, Linux looks up all its names there again.
///
/// The server cannot lock out local programs, so it watches a directory from a client's first
/// change on. inotify names no process: a change is atomic if exactly its own events arrive, and
/// any other event is *foreign*. A foreign change that follows within a tick of the clock can
/// leave the ctime as it is. It therefore ends the version that clients have seen, as does the loss
/// of events or of the watch. For restarts, see `FileSystemGeneration.directories`.
final class NameWatch: Sendable {
  /// An event that a change will cause.
  struct Step {
    fileprivate let mask: Int32
    fileprivate let name: [UInt8]

    static func create(_ name: [UInt8]) -> Self { Self(mask: IN_CREATE, name: name) }
    static func remove(_ name: [UInt8]) -> Self { Self(mask: IN_DELETE, name: name) }
    static func move(from name: [UInt8]) -> Self { Self(mask: IN_MOVED_FROM, name: name) }
    static func move(to name: [UInt8]) -> Self { Self(mask: IN_MOVED_TO, name: name) }
  }

  /// A change in progress that may turn out to be atomic. Pass it to `end`.
  struct Claim {
    fileprivate let token: UInt64
  }

  private struct Entry {
    let key: InodeKey
    let watch: InodeWatch.Watch
    let versions: EndedVersions
    /// The uptime in seconds at a client's last change.
    var usedAt: Int64 = 0
    /// The latest ctime that clients may have seen, and the changes counted within its tick.
    var seen: (ctime: Changeid4, counted: UInt64) = (0, 0)
    /// Whether a foreign event has arrived since then.
    var isOutdated = false
    /// The claim in progress: its steps, how many have arrived, and whether no event was foreign.
    var claim: (steps: [Step], matched: Int, isAlone: Bool)?

    mutating func receive(_ event: InodeWatch.Event) {
      // The attributes of an entry are not the directory's.
      if event.has(IN_ATTRIB), !event.name.isEmpty { return }
      if let claim, let next = claim.steps.dropFirst(claim.matched).first, event.has(next.mask),
        event.name.elementsEqual(next.name)
      {
        self.claim?.matched += 1
      } else {
        recordForeignChange()
      }
    }

    mutating func recordForeignChange() {
      claim?.isAlone = false
      isOutdated = true
    }

    mutating func record(_ status: FileStatus, _ grain: TimeGrain) {
      let version = (status.change, status.change(grain) &- status.change)
      if version > seen { seen = version }
    }

    /// Prepares for a client to see `status`.
    mutating func show(_ status: FileStatus, _ grain: TimeGrain) {
      if isOutdated, status.change <= seen.ctime { endVersion() }
      isOutdated = false
      record(status, grain)
    }

    /// A local change resets the count in the mtime, so the increase must exceed that count.
    func endVersion() {
      versions.update { $0.end(inode: key.inode, ctime: seen.ctime, count: seen.counted &+ 1) }
    }
  }

  private struct State {
    var entries: BoundedCache<UInt64, Entry>
    var tokens: [InodeKey: UInt64] = [:]
    var lastToken: UInt64 = 0

    mutating func remove(_ token: UInt64, endsVersion: Bool) {
      guard let entry = entries.removeValue(forKey: token) else { return }
      tokens[entry.key] = nil
      if endsVersion { entry.endVersion() }
    }
  }

  /// How long a watch outlasts a client's last change. A local system call must not take longer
  /// between its timestamp and its event. A longer time needs more watches.
  static let idleSeconds: Int64 = 10

  /// How long after a change the recall of a delegation can still be in progress.
  private static let recallSeconds: Int64 = 200

  /// No file system with `FileSystemTraits.reportsAllNames` has or caches a name of this length.
  private static let impossibleName = String(repeating: "x", count: 1024)

  private let inotify = InodeWatch(for: .names)
  private let state: Mutex<State>
  /// Lets a server whose clients only read skip the lock.
  private let isEmpty = Atomic(true)
  private let problems: ProblemTracker
  /// The ctimes of the recently changed directories whose change attribute has been reported.
  private let reported = Mutex(BoundedCache<InodeKey, Changeid4>(capacity: 4096))

  /// - Parameter limit: the maximum number of watches. The least recently used one is replaced.
  init(limit: Int, problems: ProblemTracker) {
    state = Mutex(State(entries: BoundedCache(capacity: limit)))
    self.problems = problems
  }

  var count: Int { state.withLock { $0.entries.count } }
  var reportedCount: Int { reported.withLock { $0.count } }

  /// Announces a change. Call it before reading the change attribute that precedes the change.
  /// - Returns: nil if the change cannot be atomic. Its events then count as foreign.
  func begin(_ steps: [Step], in directory: PosixObject.File, _ status: FileStatus) -> Claim? {
    let grain = directory.mount.timeGrain
    guard let versions = directory.mount.generation.directories, grain != .unusable else {
      return nil
    }
    do throws(InodeWatch.Refusal) {
      return try state.withLock { state throws(InodeWatch.Refusal) in
        readEvents(&state)
        guard let token = try watch(directory, InodeKey(status), versions, &state),
          var entry = state.entries[token]
        else { return nil }
        defer { state.entries[token] = entry }
        entry.usedAt = HostClock.uptime
        entry.show(status, grain)
        guard entry.claim == nil else { return nil }
        entry.claim = (steps, matched: 0, isAlone: true)
        return Claim(token: token)
      }
    } catch {
      problems.report(
        Problem(.directoriesUnwatched, subject: "changed directories", detail: error.reason),
        for: .seconds(60))
      return nil
    }
  }

  private func watch(
    _ directory: PosixObject.File, _ key: InodeKey, _ versions: EndedVersions, _ state: inout State
  ) throws(InodeWatch.Refusal) -> UInt64? {
    if let token = state.tokens[key] {
      if state.entries[token]?.versions === versions { return token }
      state.remove(token, endsVersion: true)
    }
    if state.entries.count == state.entries.capacity, let oldest = state.entries.oldest?.key {
      state.remove(oldest, endsVersion: true)
    }
    state.lastToken += 1
    guard let watch = try inotify.add(directory, token: state.lastToken) else { return nil }
    state.tokens[key] = watch.token
    state.entries[watch.token] = Entry(key: key, watch: watch, versions: versions)
    isEmpty.store(false, ordering: .sequentiallyConsistent)
    return watch.token
  }

  /// Returns whether a change was atomic. Blocks while another change to the directory is running.
  /// - Parameter status: the source of the new change attribute; nil if there is none, as after an
  ///   error.
  func end(_ claim: Claim, in directory: PosixObject.File, at status: FileStatus?) -> Bool {
    let isComplete =
      status.map { directory.mount.generation.renewsDirectories(changedAt: $0.change) } == true
      && Self.waitForChanges(in: directory.descriptor)
    return state.withLock { state in
      readEvents(&state)
      var isAtomic = false
      state.entries.use(claim.token)
      state.entries.update(claim.token) { entry in
        guard let (steps, matched, isAlone) = entry.claim.take() else { return }
        entry.usedAt = HostClock.uptime
        isAtomic = isComplete && isAlone && matched == steps.count
        if let status {
          entry.record(status, directory.mount.timeGrain)
        } else if matched > 0 {
          entry.isOutdated = true
        }
      }
      return isAtomic
    }
  }

  /// Waits for the events of all changes whose timestamps have been seen, and returns whether it
  /// could. The kernel holds a directory's lock until it has queued the event, and the lookup of an
  /// uncached name takes that lock. Should a kernel queue one later, that event ends the version.
  private static func waitForChanges(in directory: Descriptor) -> Bool {
    do throws(Errno) {
      _ = try Linux.status(of: impossibleName, in: directory)
      return false
    } catch {
      return error.code == ENAMETOOLONG
    }
  }

  /// Ends a directory's version if a foreign change has left its ctime as it was. Call it before
  /// computing a change attribute from `status`.
  func check(_ status: FileStatus, _ mount: FileSystemMount) {
    guard status.isDirectory, !isEmpty.load(ordering: .sequentiallyConsistent) else { return }
    state.withLock { state in
      guard let token = state.tokens[InodeKey(status)] else { return }
      readEvents(&state)
      state.entries.update(token) { $0.show(status, mount.timeGrain) }
    }
  }

  /// Records a completed change that causes no event, and that clients must notice.
  func recordForeignChange(to directory: FileStatus) {
    state.withLock { state in
      guard let token = state.tokens[InodeKey(directory)] else { return }
      state.entries.update(token) { $0.recordForeignChange() }
    }
  }

  /// Records that a client may get the change attribute for `status`.
  func recordReport(of status: FileStatus, _ mount: FileSystemMount) {
    guard status.isDirectory, mount.generation.directories != nil,
      status.change >= HostClock.change(secondsAgo: Self.recallSeconds)
    else { return }
    let key = InodeKey(status)
    reported.withLock { $0[key] = max($0[key] ?? 0, status.change) }
  }

  /// Makes clients look up the names that a file may have lost while it was delegated.
  ///
  /// A kernel lease does not hold back a local rename or removal. Until the recall, Linux takes the
  /// file's name as confirmed by each new change attribute of its directory, and then keeps it
  /// until the next change. That directory is unknown, but has changed together with the file.
  /// - Parameter start: when the first delegation was granted.
  func delegationsEnded(of file: PosixObject.File, since start: Changeid4) {
    guard reportedCount > 0, let versions = file.mount.generation.directories,
      let status = try? Linux.status(of: file.descriptor), status.change >= start
    else { return }
    // The file may have changed once more before the recall.
    let earliest = max(start, status.change &- 10 << 30)
    let outdated = reported.withLock { reported in
      let outdated = reported.filter { $0.key.device == status.device && $0.value >= earliest }
      for (key, _) in outdated { reported[key] = nil }
      return outdated
    }
    state.withLock { state in
      for (key, ctime) in outdated {
        versions.update { $0.end(inode: key.inode, ctime: ctime) }
        if let token = state.tokens[key] {
          state.entries.update(token) { $0.recordForeignChange() }
        }
      }
    }
  }

  /// Empties the kernel's queue and releases the idle watches. Call it about once a second.
  func expire(uptime: Int64 = HostClock.uptime) {
    let oldest = HostClock.change(secondsAgo: Self.recallSeconds)
    reported.withLock { $0.removeAll { $0.value < oldest } }
    guard !isEmpty.load(ordering: .sequentiallyConsistent) else { return }
    state.withLock { state in
      readEvents(&state)
      while let (token, entry) = state.entries.oldest, uptime - entry.usedAt >= Self.idleSeconds {
        state.remove(token, endsVersion: entry.isOutdated)
      }
      isEmpty.store(state.entries.isEmpty, ordering: .sequentiallyConsistent)
    }
  }

  private func readEvents(_ state: inout State) {
    let isComplete = inotify.readEvents { token, event in
      // The directory is gone, and a new one may get its inode number.
      if event.has(IN_IGNORED) { return state.remove(token, endsVersion: false) }
      state.entries.update(token) { $0.receive(event) }
    }
    while !isComplete, let token = state.entries.oldest?.key {
      state.remove(token, endsVersion: true)
    }
  }
}
