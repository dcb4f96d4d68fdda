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
/// decided here. The gate sends PERMIT once for each other member and export. On an export with
/// `serve.private`, it also asks for each member and private permission class, and for each file
/// whose class it does not know. Without a reply the requester is left to ask the MDS itself.
package final class UploadGate: Sendable {
  private struct Waiter: Sendable {
    var resume: @Sendable (PERMIT1reply) -> Void
  }

  private struct State: Sendable {
    var rules: KEEP1res?
    /// The cached replies to PERMIT. They are keyed by all arguments, because a forged filehandle
    /// can hash to another file's ID.
    var replies = BoundedCache<PERMIT1args, (reply: PERMIT1reply, at: Instant)>(capacity: 65_536)
    /// The permission class of each object, or 0 if it is public, by the upper half of its ID.
    /// A pack has no version, because all of its bundles are in one class.
    var classes = BoundedCache<UInt64, (change: UInt64?, id: UInt64)>(capacity: 262_144)
    var waiting: [PERMIT1args: [Waiter]] = [:]
    var waiterCounts: [MemberID: Int] = [:]
    /// Until when a member may answer a new request under earlier rules.
    var settledAt = Instant.zero
    /// The result of `takeUnchecked`.
    var unchecked: Set<FileID>? = []
  }

  /// The maximum number of requests of one member that wait for the MDS.
  private static let waiterLimit = 1024
  /// How long a refusal is reused. A longer time delays a member that was granted access since.
  private static let refusalMemory = Duration.seconds(1)
  /// How long a permission is reused. A longer time keeps a node admitted for longer after its
  /// users have lost access.
  private static let permissionMemory = Duration.seconds(300)
  /// The maximum number of files in `unchecked`. With more, the whole cache is checked instead.
  private static let uncheckedLimit = 65_536

  private let state = TableLock(State())
  private let links: BlockLinks
  private let logger: Logger

  init(links: BlockLinks, logger: Logger) {
    self.links = links
    self.logger = logger
  }

  /// Applies the MDS's latest rules.
  package func update(_ rules: KEEP1res) {
    let now = MonotonicClock.now()
    state.withLock { state in
      if state.rules?.rules != rules.rules || rules.rules == 0 {
        state.replies.removeAll()
        state.classes.removeAll()
        state.settledAt = now + Self.permissionMemory
      }
      state.rules = rules
    }
  }

  /// Records that a block has entered the cache. If earlier rules may have allowed that, and the
  /// file may be private, it needs a check of its own: the check of the whole cache may be over.
  /// - Parameter requestedAt: when this peer asked for the block.
  func recordCached(_ file: FileID, requestedAt: Instant) {
    state.withLock { state in
      guard requestedAt < state.settledAt, let rules = state.rules,
        rules.privateExports.contains(file.export) || !rules.exports.contains(file.export)
      else { return }
      state.unchecked?.insert(file)
      if state.unchecked?.count == Self.uncheckedLimit { state.unchecked = nil }
    }
  }

  /// Returns the files that `recordCached` has selected since the last call; nil if too many.
  func takeUnchecked() -> Set<FileID>? {
    state.withLock { Swift.exchange(&$0.unchecked, with: []) }
  }

  /// The exports whose files this peer may cache; nil until the MDS has sent its rules.
  var exports: [UInt32]? { state.withLock { $0.rules?.exports } }

  /// Records the permission class of an object, as the MDS has stated it.
  /// - Parameter id: 0 if it is public.
  func record(_ id: UInt64, of object: ObjectID, version: FileVersion) {
    state.withLock { state in
      guard state.rules?.privateExports.contains(version.file.export) == true else { return }
      state.classes[version.file.high] = (object.name?.kind == .bundle ? nil : version.change, id)
    }
  }

  /// Forgets the classes of files that the MDS has withdrawn; nil stands for all.
  func forgetClasses(of files: [UInt64]?) {
    state.withLock { state in
      guard let files else { return state.classes.removeAll() }
      for file in files { state.classes[file] = nil }
    }
  }

  /// Checks a LOCATE or FETCH.
  /// - Parameter completion: called once, on any thread, with whether the request may proceed.
  func check(
    _ call: MemberCall, for file: BlockFile, completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard let rules = state.withLock({ $0.rules }) else { return completion(false) }
    let id = file.version.file
    guard rules.exports.contains(id.export) else { return completion(false) }
    let permissionClass = permissionClass(of: file, under: rules)
    if permissionClass == 0, rules.admits(call.address) { return completion(true) }
    let procedure = call.procedure
    let finish = Waiter { [logger] reply in
      if reply.result == .PERMIT1_REFUSED {
        logger.audit(
          .fetchRefused, caller: call.caller.name,
          object: "file \(String(id.high, radix: 16)) of export \(id.export)")
      }
      completion(reply.allows(procedure))
    }
    let byFile = PERMIT1args(
      member: call.member, address: call.address, export: id.export, file: file.wire)
    guard let permissionClass else {
      return decide(byFile, for: procedure, under: rules.rules, finish)
    }
    var byClass = byFile
    byClass.file = nil
    byClass.permissionClass = permissionClass
    decide(
      byClass, for: procedure, under: rules.rules,
      Waiter { [self] reply in
        // The requester or this peer can lack the class and still have a right to one file, by a
        // grant or a `warm` job. An MDS that has not replied is not asked again.
        let hasReplied = reply.result == .PERMIT1_REFUSED || reply.permissionClass != 0
        guard permissionClass != 0, hasReplied, !reply.allows(procedure) else {
          return finish.resume(reply)
        }
        decide(byFile, for: procedure, under: rules.rules, finish)
      })
  }

  /// Decides whether a member could fetch a file from this peer without a client's grant.
  /// - Parameter completion: called once, on any thread.
  func mayHandOff(
    _ file: BlockFile, to member: MemberID, completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard let rules = state.withLock({ $0.rules }) else { return completion(false) }
    let id = permissionClass(of: file, under: rules)
    guard id != 0 else { return completion(true) }
    // The MDS knows the address of a registered peer.
    var question = PERMIT1args(
      member: member, address: .unknown, export: file.version.file.export,
      file: id == nil ? file.wire : nil)
    question.permissionClass = id ?? 0
    decide(question, for: .FETCH, under: rules.rules, Waiter { completion($0.result.isGranted) })
  }

  /// Returns 0 if a file is public, and nil if its class is not known.
  private func permissionClass(of file: BlockFile, under rules: KEEP1res) -> UInt64? {
    guard rules.privateExports.contains(file.version.file.export) else { return 0 }
    let known = state.withLock { $0.classes.use(file.version.file.high) }
    return known?.change ?? file.version.change == file.version.change ? known?.id : nil
  }

  private func decide(
    _ question: PERMIT1args, for procedure: BlockProtocol.Procedure, under rules: UInt64,
    _ waiter: Waiter
  ) {
    let now = MonotonicClock.now()
    let (known, isFirst) = state.withLock { state -> (PERMIT1reply?, Bool) in
      if let known = state.replies.use(question),
        now - known.at
          < (known.reply.allows(procedure) ? Self.permissionMemory : Self.refusalMemory)
      {
        return (known.reply, false)
      }
      guard state.waiterCounts[question.member, default: 0] < Self.waiterLimit else {
        return (PERMIT1reply(.PERMIT1_UNDECIDED), false)
      }
      state.waiterCounts[question.member, default: 0] += 1
      state.waiting[question, default: []].append(waiter)
      return (nil, state.waiting[question]?.count == 1)
    }
    if let known { waiter.resume(known) }
    if isFirst { ask(question, under: rules) }
  }

  private func ask(_ question: PERMIT1args, under rules: UInt64) {
    // The timeout is shorter than that of the LOCATE that may be waiting.
    links.call(BlockLinks.originLink, .PERMIT, question, timeout: .seconds(3)) { result in
      let reply = (try? PERMIT1reply(xdr: result.get())) ?? PERMIT1reply(.PERMIT1_UNDECIDED)
      let now = MonotonicClock.now()
      if reply.result == .PERMIT1_PUBLIC || reply.permissionClass != 0,
        let file = question.file.flatMap({ BlockFile($0) })
      {
        self.record(reply.permissionClass, of: file.objectID, version: file.version)
      }
      let waiters = self.state.withLock { state -> [Waiter] in
        if state.rules?.rules == rules { state.replies[question] = (reply, now) }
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
    let permits = state.withLock { $0.replies.count + $0.waiting.count + $0.classes.count }
    let unchecked = state.withLock { $0.unchecked?.count ?? 0 }
    return [TableSize("upload_permits", permits + unchecked)]
  }
}

extension PERMIT1reply {
  /// Whether the requester may proceed. A reply with a class says that the requester may have the
  /// object. This peer can then be its tracker, even if it may not have the object itself.
  fileprivate func allows(_ procedure: BlockProtocol.Procedure) -> Bool {
    result.isGranted || procedure == .LOCATE && permissionClass != 0
  }
}
