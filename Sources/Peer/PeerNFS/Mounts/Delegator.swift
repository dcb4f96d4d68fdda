import ClusterWire
import Coherence
import Glibc
import NFSClient
import NFSSessions
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Synchronization
import XDR

/// Lets a peer grant read delegations in the OPENs that it answers. It obtains them from the MDS in
/// bulk, and no OPEN waits for that.
///
/// A delegation lasts no longer than the directory object that lists its file. A kernel lease does
/// not keep a program on the server from replacing the file, but that ends the object.
final class Delegator: Sendable {
  typealias Completion = @Sendable () -> Void

  /// A reply or a shutdown that waits for delegations to end.
  private struct Waiter: Sendable {
    /// Whether it waits for all of them, or only for those that are recalled.
    let needsAll: Bool
    let deadline: Instant
    let resume: Completion
  }

  private struct Client: Sendable {
    var session: MountSession
    var stock = DelegationStock()
    /// Whether a request that ends delegations is under way.
    var isEnding = false
    /// The number of requests for files that are under way.
    var requestCount = 0
    /// The files whose delegations the MDS has just recalled, including those that it has granted.
    var recalled = BoundedCache<FileID, Bool>(capacity: DelegationStock.limit)
    var waiters: [Waiter] = []
    /// The position in the directory log that the delegations were last compared with.
    var checked = (epoch: UInt64(0), position: UInt64(0))

    mutating func takeDueWaiters(now: Instant) -> [Waiter] {
      guard !waiters.isEmpty else { return [] }
      let isInUse = isEnding || requestCount > 0 || stock.isInUse
      let awaitsReturns = stock.awaitsReturns(now: now)
      func isDue(_ waiter: Waiter) -> Bool {
        now >= waiter.deadline || !(waiter.needsAll ? isInUse : awaitsReturns)
      }
      defer { waiters.removeAll(where: isDue) }
      return waiters.filter(isDue)
    }
  }

  private struct State: Sendable {
    var clients: [Clientid4: Client] = [:]
    var demand = DelegationDemand()
    /// The export of each request for files that is under way.
    var requests: [UInt32] = []
    var isStopping = false
  }

  /// The maximum number of requests for one export, so that a stalled one leaves the peer's session
  /// its slots.
  private static let requestLimit = 2

  private let lease: DirectoryLease
  private let mds: ClientSession
  private let sessions: SessionService
  private let state = TableLock(State())

  init(lease: DirectoryLease, mds: ClientSession, sessions: SessionService) {
    self.lease = lease
    self.mds = mds
    self.sessions = sessions
  }

  var count: Int {
    state.withLock {
      $0.clients.values.reduce($0.demand.count) { $0 + $1.stock.count + $1.recalled.count }
    }
  }

  /// Starts to serve a session's client.
  /// - Parameter isRestored: whether an earlier process has served it.
  func add(_ session: MountSession, isRestored: Bool) {
    state.withLock { state in
      state.clients[session.clientid, default: Client(session: session)].session = session
      if isRestored { state.clients[session.clientid]?.stock.hasLostTrack = true }
    }
  }

  // MARK: The client's calls

  /// The number of delegations that clients have got.
  let grantedCount = Atomic<Int>(0)

  /// Returns a delegation for the reply to an OPEN, if there is a spare one.
  func grant(_ file: ListedFile, for ticket: SlotTicket, now: Instant) -> Stateid4? {
    state.withLock { state in
      let stateid = state.clients.change(ticket.clientid) { client in
        client.stock.grant(file, in: CallID(ticket), now: now, hasReply: hasReply)
      }
      guard case let stateid?? = stateid else { return nil }
      state.demand.recordUse()
      grantedCount.add(1, ordering: .relaxed)
      return stateid
    }
  }

  /// Whether the MDS has already granted or declined a delegation on a file.
  func hasEntry(for file: ListedFile, _ context: Call.Context) -> Bool {
    state.withLock { $0.clients.change(context.clientid) { $0.stock.contains(file.id) } }
      == true
  }

