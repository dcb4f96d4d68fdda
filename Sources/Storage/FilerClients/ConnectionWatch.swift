import Exports
import NIOCore
import RPC
import Support

/// Closes a connection to a filer when calls wait and nothing has moved on it for some time.
///
/// A call's age proves nothing, because the link may be slow or the filer may be busy with it. The
/// watch asks a silent filer for a sign of life with a NULL call.
struct ConnectionWatch {
  private var received: UInt64 = 0
  private var confirmed = 0
  private var hadBacklog = false
  private var isProbed = false
  private var movedAt = MonotonicClock.now()

  /// - Parameter meter: is told of all movement; nil unless the connection carries NFS.
  static func start(
    on connection: RPCConnection, program: UInt32, version: UInt32, limit: Duration,
    meter: FilerMeter?
  ) {
    let watch = TableLock(Self())
    let interval = TimeAmount(min(limit, FilerMeter.stallTime) / 4)
    connection.eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { task in
      guard connection.channel.isActive else { return task.cancel() }
      let silence = watch.withLock { $0.silence(on: connection, meter) }
      let needsProbe = watch.withLock { silence > limit / 3 && !exchange(&$0.isProbed, with: true) }
      if needsProbe {
        _ = connection.call(
          program: program, version: version, procedure: 0, arguments: ByteBuffer(),
          timeout: TimeAmount(limit))
      } else if silence > limit {
        connection.close()
      }
    }
  }

  /// Returns for how long calls have waited without any movement.
  private mutating func silence(on connection: RPCConnection, _ meter: FilerMeter?) -> Duration {
    let hasHeard = exchange(&received, with: connection.lastHeard?.byteCount ?? 0) != received
    let isWaiting = connection.awaitsReplies
    // The kernel of a filer that hangs acknowledges small calls too, so only a backlog counts.
    let hasSent =
      isWaiting && exchange(&confirmed, with: connection.confirmedBytes) < confirmed && hadBacklog
    hadBacklog = isWaiting && connection.unconfirmedBytes > 0
    if hasHeard || hasSent { meter?.recordMovement() }
    let now = MonotonicClock.now()
    if hasHeard || hasSent || !isWaiting {
      movedAt = now
      isProbed = false
    }
    return now - movedAt
  }
}
