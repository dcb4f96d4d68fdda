import ClusterWire
import Coherence
import NFSSessions
import NFSv4
import PeerDirectories
import Support

/// The delegations that a peer has obtained for one client with PROXY_DELEGATE. It does no I/O:
/// ``Delegator`` sends its requests.
///
///     requested ─▶ spare ── OPEN ─▶ held ── recall ─▶ recalled ── DELEGRETURN ─▶ the MDS
///                    ▲ └─▶ the MDS    │
///                    └─ DELEGRETURN ──┘
///
/// Nothing is stored. A new process has the MDS recall what its predecessor has obtained.
struct DelegationStock: Sendable {
  private enum State: Equatable, Sendable {
    case requested(serial: Int)
    case declined
    case spare
    case held
    case recalled
  }

  private struct Entry: Sendable {
    let file: ListedFile
    var state: State
    /// When it entered that state.
    var since: Instant
    var stateid = Stateid4.anonymous
    /// The client's last OPEN or DELEGRETURN of it.
    var call: CallID?

    /// For how long it stays in its state; nil if only a call or a reply ends that.
    var lifetime: Duration? {
      switch state {
      case .requested: nil
      case .declined: .seconds(30)
      // A spare delays writers if the node dies, so an unused one is soon returned.
      case .spare: call == nil ? .seconds(15) : DelegationDemand.memory
      // Linux keeps its users' rights to a delegated file, which only a verdict has given them.
      case .held: file.permissions.value.access == 0 ? ADMIT1args.lifetime : nil
      case .recalled: .seconds(600)
      }
    }
  }

  /// The maximum number of entries. Linux 7.2 returns the delegations of all closed files when it
  /// has 5,000 (`nfs_delegations_return_from_lru`).
  static let limit = 4000
  /// How long a returned delegation is not granted again. Linux frees the slot of a DELEGRETURN
  /// before it forgets the delegation, and would ignore the same stateid in between.
  static let restTime = Duration.seconds(1)
  /// For how long a lock waits for the return of a recalled delegation.
  static let recallWait = Duration.seconds(2)

  private var entries: [FileID: Entry] = [:]
  private var files: [StateidOther: FileID] = [:]
  private var lastSerial = 0
  /// The number of entries that the client has, and the time of each recall among them.
  private(set) var heldCount = 0
  private var recallTimes: [FileID: Instant] = [:]
  /// What the MDS has yet to be told.
  private var returns: [StateidOther] = []
  private var recalls: [StateidOther] = []
  /// Whether the MDS may have granted delegations that are not listed here.
  var hasLostTrack = false

  var count: Int { entries.count + returns.count }

  /// Whether the MDS has, or is about to grant, any delegation that is listed here.
  var isInUse: Bool { !returns.isEmpty || entries.values.contains { $0.state != .declined } }

  /// The directory objects that list the files.
  var sources: Set<ObjectName> { Set(entries.values.lazy.map(\.file.source)) }

  func contains(_ file: FileID) -> Bool { entries[file] != nil }

  /// Whether the client has a delegation on a file.
  func isHeld(_ file: FileID) -> Bool { [.held, .recalled].contains(entries[file]?.state) }

  /// Whether the client has yet to return a delegation that was recalled a moment ago.
  func awaitsReturns(now: Instant) -> Bool {
    recallTimes.values.contains { now - $0 < Self.recallWait }
  }

  private mutating func move(_ id: FileID, to state: State?, now: Instant) {
    guard let old = entries[id] else { return }
    if old.state == .held || old.state == .recalled { heldCount -= 1 }
    if state == .held || state == .recalled { heldCount += 1 }
    if old.state == .recalled || state == .recalled {
      recallTimes[id] = state == .recalled ? now : nil
    }
    guard let state else {
      files[old.stateid.other] = nil
      return entries[id] = nil
    }
    entries.change(id) {
      $0.state = state
      $0.since = now
    }
  }

  // MARK: Requests

  /// Records that the peer asks for some files.
  /// - Returns: the number to pass to `record`.
  mutating func request(_ wanted: [ListedFile], now: Instant) -> Int {
    lastSerial += 1
    for file in wanted where entries[file.id] == nil {
      entries[file.id] = Entry(file: file, state: .requested(serial: lastSerial), since: now)
    }
    return lastSerial
  }

  /// Records the MDS's reply for one file of a request.
  mutating func record(_ stateid: Stateid4?, for id: FileID, serial: Int, now: Instant) {
    guard entries[id]?.state == .requested(serial: serial) else {
      // A recall has overtaken the reply, or the directory has changed.
      return stateid.map { returns.append($0.other) } ?? ()
    }
    move(id, to: stateid == nil ? .declined : .spare, now: now)
    guard let stateid else { return }
    entries[id]?.stateid = stateid
    files[stateid.other] = id
  }

