import Dispatch
import Exports
import NFSClient
import NFSv4
import ONCRPC
import Support
import Synchronization

/// Packs jobs into COMPOUNDs, and sends each job until it has a final result.
private struct NFSv4Batch {
  typealias Build = (Int, NFSv4Session.View) throws(Nfsstat4) -> NFSv4Job

  /// One COMPOUND in flight.
  private final class Flight: Sendable {
    struct State {
      /// The replies up to the first job that has failed.
      var result: Result<[NFSv4Reply], ClientError>?
      /// The session's count of interruptions at the first transmission.
      var interruptions: Int?
      var isAbandoned = false
      /// The time of the last transmission, and the bytes that had been received until then.
      var sent: (at: Instant, byteCount: Int)?
    }

    let jobs: [(index: Int, job: NFSv4Job)]
    let state = Mutex(State())
    let end = DispatchSemaphore(value: 0)

    var isBulk: Bool { jobs[0].job.isBulk }

    init(_ jobs: [(index: Int, job: NFSv4Job)]) { self.jobs = jobs }
  }

  /// The maximum number of COMPOUNDs that one caller has in flight.
  private static let window = 16
  /// An allowance for the headers of RPC and COMPOUND and for SEQUENCE in a reply.
  private static let headerBytes = 128
  /// An allowance for the arguments of an operation that shares its COMPOUND with other jobs.
  private static let argumentBytes = NFS4.FHSIZE + 12

  private let session: NFSv4Session
  private let kind: NFSv4Job.Kind
  private let start = MonotonicClock.now()
  private let deadline: DispatchTime
  private var replies: [NFSv4Reply]
  /// The jobs that remain to be sent, with the next one last.
  private var pending: [Int]
  /// The jobs that were too large for a shared COMPOUND.
  private var solitary: Set<Int> = []
  /// The changes that may have run in a lost session, and the epoch of that session.
  private var doubts: [Int: Int] = [:]
  private var mustPause = false

  init(_ count: Int, _ kind: NFSv4Job.Kind, in session: NFSv4Session, until end: DispatchTime?) {
    self.session = session
    self.kind = kind
    switch kind {
    case .query: deadline = end ?? .now() + session.options.readTimeout.inSeconds
    case .recovery: deadline = .now() + 60
    case .state, .change: deadline = .distantFuture
    }
    replies = Array(repeating: NFSv4Reply(status: .NFS4ERR_DELAY), count: count)
    pending = (0..<count).reversed()
  }

  mutating func run(_ build: Build) -> [NFSv4Reply] {
    session.addCallers(1)
    defer { session.addCallers(-1) }
    var pause = 0.005
    while !pending.isEmpty,
      let view = kind == .recovery ? session.view : wait(for: session.ready(until:))
    {
      for flight in pack(view, build).map({ send($0, epoch: view.epoch) }) {
        let isOver =
          wait(isBulk: flight.isBulk) { flight.end.wait(timeout: $0) == .success ? true : nil }
          == nil
        let state = flight.state.withLock { state in
          state.isAbandoned = isOver
          return state
        }
        if state.result != nil { finish(flight, state, epoch: view.epoch) }
      }
      guard mustPause else { continue }
      mustPause = false
      guard .now() + pause < deadline else { break }
      _ = DispatchSemaphore(value: 0).wait(timeout: .now() + pause)
      pause = min(pause * 2, 0.5)
    }
    return replies
  }

  /// Repeats a timed wait until it succeeds, and notes a stall.
  private func wait<Value>(isBulk: Bool = false, for attempt: (DispatchTime) -> Value?) -> Value? {
    while !session.isShutDown {
      // The caller would only ask again for data that is on its way.
      let deadline = isBulk && session.options.meter.isMoving ? .distantFuture : deadline
      // A reply that has arrived is still taken.
      if kind == .query, session.options.meter.mustYield(since: start) { return attempt(.now()) }
      let stall = DispatchTime.now() + FilerMeter.stallTime.inSeconds
      if let value = attempt(min(stall, deadline)) { return value }
      if .now() >= stall, !session.hasRecentReply {
        session.options.meter.setStalled(true)
      }
      if .now() >= deadline { break }
    }
    return nil
  }

