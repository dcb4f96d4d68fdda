import Telemetry
import Terminal

/// The rates between two samples of a node's traffic, for `p2pnfs top`. Its JSON form is the output
/// of `--json`. The busiest rows come first.
public struct TrafficReport: Encodable, Sendable {
  /// What the rows of a report are.
  public enum View: String, Sendable {
    case clients, operations, exports
  }

  private struct OperationRow: Encodable {
    let name: String
    let operationsPerSecond: Double
    let errorsPerSecond: Double
    let meanSeconds: Double?
    let p99Seconds: Double?
    let total: Int
    let totalErrors: Int

    init(_ now: TrafficDocument.Operation, since before: TrafficDocument.Operation?, _ span: Double)
    {
      let latencies = (now.latencies ?? Latencies()) - (before?.latencies ?? Latencies())
      name = now.name
      total = now.count
      totalErrors = now.errors
      operationsPerSecond = growth(now.count, before?.count) / span
      errorsPerSecond = growth(now.errors, before?.errors) / span
      meanSeconds = latencies.count > 0 ? latencies.sumSeconds / Double(latencies.count) : nil
      p99Seconds = latencies.quantile(0.99)
    }

    var cells: [String] {
      [
        name, perSecond(operationsPerSecond), perSecond(errorsPerSecond),
        Quantity.latency(meanSeconds), Quantity.latency(p99Seconds), "\(total)", "\(totalErrors)",
      ]
    }
  }

  private struct UsageRow: Encodable {
    let name: String
    let requestsPerSecond: Double
    let readBytesPerSecond: Double
    let writtenBytesPerSecond: Double
    let meanSeconds: Double?
    let total: TrafficDocument.Usage
    /// The ID of an export whose name is its path.
    var id: UInt32?

    init(
      _ name: String, _ now: TrafficDocument.Usage, since before: TrafficDocument.Usage?,
      _ span: Double
    ) {
      let requests = growth(now.requests, before?.requests)
      let seconds: Double = max(0, now.seconds - (before?.seconds ?? 0))
      self.name = name
      total = now
      requestsPerSecond = requests / span
      readBytesPerSecond = growth(now.readBytes, before?.readBytes) / span
      writtenBytesPerSecond = growth(now.writtenBytes, before?.writtenBytes) / span
      meanSeconds = requests > 0 ? seconds / requests : nil
    }

    var cells: [String] {
      let label: String = id.map { "\(name) (\($0))" } ?? name
      return [
        label, perSecond(requestsPerSecond), Quantity.rate(readBytesPerSecond),
        Quantity.rate(writtenBytesPerSecond), Quantity.latency(meanSeconds),
        Quantity.bytes(total.readBytes), Quantity.bytes(total.writtenBytes),
      ]
    }

    static func isBusier(_ one: Self, _ other: Self) -> Bool {
      (one.requestsPerSecond, one.total.requests) > (other.requestsPerSecond, other.total.requests)
    }
  }

  private let intervalSeconds: Double
  private var operations: [OperationRow]?
  private var clients: [UsageRow]?
  private var exports: [UsageRow]?

  /// Compares two samples. If the node restarted in between, the rates are those since its start.
  public init(_ view: View, from earlier: TrafficDocument, to now: TrafficDocument) {
    let before = earlier.seconds < now.seconds ? earlier : TrafficDocument()
    let span: Double = max(0.001, now.seconds - before.seconds)
    intervalSeconds = span
    switch view {
    case .operations:
      let known = Dictionary(grouping: before.operations, by: \.name)
      let rows = now.operations.map { OperationRow($0, since: known[$0.name]?.first, span) }
      operations = rows.sorted {
        ($0.operationsPerSecond, $0.total) > ($1.operationsPerSecond, $1.total)
      }
    case .clients:
      let known = Dictionary(grouping: before.clients, by: \.address)
      let rows = now.clients.map {
        UsageRow($0.address, $0.usage, since: known[$0.address]?.first?.usage, span)
      }
      clients = rows.sorted(by: UsageRow.isBusier)
    case .exports:
      let known = Dictionary(grouping: before.exports, by: \.id)
      let rows = now.exports.map { export -> UsageRow in
        let name = export.path ?? "\(export.id)"
        var row = UsageRow(name, export.usage, since: known[export.id]?.first?.usage, span)
        if export.path != nil { row.id = export.id }
        return row
      }
      exports = rows.sorted(by: UsageRow.isBusier)
    }
  }

  /// A title and a table.
  public var text: String {
    var rows: [[String]]
    if let operations {
      rows = [["OPERATION", "OPS/S", "ERRORS/S", "MEAN", "P99", "TOTAL", "ERRORS"]]
      rows += operations.map(\.cells)
    } else {
      let subject = clients == nil ? "EXPORT (ID)" : "CLIENT"
      let usages: [UsageRow] = clients ?? exports ?? []
      rows = [[subject, "REQ/S", "READ/S", "WRITE/S", "MEAN", "READ", "WRITTEN"]]
      rows += usages.map(\.cells)
    }
    guard rows.count > 1 else { return "This node has no NFS traffic to show." }
    let span = Text.fixed(intervalSeconds, digits: 1)
    let title = "Served by this node: rates and latency over \(span) s, then totals"
    return ([title, ""] + TextTable.lines(rows, alignedRight: Set(1...6))).joined(separator: "\n")
  }
}

private func growth(_ now: Int, _ before: Int?) -> Double {
  max(0, Double(now) - Double(before ?? 0))
}

private func perSecond(_ rate: Double) -> String {
  rate == 0 ? "-" : Text.fixed(rate, digits: rate < 100 ? 1 : 0)
}
