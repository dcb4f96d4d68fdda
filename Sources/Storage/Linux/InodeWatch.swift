import Dispatch
import Glibc
import Synchronization
import Telemetry

/// Watches directories or files with inotify(7). Thread-safe.
public final class InodeWatch: Sendable {
  /// The events of interest. The end of a watched object is always one.
  public enum Purpose: Sendable {
    /// Changes to directories and to their entries. This misses changes through a hard link in
    /// another directory, and stores to a mapped file until it is closed.
    case changesInDirectories
    /// The close of a file that was open for writing, under any of its names.
    case closesOfWriters
    /// The same, and the end of each write.
    case writes
    /// Changes to the names in directories, and to attributes.
    case names
  }

  /// An event as inotify(7) reports it.
  package struct Event {
    fileprivate let mask: UInt32
    /// The entry that it concerns; empty for the watched object. Valid only within `readEvents`.
    package let name: Slice<UnsafeMutableRawBufferPointer>

    /// Whether the event has any of these bits.
    package func has(_ bits: Int32) -> Bool { mask & UInt32(bits) != 0 }
  }

  /// Keeps one object watched until it is released.
  public final class Watch: Sendable {
    private let owner: InodeWatch
    private let number: Int32
    package let token: UInt64

    fileprivate init(owner: InodeWatch, number: Int32, token: UInt64) {
      self.owner = owner
      self.number = number
      self.token = token
    }

    deinit { owner.remove(number, token) }
  }

  /// The kernel refused a watch, usually because of `fs.inotify.max_user_watches`.
  public struct Refusal: Error {
    public let reason: String
  }

  private struct Table {
    /// The inotify instance, which is created on first use.
    var instance: Descriptor?
    /// The tokens by watch descriptor. The kernel has one watch for each inode.
    var tokens: [Int32: [UInt64]] = [:]
    var limit = 0
    var onEvents: (@Sendable () -> Void)?
    var source: (any DispatchSourceRead)?

    mutating func start(_ descriptor: Descriptor) {
      instance = descriptor
      guard let onEvents else { return }
      let source = DispatchSource.makeReadSource(
        fileDescriptor: descriptor.number, queue: DispatchQueue(label: "p2pnfs.InodeWatch"))
      source.setEventHandler {
        onEvents()
        usleep(InodeWatch.pauseMicroseconds)
      }
      // The descriptor must stay open until Dispatch has stopped polling it.
      source.setCancelHandler { withExtendedLifetime(descriptor) {} }
      source.activate()
      self.source = source
    }
  }

  private static let changeEvents = [
    IN_ATTRIB, IN_CLOSE_WRITE, IN_CREATE, IN_DELETE, IN_DELETE_SELF, IN_MODIFY, IN_MOVE_SELF,
    IN_MOVED_FROM, IN_MOVED_TO,
  ].reduce(UInt32(0)) { $0 | UInt32($1) }
  /// The events that change the directory itself, beside the entry that they name.
  private static let namingEvents = IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO
  /// The size of `struct inotify_event` without its name.
  private static let headerBytes = 16
  /// The pause between notifications. A longer one makes a busy writer cheaper, and lets peers see
  /// its changes later.
  private static let pauseMicroseconds: UInt32 = 20_000

  /// The number of watches that the server's user may have, in all its programs.
  package static var userLimit: Int {
    Linux.line(at: "/proc/sys/fs/inotify/max_user_watches").flatMap { Int($0) } ?? 8192
  }

  private let table = Mutex(Table())
  private let events: UInt32
  private let limit: @Sendable () -> Int

  /// The number of watches that one instance may have. systemd needs some of root's too.
  public static var share: Int { userLimit / 4 }
  /// The smaller number for directories that clients change.
  public static var shareForNames: Int { min(4096, userLimit / 16) }

  /// - Parameter limit: the maximum number of watched objects. It is read again when it is reached.
  public init(for purpose: Purpose, limit: @escaping @Sendable () -> Int = { InodeWatch.share }) {
    self.limit = limit
    events =
      switch purpose {
      case .changesInDirectories: Self.changeEvents
      case .closesOfWriters: UInt32(IN_CLOSE_WRITE)
      case .writes: UInt32(IN_CLOSE_WRITE | IN_MODIFY)
      case .names: UInt32(Self.namingEvents | IN_ATTRIB)
      }
  }

  deinit { table.withLock { $0.source?.cancel() } }

  /// Sets a handler that is called on a background thread whenever events are pending. It must call
  /// ``takeChanged()``. Set it before the first directory is added.
  public func onEvents(_ handler: @escaping @Sendable () -> Void) {
    table.withLock { $0.onEvents = handler }
  }

