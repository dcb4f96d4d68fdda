import Dispatch
import Exports
import NFSClient
import NFSv4
import ONCRPC
import Support
import Synchronization

/// The read delegations of one client ID, and the returns of all others.
final class NFSv4Delegations: CallbackHandler, Sendable {
  private final class Delegation: FilerDelegation {
    let other: StateidOther
    let table: NFSv4Delegations
    let grantedAt = MonotonicClock.now()

    init(_ other: StateidOther, in table: NFSv4Delegations) {
      self.other = other
      self.table = table
    }

    deinit { table.end(other) }

    // The table is read last, because it is emptied before a bad lease can look valid again.
    var isValid: Bool {
      table.session.protectsDelegations
        && table.state.withLock { $0.held[other]?.standing == .valid }
    }

    func hold(_ onEnd: @escaping @Sendable (Bool) -> Void) -> (any Sendable)? {
      guard table.session.protectsDelegations else { return nil }
      let isHeld = table.state.withLock { state in
        guard state.held[other]?.standing == .valid else { return false }
        state.held[other]?.holdCount += 1
        state.held[other]?.onEnd = onEnd
        return true
      }
      return isHeld ? Hold(self) : nil
    }
  }

  private final class Hold: Sendable {
    private let delegation: Delegation

    init(_ delegation: Delegation) { self.delegation = delegation }
    deinit { delegation.table.release(delegation.other) }
  }

  private struct Entry {
    /// Only a delegation with holds stays in the table when it is no longer valid.
    enum Standing {
      case valid
      /// A recall may have been missed, or the filer may have restarted.
      case doubted
      /// The holders have been told.
      case ending
    }

    /// After a reclaim, it differs from the key in `State.held`.
    var stateid: NFSv4Stateid
    var file: NfsFh4
    weak var delegation: Delegation?
    var user = NFSv4Session.machine
    var standing = Standing.valid
    var holdCount = 0
    /// That of the last hold. They all belong to one receiver.
    var onEnd: (@Sendable (Bool) -> Void)?
  }

  private struct State {
    var held: [StateidOther: Entry] = [:]
    var byFile: [NfsFh4: StateidOther] = [:]
    var returning: [Entry] = []
    /// Recent returns. A recall can be handled before the reply that grants its delegation.
    var returned = BoundedCache<StateidOther, Int>(capacity: 4096)
    /// How often all delegations have been returned.
    var purgeCount = 0
    var isPostponing = false

    mutating func remove(_ key: StateidOther) {
      guard let file = held.removeValue(forKey: key)?.file else { return }
      if byFile[file] == key { byFile[file] = nil }
    }
  }

  /// The maximum number of delegations that are held, and of those that wait to be returned. The
  /// filer revokes any that are dropped from that queue.
  static let limit = 1 << 16

  private let session: NFSv4Session
  private let state: Mutex<State>
  private let queue = DispatchQueue(label: "p2pnfs.filer.delegations")

  /// - Parameter isInherited: if so, nothing is returned before `resumeReturns`, because clients
  ///   may have locks under the delegations of the earlier run.
  init(_ session: NFSv4Session, isInherited: Bool) {
    self.session = session
    state = Mutex(State(isPostponing: isInherited))
  }

  /// Whether clients rely on any delegation.
  var hasHolds: Bool { state.withLock { $0.held.values.contains { $0.holdCount > 0 } } }

  /// Returns the stateid of a file's delegation, if clients rely on that.
  func heldStateid(of file: NfsFh4) -> NFSv4Stateid? {
    let entry = state.withLock { state in state.byFile[file].flatMap { state.held[$0] } }
    return entry.flatMap { $0.holdCount > 0 ? $0.stateid : nil }
  }

  var count: Int { state.withLock { $0.held.count + $0.returning.count } }

  /// Opens and closes files in order to get delegations, since Linux grants none otherwise.
  func request(for opens: [NFSv4OpenState]) -> [Result<DelegationReply, Nfsstat4>] {
    let known = opens.map { open in
      state.withLock { state in state.byFile[open.file].flatMap { state.held[$0]?.delegation } }
        .flatMap { $0.isValid ? $0 : nil }
    }
    let missing = opens.indices.filter { known[$0] == nil }
    var purgeCounts = opens.map { _ in 0 }
    var replies = session.batch(missing.count, .query) { number, view in
      let open = opens[missing[number]]
      purgeCounts[missing[number]] = state.withLock { $0.purgeCount }
      let operation = NFSv4OpenState.operation(
        .fh, .read, owner: open.owner, in: view, want: OPEN4.SHARE_ACCESS_WANT_READ_DELEG)
      let close = NFSv4Operation(CLOSE.self, .init(seqid: 0, openStateid: .current))
      var job = NFSv4Job([.put(open.file), operation], then: [close], as: open.user)
      job.late = { try? open.adopt($0) }
      return job
    }[...]
    return opens.indices.map { index in
      if let delegation = known[index] { return .success(.granted(delegation)) }
      return Result { () throws(Nfsstat4) in
        try accept(replies.removeFirst(), to: opens[index], purgeCount: purgeCounts[index])
      }
    }
  }

