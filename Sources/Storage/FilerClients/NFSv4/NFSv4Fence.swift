import Dispatch
import Exports
import NFSClient
import NFSv4
import Support
import Synchronization
import Telemetry

/// Makes filers refuse the previous leaders of a failover cluster.
///
/// Each call with NFSv4.1 names a session. A leader stores each session before it uses it, which
/// succeeds only while it leads, and its successor destroys them before it serves an export. The
/// client IDs keep their opens and locks (RFC 8881 §18.37.3).
///
/// One document serves all exports, because two of them can contain the same file.
package final class NFSv4Fence: Sendable {
  /// A session that a filer may still have.
  struct Entry: Codable, Equatable {
    /// The export's `FilerOptions.documentSuffix`.
    var export: String
    /// The filer as the configuration names it, and the IP address that has the session.
    var host: String
    var address: String
    var port: Int
    var owner: String
    var clientid: Clientid4
    var minorversion: UInt32
    var high: UInt64
    var low: UInt64

    var id: Sessionid4 { Sessionid4(high: high, low: low) }

    /// Whether a call in the other session may change the files of this one's export. Each server
    /// may know a filer by another name.
    func sharesFiler(with other: Entry) -> Bool {
      export == other.export || port == other.port && (host == other.host || isBeside(other))
    }

    func isBeside(_ other: Entry) -> Bool { address == other.address && port == other.port }
  }

  private struct State {
    var isLoaded = false
    /// The sessions of previous leaders, and those of this one.
    var inherited: [Entry] = []
    var own: [Entry] = []
    /// Since when the addresses of inherited sessions have not replied.
    var silentSince: [String: Instant] = [:]
  }

  static let document = "filer-sessions.json"
  /// Further sessions are refused. An export has two, and a few more after a takeover. Each stays
  /// until its filer has ended it.
  static let limit = 16_384

  private let store: any StateStore
  private let problems: ProblemTracker
  /// It is locked while the document is read or written.
  private let state = Mutex(State())
  private let storedCount = Atomic(0)

  /// - Parameter store: must refuse the writes of a server that no longer leads.
  package init(store: any StateStore, problems: ProblemTracker) {
    self.store = store
    self.problems = problems
  }

  /// The number of sessions at the last write. Never blocks.
  package var count: Int { storedCount.load(ordering: .relaxed) }

  // MARK: This leader's sessions

  /// Proves that this server leads. A deposed one must not even create a session, because it could
  /// replace a client ID that its successor has resumed.
  func confirmLeadership() throws(StateStoreError) { try save { _ in } }

  /// Stores a session. It must not be used if this fails.
  func add(_ entry: Entry) throws(StateStoreError) {
    try save { state in
      // A filer keeps only one client ID for each owner (RFC 8881 §18.35.4).
      state.own.removeAll {
        $0.owner == entry.owner && $0.isBeside(entry) && $0.clientid != entry.clientid
      }
      state.own.append(entry)
    }
  }

  /// Forgets a session that the filer no longer has. The document follows with the next write.
  func remove(_ id: Sessionid4) { state.withLock { $0.own.removeAll { $0.id == id } } }

  private func save(_ change: (inout State) -> Void) throws(StateStoreError) {
    try state.withLock { state throws(StateStoreError) in
      try load(&state)
      change(&state)
      let all = state.inherited + state.own
      storedCount.store(all.count, ordering: .relaxed)
      do {
        guard all.count < Self.limit else { throw StateStoreError("it has too many sessions") }
        try store.writeJSON(all, to: Self.document)
      } catch {
        problems.report(Problem(.filerStateRefused, subject: Self.document, detail: "\(error)"))
        throw StateStoreError("\(error)")
      }
    }
  }

  private func load(_ state: inout State) throws(StateStoreError) {
    guard !state.isLoaded else { return }
    let stored: [Entry]?
    do { stored = try store.readJSON([Entry].self, from: Self.document) } catch {
      throw StateStoreError("\(error)")
    }
    if stored == nil, try store.read(Self.document) != nil {
      problems.report(Problem(.filerNotFenced, subject: Self.document, detail: "it is corrupt"))
    }
    state.inherited = stored ?? []
    state.isLoaded = true
  }

  // MARK: Previous leaders

  /// Destroys the sessions that previous leaders had at the filer of a new session. It blocks.
  /// - Throws: an outage while one of them may still run a call.
  func excludePredecessors(of session: NFSv4Session, until deadline: DispatchTime)
    throws(StorageError)
  {
    let filer = "the filer \(session.options.address)"
    guard let own = session.entry else { throw StorageError("\(filer) does not reply", .outage) }
    // Other exports of this filer may be working on the same list.
    while let old = state.withLock({ $0.inherited.first(where: own.sharesFiler) }) {
      do {
        try destroy(old, beside: own, in: session)
        state.withLock { $0.inherited.removeAll { $0 == old } }
      } catch {
        guard .now() < deadline else {
          throw StorageError(
            "\(filer) has not yet ended a session of the previous leader at \(old.address) "
              + "(\(error.connectionReason)); wait, or check that filer", .outage)
        }
        _ = DispatchSemaphore(value: 0).wait(timeout: .now() + .milliseconds(50))
      }
    }
  }

  /// Returns when the session is gone, or when it has been reported because no wait would help.
  private func destroy(_ old: Entry, beside own: Entry, in session: NFSv4Session) throws {
    do {
      // The other address may belong to the same host, and be out of this server's reach.
      if try session.destroy(old, at: own) || old.isBeside(own) { return }
      try destroyElsewhere(old, in: session)
    } catch ClientError.status(let status, let operation) where !status.isBusySession {
      report(old, "\(operation): \(status)")
    }
  }

  /// Gives up an address that stays silent, as `FilerRoute` does, because the filer may have moved.
  private func destroyElsewhere(_ old: Entry, in session: NFSv4Session) throws {
    do {
      _ = try session.destroy(old, at: old)
    } catch  where !(error is ClientError) {
      let now = MonotonicClock.now()
      let since = state.withLock { state in
        let since = state.silentSince[old.address] ?? now
        state.silentSince[old.address] = since
        return since
      }
      guard now - since >= session.options.environment.silenceLimit else { throw error }
      report(old, "\(old.address) does not reply (\(error.connectionReason))")
    }
  }

  private func report(_ entry: Entry, _ detail: String) {
    problems.report(Problem(.filerNotFenced, subject: entry.host, detail: detail))
  }
}

extension Problem.Kind {
  static let filerNotFenced = Problem.Kind(
    "filer_not_fenced", summary: "a filer may still accept changes from a previous leader",
    remedy: "reset that leader's host if it is frozen or cut off, and run p2pnfs doctor")
}
