import Dispatch
import NFSClient
import NFSv4
import ONCRPC
import Support
import Synchronization
import Telemetry
import VFS

/// An open or a set of locks, whose stateid I/O can use.
protocol NFSv4State: AnyObject, Sendable {
  var table: NFSv4StateTable { get }

  /// - Throws: NFS4ERR_STALE_STATEID if `repair` is needed, or NFS4ERR_IO for lost locks.
  func stateid(in view: NFSv4Session.View) throws(Nfsstat4) -> Stateid4

  /// Finds out whether the filer still has the state, and restores it if that is allowed.
  func repair() throws(Nfsstat4)
}

/// The opens and delegations of one client ID.
final class NFSv4StateTable: Sendable {
  private struct State {
    /// The opens that are in use or wait to be closed.
    var opens: [ObjectIdentifier: NFSv4OpenState] = [:]
    /// The number of those that can write, by file.
    var writers: [NfsFh4: Int] = [:]
    var closing: [NFSv4OpenState] = []
    weak var locks: NFSv4LockTable?
  }

  /// The maximum number of opens. Further ones fail.
  static let openLimit = 1 << 18

  let session: NFSv4Session
  let delegations: NFSv4Delegations
  /// Releases and repairs state in the background.
  let queue = DispatchQueue(label: "p2pnfs.filer.state")
  /// Whether the client ID is that of an earlier run, which has opens that the table does not know.
  let isInherited: Bool
  private let state = Mutex(State())

  init(_ session: NFSv4Session, isInherited: Bool = false) {
    self.session = session
    self.isInherited = isInherited
    delegations = NFSv4Delegations(session, isInherited: isInherited)
    session.setTable(self)
  }

  var openCount: Int { state.withLock { $0.opens.count } }
  var holdsState: Bool { isInherited || openCount > 0 || delegations.count > 0 }

  func setLocks(_ locks: NFSv4LockTable) { state.withLock { $0.locks = locks } }
  func hasWriter(of file: NfsFh4) -> Bool { state.withLock { $0.writers[file] != nil } }

  /// Returns a new open-owner. Each open has its own, so that no other open shares its stateid.
  func makeOwner() throws(Nfsstat4) -> [UInt8] {
    guard openCount < Self.openLimit else { throw refuse("\(Self.openLimit) files are open") }
    return (0..<2).flatMap { _ in withUnsafeBytes(of: UInt64.random(in: 0...(.max)), Array.init) }
  }

  /// Reports that state cannot be kept, and returns the status of the call.
  func refuse(_ detail: String) -> Nfsstat4 {
    let options = session.options
    options.problems.report(
      Problem(.filerStateRefused, subject: "\(options.address)", detail: detail))
    return .NFS4ERR_IO
  }

  func open(_ file: NfsFh4, access: FileAccess, as user: AuthsysParms) throws(Nfsstat4) -> NFSv4Open
  {
    let open = NFSv4Open(NFSv4OpenState(file, access, as: user, owner: try makeOwner(), in: self))
    try open.state.open()
    return open
  }

  fileprivate func add(_ open: NFSv4OpenState) {
    let writes = open.isWriter
    state.withLock { state in
      guard state.opens.updateValue(open, forKey: ObjectIdentifier(open)) == nil else { return }
      if writes { state.writers[open.file, default: 0] += 1 }
    }
    // A filer does not recall a delegation for an open of the client that holds it.
    if writes { delegations.end(of: open.file) }
    session.keepAlive()
  }

