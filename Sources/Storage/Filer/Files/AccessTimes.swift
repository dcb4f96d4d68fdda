import Exports
import FilerClients
import Linux
import NFSv4
import Support
import Synchronization

/// Lets the filer know of the reads that peers serve, so that it keeps access times by its own
/// policy. It reads one byte of a file in use, or a link, at most once a day.
///
/// The day is the filer's, whose clock shows only in an access time that a read has moved. One file
/// of each batch is therefore read even if it does not seem due.
package final class AccessTimes: Sendable {
  private struct State {
    /// The files that have been used since the last batch.
    var used: [ObjectIdentifier: FilerObject] = [:]
    /// The seconds by which the filer's clock is known to be ahead.
    var lead: Int64 = 0
  }

  /// The age at which `relatime` updates an access time in any case.
  private static let daySeconds: Int64 = 24 * 3600
  /// While the filer is down, further files are left to their next report.
  private static let limit = 65_536

  /// How late a peer can report a read.
  private static let reportDelay = Duration.seconds(32)

  private let state = Mutex(State())

  var count: Int { state.withLock { $0.used.count } }
  private var now: Int64 { HostClock.coarse.seconds + state.withLock { $0.lead } }

  /// Records that a client reads a file. Never blocks.
  package func recordUse(of object: FilerObject) {
    let (setAt, touchedAt) = object.state.withLock { ($0.accessTimeSetAt, $0.touchedAt) }
    guard object.export.definition.updatesAccessTimes,
      MonotonicClock.now() - (setAt ?? .distantPast) > Self.reportDelay,
      object.type == .NF4REG
        || Self.isOld(object, now: now) && touchedAt ?? .min <= now - Self.daySeconds
    else { return }
    state.withLock { if $0.used.count < Self.limit { $0.used[ObjectIdentifier(object)] = object } }
  }

  /// Records that a client sets an access time, which its earlier reads must not advance.
  func recordSetting(of object: FilerObject) {
    object.state.withLock { $0.accessTimeSetAt = MonotonicClock.now() }
    forgetUse(of: object)
  }

  private func forgetUse(of object: FilerObject) {
    withExtendedLifetime(state.withLock { $0.used.removeValue(forKey: ObjectIdentifier(object)) }) {
    }
  }

  /// Records that the filer has just served a READ or READLINK.
  func recordRead(of object: FilerObject) {
    forgetUse(of: object)
    let now = now
    // The filer keeps no access times, or has mounted the file system read-only.
    if Self.isOld(object, now: now) { object.state.withLock { $0.touchedAt = now } }
  }

  private static func isOld(_ object: FilerObject, now: Int64) -> Bool {
    let status = object.lastSeen.status
    let accessed = (status.accessed.seconds, status.accessed.nseconds)
    return status.accessed.seconds <= now - daySeconds
      || [status.modified, status.changed].contains { accessed <= ($0.seconds, $0.nseconds) }
  }

  /// Reads the files that are due. It blocks.
  func flush() {
    let used = Array(state.withLock { exchange(&$0.used, with: [:]) }.values)
    func untouched() -> [FilerObject] {
      let limit = now - Self.daySeconds
      return used.filter { $0.state.withLock { $0.touchedAt } ?? limit <= limit }
    }
    let recent = untouched().filter { !Self.isOld($0, now: now) }
    let probe = recent.max {
      $0.lastSeen.status.accessed.seconds < $1.lastSeen.status.accessed.seconds
    }
    if let probe {
      let before = probe.lastSeen.status
      touch([probe])
      let after = probe.lastSeen.status
      if after.accessed != before.accessed, after.fingerprint == before.fingerprint {
        let ahead = after.accessed.seconds.subtractingReportingOverflow(HostClock.coarse.seconds)
        state.withLock { $0.lead = min(max(0, ahead.partialValue), Int64(Int32.max)) }
        probe.state.withLock { [now] in $0.touchedAt = now }
      }
    }
    touch(untouched().filter { Self.isOld($0, now: now) })
  }

  private func touch(_ objects: [FilerObject]) {
    guard let export = objects.first?.export else { return }
    for link in objects where link.type == .NF4LNK && export.isResponsive {
      _ = try? export.client.readLink(link.remote, as: export.readers.likeliest(for: link))
      link.state.withLock { [now] in $0.touchedAt = now }
    }
    let files = objects.filter { $0.type == .NF4REG }
    for (user, objects) in Dictionary(grouping: files, by: export.readers.likeliest) {
      let ticket = Ticket()
      let ranges = objects.map { FilerRange(file: $0.remote, open: nil, offset: 0, count: 1) }
      for (object, reply) in zip(objects, export.client.read(ranges, as: user)) {
        if let found = try? reply.get().attributes { _ = try? object.absorb(found, ticket) }
        if case .failure(.NFS4ERR_DELAY) = reply {
          recordUse(of: object)
        } else {
          object.state.withLock { [now] in $0.touchedAt = now }
        }
      }
    }
  }

  func removeAll() { withExtendedLifetime(state.withLock { exchange(&$0.used, with: [:]) }) {} }
}
