import Glibc
import NIOCore
import Support

/// Takes the ``UploadSample``s of a peer or the MDS. It asks the kernel only while blocks are being
/// sent. This class is thread-safe.
///
/// The times of transfers come from TCP_INFO. Those that the daemon sees would miss the blocks that
/// fit into a socket's buffer, and would grow whenever the daemon waits for a processor.
package final class UploadMeter: Sendable {
  /// The counters of a connection. glibc's `struct tcp_info` lacks most of them.
  private struct Socket {
    let acknowledgedBytes, busyMicroseconds, windowFullMicroseconds: UInt64
    let segmentBytes, inFlightBytes: UInt64
    let retransmissions, roundTripMicroseconds: UInt32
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
      roundTripMicroseconds = words[37]
      hasUnsent = words[36] > 0
      isQueued = UInt64(words[17]) > 2 * UInt64(words[37]) + 5000
    }
  }

  private struct State {
    /// The connections that are being polled, and whether each carries a test.
    var watched: [ObjectIdentifier: Bool] = [:]
    var transfers: [MemberID: UploadSample.Transfer] = [:]
    /// The reads in progress, and the time since the last sample during which there were any.
    var disk = (count: 0, since: Instant.zero, total: Duration.zero)
    var last = (time: MonotonicClock.now(), diskWrites: Duration.zero)
    var threads: [Int: ThreadTimes] = [:]
    var activeAt: Instant?
    var samples: [(end: Instant, sample: UploadSample)] = []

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
  package func willSend(
    _ byteCount: Int, to member: MemberID, on channel: any Channel, isTest: Bool = false
  ) {
    guard byteCount >= Self.leastBytes else { return }
    let isNew = state.withLock { state in
      // An idle daemon seldom ticks, so its first sample starts here.
      if state.watched.isEmpty, state.transfers.isEmpty, state.threads.isEmpty {
        state.last.time = MonotonicClock.now()
      }
      return state.watched.updateValue(isTest, forKey: ObjectIdentifier(channel)) == nil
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
    if let socket, let last { record(socket, after: last, to: member, on: channel) }
    guard var socket, last == nil || socket.hasUnsent || socket.inFlightBytes > 0 else {
      return state.withLock { $0.watched[ObjectIdentifier(channel)] = nil }
    }
    // The first poll precedes the write of a block.
    if last == nil { socket.hasUnsent = true }
    channel.eventLoop.scheduleTask(in: Self.pollInterval) { [socket] in
      self.poll(channel, to: member, after: socket)
    }
  }

  private func record(
    _ socket: Socket, after last: Socket, to member: MemberID, on channel: any Channel
  ) {
    let bytes = socket.acknowledgedBytes &- last.acknowledgedBytes
    let busy = socket.busyMicroseconds &- last.busyMicroseconds
    let busyMs = UInt32(clamping: busy / 1000)
    // A downloader that does not read its socket closes the window, and leaves the network empty.
    let isReceiverSlow =
      socket.windowFullMicroseconds &- last.windowFullMicroseconds > busy / 4
      && socket.inFlightBytes < Self.leastBytes
    state.withLock { state in
      var transfer = state.transfers[member] ?? .init(to: member)
      if state.watched[ObjectIdentifier(channel)] == true {
        transfer.isTest = true
        transfer.roundTripMicroseconds = socket.roundTripMicroseconds
      }
      transfer.bytes &+= bytes
      transfer.busyMs &+= busyMs
      transfer.retransmittedBytes &+=
        UInt64(socket.retransmissions &- last.retransmissions) * socket.segmentBytes
      if last.hasUnsent, socket.hasUnsent, !isReceiverSlow {
        transfer.backlogBytes &+= bytes
        transfer.backlogMs &+= busyMs
        if !socket.isQueued { transfer.unqueuedMs &+= busyMs }
      }
      state.transfers[member] = transfer
    }
  }

  /// Ends a sample. Call it about once a second.
  /// - Parameter diskWrites: the total time for which fetches have waited for the cache disk.
  package func tick(diskWrites: Duration = .zero) {
    let now = MonotonicClock.now()
    let isActive = state.withLock { state in
      if !state.transfers.isEmpty || state.disk.count > 0 { state.activeAt = now }
      return state.activeAt.map { now - $0 < .seconds(2) } ?? false
    }
    let threads = isActive ? ThreadTimes.all() : [:]
    state.withLock { state in
      state.addReads(0, now: now)
      // A downloader that acknowledges nothing is unreachable rather than slow.
      let transfers = state.transfers.values.filter { $0.bytes > 0 }
        .sorted { $0.busyMs > $1.busyMs }.prefix(UploadSample.transferLimit)
      var sample = UploadSample(
        lengthMs: Self.milliseconds((now - state.last.time).inSeconds), transfers: Array(transfers))
      sample.diskMs = Self.milliseconds(
        (state.disk.total + diskWrites - state.last.diskWrites).inSeconds)
      sample.threads = Self.times(of: threads, since: state.threads)
      // A long read counts when its block is sent.
      if !transfers.isEmpty || state.disk.count == 0 { state.disk.total = .zero }
      state.transfers = [:]
      state.last = (now, diskWrites)
      state.threads = threads
      guard !transfers.isEmpty else { return }
      state.samples.append((now, sample))
      while state.samples.reduce(0, { $0 + $1.sample.transfers.count }) > UploadSample.transferLimit
      {
        state.samples.removeFirst()
      }
    }
  }

  /// Returns the samples since the last call.
  package func takeSamples() -> [UploadSample] {
    state.withLock { state in
      defer { state.samples = [] }
      return state.samples.map { end, taken in
        var sample = taken
        sample.ageMs = Self.milliseconds((MonotonicClock.now() - end).inSeconds)
        return sample
      }
    }
  }

  /// The table sizes (docs/internals/code.md).
  package var tableSizes: [TableSize] {
    state.withLock { [TableSize("upload_samples", $0.watched.count + $0.samples.count)] }
  }

  private static func times(of threads: [Int: ThreadTimes], since last: [Int: ThreadTimes])
    -> UploadSample.Threads?
  {
    let times = threads.compactMap { id, now in last[id].map { now.shares(since: $0, seconds: 1) } }
    guard let busiest = times.map({ $0.running + $0.queued }).max() else { return nil }
    return UploadSample.Threads(
      runningMs: milliseconds(times.reduce(0) { $0 + $1.running }),
      queuedMs: milliseconds(times.reduce(0) { $0 + $1.queued }), busiestMs: milliseconds(busiest))
  }

  private static func milliseconds(_ seconds: Double) -> UInt32 {
    UInt32(clamping: Int(seconds * 1000))
  }
}
