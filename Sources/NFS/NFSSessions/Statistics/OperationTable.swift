import Telemetry

/// A latency histogram and an error count for each `OperationIndex`, in one flat array.
struct OperationTable: Sendable {
  /// The row of whole COMPOUNDs.
  static var compounds: Int { OperationIndex.count }
  private static let boundNanoseconds = Latencies.boundSeconds.map { Int(($0 * 1e9).rounded()) }

  private let bounds = OperationTable.boundNanoseconds
  /// Each row has the errors, the sum in nanoseconds, and the buckets. Empty until the first use.
  private var cells: [Int] = []
  private var width: Int { bounds.count + 3 }

  /// Counts a COMPOUND and its operations. Only the last one can have failed.
  /// - Returns: the nanoseconds that the COMPOUND has taken.
  mutating func add(_ meter: borrowing CompoundMeter, operationCount: Int, hasFailed: Bool) -> Int {
    let (width, bounds) = (width, bounds)
    if cells.isEmpty { cells = Array(repeating: 0, count: (Self.compounds + 1) * width) }
    var counts = cells.mutableSpan
    var elapsed = 0
    for position in 0...operationCount {
      var (row, nanoseconds) = (Self.compounds, elapsed)
      if position < operationCount {
        let (operation, end) = meter[position]
        (row, nanoseconds) = (operation.value, max(0, end - elapsed))
        elapsed += nanoseconds
      }
      var bucket = 0
      while bucket < bounds.count, nanoseconds > bounds[bucket] { bucket += 1 }
      let start = row * width
      if hasFailed, position == operationCount - 1 { counts[start] &+= 1 }
      counts[start + 1] &+= nanoseconds
      counts[start + 2 + bucket] &+= 1
    }
    return elapsed
  }

  mutating func merge(_ other: OperationTable) {
    if cells.isEmpty { cells = Array(repeating: 0, count: other.cells.count) }
    for index in other.cells.indices { cells[index] &+= other.cells[index] }
  }

  func latencies(_ row: Int) -> Latencies {
    guard !cells.isEmpty else { return Latencies() }
    let start = row * width
    let buckets: Range<Int> = (start + 2)..<(start + width)
    return Latencies(counts: Array(cells[buckets]), sumSeconds: Double(cells[start + 1]) / 1e9)
  }

  /// The operations that have occurred.
  var entries: [TrafficDocument.Operation] {
    (0..<OperationIndex.count).compactMap { row -> TrafficDocument.Operation? in
      let operation = OperationIndex(value: row)
      let measured = latencies(row)
      guard measured.count > 0 else { return nil }
      return TrafficDocument.Operation(
        name: operation.name, count: measured.count, errors: cells[row * width],
        latencies: operation.isTimed ? measured : nil)
    }
  }
}
