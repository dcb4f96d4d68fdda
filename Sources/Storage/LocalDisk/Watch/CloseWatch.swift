import Exports
import Linux
import NFSv4
import Synchronization

/// Ends the shared version of a file on tmpfs or ramfs when a writer closes it.
///
/// These file systems never write a page back, so a store through a mapping need not move any
/// timestamp. A version therefore lasts only while an inotify watch on its file is unbroken. The
/// watch holds no descriptor, and ends with the version or the file.
///
/// A trial cannot test for writers, so it watches every local file that a peer or a client reads,
/// and also ends a version after each write. That covers a write that was in progress during the
/// hashing, and one under a delegation of nfsd, which moves no ctime.
final class CloseWatch: Sendable {
  private struct Entry {
    let watch: InodeWatch.Watch
    let versions: EndedVersions
    var ctime: Changeid4
  }

  private struct State {
    var entries: [InodeKey: Entry] = [:]
    var keys: [UInt64: InodeKey] = [:]
    var lastToken: UInt64 = 0

    mutating func end(_ key: InodeKey) {
      guard let entry = entries.removeValue(forKey: key) else { return }
      keys[entry.watch.token] = nil
      entry.versions.update { $0.end(inode: key.inode, ctime: entry.ctime) }
    }
  }

  private let inotify: InodeWatch
  private let state = Mutex(State())

  /// - Parameter replacesLeases: whether there is no other way to detect writers, as in a trial.
  init(replacesLeases: Bool) {
    inotify = InodeWatch(for: replacesLeases ? .writes : .closesOfWriters)
  }

  var count: Int { state.withLock { $0.entries.count } }

  /// Whether a file is watched, or the limit allows another watch.
  func canAdd(_ status: FileStatus) -> Bool {
    state.withLock { $0.entries[InodeKey(status)] != nil || $0.entries.count < InodeWatch.share }
  }

  /// Watches the current version of a file, and returns whether that was possible.
  func add(_ file: PosixFile) -> Bool {
    state.withLock { state in
      readEvents(&state)
      guard let status = try? Linux.status(of: file.descriptor) else { return false }
      let key = InodeKey(status)
      state.entries[key]?.ctime = status.change
      guard state.entries[key] == nil else { return true }
      state.lastToken += 1
      guard let watch = try? inotify.add(file.object, token: state.lastToken)
      else { return false }
      state.keys[watch.token] = key
      state.entries[key] = Entry(
        watch: watch, versions: file.backing.mount.generation.ended, ctime: status.change)
      return true
    }
  }

  /// Frees a watch by ending the version of some other file.
  func evictOne() { state.withLock { state in state.keys.first.map { state.end($0.value) } ?? () } }

  /// Ends a file's version if it is watched, and has a writer or has had one.
  func check(_ status: FileStatus, hasWriter: () -> Bool = { false }) {
    let key = InodeKey(status)
    guard state.withLock({ $0.entries[key] != nil }) else { return }
    // The kernel reports a close before it stops counting the writer, so this order misses none.
    let isWritten = hasWriter()
    state.withLock { state in
      if isWritten { state.end(key) } else { readEvents(&state) }
    }
  }

  /// Ends the versions whose files were closed by a writer or removed.
  func readEvents() { state.withLock { if !$0.entries.isEmpty { readEvents(&$0) } } }

  private func readEvents(_ state: inout State) {
    for token in inotify.takeChanged().keys {
      if let key = state.keys[token] { state.end(key) }
    }
  }
}
