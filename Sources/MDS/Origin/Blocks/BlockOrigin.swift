import AdminAPI
import Availability
import ClusterNode
import ClusterRPC
import ClusterWire
import Exports
import Logging
import NFSServer
import NFSState
import NFSv4
import NIOCore
import NIOPosix
import Placement
import RPC
import Support
import Swarm
import Synchronization
import Telemetry
import VFS

/// Serves blocks to peers. This is the I/O shell of an `OriginExchange`, which decides which
/// requests to serve, when, and which to redirect.
package final class BlockOrigin: MemberCallHandler {
  /// The possible block sizes. Each node's configuration selects one.
  package static let blockSizes = (16...20).map { 1 << $0 }

  private struct State: Sendable {
    var exchange: OriginExchange
    var calls: [ExchangeToken: (call: MemberCall, request: FetchRequest)] = [:]
    var nextToken: ExchangeToken = 1
    /// For each member, the members that reported corrupt blocks from it.
    var reporters = BoundedCache<MemberID, Set<MemberID>>(capacity: 4096)
    var lenders = Lenders()
    /// By export. An entry ends with its last read.
    var filerReads: [UInt32: FilerReads] = [:]
  }

  /// Processes a peer's report from an address and returns the reply with the peer's jobs; nil if
  /// the report is invalid.
  package typealias Reporting =
    @Sendable (_ caller: MemberIdentity, _ address: HostAddress, _ json: [UInt8]) -> [UInt8]?

  /// Receives each block of a FETCH that the MDS sends, with its size, on a thread that may block.
  /// For a redirected FETCH it receives the first block and no size, and must not block.
  package typealias FetchObserver =
    @Sendable (MemberCall, FetchRequest, _ index: UInt32, _ sentBytes: Int?) -> Void

  /// A closure stored directly in a `Mutex` gains a wrapper on each access; a struct field does
  /// not.
  private struct Hooks {
    var onReport: Reporting?
    var onFetch: FetchObserver?
    var access: BlockAccess?
    var onUnchanged: (@Sendable (MemberID) -> Bool)?
  }

  private let state: TableLock<State>
  private let export: BlockExport
  /// Returns the exports whose files the peer at an address may cache.
  private let exports: @Sendable (_ address: HostAddress) -> [UInt32]
  private let secureExports: @Sendable () -> SecureExports1
  private let hooks = Mutex(Hooks())
  private let pool: NIOThreadPool
  private let threads: ExportThreads
  private let logger: Logger
  /// The key that authenticates grants and loans. It is not saved, because they end with this
  /// process.
  package let grantSecret = GrantSecret()
  package let clock: @Sendable () -> Instant
  package let ruleScanner: RuleScanner
  package let uploadMeter = UploadMeter()
  let redirects: Counter
  let accusations: Counter
  private let decodedReports: Counter
  private let unchangedReports: Counter
  private let rulePolls: Counter
  private let permits: Counter
  private let loans: Counter

  package init(
    local: MemberID, locality: Locality, policy: Policy, export: BlockExport,
    exports: @escaping @Sendable (_ address: HostAddress) -> [UInt32],
    secureExports: @escaping @Sendable () -> SecureExports1 = { .SECURE1_ALL }, pool: NIOThreadPool,
    threads: ExportThreads, metrics: MetricRegistry, logger: Logger,
    clock: @escaping @Sendable () -> Instant
  ) {
    var settings = OriginExchange.Settings()
    settings.uploads.extraSlots = OriginBudget.machine.extraSlots
    settings.uploads.extraBytes = OriginBudget.machine.extraBytes
    policy.apply(to: &settings)
    state = TableLock(
      State(
        exchange: OriginExchange(
          local: Neighbor(id: local, locality: locality, isServing: false),
          availability: AvailabilityView(local: local), settings: settings)))
    self.export = export
    self.exports = exports
    self.secureExports = secureExports
    self.pool = pool
    self.threads = threads
    self.logger = logger
    self.clock = clock
    ruleScanner = RuleScanner(now: clock, logger: logger)
    redirects = metrics.counter(
      "blocks_redirected", "Block requests that were redirected to a peer that has the block.")
    accusations = metrics.counter(
      "corruption_reports", "Reports that a peer sent a corrupt block.")
    decodedReports = metrics.counter("reports_decoded", "Whole status reports from peers.")
    unchangedReports = metrics.counter(
      "reports_unchanged", "Empty status reports, which idle peers send instead of whole ones.")
    permits = metrics.counter(
      "permit_requests", "Requests from peers for permission to upload blocks to a member.")
    loans = metrics.counter(
      "blocks_lent", "Blocks that a peer was told to borrow from one that has the same bytes.")
    rulePolls = metrics.counter(
      "rule_polls", "Requests for the cache rules from peers that have not reported recently.")
  }

  /// Decides which member may have which blocks. It needs the NFS server, which is created later.
  /// Until then, every request for a block is refused.
  package var access: BlockAccess? {
    get { hooks.withLock { $0.access } }
    set { hooks.withLock { $0.access = newValue } }
  }

  /// Sets or removes the observer of FETCHes.
  package func onFetch(_ body: FetchObserver?) { hooks.withLock { $0.onFetch = body } }

  /// Calls `body` with the exchange locked.
  package func withExchange<Value: Sendable>(_ body: (inout OriginExchange) -> Value) -> Value {
    state.withLock { body(&$0.exchange) }
  }

  /// Whether any peer holds a block of a file version, at any block size.
  package func isHeld(_ file: NfsFh4, change: Changeid4) -> Bool {
    let versions = Self.blockSizes.map {
      FileVersion(handle: file.bytes, change: change, blockBytes: $0)
    }
    let all = BlockRun(first: 0, last: .max - 1)
    return withExchange { exchange in
      versions.contains { !exchange.availability.holders(of: $0, all).isEmpty }
    }
  }

  package func received(_ call: MemberCall) {
    switch call.procedure {
    case .FETCH: fetchRequested(call)
    case .LOCATE: locateRequested(call)
    case .STATUS: receivedStatus(call)
    case .SYNC: receivedSync(call)
    case .CANCEL: cancelled(call)
    case .REPORT_CORRUPT: reportedCorrupt(call)
    case .KEEP: receivedKeep(call)
    case .PERMIT: receivedPermit(call)
    case .WITHDRAWN: receivedWithdrawn(call)
    case .REPORT: reported(call)
    case .CLUSTER_INFO, .JOIN, .RENEW, .TRUST: call.refuse()
    case .NULL, .IDENTIFY, .HANDOFF, .BORROW, .EXPLAIN, .FILER_RIGHTS: call.refuse()
    case .GOSSIP, .MEMBERS, .PROBE, .CLIENT_STATUS, .RELAY, .ADMIT, .REVALIDATE: call.refuse()
    }
  }

  package func closed(_ connection: RPCConnection) {
    state.withLock { state in
      for (token, entry) in state.calls where entry.call.connection.id == connection.id {
        state.calls[token] = nil
      }
    }
  }

  /// Only peers are trackers, so the MDS replies that it knows no source.
  private func locateRequested(_ call: MemberCall) {
    guard let arguments = try? LOCATE1args(xdr: call.body),
      BlockFile(arguments.file) != nil
    else { return call.refuse() }
    call.reply(LOCATE1res.nobody)
  }

  private func receivedStatus(_ call: MemberCall) {
    guard (try? Void4(xdr: call.body)) != nil else { return call.refuse() }
    call.reply(STATUS1res(isQueued: false))
  }

  private func cancelled(_ call: MemberCall) {
    guard let arguments = try? CANCEL1args(xdr: call.body),
      let file = BlockFile(arguments.file)
    else { return call.refuse() }
    let key = BlockKey(version: file.version, index: arguments.index)
    let unread = state.withLock {
      $0.filerReads[file.version.file.export]?.cancel(Chunk(of: key), of: call.member) ?? []
    }
    for token in unread.flatMap(\.tokens) { refuse(token, .busy) }
    apply(withExchange { $0.cancelRequested(by: call.member, key) })
    call.reply([])
  }

  /// The MDS stores files rather than cached blocks, so it reports empty holdings.
  private func receivedSync(_ call: MemberCall) {
    guard let arguments = try? SYNC1(xdr: call.body),
      let request = try? SyncRequest(
        decoding: Array(arguments.message.readableBytesView))
    else { return call.refuse() }
    let response = Holdings(generation: 1).response(to: request)
    call.reply(SYNC1(message: ByteBuffer(bytes: response.encoded)))
  }

  /// See `BlockExport.isPage`.
  package func isPage(ofBytes size: Int) -> Bool { export.isPage(ofBytes: size) }

  /// Sets the handler for peers' reports.
  package func onReport(_ body: @escaping Reporting) {
    hooks.withLock { $0.onReport = body }
  }

  /// Sets the handler for the empty reports that peers send when their status is unchanged. It runs
  /// on an event loop, and returns whether the previous reply to that peer is still valid.
  package func onUnchangedReport(_ body: @escaping @Sendable (MemberID) -> Bool) {
    hooks.withLock { $0.onUnchanged = body }
  }

  private func reported(_ call: MemberCall) {
    guard let arguments = try? REPORT1(xdr: call.body), let read = hooks.withLock({ $0.onReport })
    else {
      return call.refuse()
    }
    guard arguments != .unchanged else {
      unchangedReports.add(1)
      let isCurrent = hooks.withLock { $0 }.onUnchanged?(call.member) ?? false
      return reply(toReport: call, isCurrent ? .unchanged : .reportNeeded)
    }
    decodedReports.add(1)
    pool.submit { status in
      guard case .active = status,
        let json = read(call.caller, call.address, Array(arguments.json.readableBytesView)),
        json.count <= REPORT1.limitBytes
      else { return call.refuse() }
      self.reply(toReport: call, REPORT1(json: ByteBuffer(bytes: json)))
    }
  }

  private func reply(toReport call: MemberCall, _ jobs: REPORT1) {
    call.reply(REPORT1reply(jobs: jobs, rules: rules(KEEP1args(rules: 0, files: []), for: call)))
  }

  private func rules(_ arguments: KEEP1args, for call: MemberCall) -> KEEP1res {
    guard let access else { return KEEP1res(rules: 0, forbidden: [], exports: []) }
    var reply = KEEP1res(rules: ruleScanner.version, forbidden: [], exports: [])
    reply.secure = secureExports()
    access.complete(&reply, to: arguments, from: call.member, at: call.address)
    return reply
  }

  private func receivedKeep(_ call: MemberCall) {
    guard let arguments = try? KEEP1args(xdr: call.body) else { return call.refuse() }
    // A request without files is cheaper to handle inline than on a worker thread.
    guard !arguments.files.isEmpty else {
      rulePolls.add(1)
      return call.reply(rules(arguments, for: call))
    }
    pool.submit { status in
      guard case .active = status else { return call.refuse() }
      call.reply(self.rules(arguments, for: call))
    }
  }

  private func receivedWithdrawn(_ call: MemberCall) {
    guard let arguments = try? WITHDRAWN1args(xdr: call.body) else { return call.refuse() }
    call.reply(WITHDRAWN1res(files: access?.distributed.withdrawn(since: arguments.since)))
  }

  private func receivedPermit(_ call: MemberCall) {
    guard let arguments = try? PERMIT1args(xdr: call.body), let access else { return call.refuse() }
    permits.add(1)
    guard arguments.file != nil, exports(call.address).contains(arguments.export) else {
      return call.reply(access.permit(arguments, uploader: call.member, at: call.address))
    }
    threads.submit(UInt64(arguments.export), for: call.member.rawValue) { turn in
      guard case .now = turn else { return call.reply(PERMIT1reply(.PERMIT1_UNDECIDED)) }
      call.reply(access.permit(arguments, uploader: call.member, at: call.address))
    }
  }

  private func reportedCorrupt(_ call: MemberCall) {
    guard let arguments = try? REPORT_CORRUPT1args(xdr: call.body) else { return call.refuse() }
    let reportedCorrupt = arguments.member
    let reporter = call.member
    // Log once per reporter, which reports every block in flight. Ignore unknown members, so that
    // invented IDs cannot flood the log.
    let isMember = withExchange { $0.neighborhood.members[reportedCorrupt] != nil }
    let (isNew, count) = state.withLock { state -> (Bool, Int) in
      guard isMember else { return (false, 0) }
      let isNew = state.reporters[reportedCorrupt, default: []].insert(reporter).inserted
      return (isNew, state.reporters[reportedCorrupt]?.count ?? 0)
    }
    accusations.add(1)
    if isNew {
      logger.warning(
        "a peer reported corrupt blocks from another peer; check the sender's disk and memory",
        metadata: ["id": "\(reportedCorrupt)", "by": "\(reporter)", "accusers": "\(count)"])
    }
    call.reply([])
  }

  /// Discards the corruption reports against a member that has left.
  package func forgetReports(about member: MemberID) {
    state.withLock { $0.reporters[member] = nil }
  }

  private func fetchRequested(_ call: MemberCall) {
    guard let (request, calls) = call.fetchRequest() else { return }
    // A peer that may not cache an export is not redirected to its holders either.
    guard exports(call.address).contains(request.file.version.file.export) else {
      access?.auditRefusal(of: request.file, to: call.caller, mayBlock: false)
      for call in calls { call.reply(FETCH1res.refused) }
      return
    }
    access?.recordFetch(request, hasData: !call.isDescribeOnly, from: call.address)
    let now = clock()
    let (first, redirects) = state.withLock { state in
      let first = state.nextToken
      state.nextToken += UInt64(calls.count)
      for (token, call) in zip(first..., calls) { state.calls[token] = (call, request) }
      return (first, state.exchange.redirect(first, by: call.member, request, now: now))
    }
    if let redirects {
      hooks.withLock { $0 }.onFetch?(call, request, request.indices.lowerBound, nil)
      return apply(redirects)
    }
    guard let meter = export.meter(ofExport: request.file.version.file.export), meter.isFar,
      !request.keys.allSatisfy(export.prepared.isReady)
    else { return apply(withExchange { $0.upload(first, to: call.member, request, now: now) }) }
    for read in FilerReads.reads(for: request, from: first, by: call.member) { add(read, meter) }
  }

  // MARK: Far filers

  /// Reads blocks before they ask for upload slots, which would limit the reads per round trip.
  private func add(_ read: FilerReads.Read, _ meter: FilerMeter) {
    let id = read.request.file.version.file.export
    guard !read.request.isDemand else {
      state.withLock { $0.filerReads[id]?.recordDemand(for: read.request.file) }
      return submit(read, meter)
    }
    guard state.withLock({ $0.filerReads[id, default: FilerReads()].add(read) }) else {
      return read.tokens.forEach { refuse($0, .busy) }
    }
    startReads(inExport: id, meter)
  }

  private func startReads(inExport id: UInt32, _ meter: FilerMeter) {
    let budgetBytes = meter.prefetchBytes
    let reads = state.withLock { state in
      // Blocks that left the cache before their upload would be read from the filer again.
      let isBehind = state.exchange.waitingBytes > OriginBudget.machine.cacheBytes / 4
      defer { if state.filerReads[id]?.count == 0 { state.filerReads[id] = nil } }
      return state.filerReads[id]?.start(budgetBytes: isBehind ? 0 : budgetBytes) ?? []
    }
    for read in reads { submit(read, meter) }
  }

  /// A prefetch counts as the server's own work, so that it takes none of its peer's threads.
  private func submit(_ read: FilerReads.Read, _ meter: FilerMeter) {
    let id = read.request.file.version.file.export
    let isDemand = read.request.isDemand
    threads.submit(UInt64(id), for: isDemand ? read.member.rawValue : nil) { turn in
      if turn == .now, isDemand || meter.stalledAt == nil {
        FilerMeter.$isPrefetching.withValue(!isDemand) {
          self.uploadMeter.reading { self.prepare(read) }
        }
      } else {
        for token in read.tokens { self.refuse(token, .stalled) }
      }
      guard !isDemand, turn != .never else { return }
      self.state.withLock { $0.filerReads[id]?.finish(read) }
      // Rejected work runs on the submitting thread, which must not recurse through the queue.
      if turn == .now { return self.startReads(inExport: id, meter) }
      self.pool.submit { _ in self.startReads(inExport: id, meter) }
    }
  }

  private func prepare(_ read: FilerReads.Read) {
    guard let call = state.withLock({ $0.calls[read.token]?.call }) else { return }
    let request = read.request
    let caller = Caller.server(for: call.connection.remoteHost)
    do throws(BlockExport.Failure) {
      guard let access else { throw .refused }
      try access.admit(request.file, member: call.member, caller: caller)
      for key in request.keys where !export.prepared.isReady(key) {
        try export.prepare(
          request.file, key.index, following: Int(request.indices.upperBound - key.index) - 1,
          needsData: !call.isDescribeOnly, for: caller)
      }
    } catch {
      // A refusal may concern only some blocks, so the upload reports it for each one.
      guard error == .refused else {
        return read.tokens.forEach { take($0)?.call.reply(error.wire) }
      }
    }
    let now = clock()
    apply(withExchange { $0.upload(read.token, to: read.member, request, now: now) })
  }

  // MARK: Uploads

  package func apply(_ directives: [UploadDirective]) {
    for directive in directives {
      switch directive {
      case .send(let token, let key): submit(token, key)
      case .refuse(let token, let refusal):
        if case .elsewhere = refusal { redirects.add(1) }
        refuse(token, refusal)
      }
    }
  }

  /// Sends a block on a thread of its export. If uploads waited there for a block that is being
  /// prepared, one batch would occupy eight threads.
  private func submit(_ token: ExchangeToken, _ key: BlockKey) {
    let resume: @Sendable () -> Void = { self.submit(token, key) }
    guard !export.prepared.defers(key, resume: resume) else { return }
    let member = state.withLock { $0.calls[token]?.call.member }
    threads.submit(UInt64(key.version.file.export), for: member?.rawValue) { turn in
      switch turn {
      case .now:
        if !self.export.prepared.defers(key, resume: resume) { self.send(token, key.index) }
      case .silent:
        self.refuse(token, .stalled)
        self.sent(token, bytes: 0)
      case .never: return
      }
    }
  }

  private func refuse(_ token: ExchangeToken, _ refusal: FetchRefusal) {
    take(token)?.call.reply(refusal.wire)
  }

  private func take(_ token: ExchangeToken) -> (call: MemberCall, request: FetchRequest)? {
    state.withLock { $0.calls.removeValue(forKey: token) }
  }

  private func send(_ token: ExchangeToken, _ index: UInt32) {
    guard let (call, request) = take(token) else { return sent(token, bytes: 0) }
    let meter = export.meter(ofExport: request.file.version.file.export)
    FilerMeter.$isPrefetching.withValue(!request.isDemand) {
      uploadMeter.reading { send(token, index, of: request, to: call, isFar: meter?.isFar == true) }
    }
  }

  /// - Parameter isFar: whether the file is on a far filer, which is asked only for wanted blocks.
  private func send(
    _ token: ExchangeToken, _ index: UInt32, of request: FetchRequest, to call: MemberCall,
    isFar: Bool
  ) {
    let caller = Caller.server(for: call.connection.remoteHost)
    let promise = call.connection.eventLoop.makePromise(of: Void.self)
    do throws(BlockExport.Failure) {
      guard let access else { throw .refused }
      let audience = try access.admit(request.file, member: call.member, caller: caller)
      let isExact = request.isDemand || isFar
      let following = isExact ? Int(request.indices.upperBound) - Int(index) - 1 : Int.max
      let block = call.needed(
        of: try export.read(
          request.file, index, following: following, needsData: !call.isDescribeOnly, for: caller))
      export.storedBytes.add(block.bytes.readableBytes)
      if block.bytes.readableBytes > 0 {
        export.uncompressedBytes.add(Int(block.uncompressedBytes))
      }
      let now = clock()
      let bytes = block.bytes.readableBytes
      state.withLock { $0.exchange.sending(token, bytes: bytes, now: now) }
      promise.futureResult.whenComplete {
        self.sent(token, bytes: (try? $0.get()) == nil ? 0 : bytes)
      }
      uploadMeter.willSend(bytes, to: call.member, on: call.connection.channel)
      hooks.withLock { $0 }.onFetch?(call, request, index, bytes)
      let loan = lend(block, of: request.file, for: audience, to: call.member)
      call.reply(loan.map { FETCH1res.loan(block, $0) } ?? .block(block), promise: promise)
    } catch {
      if error == .refused {
        access?.auditRefusal(of: request.file, to: call.caller, mayBlock: true)
      }
      promise.futureResult.whenComplete { _ in self.sent(token, bytes: 0) }
      call.reply(error.wire, promise: promise)
    }
  }

  /// Records who fetches a block. If the block was only described and another peer probably has its
  /// bytes, returns the permission to borrow them.
  private func lend(
    _ block: Block1, of file: BlockFile, for audience: Audience, to member: MemberID
  ) -> Loan1? {
    guard !file.isDirectoryObject else { return nil }
    let digests = block.manifest.pieces(of: block.index)
    let found = state.withLock { state -> (lender: MemberID, positions: [Int])? in
      let neighborhood = state.exchange.neighborhood
      guard
        let found = state.lenders.record(digests, of: file.version, for: audience, by: member),
        block.bytes.readableBytes == 0, let lender = neighborhood.members[found.lender],
        lender.isServing
      else { return nil }
      // A link between zones is usually slower than the MDS's, unless the MDS is behind one too.
      let place = neighborhood.members[member]?.locality ?? Locality()
      let limit = max(.sameZone, Distance(from: place, to: neighborhood.locality))
      return Distance(from: place, to: lender.locality) <= limit ? found : nil
    }
    guard let (lender, positions) = found else { return nil }
    loans.add(1)
    let message = BORROW1args(digests: positions.map { digests[$0] }).message(for: member)
    return Loan1(
      lender: lender, positions: positions.map { UInt32($0) },
      code: grantSecret.derived(for: lender).code(for: message))
  }

  private func sent(_ token: ExchangeToken, bytes: Int) {
    let now = clock()
    apply(state.withLock { $0.exchange.sent(token, bytes: bytes, now: now) })
  }
}

extension BlockOrigin {
  package var tableSizes: [TableSize] {
    let local: [TableSize] = state.withLock { state -> [TableSize] in
      [
        TableSize("member_calls", state.calls.count),
        TableSize("filer_prefetches", state.filerReads.values.reduce(0) { $0 + $1.count }),
        TableSize("corruption_reports", state.reporters.count),
        TableSize("lenders", state.lenders.count),
      ]
    }
    let parts: [[TableSize]] = [
      withExchange { $0.tableSizes }, export.tableSizes, uploadMeter.tableSizes,
      access?.tableSizes ?? [],
    ]
    return local + parts.joined()
  }
}