  /// The number of watched objects.
  public var count: Int { table.withLock { $0.tokens.count } }

  /// Starts to watch an object. Do not call it on an event loop.
  /// - Parameter token: the value that `takeChanged` returns for it.
  /// - Throws: ``Refusal`` if inotify fails, as at `fs.inotify.max_user_watches`.
  package func add(_ object: Descriptor, token: UInt64) throws(Refusal) -> Watch {
    // Hold the lock, because the kernel may return a watch that another thread is removing.
    let (number, code) = table.withLock { table -> (Int32, Int32) in
      if table.instance == nil {
        let number = inotify_init1(O_NONBLOCK | O_CLOEXEC)
        guard number >= 0 else { return (-1, errno) }
        table.start(Descriptor(number))
      }
      let path = "/proc/self/fd/\(object.number)"
      let number = inotify_add_watch(table.instance?.number ?? -1, path, events)
      guard number >= 0 else { return (-1, errno) }
      if table.tokens[number] == nil, table.tokens.count >= table.limit {
        table.limit = limit()
        guard table.tokens.count < table.limit else {
          _ = inotify_rm_watch(table.instance?.number ?? -1, number)
          return (-1, ENOSPC)
        }
      }
      table.tokens[number, default: []].append(token)
      return (number, 0)
    }
    withExtendedLifetime(object) {}
    if code == ENOSPC {
      throw Refusal(reason: "the share of fs.inotify.max_user_watches is used up")
    }
    guard number >= 0 else { throw Refusal(reason: String(cString: strerror(code))) }
    return Watch(owner: self, number: number, token: token)
  }

  private func remove(_ number: Int32, _ token: UInt64) {
    table.withLock { table in
      guard let index = table.tokens[number]?.firstIndex(of: token) else { return }
      table.tokens[number]?.remove(at: index)
      guard table.tokens[number]?.isEmpty == true, let instance = table.instance else { return }
      table.tokens[number] = nil
      _ = inotify_rm_watch(instance.number, number)
    }
  }

  /// Returns the tokens of the objects that had events since the last call, each with the names
  /// in those events. An empty name stands for the object itself. If the kernel has dropped
  /// events, it returns all tokens, without names.
  public func takeChanged() -> [UInt64: Set<[UInt8]>] {
    var names: [UInt64: Set<[UInt8]>] = [:]
    let isComplete = readEvents { token, event in
      names[token, default: []].insert(Array(event.name))
      if event.has(Self.namingEvents) { names[token]?.insert([]) }
    }
    if isComplete { return names }
    return table.withLock { Dictionary($0.tokens.values.joined().map { ($0, []) }) { $1 } }
  }

  /// Passes the pending events to `body` in order, once for each token of their object.
  /// - Returns: false if events were dropped, or arrive faster than they can be read.
  package func readEvents(_ body: (UInt64, Event) -> Void) -> Bool {
    guard let instance = table.withLock({ $0.instance }) else { return true }
    return withUnsafeTemporaryAllocation(byteCount: 64 << 10, alignment: 4) { bytes in
      var isComplete = true
      // The limit keeps a fast writer from occupying the caller.
      for _ in 0..<128 {
        let count = read(instance.number, bytes.baseAddress, bytes.count)
        guard count > 0 else { return isComplete && errno == EAGAIN }
        var offset = 0
        while offset + Self.headerBytes <= count {
          let number = bytes.loadUnaligned(fromByteOffset: offset, as: Int32.self)
          let nameBytes = bytes.loadUnaligned(fromByteOffset: offset + 12, as: UInt32.self)
          let event = Event(
            mask: bytes.loadUnaligned(fromByteOffset: offset + 4, as: UInt32.self),
            name: bytes[(offset + Self.headerBytes)...].prefix(Int(nameBytes)).prefix { $0 != 0 })
          if event.has(IN_Q_OVERFLOW) { isComplete = false }
          for token in table.withLock({ $0.tokens[number] }) ?? [] { body(token, event) }
          offset += Self.headerBytes + Int(nameBytes)
        }
        // Any further event would have fitted, so the queue was empty.
        if count < bytes.count / 2 { return isComplete }
      }
      return false
    }
  }
}

extension Problem.Kind {
  package static let directoriesUnwatched = Problem.Kind(
    "directories_unwatched",
    summary: """
      a directory cannot be watched, so peers see changes on the server up to 30 s late, and \
      writers send more requests
      """,
    remedy: "raise fs.inotify.max_user_watches and fs.inotify.max_user_instances on the MDS's host")
}
