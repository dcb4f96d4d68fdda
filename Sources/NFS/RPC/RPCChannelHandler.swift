import Glibc
import Logging
import NIOCore
import ONCRPC
import Support
import Telemetry
import XDR

/// The channel handler of an `RPCConnection`. It parses incoming records and sends calls and
/// replies. Confined to the event loop.
final class RPCChannelHandler: ChannelDuplexHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer

  /// Result buffers up to this size are copied into the buffer of the reply's header.
  private static var copyLimitBytes: Int { 4096 }
  /// Replies with results up to this size, such as a 4 KiB READ, are batched into one buffer.
  private static var gatherLimitBytes: Int { 5 << 10 }
  /// The space for a record mark and a reply header.
  private static var replyHeadBytes: Int { 80 }
  /// Sent replies are accounted in steps of at least this many bytes, because each step costs a
  /// promise.
  private static var accountingStepBytes: Int { 64 << 10 }

  /// A reply of this size is flushed immediately, while it is in the CPU cache. Batching it would
  /// save almost nothing.
  private static var largeBytes: Int { 256 << 10 }
  /// The limit on such immediate flushes per batch of calls. Further replies are queued, and the
  /// backpressure ends the connection's turn.
  private static var turnBytes: Int { 4 << 20 }

  private struct Outstanding {
    var promise: EventLoopPromise<ByteBuffer>
    /// When the call times out.
    var deadline: NIODeadline
    /// For the first XID of a call, the number of further XIDs that belong to it; otherwise 0.
    var followingCount: UInt32
  }

  private let service: any RPCService
  private let security: (any ConnectionSecurity)?
  private let identity: ConnectionIdentity?
  private let isMember: Bool
  let isEncrypted: Bool
  private let kerberos: GSSServer?
  private var limits: RPCConnectionLimits
  private let logger: Logger
  private(set) var connection: RPCConnection?
  private(set) var context: ChannelHandlerContext?
  private var assembler: RecordAssembler
  private var outstanding: [FastKey<UInt32>: Outstanding] = [:]
  /// The timer for call timeouts. All calls share one, because nearly every call gets a reply.
  private var overdueTimer: (at: NIODeadline, timer: Scheduled<Void>)?
  private var nextXid: UInt32
  private var callsInFlight = 0
  private var isReading = false
  private var isFlushing = false
  private var needsFlush = false
  /// See `RPCConnection.cork`.
  var isCorked = false {
    didSet {
      guard !isCorked, let context else { return }
      flushIfNeeded(context)
      resumeReading(context)
    }
  }
  private var readIsDelayed = false
  /// Whether reading or parsing is paused by backpressure.
  private var isPaused = false
  private let budget: ConnectionBudget?
  let problems: ProblemTracker?
  private var account: ConnectionAccount
  private var stallClock = StallClock()
  private var stallTimer: Scheduled<Void>?
  /// Whether part of a record has arrived and the rest is being read.
  private var isIncomplete = false
  private var recordCount = 0
  /// Small replies batched for the next flush; nil if there are none.
  private var gathered: ByteBuffer?
  /// The event loop's spare buffer for them.
  private lazy var spare = SpareBuffer.here
  private let lastHeader = RepeatedHeader()
  private(set) var writtenBytes = 0
  /// The value of `writtenBytes` at the last flush.
  private var flushedBytes = 0
  /// The bytes that the TLS handler holds, which it encrypts and passes on at the next flush.
  var unencryptedBytes: Int { isEncrypted ? writtenBytes - flushedBytes : 0 }
  /// The value of `writtenBytes` when the current batch of records began.
  private var turnStartBytes = 0
  /// See `RPCConnection.isWithinTurn`.
  var isWithinTurn: Bool { writtenBytes - turnStartBytes < Self.turnBytes }
  /// See `RPCConnection.enableZeroCopy`.
  var writer: ZeroCopyWriter?
  /// See `RPCConnection.resetUnlessConfirmed`.
  var confirmationLimit: TimeAmount?
  /// Whether `confirmationLimit` is being checked, which ends when all data is acknowledged.
  var isWatchingAcknowledgements = false
  /// The value of `writtenBytes` when all bytes were last seen to be acknowledged.
  var allConfirmedBytes = 0
  /// The bytes written since the last accounting step.
  private var unrecordedBytes = 0

  /// - Parameters:
  ///   - budget: the budget shared with other connections; nil for none.
  ///   - identity: the result of the TLS negotiation; nil if there was none.
  ///   - firstXid: an arbitrary starting XID, different for each connection.
  init(
    service: any RPCService, limits: RPCConnectionLimits, budget: ConnectionBudget? = nil,
    problems: ProblemTracker? = nil,
    security: (any ConnectionSecurity)? = nil, identity: ConnectionIdentity? = nil,
    kerberos: GSSServer? = nil, logger: Logger, firstXid: UInt32
  ) {
    self.service = service
    self.security = security
    self.identity = identity
    isMember = identity?.member != nil
    isEncrypted = identity.map { $0.transport != .plain } ?? false
    self.kerberos = kerberos
    self.limits = limits
    self.logger = logger
    self.budget = budget
    self.problems = problems
    self.account = ConnectionAccount(budget: nil, id: 0)
    self.assembler = RecordAssembler(
      recordLimitBytes: limits.recordBytes, trustsLengths: isMember)
    self.nextXid = firstXid
  }

  func handlerAdded(context: ChannelHandlerContext) {
    self.context = context
    if context.channel.isActive { activate(context) }
  }

  func channelActive(context: ChannelHandlerContext) { activate(context) }

  private func activate(_ context: ChannelHandlerContext) {
    guard connection == nil else { return }
    let connection = RPCConnection(
      channel: context.channel,
      identity: identity ?? ConnectionIdentity(of: context.channel, transport: .plain),
      handler: self)
    if isEncrypted {
      security?.established(connection)
      guard context.channel.isActive else { return }
    }
    self.connection = connection
    account = ConnectionAccount(budget: budget, id: connection.id)
    service.opened(connection)
  }

  func channelInactive(context: ChannelHandlerContext) {
    self.context = nil
    gathered = nil
    stallTimer?.cancel()
    overdueTimer?.timer.cancel()
    assembler = RecordAssembler(recordLimitBytes: limits.recordBytes)
    account.closed()
    let waiting = outstanding
    outstanding = [:]
    for call in waiting.values { call.promise.fail(RPCCallError.closed) }
    if let connection {
      self.connection = nil
      service.closed(connection)
    }
    context.fireChannelInactive()
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    if (error as? IOError)?.errnoCode == ETIMEDOUT, account.queuedBytes > 0 { reportStall() }
    context.fireErrorCaught(error)
  }

  func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

  /// See `RPCConnection.closeWhenIdle`.
  func closeWhenIdle() {
    guard let context else { return }
    if outstanding.isEmpty, callsInFlight == 0, unsentBytes(context) == 0 {
      return context.close(promise: nil)
    }
    context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { self.closeWhenIdle() }
  }

  // MARK: Receiving

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    // TLS still delivers the data that it had decrypted when the connection closed.
    guard let connection else { return }
    let bytes = unwrapInboundIn(data)
    connection.heard(bytes.readableBytes, at: context.eventLoop.now)
    assembler.append(bytes)
    isReading = true
    defer { isReading = false }
    handleRecords(context)
  }

  /// Handles received records while there is capacity for their replies. One socket read can hold
  /// thousands of requests for large replies, so the rest stay in the assembler.
  private func handleRecords(_ context: ChannelHandlerContext) {
    isIncomplete = false
    turnStartBytes = writtenBytes
    do {
      while true {
        guard hasCapacity(context) else {
          isPaused = true
          break
        }
        guard let record = try assembler.next() else {
          isIncomplete = assembler.heldBytes > 0
          break
        }
        recordCount += 1
        try handle(record)
        guard self.context != nil else { return }
      }
    } catch {
      logger.debug(
        "closing connection: received data is not valid RPC", metadata: ["error": "\(error)"])
      return context.close(promise: nil)
    }
    countRequest(context)
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    flushIfNeeded(context)
    context.fireChannelReadComplete()
  }

  private func handle(_ record: ByteBuffer) throws(XDRError) {
    if let call = lastHeader.call(in: record) { return handle(call) }
    switch try RPCMessage(record: record) {
    case .reply(let reply):
      // Drop a reply that arrives after its call has timed out.
      guard let call = outstanding.removeValue(forKey: FastKey(reply.xid)) else { return }
      if reply.status == .success {
        call.promise.succeed(reply.results)
      } else {
        let following = (0..<call.followingCount).compactMap {
          outstanding.removeValue(forKey: FastKey(reply.xid &+ 1 &+ $0))
        }
        for part in [call] + following { part.promise.fail(RPCCallError.refused(reply.status)) }
      }
    case .call(let call):
      if call.rpcvers == rpcVersion, call.authProblem == nil {
        lastHeader.remember(call, in: record)
      }
      handle(call)
    }
  }

  private func handle(_ call: RPCCall) {
    guard let connection else { return }
    callsInFlight += 1
    if isMember { MemberCallCounts.add(call, isSent: false) }
    guard call.rpcvers == rpcVersion else {
      return sendReply(xid: call.xid, .rpcMismatch(low: rpcVersion, high: rpcVersion), results: [])
    }
    if let problem = call.authProblem {
      return sendReply(xid: call.xid, .authError(problem), results: [])
    }
    if call.cred.flavor == AuthFlavor.sys || call.cred.flavor == AuthFlavor.none {
      service.received(call, on: connection)
    } else if call.cred.flavor == AuthFlavor.rpcsecGss, let kerberos {
      kerberos.received(call, on: connection, for: service)
    } else {
      return sendReply(xid: call.xid, .authError(.AUTH_REJECTEDCRED), results: [])
    }
    account.setCalls(callsInFlight)
  }

  // MARK: Backpressure

  func setCallsInFlight(_ limit: Int) {
    limits.callsInFlight = limit
    account.isMember = true
  }

  /// See `RPCConnection.addReplies`.
  func addReplies(_ count: Int) { callsInFlight += count }

  /// Whether one more call may be accepted.
  private func hasCapacity(_ context: ChannelHandlerContext) -> Bool {
    guard takesRequests(context) else { return false }
    return account.admitsCall { waiter(context) }
  }

  private func waiter(_ context: ChannelHandlerContext) -> ByteBudget.Waiter {
    let handler = NIOLoopBound(self, eventLoop: context.eventLoop)
    return ByteBudget.Waiter(loop: context.eventLoop) { handler.value.budgetHasCapacity() }
  }

  /// Whether to read more from the socket.
  private func mayRead(_ context: ChannelHandlerContext) -> Bool {
    guard isIncomplete else { return hasCapacity(context) }
    // Finish a partly received request without reserving space for its reply, because it would hold
    // memory itself while it waited.
    return takesRequests(context) && account.admitsMoreOfRequest { waiter(context) }
  }

  /// Whether the connection's own limits allow one more call.
  private func takesRequests(_ context: ChannelHandlerContext) -> Bool {
    callsInFlight < limits.callsInFlight && context.channel.isWritable && writer?.isFull != true
  }

  private func budgetHasCapacity() {
    account.resumed()
    if let context { resumeReading(context) }
  }

  func read(context: ChannelHandlerContext) {
    if mayRead(context) {
      context.read()
    } else {
      readIsDelayed = true
      isPaused = true
    }
  }

  func channelWritabilityChanged(context: ChannelHandlerContext) {
    resumeReading(context)
    context.fireChannelWritabilityChanged()
  }

  private func resumeReading(_ context: ChannelHandlerContext) {
    // If records are already being handled, that loop continues on its own.
    guard !isReading, !isFlushing, mayRead(context) else { return }
    isPaused = false
    isReading = true
    handleRecords(context)
    isReading = false
    guard self.context != nil else { return }
    if !isCorked { flushIfNeeded(context) }
    guard readIsDelayed, mayRead(context) else { return }
    readIsDelayed = false
    context.read()
  }

  // MARK: Memory accounting

  private func countRequest(_ context: ChannelHandlerContext) {
    guard account.isLimited else { return }
    account.setRequest(assembler.heldBytes > 0 ? assembler.capacityBytes : 0)
    if isIncomplete { watchForStall(context) }
  }

  private func recordSent(_ byteCount: Int) {
    account.sent(byteCount)
    guard let context, isPaused else { return }
    if isFlushing || isReading {
      // Resume asynchronously, or the recursion would be as deep as the number of replies.
      let handler = NIOLoopBound(self, eventLoop: context.eventLoop)
      context.eventLoop.execute {
        if let context = handler.value.context { handler.value.resumeReading(context) }
      }
    } else {
      resumeReading(context)
    }
  }

  /// Checks periodically for a stall while replies are unsent or a request is incomplete.
  private func watchForStall(_ context: ChannelHandlerContext) {
    guard stallTimer == nil else { return }
    guard account.queuedBytes > 0 || isIncomplete else {
      stallClock = StallClock()
      return
    }
    let waitingBytes = account.queuedBytes > 0 ? unsentBytes(context) : 0
    var pressed: Set<StallClock.Stall> = []
    if account.areRepliesUnderPressure { pressed.insert(.output) }
    if account.areRequestsPressed { pressed.insert(.request) }
    let now = context.eventLoop.now
    let stall = stallClock.check(
      at: now, sentBytes: waitingBytes > 0 ? writtenBytes - waitingBytes : nil,
      request: isIncomplete && takesRequests(context)
        ? .init(number: recordCount, byteCount: assembler.heldBytes) : nil,
      pressed: pressed)
    if stallClock.hasStalledOutput(at: now) { reportStall() }
    if let stall {
      logger.debug(
        "closing connection: the remote side has stalled", metadata: ["where": "\(stall)"])
      return context.close(promise: nil)
    }
    stallTimer = context.eventLoop.assumeIsolated().scheduleTask(in: StallClock.interval) {
      self.stallTimer = nil
      if let context = self.context { self.watchForStall(context) }
    }
  }

  // MARK: Sending

  func sendReply(
    xid: UInt32, _ status: RPCReplyStatus, _ verifier: OpaqueAuth? = nil, results: [ByteBuffer],
    promise: EventLoopPromise<Void>? = nil
  ) {
    callsInFlight -= 1
    guard let context else {
      account.setCalls(callsInFlight)
      promise?.fail(RPCCallError.closed)
      return
    }
    var resultBytes = 0
    for piece in results { resultBytes += piece.readableBytes }
    let flushesImmediately = resultBytes >= Self.largeBytes && isWithinTurn
    if promise == nil, resultBytes <= Self.gatherLimitBytes {
      gather(xid: xid, status, verifier, results, byteCount: resultBytes, context)
    } else {
      writeGathered(context)
      var head = context.channel.allocator.buffer(
        capacity: 4 + 24 + min(results.first?.readableBytes ?? 0, Self.copyLimitBytes))
      head.writeInteger(UInt32(0))
      var encoder = XDREncoder(head)
      status.encode(xid: xid, verifier: verifier, to: &encoder)
      write(headed: &encoder, payload: results, context, promise: promise)
    }
    if !isReading || flushesImmediately, !isCorked { flushIfNeeded(context) }
    limitUnencryptedBytes(context)
    account.setCalls(callsInFlight)
    if !isReading { resumeReading(context) }
  }

  /// Appends a small reply to the batch for the current socket read. Sending the batch as one
  /// buffer saves an allocation and a channel write per reply.
  private func gather(
    xid: UInt32, _ status: RPCReplyStatus, _ verifier: OpaqueAuth?, _ results: [ByteBuffer],
    byteCount: Int, _ context: ChannelHandlerContext
  ) {
    if gathered?.readableBytes ?? 0 > SpareBuffer.limitBytes - byteCount - Self.replyHeadBytes {
      writeGathered(context)
    }
    let limitBytes =
      4 + RPCReplyStatus.headerLimitBytes + byteCount
      + XDRFields.paddedBytes(verifier?.body.readableBytes ?? 0)
    // Take the buffer out while writing to it, or a second reference would force a copy.
    var encoder = XDREncoder(gathered.take() ?? spare.take(limitBytes))
    encoder.fields(limitBytes: limitBytes) { fields in
      fields.uint32(0)
      status.encode(xid: xid, verifier: verifier, to: &fields)
      for piece in results { fields.copy(0..<piece.readableBytes, of: piece) }
      fields.setUInt32(recordMark(recordBytes: fields.byteCount - 4), at: 0)
    }
    gathered = encoder.finishContiguous()
    needsFlush = true
  }

  /// Writes the batch to the channel, which preserves the order of replies.
  private func writeGathered(_ context: ChannelHandlerContext) {
    guard let buffer = gathered.take() else { return }
    // Charge the buffer's full capacity, which stays allocated until the remote side reads it.
    let promise = recordWrite(buffer.readableBytes, holding: buffer.storageCapacity, nil, context)
    context.write(wrapOutboundOut(buffer), promise: promise)
  }

  var awaitsReplies: Bool { !outstanding.isEmpty }

  /// - Parameter promises: one for each expected reply, in the order of their XIDs.
  func sendCall(
    _ call: RPCCall, keepsXid: Bool = false, payload: [ByteBuffer] = [], timeout: TimeAmount,
    promises: some Collection<EventLoopPromise<ByteBuffer>>
  ) {
    guard let context, outstanding.count + promises.count <= limits.callsOutstanding,
      !keepsXid || outstanding[FastKey(call.xid)] == nil
    else {
      let error: RPCCallError = self.context == nil ? .closed : .tooManyCalls
      for promise in promises { promise.fail(error) }
      return
    }
    let count = UInt32(promises.count)
    var call = call
    if !keepsXid { call.xid = takeXids(count) }
    if isMember { MemberCallCounts.add(call, isSent: true) }
    let deadline = context.eventLoop.now + timeout
    for (offset, promise) in zip(0..<count, promises) {
      outstanding[FastKey(call.xid &+ offset)] = Outstanding(
        promise: promise, deadline: deadline, followingCount: offset == 0 ? count - 1 : 0)
    }
    watchForOverdue(at: deadline, context)
    writeGathered(context)
    let copiedBytes = payload.reduce(0) { $0 + min($1.readableBytes, Self.copyLimitBytes) }
    var head = context.channel.allocator.buffer(
      capacity: 128 + call.arguments.readableBytes + copiedBytes)
    head.writeInteger(UInt32(0))
    var encoder = XDREncoder(head)
    call.encode(to: &encoder)
    write(headed: &encoder, payload: payload, context)
    if !isReading, !isCorked { flushIfNeeded(context) }
  }

  /// Returns the first of `count` consecutive unused XIDs, which may wrap around.
  private func takeXids(_ count: UInt32) -> UInt32 {
    var unusedCount: UInt32 = 0
    while unusedCount < count {
      nextXid &+= 1
      unusedCount = outstanding[FastKey(nextXid)] == nil ? unusedCount + 1 : 0
    }
    return nextXid &- (count - 1)
  }

  /// Schedules the timeout check for `deadline`, unless it is already due earlier.
  private func watchForOverdue(at deadline: NIODeadline, _ context: ChannelHandlerContext) {
    if let overdueTimer, overdueTimer.at <= deadline { return }
    overdueTimer?.timer.cancel()
    let timer = context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
      self.overdueTimer = nil
      self.failOverdue()
    }
    overdueTimer = (deadline, timer)
  }

  private func failOverdue() {
    guard let context else { return }
    let now = context.eventLoop.now
    let overdue = outstanding.filter { $0.value.deadline <= now }
    for xid in overdue.keys { outstanding[xid] = nil }
    if let next = outstanding.values.lazy.map(\.deadline).min() {
      watchForOverdue(at: next, context)
    }
    for call in overdue.values { call.promise.fail(RPCCallError.timedOut) }
  }

  /// Writes a record. Small results are copied after the header, so that the reply is one buffer.
  /// Large ones follow without a copy in the same vectored write.
  private func write(
    headed encoder: inout XDREncoder, payload: [ByteBuffer], _ context: ChannelHandlerContext,
    promise: EventLoopPromise<Void>? = nil
  ) {
    var head = encoder.finishContiguous()
    var rest = payload[...]
    // A single buffer need not be a multiple of the XDR unit; only the total is.
    while let first = rest.first, first.readableBytes <= Self.copyLimitBytes {
      head.writeImmutableBuffer(first)
      rest = rest.dropFirst()
    }
    var recordBytes = head.readableBytes - 4
    for piece in rest { recordBytes += piece.readableBytes }
    head.setInteger(recordMark(recordBytes: recordBytes), at: head.readerIndex)
    let promise = recordWrite(recordBytes + 4, holding: recordBytes + 4, promise, context)
    context.write(wrapOutboundOut(head), promise: rest.isEmpty ? promise : nil)
    for (index, piece) in zip(rest.indices, rest) {
      let isLast = index == rest.endIndex - 1
      context.write(wrapOutboundOut(piece), promise: isLast ? promise : nil)
    }
    needsFlush = true
  }

  /// Charges data that is about to be written to the budget until it is sent.
  /// - Parameter holding: the bytes of memory that sending it frees.
  /// - Returns: the promise to attach to its last buffer.
  private func recordWrite(
    _ byteCount: Int, holding heldBytes: Int, _ promise: EventLoopPromise<Void>?,
    _ context: ChannelHandlerContext
  ) -> EventLoopPromise<Void>? {
    if let confirmationLimit {
      watchAcknowledgements(behind: writtenBytes, within: confirmationLimit, context)
    }
    writtenBytes &+= byteCount
    guard account.isLimited else { return promise }
    unrecordedBytes += heldBytes
    guard unrecordedBytes >= Self.accountingStepBytes else { return promise }
    let bytes = unrecordedBytes
    unrecordedBytes = 0
    account.queued(bytes)
    let sent = context.eventLoop.makePromise(of: Void.self)
    if let promise { sent.futureResult.cascade(to: promise) }
    sent.futureResult.assumeIsolated().whenComplete { _ in self.recordSent(bytes) }
    return sent
  }

  /// Flushes early under TLS, where unflushed data causes no backpressure.
  private func limitUnencryptedBytes(_ context: ChannelHandlerContext) {
    if unencryptedBytes >= Self.largeBytes { flushIfNeeded(context) }
  }

  private func flushIfNeeded(_ context: ChannelHandlerContext) {
    guard needsFlush else { return }
    needsFlush = false
    isFlushing = true
    var last = gathered ?? ByteBuffer()
    // A batch that the socket takes at once needs neither the pipeline nor a share of the budget.
    let sentBytes = gathered == nil ? 0 : writer?.sendUnqueued(last, context) ?? 0
    if sentBytes > 0 { _ = recordWrite(sentBytes, holding: 0, nil, context) }
    if sentBytes > 0, sentBytes == last.readableBytes {
      gathered = nil
      flushedBytes = writtenBytes
    } else {
      gathered?.moveReaderIndex(forwardBy: sentBytes)
      writeGathered(context)
      flushedBytes = writtenBytes
      context.flush()
    }
    isFlushing = false
    spare.takeBack(&last)
    if account.queuedBytes > 0 { watchForStall(context) }
  }
}
