import Dispatch
import Synchronization

/// The threads among which the writer divides a batch. Unlike those of `concurrentPerform`, they
/// may outnumber the processors, because they also wait for the disk.
struct WriterThreads: Sendable {
  /// More threads keep more writes in flight, and each needs a buffer of one stripe.
  static let count = 8

  private let queues = (0..<count).map { _ in DispatchQueue(label: "p2pnfs.WriterThreads") }

  /// Divides `range` into pieces of `length`, transforms them concurrently, and waits for all. The
  /// caller's thread transforms a single piece itself.
  func map<Value: Sendable>(
    _ range: Range<Int>, by length: Int, _ transform: @escaping @Sendable (Range<Int>) -> Value
  ) -> [Value] {
    guard range.count > length else { return [transform(range)] }
    let starts = Array(stride(from: range.lowerBound, to: range.upperBound, by: length))
    let values = Mutex([Value?](repeating: nil, count: starts.count))
    let group = DispatchGroup()
    for (index, start) in starts.enumerated() {
      queues[index % queues.count].async(group: group) {
        let value = transform(start..<min(start + length, range.upperBound))
        values.withLock { $0[index] = .some(value) }
      }
    }
    group.wait()
    return values.withLock { $0.compactMap { $0 } }
  }
}