  /// - Parameter purgeCount: its value when the request was sent.
  private func accept(_ reply: NFSv4Reply, to open: NFSv4OpenState, purgeCount: Int)
    throws(Nfsstat4) -> DelegationReply
  {
    let file = open.file
    open.release()
    let result = try reply.result(OPEN.self, at: 1)
    if reply.values.count < 3 {
      open.adopt(NFSv4Stateid(value: result.stateid, epoch: reply.epoch))
    }
    guard let value = result.delegation.stateid else {
      return session.protectsDelegations ? .declined : .impossible
    }
    let stateid = NFSv4Stateid(value: value, epoch: reply.epoch)
    let delegation = state.withLock { state -> Delegation? in
      guard case .read(let granted) = result.delegation, !granted.recall,
        state.purgeCount == purgeCount, state.returned[value.other] != reply.epoch,
        state.held.count < Self.limit
      else { return nil }
      if let entry = state.byFile[file].flatMap({ state.held[$0] }) {
        if entry.stateid.value.other == value.other { return entry.delegation }
        // A recall finds a delegation with holds by its file.
        if entry.holdCount > 0 { return nil }
      }
      if let entry = state.held[value.other] { return entry.delegation }
      let delegation = Delegation(value.other, in: self)
      state.held[value.other] = Entry(
        stateid: stateid, file: file, delegation: delegation, user: open.user)
      state.byFile[file] = value.other
      return delegation
    }
    guard let delegation, !open.table.hasWriter(of: file) else {
      giveBack(stateid, of: file)
      return .granted(nil)
    }
    session.keepAlive()
    return .granted(delegation)
  }

  func end(of file: NfsFh4) { if let other = state.withLock({ $0.byFile[file] }) { end(other) } }

  /// Returns a delegation, or tells its holders that it ends.
  private func end(_ key: StateidOther, isLost: Bool = false) {
    let entry = state.withLock { state -> Entry? in
      guard let entry = state.held[key] else { return nil }
      state.held[key]?.standing = .ending
      if entry.holdCount == 0 { state.remove(key) }
      return entry
    }
    guard let entry else { return }
    guard entry.holdCount > 0 else { return giveBack(entry.stateid, of: entry.file) }
    entry.onEnd?(isLost)
  }

  private func release(_ key: StateidOther) {
    let isDue = state.withLock { state in
      state.held[key]?.holdCount -= 1
      return state.held[key].map { $0.holdCount == 0 && $0.standing != .valid } == true
    }
    if isDue { end(key) }
  }

  /// Returns the delegations without holds. The others end once the filer replies again, unless it
  /// has restarted and lets them be reclaimed: a client could not send its locks before that.
  func returnAll() {
    let (unheld, doubted) = state.withLock { state in
      state.purgeCount += 1
      let doubted = state.held.filter { $1.holdCount > 0 && $1.standing == .valid }.map(\.key)
      for key in doubted { state.held[key]?.standing = .doubted }
      return (state.held.filter { $1.holdCount == 0 }.map(\.key), doubted)
    }
    for key in unheld { end(key) }
    guard !doubted.isEmpty else { return }
    queue.async { [self] in
      let replies = session.batch(doubted.count, .state) { index, view throws(Nfsstat4) in
        guard let held = state.withLock({ $0.held[doubted[index]]?.stateid }) else {
          throw .NFS4ERR_BAD_STATEID
        }
        let test = NFSv4Operation(TEST_STATEID.self, .init(stateids: [try held.stateid(in: view)]))
        return NFSv4Job([test], as: NFSv4Session.machine)
      }
      for (key, reply) in zip(doubted, replies)
      where state.withLock({ $0.held[key]?.standing }) == .doubted && !session.isShutDown {
        let status = (try? reply.result(TEST_STATEID.self, at: 0))?.statusCodes.first
        end(key, isLost: status != .NFS4_OK)
      }
    }
  }

