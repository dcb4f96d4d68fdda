import CLinux
import Exports
import Glibc
import Linux
import NFSv4
import Telemetry
import VFS

/// Ensures that every modification produces a new change attribute (RFC 8881 §5.8.1.4).
///
/// The attribute is the inode's ctime plus a constant of the `FileSystemGeneration`, so it
/// survives server restarts. Some file systems have a better counter (`STATX_CHANGE_COOKIE`), but
/// the kernel exposes it only to nfsd. Fine-grained timestamps are sufficient. With coarse ones, a
/// change that would leave the attribute the same advances the mtime by a nanosecond if the mtime
/// is in the same tick, and otherwise waits for the next tick. Changes by local processes within
/// one coarse tick share a value; see `ContentVersion.isSettled` and `mayRepeat`. On a remote
/// mount, an object has a `RemoteChange.transient` until it has settled.
final class ChangeTracker: Sendable {
  private let host: HostFiles
  private let options: PosixTree.Options
  let inFlight = ChangesInFlight()
  let names: NameWatch
  let closes: CloseWatch
  private let timeFloor = TimeFloor()
  private let settling = SettlingClock()

  init(host: HostFiles, options: PosixTree.Options, problems: ProblemTracker) {
    self.host = host
    self.options = options
    names = NameWatch(
      limit: options.watchedDirectoryLimit ?? InodeWatch.shareForNames, problems: problems)
    closes = CloseWatch(replacesLeases: options.isTrial)
    settling.record(options.now(), uptime: HostClock.uptime)
  }

  /// Whether the kernel can give a change a timestamp between two ticks. A tick can end during one
  /// attempt, but not during three.
  private static let hasFineTimestamps = (0..<3).allSatisfy { _ in
    TimeFloor().raise(above: HostClock.change()) != nil
  }

  /// How long to keep trying, once a millisecond, to advance a change attribute. A few ticks of 10
  /// ms would normally do, but the kernel's clock can stall for longer on a descheduled virtual
  /// machine.
  private static let touchLimit = Duration.seconds(2)

  /// The change attribute of an object whose status was just read.
  func change(_ status: FileStatus, _ mount: FileSystemMount) -> Changeid4 {
    names.check(status, mount)
    return lastKnownChange(status, mount)
  }

  /// The same without a check for pending events.
  private func lastKnownChange(_ status: FileStatus, _ mount: FileSystemMount) -> Changeid4 {
    names.recordReport(of: status, mount)
    return mount.generation.changeAttribute(changeTime(status, mount), of: status)
  }

  /// The change attribute without the generation.
  private func changeTime(_ status: FileStatus, _ mount: FileSystemMount) -> Changeid4 {
    if let remote = mount.remote {
      return isSettled(status, mount)
        ? remote.settledChange(of: status, now: options.now()) : RemoteChange.transient()
    }
    return inFlight.seen(status.change(mount.timeGrain), InodeKey(status))
  }

  /// The maximum number of times that the status of a constantly changing object is reread.
  private static var readingLimit: Int { 8 }

  /// Returns a status and a matching change attribute, without the generation.
  ///
  /// If a change ended after the status was read, the attribute is already the new one, and a
  /// client would cache the old status under it. The status is then read again. It may be newer
  /// than the attribute but is never older.
  /// - Parameters:
  ///   - first: the status that was just read.
  ///   - read: reads the status again.
  func consistentStatus(
    _ first: FileStatus, _ mount: FileSystemMount, _ read: () throws(Nfsstat4) -> FileStatus
  ) throws(Nfsstat4) -> (status: FileStatus, change: Changeid4) {
    if mount.traits.hidesWrites { closes.check(first) }
    var status = try settled(first, mount, read)
    var reported = changeTime(status, mount)
    var readings = 0
    while mount.remote == nil, reported != status.change(mount.timeGrain) {
      status = try settled(try read(), mount, read)
      readings += 1
      let latest = changeTime(status, mount)
      guard latest != reported, readings < Self.readingLimit else { break }
      reported = latest
    }
    names.check(status, mount)
    names.recordReport(of: status, mount)
    let isProvisional =
      status.isDirectory && mount.remote == nil && mayRepeat(status, mount)
      && !inFlight.isOwn(reported, InodeKey(status))
    return (status, isProvisional ? reported &- 1 : reported)
  }

  /// Whether a local program's next change could leave the ctime as it is, as before Linux 6.13.
  /// Until that time is over, a directory has a lower change attribute than its final one, so that
  /// a client that lists it meanwhile lists it again. ``NameWatch`` covers clients' own changes.
  private func mayRepeat(_ status: FileStatus, _ mount: FileSystemMount) -> Bool {
    let now = HostClock.coarse
    guard status.ctime.nanoseconds != 0 else {
      return status.ctime.seconds >= now.seconds &- ClockTick.coarseSeconds
    }
    guard (status.ctime.seconds, status.ctime.nanoseconds) >= now else { return false }
    return !Self.hasFineTimestamps || !mount.traits.hasMultigrainTimestamps
  }

