import ClusterNode
import ClusterRPC
import ClusterWire
import NFSServer
import NIOCore
import RPC
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// Serves parts of blocks to peers with sparse readers (FETCH_RANGE), until a block is in demand.
///
/// A block is in demand if a peer holds it, if a second peer asks for it, or if one peer keeps
/// asking. Peers then fetch it whole and share it, so the ranges that the MDS sends do not multiply
/// with the number of nodes.
final class RangeOrigin<Tree: VirtualFileSystem & ExportPolicy>: Sendable {
  /// The number of ranges of one block that are served. A lower value fetches more blocks that were
  /// hit repeatedly by chance; a higher one costs more round trips before a hot block is cached.
  static var rangesPerBlock: Int { 8 }
  /// The maximum number of replies that are being read or sent, for one member and for all.
  private static var activeLimits: (member: Int, total: Int) { (128, 1024) }

  private struct State: Sendable {
    /// The only member that may get ranges of each block, and how many more it may get.
    var demand = BoundedCache<BlockKey, (member: MemberID, left: Int)>(capacity: 65_536)
    var active: [MemberID: Int] = [:]
    var activeCount = 0
  }

  private let state = Mutex(State())
  private let export: BlockExport<Tree>
  private let threads: ExportThreads
  private let served: Counter
  private let inDemand: Counter
  private let refused: Counter

  init(export: BlockExport<Tree>, threads: ExportThreads, metrics: MetricRegistry) {
    self.export = export
    self.threads = threads
    served = metrics.counter("ranges_served", "Parts of blocks sent to peers for sparse readers.")
    inDemand = metrics.counter(
      "ranges_in_demand", "Range requests that were declined because the block is in demand.")
    refused = metrics.counter(
      "ranges_refused", "Range requests that failed a check or exceeded a limit.")
  }

  /// Replies to a FETCH_RANGE call.
  /// - Parameters:
  ///   - exports: the exports whose files the caller may cache.
  ///   - isHeld: returns whether any peer holds a block.
  func received(
    _ call: MemberCall, exports: [UInt32], access: BlockAccess?, isHeld: (BlockKey) -> Bool
  ) {
    guard let arguments = try? FETCH_RANGE1args(xdr: call.body) else { return call.refuse() }
    guard let file = ExchangedFile(arguments.file) else { return reply(.refused, to: call) }
    guard exports.contains(file.version.file.export) else {
      access?.auditRefusal(of: file, to: call.caller, mayBlock: false)
      return reply(.refused, to: call)
    }
    let key = BlockKey(version: file.version, index: arguments.index)
    guard arguments.range.count <= file.blockBytes / 4, !isHeld(key) else {
      return reply(.inDemand, to: call)
    }
    if let result = begin(key, for: call.member) { return reply(result, to: call) }
    threads.submit(UInt64(file.version.file.export)) { [self] turn in
      var result = FETCH_RANGE1res.refused
      switch turn {
      case .now: result = read(arguments, of: file, for: call, access: access)
      case .silent: break
      case .never: return end(for: call.member)
      }
      let promise = call.connection.eventLoop.makePromise(of: Void.self)
      promise.futureResult.whenComplete { _ in self.end(for: call.member) }
      reply(result, to: call, promise: promise)
    }
  }

  /// Counts a request. Returns nil if it is to be served, and the reply otherwise.
  private func begin(_ key: BlockKey, for member: MemberID) -> FETCH_RANGE1res? {
    state.withLock { state -> FETCH_RANGE1res? in
      let known = state.demand[key] ?? (member: member, left: Self.rangesPerBlock)
      let left = known.member == member ? known.left : 0
      state.demand[key] = (member, max(0, left - 1))
      guard left > 0 else { return .inDemand }
      guard state.active[member, default: 0] < Self.activeLimits.member,
        state.activeCount < Self.activeLimits.total
      else { return .refused }
      state.active[member, default: 0] += 1
      state.activeCount += 1
      return nil
    }
  }

  private func end(for member: MemberID) {
    state.withLock { state in
      let left = state.active[member, default: 1] - 1
      state.active[member] = left > 0 ? left : nil
      state.activeCount -= 1
    }
  }

  private func read(
    _ arguments: FETCH_RANGE1args, of file: ExchangedFile, for call: MemberCall,
    access: BlockAccess?
  ) -> FETCH_RANGE1res {
    let caller = Caller(principal: .none, address: call.address)
    do throws(OriginFailure) {
      try access?.admit(file, member: call.member, caller: caller)
      return .data(try export.readRange(arguments.range, of: file, arguments.index, for: caller))
    } catch {
      if error == .refused { access?.auditRefusal(of: file, to: call.caller, mayBlock: true) }
      return .refused
    }
  }

  private func reply(
    _ result: FETCH_RANGE1res, to call: MemberCall, promise: EventLoopPromise<Void>? = nil
  ) {
    switch result {
    case .data: served.add(1)
    case .inDemand: inDemand.add(1)
    case .refused: refused.add(1)
    }
    call.reply(result, promise: promise)
  }

  /// Forgets blocks that no peer has asked for in five minutes. Call it about once a second.
  func expire(now: Instant) {
    state.withLock { $0.demand.expire(unusedFor: .seconds(300), now: now) }
  }

  var tableSizes: [TableSize] {
    let (blocks, replies) = state.withLock { ($0.demand.count, $0.activeCount) }
    return [TableSize("range_demand", blocks), TableSize("range_replies", replies)]
  }
}
