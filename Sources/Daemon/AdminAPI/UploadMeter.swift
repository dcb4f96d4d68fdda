import Glibc
import NIOCore
import Placement
import Support

/// Makes the ``UploadSummary`` of a peer or the MDS. It asks the kernel only while blocks are being
/// sent. This class is thread-safe.
///
/// The times of transfers come from TCP_INFO. Those that the daemon sees would miss the blocks that
/// fit into a socket's buffer, and would grow whenever the daemon waits for a processor.
package final class UploadMeter: Sendable {
  /// The counters of a connection. glibc's `struct tcp_info` lacks most of them.
  private struct Socket {
    let acknowledgedBytes, busyMicroseconds, windowFullMicroseconds: UInt64
    let segmentBytes, inFlightBytes: UInt64
    let retransmissions: UInt32
    let isQueued: Bool
    var hasUnsent: Bool

    /// Call it on the channel's event loop. The result is nil if the channel is closed.
    init?(_ channel: any Channel) {
      let option: EventLoopFuture<SIMD64<UInt32>>? = (channel as? any SocketOptionProvider)?
        .unsafeGetSocketOption(level: SocketOptionLevel(IPPROTO_TCP), name: TCP_INFO)
      var result: SIMD64<UInt32>?
      option?.assumeIsolated().whenSuccess { result = $0 }
      guard let words = result else { return nil }
      let counters = unsafeBitCast(words, to: SIMD32<UInt64>.self)
      acknowledgedBytes = counters[15]
      busyMicroseconds = counters[21]
      windowFullMicroseconds = counters[22]
      segmentBytes = UInt64(words[4])
      inFlightBytes = UInt64(words[6]) * segmentBytes
      retransmissions = words[25]
      hasUnsent = words[36] > 0
      isQueued = UInt64(words[17]) > 2 * UInt64(words[37]) + 5000
    }
  }

  /// The counters of the connections to one downloader.
  private struct Account {
    var transfer: UploadSummary.Transfer
    var retransmittedBytes: UInt64 = 0
    /// The time during which more data was ready than the network accepted, and the part of it
    /// during which round trips showed no queue in the network.
    var backlogMs: UInt64 = 0
    var unqueuedMs: UInt64 = 0

    /// The transfer with its loss. An overloaded link drops packets too, but from a full queue.
    var summarized: UploadSummary.Transfer {
      var result: UploadSummary.Transfer = transfer
      let percent: Double = 100 * Double(retransmittedBytes) / Double(max(1, transfer.bytes))
      if percent >= 2, 2 * unqueuedMs > backlogMs { result.lossPercent = UInt8(min(100, percent)) }
      return result
    }
  }

  private struct State {
    /// The connections that are being polled.
    var watched: Set<ObjectIdentifier> = []
    var accounts: [MemberID: Account] = [:]
    /// Whether any bytes were acknowledged since the last sample.
    var hasSent: Bool = false
    /// The reads in progress, and the time since the last sample during which there were any.
    var disk = (count: 0, since: Instant.zero, total: Duration.zero)
    var last = (time: MonotonicClock.now(), diskWrites: Duration.zero)
    var threads: [Int: ThreadTimes] = [:]
    var activeAt: Instant?
    /// The waits since the last summary.
    var summary: UploadSummary = UploadSummary()

    mutating func addReads(_ change: Int, now: Instant) {
      if disk.count > 0 { disk.total += max(.zero, now - disk.since) }
      disk.since = now
      disk.count += change
    }
  }

  /// The time of a smaller block says more about the round trip than about the rate.
  private static let leastBytes = 32 << 10
  /// A backlog counts if two consecutive polls see it. A shorter interval costs more system calls.
  private static let pollInterval = TimeAmount.milliseconds(100)

  private let state = TableLock(State())

  package init() {}

  /// Watches a connection until it is idle. Call it before a block is written.
  package func willSend(_ byteCount: Int, to member: MemberID, on channel: any Channel) {
    guard byteCount >= Self.leastBytes else { return }
    let isNew = state.withLock { state in
      // An idle daemon seldom ticks, so its first sample starts here.
      if state.watched.isEmpty, !state.hasSent, state.threads.isEmpty {
        state.last.time = MonotonicClock.now()
      }
      return state.watched.insert(ObjectIdentifier(channel)).inserted
    }
    guard isNew else { return }
    guard channel.eventLoop.inEventLoop else {
      return channel.eventLoop.execute { self.poll(channel, to: member, after: nil) }
    }
    poll(channel, to: member, after: nil)
  }

  /// Times a read of blocks that a downloader waits for.
  package func reading<Value, Failure>(_ body: () throws(Failure) -> Value) throws(Failure) -> Value
  {
    state.withLock { $0.addReads(1, now: MonotonicClock.now()) }
    defer { state.withLock { $0.addReads(-1, now: MonotonicClock.now()) } }
    return try body()
  }

  private func poll(_ channel: any Channel, to member: MemberID, after last: Socket?) {
    let socket = Socket(channel)
    if let socket, let last { record(socket, after: last, to: member) }
    guard var socket, last == nil || socket.hasUnsent || socket.inFlightBytes > 0 else {
      return state.withLock { _ = $0.watched.remove(ObjectIdentifier(channel)) }
    }
    // The first poll precedes the write of a block.
    if last == nil { socket.hasUnsent = true }
    channel.eventLoop.scheduleTask(in: Self.pollInterval) { [socket] in
      self.poll(channel, to: member, after: socket)
    }
  }

  private func record(_ socket: Socket, after last: Socket, to member: MemberID) {
    let bytes = socket.acknowledgedBytes &- last.acknowledgedBytes
    let busy = socket.busyMicroseconds &- last.busyMicroseconds
    let busyMs = UInt32(clamping: busy / 1000)
    // A downloader that does not read its socket closes the window, and leaves the network empty.
    let isReceiverSlow =
      socket.windowFullMicroseconds &- last.windowFullMicroseconds > busy / 4
      && socket.inFlightBytes < Self.leastBytes
    state.withLock { state in
      var account = state.accounts[member] ?? Account(transfer: .init(to: member))
      account.transfer.bytes &+= bytes
      account.transfer.busyMs &+= busyMs
      account.retransmittedBytes &+=
        UInt64(socket.retransmissions &- last.retransmissions) * socket.segmentBytes
      if last.hasUnsent, socket.hasUnsent, !isReceiverSlow {
        account.backlogMs += UInt64(busyMs)
        if !socket.isQueued { account.unqueuedMs += UInt64(busyMs) }
      }
      state.accounts[member] = account
      if bytes > 0 { state.hasSent = true }
    }
  }

  /// Ends a sample. Call it about once a second.
  /// - Parameter diskWrites: the total time for which fetches have waited for the cache disk.
  package func tick(diskWrites: Duration = .zero) {
    let now = MonotonicClock.now()
    let isActive = state.withLock { state in
      if state.hasSent || state.disk.count > 0 { state.activeAt = now }
      return state.activeAt.map { now - $0 < .seconds(2) } ?? false
    }
    let threads = isActive ? ThreadTimes.all() : [:]
    state.withLock { state in
      state.addReads(0, now: now)
      let length: Double = (now - state.last.time).inSeconds
      let times = threads.compactMap { id, now in
        state.threads[id].map { now.shares(since: $0, seconds: 1) }
      }.map { $0.running + $0.queued }
      // A read also takes longer while its thread computes, or waits for a processor.
      let disk: Double =
        (state.disk.total + diskWrites - state.last.diskWrites).inSeconds - times.reduce(0, +)
      if state.hasSent, let busiest = times.max() {
        if 2 * busiest >= length { state.summary.cpuMs &+= Self.milliseconds(busiest) }
        if 2 * disk >= length { state.summary.diskMs &+= Self.milliseconds(disk) }
      }
      // A long read counts when its block is sent.
      if state.hasSent || state.disk.count == 0 { state.disk.total = .zero }
      state.hasSent = false
      state.last = (now, diskWrites)
      state.threads = threads
    }
  }

  /// Returns the uploads since the last call; nil if there were none.
  /// - Parameter slow: those that the block exchange has found to be slow.
  package func takeSummary(slow: [SlowUpload]) -> UploadSummary? {
    var (summary, accounts) = state.withLock { state in
      (exchange(&state.summary, with: UploadSummary()), exchange(&state.accounts, with: [:]))
    }
    summary.transfers = Array(
      accounts.values.map(\.summarized).filter { $0.bytes > 0 }.sorted { $0.busyMs > $1.busyMs }
        .prefix(UploadSummary.transferLimit))
    // A downloader that acknowledges nothing is unreachable rather than slow.
    summary.slow = slow.filter { $0.bytes > 0 || accounts[$0.to]?.transfer.bytes ?? 0 > 0 }
    return summary.transfers.isEmpty && summary.slow.isEmpty ? nil : summary
  }

  /// The table sizes (docs/internals/code.md).
  package var tableSizes: [TableSize] {
    state.withLock { [TableSize("upload_samples", $0.watched.count + $0.accounts.count)] }
  }

  private static func milliseconds(_ seconds: Double) -> UInt32 {
    UInt32(clamping: Int(seconds * 1000))
  }
}
