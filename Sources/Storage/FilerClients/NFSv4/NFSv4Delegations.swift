import Dispatch
import Exports
import NFSClient
import NFSv4
import Support
import Synchronization

/// The read delegations of one client ID, and the returns of all others.
final class NFSv4Delegations: CallbackHandler, Sendable {
  private final class Delegation: FilerDelegation {
    let other: StateidOther
    let table: NFSv4Delegations

    init(_ other: StateidOther, in table: NFSv4Delegations) {
      self.other = other
      self.table = table
    }

    deinit { table.end(other) }

    // The table is read last, because it is emptied before a bad lease can look valid again.
    var isValid: Bool {
      table.session.protectsDelegations && table.state.withLock { $0.held[other] != nil }
    }
  }

  private struct Entry {
    var stateid: NFSv4Stateid
    var file: NfsFh4
    weak var delegation: Delegation?
  }

  private struct State {
    var held: [StateidOther: Entry] = [:]
    var byFile: [NfsFh4: StateidOther] = [:]
    var returning: [Entry] = []
    /// Recent returns. A recall can be handled before the reply that grants its delegation.
    var returned = BoundedCache<StateidOther, Int>(capacity: 4096)
    /// How often all delegations have been returned.
    var purgeCount = 0
  }

  /// The maximum number of delegations that are held, and of those that wait to be returned. The
  /// filer revokes any that are dropped from that queue.
  static let limit = 1 << 16

  private let session: NFSv4Session
  private let state = Mutex(State())
  private let queue = DispatchQueue(label: "p2pnfs.filer.delegations")

  init(_ session: NFSv4Session) { self.session = session }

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
      if let entry = state.held[value.other] { return entry.delegation }
      let delegation = Delegation(value.other, in: self)
      state.held[value.other] = Entry(stateid: stateid, file: file, delegation: delegation)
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

  private func end(_ other: StateidOther) {
    guard let (stateid, file) = state.withLock({ $0.held[other].map { ($0.stateid, $0.file) } })
    else { return }
    giveBack(stateid, of: file)
  }

  func returnAll() {
    let all = state.withLock { state in
      state.purgeCount += 1
      return Array(state.held.keys)
    }
    all.forEach(end)
  }

  /// Returns all delegations, and waits for up to two seconds until the filer has them.
  func returnAllNow() {
    returnAll()
    let end = DispatchSemaphore(value: 0)
    queue.async { end.signal() }
    _ = end.wait(timeout: .now() + 2)
  }

  /// Makes a delegation invalid, and returns it in the background.
  func giveBack(_ stateid: NFSv4Stateid, of file: NfsFh4) {
    let other = stateid.value.other
    let isFirst = state.withLock { state in
      if let entry = state.held.removeValue(forKey: other), state.byFile[entry.file] == other {
        state.byFile[entry.file] = nil
      }
      state.returned[other] = stateid.epoch
      guard state.returning.count < Self.limit else { return false }
      state.returning.append(Entry(stateid: stateid, file: file))
      return state.returning.count == 1
    }
    guard isFirst else { return }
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
    state.withLock { Array($0.held.keys.dropFirst(Int(arguments.objectsToKeep))) }.forEach(end)
  }
}
