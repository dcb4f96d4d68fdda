import CLinux
import Glibc
import Histogram
import NFSClient
import NFSv4
import Support

/// Repeats a plan's turns on several connections from one thread, and measures them.
///
///     turn due ─▶ a free slot ─▶ step ─▶ reply ─▶ next step … ─▶ measured, the slot is free
///
/// This code runs for every request and shares its CPUs with the server. It therefore copies
/// pre-encoded records, and parses only as much of a reply as is needed to validate it.
final class LoadLoop {
  private let plan: LoadPlan
  private let connections: [LoadConnection]
  private let copy: UnsafeRawBufferPointer
  private let turnStride: Int
  private var latencies = LoadLatencies.empty
  private var measureFrom: UInt64 = 0
  private var end: UInt64 = 0
  private var turnCount = 0
  private var byteCount = 0
  private var begunCount = 0
  private var allTurnCount = 0
  private var allByteCount = 0
  private var delayCount = 0
  private var random: SplitMix64
  /// In a rate-limited load, the time at which the next turn is due, and the interval between
  /// turns.
  private var nextDue: Double = 0
  private var interval: Double = 0
  private var nextConnection = 0
  private let renew: (() throws -> Void)?
  /// When the lease is renewed next.
  private var nextRenewal: UInt64 = 0
  private static let renewalNanoseconds: UInt64 = 2_000_000_000

  /// - Parameters:
  ///   - copy: the expected file content. If it is empty, data is not verified.
  ///   - renew: renews a lease that the load itself does not renew.
  init(
    _ plan: LoadPlan, on connections: [LoadConnection], copy: UnsafeRawBufferPointer,
    renew: (() throws -> Void)? = nil
  ) {
    self.renew = renew
    self.plan = plan
    self.connections = connections
    self.copy = copy
    turnStride = connections.reduce(0) { $0 + $1.slots.count }
    random = SplitMix64(seed: 1)
    for connection in connections {
      connection.wholeInterval = copy.isEmpty ? .max : plan.checkInterval
    }
  }

  /// PRIO_PROCESS, which on Linux applies to the calling thread.
  private static let ofThread = __priority_which_t(0)
  /// The nice value during a run.
  private static let priority: Int32 = -15

  /// Runs until the plan's time is over and all replies have arrived.
  /// - Throws: `ClientError` on an unexpected status or wrong data.
  func run() throws -> LoadResult {
    let priority = getpriority(Self.ofThread, 0)
    // Raise the priority, if permitted. Otherwise the time that a request waits for the CPU would
    // count as server latency, which a client on another machine would not see.
    setpriority(Self.ofThread, 0, Self.priority)
    defer { setpriority(Self.ofThread, 0, priority) }
    let start = monotonicNanoseconds()
    measureFrom = start + UInt64(plan.warmupSeconds * 1e9)
    end = measureFrom + UInt64(plan.seconds * 1e9)
    if let rate = plan.rate {
      interval = 1e9 / rate
      nextDue = Double(start)
    }
    try begin(at: start)
    while true {
      for connection in connections where !connection.isFlushed { try connection.flush() }
      if isDone, isOver(at: monotonicNanoseconds()) { break }
      try takeReplies()
    }
    return LoadResult(
      turns: turnCount, bytes: byteCount, seconds: plan.seconds, allTurns: allTurnCount,
      allBytes: allByteCount, latencies: latencies, delays: delayCount)
  }

  /// Returns whether it is too late to start another turn.
  private func isOver(at now: UInt64) -> Bool { now >= end || begunCount >= plan.turnLimit }

  private var isDone: Bool { connections.allSatisfy { $0.free.count == $0.slots.count } }

  /// Waits for replies or for the next turn to be due, and processes them.
  private func takeReplies() throws {
    if connections.count == 1, plan.rate == nil, connections[0].isFlushed {
      _ = try connections[0].receive(waits: true)
      return try settle(connections[0], now: monotonicNanoseconds())
    }
    var hasAny = false
    for connection in connections where try connection.receive(waits: false) {
      hasAny = true
      try settle(connection, now: monotonicNanoseconds())
      // Flush after each connection, so that the server does not wait for the whole pass.
      try connection.flush()
    }
    if !hasAny { wait() }
    if plan.rate != nil { try begin(at: monotonicNanoseconds()) }
  }

  private func wait() {
    var polled = connections.map { connection in
      pollfd(
        fd: connection.socket.descriptor,
        events: Int16(POLLIN | (connection.isFlushed ? 0 : POLLOUT)), revents: 0)
    }
    var left = 1e9
    if plan.rate != nil, connections.contains(where: { !$0.free.isEmpty }) {
      left = min(left, max(0, nextDue - Double(monotonicNanoseconds())))
    }
    _ = clinux_ppoll(&polled, polled.count, Int64(left))
  }

  // MARK: Turns

  /// Starts the turns that are due.
  private func begin(at now: UInt64) throws {
    if let window = plan.window {
      while !isOver(at: now), begunCount - allTurnCount < window,
        let connection = connectionWithCapacity(), let slot = connection.free.popLast()
      {
        let (position, file) = begunCount.quotientAndRemainder(dividingBy: plan.turns.count)
        let step = plan.turns[file][0]
        connection.slots[slot].turn = file
        connection.slots[slot].offset = position * (step.readBytes ?? step.writeBytes ?? 0)
        connection.slots[slot].due = now
        begunCount += 1
        try send(slot, of: connection)
      }
      return
    }
    guard plan.rate != nil else {
      for connection in connections {
        while !isOver(at: now), let slot = connection.free.popLast() {
          try begin(slot, of: connection, due: now)
        }
      }
      return
    }
    while nextDue <= Double(now), nextDue < Double(end), !isOver(at: now) {
      guard let connection = connectionWithCapacity(), let slot = connection.free.popLast() else {
        return
      }
      try begin(slot, of: connection, due: UInt64(nextDue))
      nextDue += interval
    }
  }