  /// Records a client's new directory, whose change attribute is then final at once.
  func recordNew(_ directory: FileStatus, _ mount: FileSystemMount) {
    inFlight.begin(InodeKey(directory))
    _ = inFlight.end(InodeKey(directory), at: directory.change(mount.timeGrain), isForced: true)
  }

  /// Returns a status whose ctime no later change can repeat. See `TimeFloor`.
  private func settled(
    _ first: FileStatus, _ mount: FileSystemMount, _ read: () throws(Nfsstat4) -> FileStatus
  ) throws(Nfsstat4) -> FileStatus {
    guard mount.traits.repeatsDirectoryTimes, first.isDirectory else { return first }
    let second: Changeid4 = 1 << 30
    var floor = timeFloor.now
    if first.change &+ second < floor { return first }
    var status = try read()
    for _ in 0..<Self.readingLimit where status.change >= floor {
      guard let higher = timeFloor.raise(above: status.change) else { break }
      floor = higher
      status = try read()
    }
    return status
  }

  /// Runs a modification of an object. Afterwards the object has a change attribute that no client
  /// saw before the modification was complete.
  ///
  /// - Returns: the result, and the change attributes before and after. They are not marked
  ///   atomic, because local processes may make changes in between.
  func changing<R>(
    _ descriptor: Descriptor, _ mount: FileSystemMount,
    _ body: () throws(Nfsstat4) -> R
  ) throws(Nfsstat4) -> (result: R, change: ChangeInfo4) {
    // Each status of a remote file could flush what has been written to it.
    guard mount.remote == nil else {
      let change = ChangeInfo4(
        atomic: false, before: RemoteChange.transient(), after: RemoteChange.transient())
      return (try body(), change)
    }
    let done = try changing(InodeKey(try host.status(of: descriptor)), descriptor, mount, body)
    return (done.result, done.change)
  }

  /// The same for a change of the names in a directory, which is marked atomic if `steps` were the
  /// only changes. See ``NameWatch``.
  func changing<R>(
    _ steps: [NameWatch.Step], in directory: PosixObject.File, _ body: () throws(Nfsstat4) -> R
  ) throws(Nfsstat4) -> (result: R, change: ChangeInfo4) {
    let mount = directory.mount
    guard mount.remote == nil else { return try changing(directory.descriptor, mount, body) }
    let first = try host.status(of: directory.descriptor)
    let claim = names.begin(steps, in: directory, first)
    do throws(Nfsstat4) {
      var (result, change, last) = try changing(InodeKey(first), directory.descriptor, mount, body)
      if change.after <= change.before { last = nil }
      if let claim { change.atomic = names.end(claim, in: directory, at: last) }
      return (result, change)
    } catch {
      if let claim { _ = names.end(claim, in: directory, at: nil) }
      throw error
    }
  }

  /// - Returns: also the status from which the new change attribute was computed.
  private func changing<R>(
    _ key: InodeKey, _ descriptor: Descriptor, _ mount: FileSystemMount,
    _ body: () throws(Nfsstat4) -> R
  ) throws(Nfsstat4) -> (result: R, change: ChangeInfo4, status: FileStatus?) {
    inFlight.begin(key)
    let before: Changeid4
    let result: R
    do throws(Nfsstat4) {
      before = lastKnownChange(try host.status(of: descriptor), mount)
      result = try body()
    } catch {
      _ = inFlight.end(key, at: 0, isForced: true)
      throw error
    }
    let status = complete(key, descriptor, mount)
    let after = status.map { lastKnownChange($0, mount) } ?? before
    return (result, ChangeInfo4(atomic: false, before: before, after: after), status)
  }

  /// - Returns: a status with a new change attribute; nil if it can no longer be read.
  private func complete(
    _ key: InodeKey, _ descriptor: Descriptor, _ mount: FileSystemMount
  ) -> FileStatus? {
    var isForced = mount.timeGrain == .unusable
    var started: ContinuousClock.Instant?
    while true {
      guard let status = try? Linux.status(of: descriptor) else { break }
      let change = status.change(mount.timeGrain)
      guard let highest = inFlight.end(key, at: change, isForced: isForced) else { return status }
      do throws(Errno) {
        // The clock was set back and too many files have changed since, so waiting is pointless.
        if highest &- change > 1 << 30 { throw Errno(ETIME) }
        try touch(descriptor, mount, status, above: highest)
        let now = ContinuousClock.now
        isForced = now - (started ?? now) > Self.touchLimit
        started = started ?? now
        if isForced { mount.timesAreUnusable() }
      } catch {
        isForced = true
      }
    }
    _ = inFlight.end(key, at: 0, isForced: true)
    return nil
  }