  /// Closes a file in the background. Those that accumulate share a COMPOUND.
  fileprivate func close(_ open: NFSv4OpenState) {
    let isFirst = state.withLock { state in
      state.closing.append(open)
      return state.closing.count == 1
    }
    guard isFirst else { return }
    queue.async { [self] in
      let opens = state.withLock { exchange(&$0.closing, with: []) }
      let replies = session.batch(opens.count, .state) { index, view throws(Nfsstat4) in
        try opens[index].closeJob(in: view)
      }
      for (open, reply) in zip(opens, replies) {
        if reply.rejectsStateid, let held = open.held { _ = try? confirm(held) }
        state.withLock { state in
          guard state.opens.removeValue(forKey: ObjectIdentifier(open)) != nil, open.isWriter
          else { return }
          state.writers[open.file] = state.writers[open.file].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
      }
    }
  }

  /// Returns whether the filer still honors a stateid, and frees it if it was revoked.
  func confirm(_ held: NFSv4Stateid) throws(Nfsstat4) -> Bool {
    func send(_ operation: NFSv4Operation) -> NFSv4Reply {
      session.call(.query) { view throws(Nfsstat4) in
        _ = try held.stateid(in: view)
        return NFSv4Job([operation], as: NFSv4Session.machine)
      }
    }
    let reply = send(.init(TEST_STATEID.self, .init(stateids: [held.value.latest])))
    if reply.status == .NFS4ERR_DELAY { throw reply.status }
    let status = (try? reply.result(TEST_STATEID.self, at: 0))?.statusCodes.first
    if [.NFS4ERR_EXPIRED, .NFS4ERR_ADMIN_REVOKED].contains(status) {
      _ = send(.init(FREE_STATEID.self, .init(stateid: held.value.latest)))
    }
    return status == .NFS4_OK
  }

  /// Runs a job that uses the stateids of `states`, and repairs them if the filer rejects one.
  func call(
    _ kind: NFSv4Job.Kind, using states: [any NFSv4State],
    _ build: (NFSv4Session.View) throws(Nfsstat4) -> NFSv4Job
  ) throws(Nfsstat4) -> NFSv4Reply {
    for _ in 0..<4 {
      let reply = session.call(kind, build)
      guard reply.rejectsStateid else { return reply }
      for state in states { try state.repair() }
    }
    throw session.invalid("it rejects a stateid that it has just confirmed")
  }

  /// Reclaims the opens and locks of earlier epochs (RFC 8881 §8.4.2.1).
  /// - Throws: NFS4ERR_DELAY if it was interrupted.
  func reclaim() throws(Nfsstat4) {
    let (all, locks) = state.withLock { (Array($0.opens.values), $0.locks) }
    let epoch = session.view.epoch
    let opens = all.filter { $0.isInUse && $0.held?.epoch != epoch }
    let replies = session.batch(opens.count, .recovery) {
      opens[$0].openJob(.previous(.OPEN_DELEGATE_NONE), in: $1)
    }
    for (open, reply) in zip(opens, replies) { try? open.adopt(reply) }
    if replies.contains(where: { $0.status == .NFS4ERR_DELAY }) { throw .NFS4ERR_DELAY }
    let refusals = Set(replies.map(\.status)).subtracting([.NFS4_OK])
    if !refusals.isEmpty {
      session.options.logger.notice(
        "the filer has refused to reclaim opens; they will be opened again",
        metadata: ["filer": "\(session.options.address)", "errors": "\(refusals.map { "\($0)" })"])
    }
    try delegations.reclaim(in: self)
    try locks?.reclaim(in: self)
  }

  /// Looks for lost state in the background, and opens those files again.
  func audit(onlyStale: Bool) {
    queue.async { [self] in
      let (opens, locks) = state.withLock { (Array($0.opens.values), $0.locks) }
      if !onlyStale { for lock in locks?.all(in: self) ?? [] { try? lock.repair() } }
      for open in opens where open.isInUse && (!onlyStale || open.held?.epoch != session.view.epoch)
      {
        // The next use tries again, and reports the error.
        try? open.repair()
      }
    }
  }

  /// Waits for the releases that have been started.
  func settle() throws(Nfsstat4) {
    let end = DispatchSemaphore(value: 0)
    // Releasing locks queues the CLOSE of their open.
    queue.async { self.queue.async { end.signal() } }
    guard end.wait(timeout: .now() + session.options.readTimeout.inSeconds) == .success else {
      throw .NFS4ERR_DELAY
    }
  }
}

/// A stateid, and the epoch of the session in which it is valid.
struct NFSv4Stateid: Equatable {
  var value: Stateid4
  var epoch: Int

  func stateid(in view: NFSv4Session.View) throws(Nfsstat4) -> Stateid4 {
    guard epoch == view.epoch else { throw .NFS4ERR_STALE_STATEID }
    return value
  }
}

/// One open-owner's open of one file.
final class NFSv4OpenState: NFSv4State {
  let file: NfsFh4
  let owner: [UInt8]
  let table: NFSv4StateTable
  /// Whether the file was first opened for writing.
  let isWriter: Bool
  private let state:
    Mutex<(held: NFSv4Stateid?, access: FileAccess, user: AuthsysParms, used: Bool)>

  init(
    _ file: NfsFh4, _ access: FileAccess, as user: AuthsysParms, owner: [UInt8],
    in table: NFSv4StateTable
  ) {
    self.file = file.detached()
    self.owner = owner
    self.table = table
    isWriter = access.contains(.write)
    state = Mutex((nil, access, user, true))
  }