  private func connectionWithCapacity() -> LoadConnection? {
    for _ in connections {
      nextConnection = (nextConnection + 1) % connections.count
      if !connections[nextConnection].free.isEmpty { return connections[nextConnection] }
    }
    return nil
  }

  private func begin(_ slot: Int, of connection: LoadConnection, due: UInt64) throws {
    let next = connection.slots[slot].turn + turnStride
    connection.slots[slot].turn = next < plan.turns.count ? next : next % turnStride
    connection.slots[slot].step = 0
    connection.slots[slot].due = due
    begunCount += 1
    try send(slot, of: connection)
  }

  private func send(_ slot: Int, of connection: LoadConnection) throws {
    let turn = connection.slots[slot].turn % plan.turns.count
    let step = plan.turns[turn][connection.slots[slot].step]
    if let readBytes = step.readBytes, plan.window == nil {
      connection.slots[slot].offset = nextOffset(readBytes, connection)
    }
    try connection.append(step, slot: slot)
  }

  private func nextOffset(_ readBytes: Int, _ connection: LoadConnection) -> Int {
    let count = max(1, plan.fileBytes / readBytes)
    switch plan.access {
    case .random: return Int(truncatingIfNeeded: random.next() >> 16) % count * readBytes
    case .sequential:
      defer { connection.cursor += 1 }
      return connection.cursor % count * readBytes
    }
  }

  // MARK: Replies

  private func settle(_ connection: LoadConnection, now: UInt64) throws {
    if let renew, now >= nextRenewal {
      nextRenewal = now + Self.renewalNanoseconds
      try renew()
    }
    while let reply = try connection.nextReply() {
      let word = { (offset: Int) -> UInt32 in
        UInt32(bigEndian: reply.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
      }
      // Expect an accepted, successful RPC reply with no verifier and an untagged COMPOUND.
      guard reply.count >= 36, word(4) == 1, word(8) == 0,
        connection.isOpaque || word(16) | word(20) | word(28) == 0,
        Int(word(0) & 0xff) < connection.slots.count
      else { throw ClientError.malformed("expected a COMPOUND reply") }
      let slot = Int(word(0) & 0xff)
      let turn = plan.turns[connection.slots[slot].turn % plan.turns.count]
      let step = turn[connection.slots[slot].step]
      guard connection.isOpaque || word(24) == 0 else {
        try refused(word(24), slot, connection)
        continue
      }
      if let readBytes = step.readBytes, !connection.isOpaque || reply.count < readBytes {
        let start = plan.window == nil ? 0 : connection.slots[slot].turn * plan.fileBytes
        try check(
          reply, readBytes, at: start + connection.slots[slot].offset, isWhole: connection.isWhole)
      }
      if let offset = step.replyStateidOffset, reply.count >= offset + 16 {
        connection.slots[slot].stateid = (
          reply.loadUnaligned(fromByteOffset: offset, as: UInt64.self),
          reply.loadUnaligned(fromByteOffset: offset + 8, as: UInt64.self)
        )
      }
      if connection.slots[slot].step + 1 < turn.count {
        connection.slots[slot].step += 1
        try send(slot, of: connection)
        continue
      }
      allTurnCount += 1
      allByteCount += step.readBytes ?? 0
      if now >= measureFrom, now < end {
        turnCount += 1
        byteCount += step.readBytes ?? 0
        latencies.record(now &- connection.slots[slot].due)
      }
      if !isOver(at: now), plan.rate == nil, plan.window == nil {
        try begin(slot, of: connection, due: now)
      } else {
        connection.free.append(slot)
      }
    }
    if plan.window != nil { try begin(at: now) }
  }

  private func refused(_ code: UInt32, _ slot: Int, _ connection: LoadConnection) throws {
    let status = Nfsstat4(rawValue: code)
    guard status == .NFS4ERR_DELAY || status == .NFS4ERR_GRACE else {
      throw ClientError.status(status ?? .NFS4ERR_SERVERFAULT, operation: "COMPOUND")
    }
    // Retry immediately. The cost of retries is part of the measurement.
    delayCount += 1
    try send(slot, of: connection)
  }

  private func check(
    _ reply: UnsafeRawBufferPointer, _ readBytes: Int, at offset: Int, isWhole: Bool
  ) throws {
    let dataOffset = LoadStep.dataOffset
    guard reply.count >= dataOffset + readBytes,
      UInt32(bigEndian: reply.loadUnaligned(fromByteOffset: dataOffset - 4, as: UInt32.self))
        == UInt32(truncatingIfNeeded: readBytes)
    else {
      throw ClientError.malformed("a \(reply.count)-byte reply to a READ of \(readBytes) bytes")
    }
    guard isWhole, let copy = copy.baseAddress, let data = reply.baseAddress else { return }
    guard memcmp(data + dataOffset, copy + offset, readBytes) == 0 else {
      throw ClientError.malformed("wrong bytes at offset \(offset)")
    }
  }
}
