import CLinux
import Glibc
import NFSv4
import Synchronization

/// The granularity of a file system's timestamps.
package enum TimeGrain: UInt8, AtomicRepresentable, Sendable {
  /// Every change that follows a stat gets a distinct timestamp (multigrain timestamps in Linux
  /// 6.13 and newer: ext4, xfs, btrfs, tmpfs).
  case fine
  /// Changes within one kernel clock tick (1 to 10 ms) share a timestamp. The server counts changes
  /// within a tick in the nanoseconds of the mtime.
  case coarse
  /// The file system stores whole seconds or does not let this process set times. Changes within
  /// one second, or one tick, share a change attribute.
  case unusable

  /// Measures the granularity with an unnamed file.
  /// - Parameter root: a writable directory.
  package static func probe(_ root: Descriptor) -> TimeGrain {
    // Some file systems have no O_TMPFILE. `ChangeTracker.changing` copes if this guess is wrong.
    guard let file = try? Linux.createUnnamed(in: root, mode: 0o600),
      let first = try? Linux.status(of: file)
    else { return .coarse }
    var last = first.change
    var isFine = true
    // These writes take far less than a tick, so several are certain to fall within one.
    for _ in 0..<16 where isFine {
      let byte: [UInt8] = [0]
      let written = byte.withUnsafeBytes {
        clinux_pwrite(file.number, $0.baseAddress, 1, 0, 0)
      }
      guard written == 1, let status = try? Linux.status(of: file) else { return .coarse }
      isFine = status.change > last
      last = status.change
    }
    if isFine { return .fine }
    let time = Linux.NewTime.at(seconds: first.mtime.seconds, nanoseconds: 123_456_789)
    guard (try? Linux.setTimes(of: file, access: .unchanged, modify: time)) != nil,
      let status = try? Linux.status(of: file), status.mtime.nanoseconds == 123_456_789
    else { return .unusable }
    return .coarse
  }
}

extension clinux_time {
  /// The time packed into 34 bits of seconds and 30 of nanoseconds. Times before 1970 wrap to large
  /// values.
  package var change: Changeid4 {
    UInt64(bitPattern: seconds) << 30 | UInt64(nanoseconds & 0x3fff_ffff)
  }

  /// Returns the time one nanosecond after a packed value.
  package static func after(_ change: Changeid4) -> clinux_time {
    var time = clinux_time()
    time.seconds = Int64(change >> 30)
    time.nanoseconds = UInt32(change & 0x3fff_ffff) + 1
    if time.nanoseconds >= 1_000_000_000 {
      time.seconds += 1
      time.nanoseconds = 0
    }
    return time
  }

  /// Returns the nanoseconds since another time; nil if they are more than a second apart.
  package func nanoseconds(since other: clinux_time) -> Int64? {
    let (apart, overflow) = seconds.subtractingReportingOverflow(other.seconds)
    guard !overflow, abs(apart) <= 1 else { return nil }
    return apart * 1_000_000_000 + Int64(nanoseconds) - Int64(other.nanoseconds)
  }
}

extension clinux_statx {
  /// The shortest kernel clock tick, which bounds the number of changes counted within one.
  package static let tickNanoseconds: Int64 = 1_000_000

  /// The change attribute, which is the packed ctime.
  ///
  /// It increases with every change unless the clock is set back, and is stable across restarts.
  package var change: Changeid4 { ctime.change }

  /// Whether the mtime lies in the same tick as the ctime, possibly advanced by counted changes.
  package var isModifiedInTick: Bool {
    guard let ahead = mtime.nanoseconds(since: ctime) else { return false }
    return ahead >= 0 && ahead < Self.tickNanoseconds
  }

  /// Returns the change attribute, taking it from the mtime if timestamps are coarse and changes
  /// are counted there. The next tick is higher than any count within this one.
  package func change(_ grain: TimeGrain) -> Changeid4 {
    grain == .coarse && isModifiedInTick ? mtime.change : change
  }
}
