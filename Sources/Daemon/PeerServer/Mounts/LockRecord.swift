import Dispatch
import Foundation
import Glibc
import NFSState
import Support
import Telemetry

extension Problem.Kind {
  static let lockRecordUnwritable = Problem.Kind(
    "lock_record_unwritable",
    summary: "cannot write to the cache directory, so locks would not survive a peer restart",
    remedy: "check that cache.path is writable and has free space")
}

/// A file that records when each client's locks expire at the MDS. After a restart, the peer reads
/// it to decide which clients may reclaim their locks.
///
/// The file needs no fsync(2), because a crash of the host also ends the clients.
final class LockRecord: Sendable {
  /// A client's `co_ownerid`.
  typealias Client = [UInt8]

  private struct Contents: Codable {
    let boot: String
    /// The times are on `CLOCK_BOOTTIME`.
    let deadlines: [Client: Duration]
  }

  private struct State: Sendable {
    /// The clients whose locks an earlier process took, and the end of that process's lease.
    var inherited: [Client: Duration]
    /// The clients in `inherited` that were allowed to reclaim a lock.
    var reclaiming: Set<Client> = []
    /// The clients whose locks this process has taken, and the end of its lease.
    var local: Set<Client> = []
    var localUntil = Duration.zero
    var lease = Duration.zero
    var isSaveQueued = false
  }

  private let state: TableLock<State>
  private let path: String
  private let boot: String
  private let problems: ProblemTracker
  private let queue = DispatchQueue(label: "p2pnfs.LockRecord")

  init(cacheDirectory: String, problems: ProblemTracker) {
    let path = cacheDirectory + "/locks"
    let boot =
      (try? String(contentsOfFile: "/proc/sys/kernel/random/boot_id", encoding: .utf8))
      ?? UUID().uuidString
    let previous = try? JSONDecoder().decode(
      Contents.self, from: Data(contentsOf: URL(fileURLWithPath: path)))
    state = TableLock(State(inherited: previous?.boot == boot ? previous?.deadlines ?? [:] : [:]))
    (self.path, self.boot, self.problems) = (path, boot, problems)
  }

  /// The lease time of the MDS; zero before the first lock.
  var lease: Duration { state.withLock { $0.lease } }
  var hasInherited: Bool { state.withLock { !$0.inherited.isEmpty } }
  var count: Int { state.withLock { $0.inherited.count + $0.local.count } }

  /// Admits a reclaim if the MDS still has the locks that an earlier process took for the client.
  func admitReclaim(_ client: Client) -> Bool {
    state.withLock { state in
      guard Self.uptime < state.inherited[client] ?? .zero else { return false }
      state.reclaiming.insert(client)
      return true
    }
  }

  /// Records that a client asks for a new lock.
  func add(_ client: Client) {
    if state.withLock({ $0.local.insert(client).inserted }) { save() }
  }

  /// Records that clients have lost their state.
  func remove(_ clients: [Client]) {
    let before = count
    state.withLock { state in
      for client in clients { state.inherited[client] = nil }
      state.local.subtract(clients)
      state.reclaiming.subtract(clients)
    }
    if count != before { save() }
  }

  /// Records that the MDS has renewed the lease on this process's locks.
  func renewed(sentAt: Instant, lease: Duration) {
    let start = Self.uptime - (MonotonicClock.now() - sentAt)
    state.withLock { ($0.localUntil, $0.lease) = (start + lease * (1 - LeaseClock.margin), lease) }
    save()
  }

  /// Moves the clients that have finished reclaiming in time from `inherited` to `local`.
  /// - Returns: the clients that missed their deadline. The MDS may have released their locks
  ///   before they were reclaimed.
  func settle(finished: Set<Client>) -> Set<Client> {
    let late = state.withLock { state in
      let now = Self.uptime
      var late = Set<Client>()
      for (client, deadline) in state.inherited {
        let isReclaiming = state.reclaiming.contains(client)
        if isReclaiming, deadline <= now { late.insert(client) }
        // A reclaim that was admitted in time may still be running after the deadline.
        guard finished.contains(client) || deadline <= now && !isReclaiming else { continue }
        if isReclaiming, now < deadline { state.local.insert(client) }
        state.inherited[client] = nil
        state.reclaiming.remove(client)
      }
      return late
    }
    save()
    return late
  }

  private func save() {
    let wasQueued = state.withLock { state in
      defer { state.isSaveQueued = true }
      return state.isSaveQueued
    }
    if !wasQueued { queue.async { self.write() } }
  }

  private func write() {
    let deadlines = state.withLock { state in
      state.isSaveQueued = false
      let until = state.localUntil
      return state.inherited.merging(state.local.map { ($0, until) }) { inherited, _ in inherited }
    }
    do {
      try JSONEncoder().encode(Contents(boot: boot, deadlines: deadlines))
        .write(to: URL(fileURLWithPath: path), options: .atomic)
    } catch {
      unlink(path)
      problems.report(
        Problem(.lockRecordUnwritable, subject: path, detail: "\(error)"), for: .seconds(10))
    }
  }

  private static var uptime: Duration {
    var time = timespec()
    clock_gettime(CLOCK_BOOTTIME, &time)
    return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
  }
}
