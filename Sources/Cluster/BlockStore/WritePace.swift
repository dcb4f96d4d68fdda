/// Sizes the writer's batches by the speed of its direct writes.
struct WritePace: Sendable {
  /// How long a batch should take at most. A longer one keeps more writes in flight, but frees the
  /// queue in larger steps and can be mistaken for a stall.
  private static let batchTime = Duration.milliseconds(200)
  /// About the rate at which one thread fills the page cache.
  private static let bufferedBytesPerSecond = 1e9

  /// The maximum size of the records that follow the first one of a batch.
  private(set) var batchBytes = DirectTail.stripeBytes
  private let limitBytes: Int
  /// The highest recent rate, which one late write hardly lowers.
  private var peakBytesPerSecond = 0.0

  init(queueBytes: Int) {
    limitBytes = min(queueBytes / 4, 2 * WriterThreads.count * DirectTail.stripeBytes)
  }

  /// Whether the page cache would take a burst faster than the disk does.
  var gainsFromBuffering: Bool { peakBytesPerSecond < Self.bufferedBytesPerSecond }

  /// Records a direct write. A short one shows the disk's latency and not its rate.
  mutating func record(byteCount: Int, elapsed: Duration) {
    guard byteCount >= DirectTail.stripeBytes / 2, elapsed > .zero else { return }
    peakBytesPerSecond = max(Double(byteCount) * (.seconds(1) / elapsed), peakBytesPerSecond * 0.9)
    let fitting = Int(Double(byteCount) * (Self.batchTime / elapsed))
    batchBytes = max(DirectTail.stripeBytes, min(fitting, 2 * batchBytes, limitBytes))
  }
}
