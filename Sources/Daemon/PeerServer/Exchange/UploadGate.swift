import ClusterNode
import ClusterRPC
import ClusterWire
import Logging
import NFSv4
import NIOCore
import Support
import Swarm
import Synchronization
import Telemetry

/// Decides whether a member may have the blocks that it requests from this peer.
///
/// The MDS's rules name a network whose members may have all public files, so most requests are
/// decided here. The gate sends PERMIT once for each other member and export, and for each file of
/// an export with `serve.private`. Without a reply the requester is left to ask the MDS itself.
final class UploadGate: Sendable {
  private struct Waiter: Sendable {
    var resume: @Sendable (PERMIT1res) -> Void
  }

  private struct State: Sendable {
    var rules: KEEP1res?
    /// The cached replies to PERMIT. They are keyed by all arguments, because a forged filehandle
    /// can hash to another file's ID.
    var replies = BoundedCache<PERMIT1args, (reply: PERMIT1res, at: Instant)>(capacity: 65_536)
    var waiting: [PERMIT1args: [Waiter]] = [:]
    var waiterCounts: [MemberID: Int] = [:]
  }

  /// The maximum number of requests of one member that wait for the MDS.
  private static let waiterLimit = 1024
  /// How long a refusal is reused. A longer time delays a member that was granted access since.
  private static let refusalMemory = Duration.seconds(1)

  private let state = TableLock(State())
  private let links: BlockLinks
  private let logger: Logger

  init(links: BlockLinks, logger: Logger) {
    self.links = links
    self.logger = logger
  }

  /// Applies the MDS's latest rules.
  func update(_ rules: KEEP1res) {
    state.withLock { state in
      if state.rules?.rules != rules.rules || rules.rules == 0 { state.replies.removeAll() }
      state.rules = rules
    }
  }

  /// Checks a LOCATE or FETCH.
  /// - Parameter completion: called once, on any thread, with whether the request may proceed.
  func check(
    _ call: MemberCall, for file: ExchangedFile, completion: @escaping @Sendable (Bool) -> Void
  ) {
    // The handlers themselves reject requests that precede the first rules.
    guard let rules = state.withLock({ $0.rules }) else { return completion(true) }
    let id = file.version.file
    guard rules.exports.contains(id.export) else { return completion(false) }
    let isPerFile = rules.privateExports.contains(id.export)
    let isAdmitted = rules.admits(call.address)
    if isAdmitted, !isPerFile { return completion(true) }
    let question = PERMIT1args(
      member: call.member, address: call.address, export: id.export,
      file: isPerFile ? file.wire : nil)
    let waiter = Waiter { [logger] reply in
      if reply == .PERMIT1_REFUSED {
        logger.audit(
          .fetchRefused, caller: call.caller.name,
          object: "file \(String(id.high, radix: 16)) of export \(id.export)")
      }
      completion(reply.isGranted)
    }
    let now = MonotonicClock.now()
    let (known, isFirst) = state.withLock { state -> (PERMIT1res?, Bool) in
      if isAdmitted, let known = state.replies.use(Self.forAnyMember(question)) {
        return (known.reply, false)
      }
      if let known = state.replies.use(question),
        known.reply.isGranted || now - known.at < Self.refusalMemory
      {
        return (known.reply, false)
      }
      guard state.waiterCounts[call.member, default: 0] < Self.waiterLimit else {
        return (.PERMIT1_UNDECIDED, false)
      }
      state.waiterCounts[call.member, default: 0] += 1
      state.waiting[question, default: []].append(waiter)
      return (nil, state.waiting[question]?.count == 1)
    }
    if let known { waiter.resume(known) }
    if isFirst { ask(question, under: rules.rules) }
  }

  private static func forAnyMember(_ question: PERMIT1args) -> PERMIT1args {
    PERMIT1args(member: 0, address: .unknown, export: question.export, file: question.file)
  }

  private func ask(_ question: PERMIT1args, under rules: UInt64) {
    // The timeout is shorter than that of the LOCATE that may be waiting.
    links.call(BlockLinks.originLink, .PERMIT, question, timeout: .seconds(3)) { result in
      let reply = (try? PERMIT1res(xdr: result.get())) ?? .PERMIT1_UNDECIDED
      let now = MonotonicClock.now()
      let waiters = self.state.withLock { state -> [Waiter] in
        if state.rules?.rules == rules {
          state.replies[question] = (reply, now)
          if reply == .PERMIT1_PUBLIC { state.replies[Self.forAnyMember(question)] = (reply, now) }
        }
        let waiters = state.waiting.removeValue(forKey: question) ?? []
        let left = state.waiterCounts[question.member, default: 0] - waiters.count
        state.waiterCounts[question.member] = left > 0 ? left : nil
        return waiters
      }
      for waiter in waiters { waiter.resume(reply) }
    }
  }

  func expire(now: Instant) { state.withLock { $0.replies.expire(now: now) } }

  var tableSizes: [TableSize] {
    [TableSize("upload_permits", state.withLock { $0.replies.count + $0.waiting.count })]
  }
}