  private mutating func pack(_ view: NFSv4Session.View, _ build: Build) -> [Flight] {
    let limits = view.limits
    // Besides SEQUENCE, the credential needs up to three more allowances.
    let fitting = Int(limits.maxrequestsize) / Self.argumentBytes - 4
    let maxOperations = min(Int(limits.maxoperations) - 1, fitting)
    let cached = kind == .change ? limits.maxresponsesizeCached : .max
    let maxBytes = Int(min(limits.maxresponsesize, cached)) - Self.headerBytes
    var compounds: [[(index: Int, job: NFSv4Job)]] = []
    var free = (operations: 0, bytes: 0)
    while compounds.count < Self.window, let index = pending.popLast() {
      guard doubts[index] != view.epoch else {
        session.report("it has dropped the session before it repeated the reply to a change")
        replies[index].status = .NFS4ERR_IO
        continue
      }
      var job: NFSv4Job
      do { job = try build(index, view) } catch {
        replies[index].status = error
        continue
      }
      while job.operations.count > job.requiredCount,
        job.operations.count > maxOperations || job.replyBytes > maxBytes
      { job.operations.removeLast() }
      let isAlone = kind == .change || job.isAlone || solitary.contains(index)
      if isAlone || compounds.last?.last?.job.user != job.user
        || job.operations.count > free.operations || job.replyBytes > free.bytes
      {
        compounds.append([])
        free = (isAlone ? 0 : maxOperations, maxBytes)
      }
      compounds[compounds.count - 1].append((index, job))
      free = (free.operations - job.operations.count, free.bytes - job.replyBytes)
    }
    return compounds.map(Flight.init)
  }

  private func send(_ flight: Flight, epoch: Int) -> Flight {
    let request = ClientSession.Request(
      credential: flight.jobs[0].job.user.credential, isRepeatable: kind != .change
    ) { [session] builder in
      session.options.meter.requests.add(1, ordering: .relaxed)
      let count = session.interruptions.load(ordering: .relaxed)
      let sent = (MonotonicClock.now(), session.receivedBytes)
      flight.state.withLock { state in
        state.interruptions = state.interruptions ?? count
        state.sent = sent
      }
      for (_, job) in flight.jobs { for operation in job.operations { operation.append(&builder) } }
    } completion: { [session] outcome in
      if flight.isBulk { session.bulk.finish(in: session) }
      if case .success = outcome, let sent = flight.state.withLock({ $0.sent }) {
        session.options.meter.recordReply(
          sentAt: sent.at, byteCount: session.receivedBytes - sent.byteCount)
      }
      let result = outcome.decode { results in
        var replies: [NFSv4Reply] = []
        for (_, job) in flight.jobs where replies.last?.status ?? .NFS4_OK == .NFS4_OK {
          replies.append(NFSv4Reply(to: job, from: &results, epoch: epoch))
        }
        return replies
      }
      let isAbandoned = flight.state.withLock { state in
        state.result = result
        return state.isAbandoned
      }
      flight.end.signal()
      guard isAbandoned, let replies = try? result.get() else { return }
      for (reply, (_, job)) in zip(replies, flight.jobs) { job.late?(reply) }
    }
    if flight.isBulk {
      session.bulk.submit(request, in: session)
    } else {
      session.slots.submit(request)
    }
    return flight
  }

