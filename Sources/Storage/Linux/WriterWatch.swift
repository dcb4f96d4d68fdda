import CLinux
import Dispatch
import Glibc
import NFSv4
import Synchronization

/// Uses kernel leases (fcntl(2), `F_SETLEASE`) to block local processes that open a delegated file
/// for writing.
///
/// A client with a delegation does not revalidate the file and handles read locks locally, so it
/// must return the delegation before anything else writes:
///
///     process ── open for writing ─▶ kernel ── signal ─▶ MDS ─▶ delegations are recalled
///             ◀────────── continues ─────── lease ends ◀─────── delegations are returned
///
/// A process waits for at most `/proc/sys/fs/lease-break-time` seconds.
public enum WriterWatch {
  /// Receives the filehandle of a file whose lease a local process is waiting for.
  public typealias BreakHandler = @Sendable (NfsFh4) -> Void

  /// A kernel lease on one open file, held until this object is released.
  package final class Lease: Sendable {
    private let descriptor: Descriptor
    private let file: NfsFh4

    fileprivate init(_ descriptor: Descriptor, _ file: NfsFh4) {
      self.descriptor = descriptor
      self.file = file
    }

    deinit { WriterWatch.end(ObjectIdentifier(self), on: descriptor.number, of: file) }
  }

  /// A class because Swift 6.3.1 miscompiles the struct form in unoptimized builds.
  private final class Entry {
    let id: ObjectIdentifier
    weak var lease: Lease?
    /// Calls the break handler. It does not retain the lease, which would delay its release.
    let notify: @Sendable () -> Void

    init(_ lease: Lease, notify: @escaping @Sendable () -> Void) {
      id = ObjectIdentifier(lease)
      self.lease = lease
      self.notify = notify
    }
  }

  private struct Table {
    /// The leases by descriptor.
    var entries: [Int32: Entry] = [:]
    /// The descriptors whose lease a local process is waiting to break.
    var awaited: Set<Int32> = []
    /// The number of leases on each file.
    var counts: [NfsFh4: Int] = [:]
  }

  private static let table = Mutex(Table())

  /// Takes a lease on a file, or shares the one that there is.
  /// - Parameters:
  ///   - descriptor: open for reading only.
  ///   - onBreak: called when a process starts to wait, and then about once a second.
  /// - Returns: nil if the file is open for writing or leases are not supported.
  package static func lease(
    on descriptor: Descriptor, of file: NfsFh4, _ onBreak: @escaping BreakHandler
  ) -> Lease? {
    let thread = thread
    let new = Lease(descriptor, file)
    // A lease must not be released while the table is locked, because its deinit takes that lock.
    return withExtendedLifetime(new) {
      table.withLock { table in
        if let known = table.entries[descriptor.number]?.lease { return known }
        guard clinux_take_lease(descriptor.number, thread) == 0 else { return nil }
        let entry = Entry(new) { onBreak(file) }
        // If the previous lease is still being released, this one inherits its entry and its count.
        if table.entries.updateValue(entry, forKey: descriptor.number) == nil {
          table.counts[file, default: 0] += 1
        }
        return new
      }
    }
  }

  private static func end(_ id: ObjectIdentifier, on descriptor: Int32, of file: NfsFh4) {
    table.withLock { table in
      // A newer lease may have replaced this one.
      guard table.entries[descriptor]?.id == id else { return }
      table.entries[descriptor] = nil
      table.awaited.remove(descriptor)
      let count = table.counts[file, default: 1] - 1
      table.counts[file] = count > 0 ? count : nil
      clinux_give_lease_back(descriptor)
    }
  }

  /// Whether a process has a file open or mapped for writing, or is waiting to open it.
  /// - Parameter descriptor: open for reading only.
  package static func isBeingWritten(_ descriptor: Descriptor) -> Bool {
    hasWriter(descriptor) == true
  }

  /// Like `isBeingWritten`, but returns nil where leases are unsupported or not permitted.
  package static func hasWriter(_ descriptor: Descriptor) -> Bool? {
    table.withLock { table in
      // The probe takes and releases a lease, which would drop the existing one.
      if table.entries[descriptor.number] != nil {
        return table.awaited.contains(descriptor.number)
      }
      return probe(descriptor)
    }
  }

  /// Whether it is certain that no process has a file open or mapped for writing. It is not where
  /// leases are unsupported or not permitted.
  /// - Parameter descriptor: open for reading only, and without a lease.
  package static func hasNoWriter(_ descriptor: Descriptor) -> Bool { probe(descriptor) == false }

  /// The kernel refuses a read lease while a file has a writer.
  private static func probe(_ descriptor: Descriptor) -> Bool? {
    guard fcntl(descriptor.number, Int32(clinux_set_lease), Int32(F_RDLCK)) == 0 else {
      return errno == EAGAIN ? true : nil
    }
    clinux_give_lease_back(descriptor.number)
    return false
  }

  /// Whether any descriptor holds a lease on a file.
  package static func isWatched(_ file: NfsFh4) -> Bool {
    table.withLock { $0.counts[file] != nil }
  }

  /// Repeats pending notifications, because a process may have arrived before there was a
  /// delegation to recall. Call it about once a second.
  public static func remind() {
    let due = table.withLock { table in table.awaited.compactMap { table.entries[$0]?.notify } }
    for notify in due { notify() }
  }

  /// The thread that receives lease-break signals. It is started with the first lease.
  private static let thread: pid_t = {
    let id = Atomic<pid_t>(0)
    let isReady = DispatchSemaphore(value: 0)
    DispatchQueue(label: "p2pnfs.WriterWatch").async {
      id.store(clinux_await_leases(), ordering: .releasing)
      isReady.signal()
      while true { recordAwaited(clinux_next_awaited_lease()) }
    }
    isReady.wait()
    return id.load(ordering: .acquiring)
  }()

  /// - Parameter descriptor: -1 if the signal queue overflowed, so that all leases must be checked.
  private static func recordAwaited(_ descriptor: Int32) {
    for number in descriptor >= 0 ? [descriptor] : table.withLock({ Array($0.entries.keys) }) {
      let notify = table.withLock { table -> (@Sendable () -> Void)? in
        guard let entry = table.entries[number], clinux_is_lease_awaited(number) != 0 else {
          return nil
        }
        table.awaited.insert(number)
        return entry.notify
      }
      notify?()
    }
  }
}

extension WriterWatch {
  /// The number of kernel leases that this process holds.
  package static var leaseCount: Int { table.withLock { $0.entries.count } }
}