  private func hasReply(to call: CallID) -> Bool { sessions.withTable { $0.hasReply(to: call) } }

  /// Records an OPEN that has got no delegation, and asks for some if the file was opened before.
  func recordOpen(of file: ListedFile, in source: Directory, _ context: Call.Context) {
    let (clientid, export) = (context.clientid, file.id.export)
    let request = state.withLock { state -> (files: [ListedFile], serial: Int)? in
      guard state.demand.recordOpen(of: file.id), !state.isStopping,
        state.requests.count(where: { $0 == export }) < Self.requestLimit,
        let position = state.clients.index(forKey: clientid),
        !state.clients.values[position].stock.contains(file.id),
        case let room = DelegationStock.limit - state.clients.values[position].stock.count, room > 0
      else { return nil }
      let missing = source.entries.filter { !state.clients.values[position].stock.contains($0.id) }
      let files = state.demand.choose(
        file, with: missing, limit: min(room, PROXY_DELEGATE.fileLimit), date: Int64(time(nil)))
      state.requests.append(export)
      state.clients.values[position].requestCount += 1
      return (files, state.clients.values[position].stock.request(files, now: context.now))
    }
    guard let (files, serial) = request else { return }
    var arguments = PROXY_DELEGATE4args(clientid: clientid)
    arguments.reader = context.caller.credential
    arguments.files = files.map { .init($0.handle, change: $0.change) }
    send(arguments) { [self] results in
      state.withLock { state in
        if let position = state.requests.firstIndex(of: export) {
          state.requests.remove(at: position)
        }
      }
      record(results, for: files, serial: serial, of: clientid)
    }
  }

  private func record(
    _ results: PROXY_DELEGATE4resok?, for files: [ListedFile], serial: Int, of clientid: Clientid4
  ) {
    let stateids = results?.stateids.count == files.count ? results?.stateids : nil
    let install: Completion = { [self] in
      change(clientid) { client, now in
        client.requestCount = max(0, client.requestCount - 1)
        for (position, file) in files.enumerated() {
          client.stock.record(stateids?[position], for: file.id, serial: serial, now: now)
        }
      }
    }
    guard let results, stateids?.contains(where: { $0 != nil }) == true else { return install() }
    lease.withView {
      $0.follower.require((results.epoch, results.position), now: MonotonicClock.now())
    }
    endOutdated(of: clientid, then: install)
  }

  /// Returns the delegated version, if the peer may answer a call about this delegation.
  func held(_ stateid: Stateid4, _ context: Call.Context) -> ListedFile? {
    guard let handle = context.handle, !context.isInDoubt else { return nil }
    return state.withLock { state in
      state.clients.change(context.clientid) { $0.stock.held(stateid, of: handle) } ?? nil
    }
  }

  /// Takes a client's DELEGRETURN, and keeps the delegation for its next OPEN.
  /// - Returns: false if the MDS must get the call.
  func takeBack(_ stateid: Stateid4, for ticket: SlotTicket, _ context: Call.Context) -> Bool {
    guard let handle = context.handle, !context.isInDoubt else { return false }
    return state.withLock { state in
      let file = state.clients.change(ticket.clientid) { client in
        let file = client.stock.held(stateid, of: handle)
        if let file { client.stock.takeBack(file, in: CallID(ticket), now: context.now) }
        return file
      }
      guard case let file?? = file else { return false }
      state.demand.recordReturn(of: file.id)
      return true
    }
  }

  /// Forgets a delegation whose DELEGRETURN is about to be relayed.
  func forget(_ stateid: Stateid4, on file: NfsFh4?, of clientid: Clientid4) {
    change(clientid) { client, _ in
      client.stock.forget(stateid.other)
      if let file { client.recalled[FileID(hashing: file.bytes)] = nil }
    }
  }

  // MARK: Recalls