  private mutating func finish(_ flight: Flight, _ state: Flight.State, epoch: Int) {
    var failure: NFSv4Reply
    switch state.result {
    case .success(let replies):
      for (reply, (index, job)) in zip(replies, flight.jobs) {
        accept(reply, to: job, at: index, isShared: flight.jobs.count > 1)
      }
      return pending += flight.jobs.dropFirst(replies.count).map(\.index).reversed()
    case .failure(.status(let status, _)): failure = NFSv4Reply(status: status)
    case .failure(.malformed(let defect)): failure = NFSv4Reply(status: .NFS4ERR_IO, defect: defect)
    default:
      // The session has ended, or its queue is full.
      guard kind != .recovery else { return pending.removeAll() }
      let count = session.interruptions.load(ordering: .relaxed)
      if kind == .change, let first = state.interruptions, first != count {
        doubts[flight.jobs[0].index] = epoch
      }
      failure = NFSv4Reply(status: .NFS4ERR_DELAY)
    }
    failure.epoch = epoch
    for (index, job) in flight.jobs {
      accept(failure, to: job, at: index, isShared: flight.jobs.count > 1)
    }
  }

  /// Stores a reply, or arranges for the job to be sent again.
  private mutating func accept(_ reply: NFSv4Reply, to job: NFSv4Job, at index: Int, isShared: Bool)
  {
    var reply = reply
    let hasFailed = reply.values.count < job.requiredCount
    switch reply.status {
    case .NFS4ERR_RETRY_UNCACHED_REP where kind != .change, .NFS4ERR_DELAY, .NFS4ERR_GRACE,
      .NFS4ERR_STALE_CLIENTID, .NFS4ERR_BADSESSION, .NFS4ERR_DEADSESSION:
      guard hasFailed else { break }
      let isLost = [.NFS4ERR_STALE_CLIENTID, .NFS4ERR_BADSESSION, .NFS4ERR_DEADSESSION]
        .contains(reply.status)
      if isLost, reply.epoch == session.view.epoch { session.replace() }
      if reply.status == .NFS4ERR_GRACE { session.recordGrace() }
      mustPause = true
      return pending.insert(index, at: 0)
    case .NFS4ERR_REP_TOO_BIG, .NFS4ERR_REQ_TOO_BIG, .NFS4ERR_TOO_MANY_OPS, .NFS4ERR_RESOURCE,
      .NFS4ERR_REP_TOO_BIG_TO_CACHE, .NFS4ERR_RETRY_UNCACHED_REP, .NFS4ERR_BADXDR:
      guard !isShared else {
        solitary.insert(index)
        return pending.append(index)
      }
      if hasFailed { reply.defect = "\(reply.status)" }
      reply.status = .NFS4ERR_IO
    case .NFS4ERR_FHEXPIRED: reply.status = .NFS4ERR_STALE
    case .NFS4ERR_OP_ILLEGAL: reply.status = .NFS4ERR_NOTSUPP
    case .NFS4ERR_WRONGSEC:
      reply.status = .NFS4ERR_ACCESS
      reply.needsOtherSecurity = true
    default: break
    }
    if let defect = reply.defect, !job.hasFallback { session.report(defect) }
    replies[index] = reply
  }
}

extension NFSv4Session {
  /// Runs independent jobs. One that has not finished in time has the status NFS4ERR_DELAY.
  /// - Parameter build: returns the job with an index. It is called again for each attempt, and
  ///   what it throws becomes the job's status.
  func batch(
    _ count: Int, _ kind: NFSv4Job.Kind, until deadline: DispatchTime? = nil,
    _ build: (Int, View) throws(Nfsstat4) -> NFSv4Job
  ) -> [NFSv4Reply] {
    var batch = NFSv4Batch(count, kind, in: self, until: deadline)
    return options.meter.waiting { batch.run(build) }
  }

  /// Runs one job.
  func call(
    _ kind: NFSv4Job.Kind, until deadline: DispatchTime? = nil,
    _ build: (View) throws(Nfsstat4) -> NFSv4Job
  ) -> NFSv4Reply {
    batch(1, kind, until: deadline) { _, view throws(Nfsstat4) in try build(view) }[0]
  }

  /// Reports an invalid reply, and returns the status of the call.
  func invalid(_ defect: String) -> Nfsstat4 {
    report(defect)
    return .NFS4ERR_IO
  }
}