  var held: NFSv4Stateid? { state.withLock { $0.held } }
  var access: FileAccess { state.withLock { $0.access } }
  var user: AuthsysParms { state.withLock { $0.user } }
  var isInUse: Bool { state.withLock { $0.used } }

  /// Returns an OPEN that denies nothing to others.
  static func operation(
    _ claim: OpenClaim4, _ access: FileAccess, owner: [UInt8], in view: NFSv4Session.View,
    how: Openflag4 = .nocreate, want: UInt32 = OPEN4.SHARE_ACCESS_WANT_NO_DELEG
  ) -> NFSv4Operation {
    var arguments = OPEN4args(
      claim, access: max(access.rawValue & OPEN4.SHARE_ACCESS_BOTH, 1) | want,
      owner: StateOwner4(clientid: view.clientid, owner: owner))
    arguments.openhow = how
    return NFSv4Operation(OPEN.self, arguments, replyBytes: 160)
  }

  func openJob(_ claim: OpenClaim4, in view: NFSv4Session.View) -> NFSv4Job {
    NFSv4Job([.put(file), Self.operation(claim, access, owner: owner, in: view)], as: user)
  }

  func closeJob(in view: NFSv4Session.View) throws(Nfsstat4) -> NFSv4Job {
    guard let stateid = try held?.stateid(in: view) else { throw .NFS4ERR_STALE_STATEID }
    return NFSv4Job(
      [.put(file), .init(CLOSE.self, .init(seqid: 0, openStateid: stateid))], as: user)
  }

  /// Sends OPEN. Repeating it for the same owner yields the same open.
  /// - Parameter other: an open whose access is to be added, and whose user is to be used.
  func open(adding other: (any FilerOpen)? = nil) throws(Nfsstat4) {
    let wanted = access.union(other?.access ?? [])
    let user = other?.user ?? user
    let reply = table.session.call(.query) { view in
      var job = NFSv4Job(
        [.put(file), Self.operation(.fh, wanted, owner: owner, in: view)], as: user)
      job.late = { try? self.adopt($0) }
      return job
    }
    try adopt(reply)
    state.withLock { $0 = ($0.held, $0.access.union(wanted), user, $0.used) }
  }

  /// Takes the stateid from the reply to PUTFH and OPEN, and returns any delegation.
  func adopt(_ reply: NFSv4Reply) throws(Nfsstat4) {
    let result = try reply.result(OPEN.self, at: 1)
    if let stateid = result.delegation.stateid {
      table.delegations.giveBack(NFSv4Stateid(value: stateid, epoch: reply.epoch), of: file)
    }
    adopt(NFSv4Stateid(value: result.stateid, epoch: reply.epoch))
  }

  func adopt(_ new: NFSv4Stateid) {
    table.add(self)
    let isInUse = state.withLock { state in
      guard state.held.map({ $0.epoch <= new.epoch }) ?? true else { return state.used }
      // The replies to several OPENs can be handled in any order.
      let isRepeated = state.held?.value.other == new.value.other
      state.held = NFSv4Stateid(value: isRepeated ? new.value.latest : new.value, epoch: new.epoch)
      return state.used
    }
    if !isInUse { table.close(self) }
  }

  func release() {
    let isOpen = state.withLock { state in
      state.used = false
      return state.held != nil
    }
    if isOpen { table.close(self) }
  }

  func stateid(in view: NFSv4Session.View) throws(Nfsstat4) -> Stateid4 {
    guard let held else { throw .NFS4ERR_STALE_STATEID }
    return try held.stateid(in: view).latest
  }

  func repair() throws(Nfsstat4) {
    let old = held
    if let old, try table.confirm(old) { return }
    if held == old { try open() }
  }
}

/// Keeps a file open until it is released.
final class NFSv4Open: FilerOpen {
  let state: NFSv4OpenState

  init(_ state: NFSv4OpenState) { self.state = state }
  deinit { state.release() }

  var file: NfsFh4 { state.file }
  var access: FileAccess { state.access }
  var user: AuthsysParms { state.user }
}

extension OpenDelegation4 {
  var stateid: Stateid4? {
    switch self {
    case .read(let delegation): delegation.stateid
    case .write(let delegation): delegation.stateid
    case .none, .noneExt: nil
    }
  }
}

extension Problem.Kind {
  static let filerStateRefused = Problem.Kind(
    "filer_state_refused", summary: "the MDS cannot record an open, lock or session at a filer",
    remedy: "check state_dir or etcd, or find the client that holds that many opens or locks")
}