  /// Records a callback of the MDS before the client gets it.
  /// - Returns: a function that turns the client's reply into the one for the MDS.
  func observe(_ callback: ByteBuffer) -> @Sendable (ByteBuffer) -> ByteBuffer {
    var decoder = XDRDecoder(callback)
    guard (try? CbCompoundArguments(from: &decoder).operationCount) == 2,
      (try? decoder.uint32()) == CB_SEQUENCE.opnum.rawValue,
      let session = try? CB_SEQUENCE4args(from: &decoder).sessionid,
      (try? decoder.uint32()) == CB_RECALL.opnum.rawValue,
      let recall = try? CB_RECALL4args(from: &decoder)
    else { return { $0 } }
    // A session ID starts with the client ID.
    let (clientid, stateid) = (session.high, recall.stateid)
    var open: CallID?
    change(clientid) { client, now in
      open = client.stock.recordRecall(recall, now: now)
      client.recalled[FileID(hashing: recall.fh.bytes)] = true
    }
    let mayBeEarly = open.map { !hasReply(to: $0) } == true
    return { [self] reply in
      let status = reply.peekInteger(as: UInt32.self).flatMap(Nfsstat4.init)
      guard status == .NFS4ERR_BAD_STATEID || status == .NFS4ERR_BADHANDLE else { return reply }
      guard mayBeEarly else {
        forget(stateid, on: recall.fh, of: clientid)
        return reply
      }
      // The recall may have overtaken the reply to the OPEN (RFC 8881 §2.10.6.3).
      var delayed = reply
      for offset in [reply.readerIndex, reply.writerIndex - 4] {
        delayed.setInteger(Nfsstat4.NFS4ERR_DELAY.rawValue, at: offset)
      }
      return delayed
    }
  }

  /// Keeps a client that is granted a lock from opening files that were replaced before. Call it
  /// after `DirectoryFollower.require`.
  /// - Parameters:
  ///   - locked: the locked file. A client that returns its delegation sends the locks that it has
  ///     taken under it, and returns nothing else until they are granted.
  ///   - completion: called on any thread.
  func endOutdated(
    of clientid: Clientid4, locked: NfsFh4? = nil, then completion: @escaping Completion
  ) {
    let mayOpenOutdated = state.withLock { state in
      state.clients.change(clientid) { client in
        let file = locked.map { FileID(hashing: $0.bytes) }
        return client.stock.heldCount > 0
          && file.map { client.stock.isHeld($0) || client.recalled[$0] != nil } != true
      }
    }
    guard mayOpenOutdated == true else { return completion() }
    let proceed: Completion = { [self] in
      let position = lease.withView { $0.follower.acknowledged }
      let checked = state.withLock { $0.clients.change(clientid) { $0.checked } }
      if checked.map({ $0 != position }) == true { compareWithDirectories(clientid) }
      wait(for: clientid, needsAll: false, completion)
    }
    if lease.withView({ $0.follower.isBehind }) {
      lease.afterReadingLog(proceed)
    } else {
      proceed()
    }
  }

  /// Ends the delegations whose directory objects have ended. It counts as a use of the others.
  private func compareWithDirectories(_ clientid: Clientid4) {
    guard let sources = state.withLock({ $0.clients.change(clientid) { $0.stock.sources } }),
      !sources.isEmpty
    else { return }
    let now = MonotonicClock.now()
    let (ended, position) = lease.withView { view in
      let ended = sources.filter { name in
        guard
          case .found(let object) = view.cache.directory(name.directory, part: name.part, now: now)
        else { return true }
        return object.name != name
      }
      return (ended, view.follower.acknowledged)
    }
    change(clientid) { client, now in
      client.checked = position
      if !ended.isEmpty { client.stock.endAll(now: now) { ended.contains($0.source) } }
    }
  }

  /// Ends all delegations of a client.
  /// - Parameter completion: called on any thread when the MDS has them back, or after a few
  ///   seconds.
  func endAll(of clientid: Clientid4, then completion: Completion? = nil) {
    change(clientid) { client, now in client.stock.endAll(now: now) }
    if let completion { wait(for: clientid, needsAll: true, completion) }
  }

