import Foundation
import Linux
import Synchronization

/// Serializes operations that unlink names from the same directory or the same file. Their checks,
/// such as ownership and whether this is the last link, then still hold when the name is removed.
///
/// Each file system has its own locks, so that a hung one blocks only its own users. Local
/// processes are not serialized.
final class NameLocks: Sendable {
  private static let count = 64
  private struct Locks: Sendable {
    let directories = (0..<NameLocks.count).map { _ in NSLock() }
    let files = (0..<NameLocks.count).map { _ in NSLock() }
  }

  /// Beyond this number of file systems, the locks that no thread is using are released.
  private static let deviceLimit = 64

  private let devices = Mutex<[UInt64: (locks: Locks, users: Int)]>([:])

  /// The number of file systems that have locks.
  var deviceCount: Int { devices.withLock { $0.count } }

  /// - Parameters:
  ///   - file: the file that loses a name; nil if the name does not exist or is not a file.
  func holding<Failure: Error>(
    _ directories: [FileStatus], _ file: FileStatus?, _ body: () throws(Failure) -> Void
  ) throws(Failure) {
    guard let device = directories.first?.device else { return try body() }
    let locks = devices.withLock { devices in
      if devices[device] == nil, devices.count >= Self.deviceLimit {
        devices = devices.filter { $0.value.users > 0 }
      }
      let known = devices[device] ?? (locks: Locks(), users: 0)
      devices[device] = (known.locks, known.users + 1)
      return known.locks
    }
    defer { devices.withLock { devices -> Void in devices[device]?.users -= 1 } }
    // Lock order: the directories by index, then the file.
    let indices = Set(directories.map { Int($0.ino % UInt64(Self.count)) }).sorted()
    let held =
      indices.map { locks.directories[$0] }
      + (file.map { [locks.files[Int($0.ino % UInt64(Self.count))]] } ?? [])
    for lock in held { lock.lock() }
    defer { for lock in held { lock.unlock() } }
    try body()
  }
}