  /// Reclaims the delegations with holds after a restart of the filer (RFC 8881 §10.2.1).
  /// - Throws: NFS4ERR_DELAY if it was interrupted.
  func reclaim(in table: NFSv4StateTable) throws(Nfsstat4) {
    let epoch = session.view.epoch
    let entries = state.withLock { Array($0.held) }
      .filter { $1.holdCount > 0 && $1.stateid.epoch != epoch }
    let owner = entries.isEmpty ? [] : try table.makeOwner()
    let replies = session.batch(entries.count, .recovery) { index, view in
      let operation = NFSv4OpenState.operation(
        .previous(.OPEN_DELEGATE_READ), .read, owner: owner, in: view,
        want: OPEN4.SHARE_ACCESS_WANT_READ_DELEG)
      let close = NFSv4Operation(CLOSE.self, .init(seqid: 0, openStateid: .current))
      let entry = entries[index].value
      return NFSv4Job([.put(entry.file), operation], then: [close], as: entry.user)
    }
    for ((key, entry), reply) in zip(entries, replies) where reply.status != .NFS4ERR_DELAY {
      guard case .read(let granted)? = try? reply.result(OPEN.self, at: 1).delegation else {
        end(key, isLost: true)
        continue
      }
      let stateid = NFSv4Stateid(value: granted.stateid, epoch: reply.epoch)
      let isKnown = state.withLock { state in
        state.held[key]?.stateid = stateid
        if state.held[key]?.standing == .doubted { state.held[key]?.standing = .valid }
        return state.held[key] != nil
      }
      if !isKnown { giveBack(stateid, of: entry.file) } else if granted.recall { end(key) }
    }
    if replies.contains(where: { $0.status == .NFS4ERR_DELAY }) { throw .NFS4ERR_DELAY }
  }

  /// Returns the delegations without holds, and waits for up to two seconds until the filer has
  /// them.
  func returnAllNow() {
    for key in state.withLock({ $0.held.filter { $1.holdCount == 0 }.keys }) { end(key) }
    let end = DispatchSemaphore(value: 0)
    queue.async { end.signal() }
    _ = end.wait(timeout: .now() + 2)
  }

  /// Makes a delegation invalid, and returns it in the background as soon as it has no holds.
  func giveBack(_ stateid: NFSv4Stateid, of file: NfsFh4) {
    let other = stateid.value.other
    let (held, isFirst) = state.withLock { state -> (StateidOther?, Bool) in
      // A recall can name a reclaimed delegation before `reclaim` has stored its new stateid.
      let key = [other, state.byFile[file]].compactMap { $0 }.first { key in
        guard let known = state.held[key]?.stateid else { return false }
        return known.value.other == other || known.epoch < stateid.epoch
      }
      if let key {
        guard state.held[key]?.holdCount == 0 else { return (key, false) }
        state.remove(key)
      }
      state.returned[other] = stateid.epoch
      guard state.returning.count < Self.limit else { return (nil, false) }
      state.returning.append(Entry(stateid: stateid, file: file))
      return (nil, state.returning.count == 1 && !state.isPostponing)
    }
    if let held { end(held) }
    if isFirst { sendReturns() }
  }

  /// Starts to return what the filer recalls from an earlier run.
  func resumeReturns() {
    if state.withLock({ exchange(&$0.isPostponing, with: false) }) { sendReturns() }
  }

  private func sendReturns() {
    queue.async { [self] in
      let entries = state.withLock { exchange(&$0.returning, with: []) }
      let replies = send(entries) { [.put($0), .init(DELEGRETURN.self, .init(delegStateid: $1))] }
      // A revoked delegation keeps a flag of SEQUENCE set until it is freed.
      let failed = zip(entries, replies).filter { $1.status != .NFS4_OK }.map(\.0)
      _ = send(failed) { [.init(FREE_STATEID.self, .init(stateid: $1))] }
    }
  }

  private func send(_ entries: [Entry], _ build: (NfsFh4, Stateid4) -> [NFSv4Operation])
    -> [NFSv4Reply]
  {
    // No job waits for these.
    FilerMeter.$isPrefetching.withValue(true) {
      session.batch(entries.count, .state) { index, view throws(Nfsstat4) in
        let stateid = try entries[index].stateid.stateid(in: view)
        return NFSv4Job(build(entries[index].file, stateid), as: NFSv4Session.machine)
      }
    }
  }

  func delegationRecalled(_ arguments: CB_RECALL4args) -> Nfsstat4 {
    let stateid = NFSv4Stateid(value: arguments.stateid, epoch: session.view.epoch)
    giveBack(stateid, of: arguments.fh.detached())
    return .NFS4_OK
  }

  func someRecalled(_ arguments: CB_RECALL_ANY4args) {
    guard arguments.typeMask.contains(bit: Rca4TypeMask.RDATA_DLG) else { return }
    let surplus = state.withLock { Array($0.held.keys.dropFirst(Int(arguments.objectsToKeep))) }
    for key in surplus { end(key) }
  }
}