  /// Returns what the MDS has yet to be told; nil if there is nothing.
  /// - Parameter mayRecall: false unless the client can be called back. The MDS would revoke its
  ///   delegations otherwise, and with them its locks.
  mutating func takeEndings(of clientid: Clientid4, mayRecall: Bool) -> PROXY_DELEGATE4args? {
    guard !returns.isEmpty || mayRecall && (hasLostTrack || !recalls.isEmpty) else { return nil }
    var endings = PROXY_DELEGATE4args(clientid: clientid)
    endings.returned = returns.suffix(PROXY_DELEGATE.stateidLimit)
    returns.removeLast(endings.returned.count)
    guard mayRecall else { return endings }
    endings.recalled = recalls.suffix(PROXY_DELEGATE.stateidLimit)
    recalls.removeLast(endings.recalled.count)
    endings.recallsAll = exchange(&hasLostTrack, with: false)
    return endings
  }

  /// Undoes `takeEndings`, because the request has failed.
  mutating func putBack(_ endings: PROXY_DELEGATE4args) {
    returns += endings.returned
    recalls += endings.recalled
    if endings.recallsAll { hasLostTrack = true }
  }

  // MARK: The client's calls

  /// Grants a spare delegation in the reply to an OPEN.
  /// - Parameters:
  ///   - file: an entry of a current directory object.
  ///   - hasReply: whether the client is known to have the reply to a call. Until then it may
  ///     repeat its DELEGRETURN, which a restarted peer would pass on to the MDS.
  mutating func grant(
    _ file: ListedFile, in call: CallID, now: Instant, hasReply: (CallID) -> Bool
  ) -> Stateid4? {
    guard let entry = entries[file.id], entry.state == .spare, entry.file.source == file.source,
      entry.call.map({ now - entry.since >= Self.restTime && hasReply($0) }) != false
    else { return nil }
    move(file.id, to: .held, now: now)
    entries[file.id]?.call = call
    return entry.stateid
  }

  /// Returns the delegated version, if the client has this delegation and it is not recalled.
  func held(_ stateid: Stateid4, of handle: NfsFh4) -> ListedFile? {
    guard let entry = files[stateid.other].flatMap({ entries[$0] }), entry.state == .held,
      entry.file.handle == handle, stateid.seqid == 0 || stateid.seqid == entry.stateid.seqid
    else { return nil }
    return entry.file
  }

  /// Makes a delegation for which `held` has returned this file a spare again.
  mutating func takeBack(_ file: ListedFile, in call: CallID, now: Instant) {
    move(file.id, to: .spare, now: now)
    entries[file.id]?.call = call
  }

  /// Forgets a delegation that the client returns to the MDS, or does not have.
  mutating func forget(_ other: StateidOther) {
    if let id = files[other] { move(id, to: nil, now: .zero) }
  }

  // MARK: Ending delegations

  /// Records a CB_RECALL that is on its way to the client.
  /// - Returns: the OPEN that has granted the delegation, if the client has it.
  mutating func recordRecall(_ arguments: CB_RECALL4args, now: Instant) -> CallID? {
    let id = FileID(hashing: arguments.fh.bytes)
    guard let entry = entries[id] else { return nil }
    if case .requested = entry.state { end(id, now: now) }
    guard entry.stateid.other == arguments.stateid.other else { return nil }
    guard entry.state != .spare else {
      end(id, now: now)
      return nil
    }
    if entry.state == .held { move(id, to: .recalled, now: now) }
    return entry.call
  }

  /// Returns or recalls the delegations of the files that a predicate selects.
  mutating func endAll(now: Instant, where isEnded: (ListedFile) -> Bool = { _ in true }) {
    for (id, entry) in entries where entry.state != .recalled && isEnded(entry.file) {
      end(id, now: now)
    }
  }

  /// Call it about once a second.
  mutating func expire(now: Instant) {
    for (id, entry) in entries where entry.lifetime.map({ now - entry.since >= $0 }) == true {
      end(id, now: now)
    }
    if !recalls.isEmpty { recalls.removeAll { files[$0] == nil } }
  }

  private mutating func end(_ id: FileID, now: Instant) {
    guard let entry = entries[id] else { return }
    if entry.state == .spare { returns.append(entry.stateid.other) }
    if entry.state == .held { recalls.append(entry.stateid.other) }
    // The client may still have it, if it could not be called back.
    if entry.state == .recalled { hasLostTrack = true }
    move(id, to: entry.state == .held ? .recalled : nil, now: now)
  }
}