  /// Advances an object's ctime.
  private func touch(
    _ descriptor: Descriptor, _ mount: FileSystemMount, _ status: FileStatus,
    above highest: Changeid4
  ) throws(Errno) {
    let next = clinux_time.after(highest)
    if mount.timeGrain == .coarse, status.isModifiedInTick,
      let ahead = next.nanoseconds(since: status.ctime), ahead > 0,
      ahead < FileStatus.tickNanoseconds
    {
      try Linux.setTimes(
        of: descriptor, access: .unchanged,
        modify: .at(seconds: next.seconds, nanoseconds: next.nanoseconds))
      return
    }
    if mount.timeGrain == .coarse { usleep(1000) }
    // Set the atime to its current value, which changes only the ctime.
    try Linux.setTimes(
      of: descriptor,
      access: .at(seconds: status.atime.seconds, nanoseconds: status.atime.nanoseconds),
      modify: .unchanged)
  }

  func version(of object: PosixObject) throws(Nfsstat4) -> ContentVersion {
    let file = object.backing
    return try version(try host.liveStatus(of: object, file), file.mount, file.descriptor) {
      () throws(Nfsstat4) in
      try host.liveStatus(of: object, file)
    }
  }

  /// - Parameter file: if given, a large file can settle early.
  func version(
    _ first: FileStatus, _ mount: FileSystemMount, _ file: Descriptor?,
    _ read: () throws(Nfsstat4) -> FileStatus
  ) throws(Nfsstat4) -> ContentVersion {
    if let file { checkWriters(first, mount) { file } }
    let (status, change) = try consistentStatus(first, mount, read)
    let hasSettled =
      if let remote = mount.remote {
        change == remote.settledChange(of: status, now: options.now())
      } else {
        isSettled(status, mount) || mount.traits.isLocal && isFinished(status, mount, file)
      }
    // It is not stored when a version ended, so a reclaimed delegation may predate that.
    let ended = mount.generation.ended
    let endedAt = ended.count(of: status) > 0 ? ended.loadedAt : 0
    return ContentVersion(
      change: mount.generation.changeAttribute(change, of: status), size: status.size,
      isSettled: hasSettled && !mount.generation.isOverwritten,
      hasName: status.nlink > 0,
      changedAt: max(mount.remote == nil ? change : status.change, mount.servedSince, endedAt))
  }

  /// Ends the shared version of a file on tmpfs that has a writer. See ``CloseWatch``.
  func checkWriters(_ status: FileStatus, _ mount: FileSystemMount, _ file: () -> Descriptor?) {
    guard mount.traits.isInMemory, !mount.traits.hasOtherServer else { return }
    closes.check(status) { file().map(hasNoWriter) != true }
  }

  private func hasNoWriter(_ file: Descriptor) -> Bool {
    let flags = O_RDONLY | O_NONBLOCK | O_CLOEXEC
    return (try? host.reopen(file, flags: flags, as: nil)).map(WriterWatch.hasNoWriter) == true
  }

  /// Whether a large file on a local file system can change only with a new timestamp: the kernel's
  /// coarse clock has passed the current one, and after that the file had no writer. The probe
  /// costs four system calls, so small files simply wait.
  private func isFinished(_ status: FileStatus, _ mount: FileSystemMount, _ file: Descriptor?)
    -> Bool
  {
    // Without nanoseconds, the file system may count in whole seconds. Others count in 10 ms or
    // less.
    guard let file, status.type == .NF4REG, status.size >= ContentVersion.largeBytes,
      status.ctime.nanoseconds != 0
    else { return false }
    let hasPassed = [options.now(), HostClock.coarse].allSatisfy { now in
      let seconds = min(2, max(-2, now.seconds &- status.ctime.seconds))
      return seconds * 1_000_000_000 + Int64(now.nanoseconds) - Int64(status.ctime.nanoseconds)
        >= 10_000_000
    }
    return hasPassed && !mount.traits.hasOtherServer && hasNoWriter(file)
  }

  func isSettled(_ status: FileStatus, _ mount: FileSystemMount) -> Bool {
    if let remote = mount.remote { return remote.isSettled(status, now: options.now()) }
    return settling.isSettled(
      (status.ctime.seconds, status.ctime.nanoseconds), isLocal: mount.traits.isLocal,
      now: options.now(),
      uptime: HostClock.uptime)
  }
}