  /// Ends all delegations before the peer exits, because no recall could reach its clients then.
  func stop() async {
    let clients = state.withLock { state in
      state.isStopping = true
      return Array(state.clients.keys)
    }
    await withTaskGroup { tasks in
      for clientid in clients {
        tasks.addTask { [self] in
          await withCheckedContinuation { done in endAll(of: clientid) { done.resume() } }
        }
      }
    }
  }

  private func wait(for clientid: Clientid4, needsAll: Bool, _ completion: @escaping Completion) {
    let isKnown = change(clientid) { client, now in
      let deadline = now + DelegationStock.recallWait
      client.waiters.append(Waiter(needsAll: needsAll, deadline: deadline, resume: completion))
    }
    if !isKnown { completion() }
  }

  /// Call it about once a second.
  /// - Parameter isKnown: whether a client still exists.
  func expire(now: Instant, isKnown: (Clientid4) -> Bool) {
    let clients = state.withLock { state in
      state.demand.expire(now: now)
      return Array(state.clients.keys)
    }
    for clientid in clients {
      guard isKnown(clientid) else {
        let waiters = state.withLock { $0.clients.removeValue(forKey: clientid)?.waiters }
        for waiter in waiters ?? [] { waiter.resume() }
        continue
      }
      compareWithDirectories(clientid)
      change(clientid) { client, now in
        client.stock.expire(now: now)
        client.recalled.expire(now: now)
      }
    }
  }

  // MARK: Requests

  /// Changes a client's record, tells the MDS of the delegations that have ended, and resumes what
  /// has waited for that.
  /// - Parameter maySend: false after a failure, which `expire` repeats.
  /// - Returns: false if the client is unknown.
  @discardableResult
  private func change(
    _ clientid: Clientid4, maySend: Bool = true, _ body: (inout Client, Instant) -> Void
  ) -> Bool {
    let now = MonotonicClock.now()
    let isConnected = mds.connection != nil
    let due = state.withLock { state in
      state.clients.change(clientid) { client -> (PROXY_DELEGATE4args?, [Waiter]) in
        body(&client, now)
        var endings: PROXY_DELEGATE4args?
        if maySend, isConnected, !client.isEnding {
          let mayRecall = !client.session.hasEnded && client.session.mayAnswer(at: now)
          endings = client.stock.takeEndings(of: clientid, mayRecall: mayRecall)
          client.isEnding = endings != nil
        }
        return (endings, client.takeDueWaiters(now: now))
      }
    }
    guard let (endings, waiters) = due else { return false }
    for waiter in waiters { waiter.resume() }
    guard let endings else { return true }
    send(endings) { [self] results in
      change(clientid, maySend: results != nil) { client, _ in
        client.isEnding = false
        if results == nil { client.stock.putBack(endings) }
      }
    }
    return true
  }

  /// - Parameter completion: called with nil if the request has failed.
  private func send(
    _ arguments: PROXY_DELEGATE4args,
    completion: @escaping @Sendable (PROXY_DELEGATE4resok?) -> Void
  ) {
    let sentCount = TableLock(0)
    // A timeout would replace the connection, and so interrupt all exports.
    let request = ClientSession.Request(isRepeatable: true, timeout: .hours(1)) { builder in
      sentCount.withLock { $0 += 1 }
      builder.append(PROXY_DELEGATE.self, arguments)
    } completion: { [self] reply in
      var results: PROXY_DELEGATE4resok?
      switch reply.decode({ all throws(CompoundError) in try all.next(PROXY_DELEGATE.self) }) {
      case .success(let decoded): results = decoded
      // The MDS has no delegations for this client, because it has forgotten it or is older.
      case .failure(.status(.NFS4ERR_STALE_CLIENTID, _)), .failure(.status(.NFS4ERR_OP_ILLEGAL, _)):
        results = PROXY_DELEGATE4resok()
      case .failure: break
      }
      // A reply that was lost may have granted delegations.
      if !arguments.files.isEmpty, sentCount.withLock({ $0 }) > (results == nil ? 0 : 1) {
        state.withLock { $0.clients[arguments.clientid]?.stock.hasLostTrack = true }
      }
      completion(results)
    }
    mds.submit(request)
  }
}
