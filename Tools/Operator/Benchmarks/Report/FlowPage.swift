import Terminal

import struct Simulation.FlowRecord

/// A self-contained web page that charts runs side by side: traffic between nodes, throughput over
/// time, and reader completion times.
public struct FlowPage {
  private let title: String
  private let runs: [FlowRecord]
  private let text: String
  private let scale: Scale

  private static let width = 460.0
  private static let left = 52.0
  private static let right = 448.0
  private static let panelHeight = 150.0
  /// The maximum number of peer rows and columns in the matrix. Beyond it, peers are grouped.
  private static let cellLimit = 48

  /// The axis limits, which all runs share so that they can be compared.
  private struct Scale {
    var seconds = 0.0
    var finish = 0.0
    var megabits = 0.0
    var cellBytes = 0
  }

  /// - Parameter text: a summary that is shown as preformatted text.
  public init(title: String, runs: [FlowRecord], text: String) {
    self.title = title
    self.runs = runs
    self.text = text
    var scale = Scale()
    for run in runs {
      scale.seconds = max(scale.seconds, run.samples.last?.seconds ?? 0)
      scale.finish = max(scale.finish, run.finishSeconds.max() ?? 0)
      for rate in Self.rates(run, \.mdsBytes) + Self.rates(run, \.peerBytes) {
        scale.megabits = max(scale.megabits, rate.megabits)
      }
      scale.cellBytes = max(scale.cellBytes, Self.matrix(run).joined().max() ?? 0)
    }
    self.scale = scale
  }

  public var html: String {
    let sections = runs.map { run in
      """
      <section>
      <h2>\(SVGDocument.escaped(run.title))</h2>
      <figure>\(flows(run).element(title: "Traffic between nodes"))</figure>
      <figure>\(egress(run).element(title: "Upload throughput over time"))</figure>
      <figure>\(finishes(run).element(title: "Finished readers over time"))</figure>
      </section>

      """
    }
    return WebPage(title: title, text: text, sections: sections).html
  }

  // MARK: Traffic matrix

  /// Returns the bytes sent between nodes. The first row is the MDS; the others are the peers.
  private static func matrix(_ run: FlowRecord) -> [[Int]] {
    let share = share(run)
    let count = (run.peers.count + share - 1) / share
    var rows = Array(repeating: Array(repeating: 0, count: count), count: count + 1)
    for (downloader, bytes) in run.sentByMDS.enumerated() { rows[0][downloader / share] += bytes }
    for (uploader, row) in run.given.enumerated() {
      for (downloader, bytes) in row.enumerated() {
        rows[uploader / share + 1][downloader / share] += bytes
      }
    }
    return rows
  }

  /// Returns the number of peers per row.
  private static func share(_ run: FlowRecord) -> Int {
    max(1, (run.peers.count + cellLimit - 1) / cellLimit)
  }

  private func flows(_ run: FlowRecord) -> SVGDocument {
    let rows = Self.matrix(run)
    let share = Self.share(run)
    let side = min(28, (Self.right - Self.left) / Double(max(1, rows.count - 1)))
    var document = SVGDocument(width: Self.width, height: 52 + side * Double(rows.count) + 8)
    document.text("Bytes from uploader (row) to downloader (column)", 4, 16, .title)
    func name(_ index: Int) -> String {
      let first = index * share
      let last = min(first + share, run.peers.count) - 1
      return first == last ? run.peers[first] : "\(run.peers[first]) to \(run.peers[last])"
    }
    for (row, cells) in rows.enumerated() {
      let y = 44 + Double(row) * side
      let uploader = row == 0 ? "MDS" : name(row - 1)
      if row == 0 || side >= 12 {
        document.text(
          row == 0 ? "MDS" : "\((row - 1) * share + 1)", Self.left - 6, y + side / 2 + 4, .faint,
          anchor: .end)
      }
      for (column, bytes) in cells.enumerated() {
        let x = Self.left + Double(column) * side
        if row == 0, side >= 12 {
          document.text("\(column * share + 1)", x + side / 2, 38, .faint, anchor: .middle)
        }
        document.cell(
          x, y, side: side - 1, row == 0 ? .mds : .peers,
          shade: Double(bytes) / Double(max(1, scale.cellBytes)),
          tip: "\(uploader) to \(name(column)): \(Quantity.bytes(bytes))")
      }
    }
    return document
  }

  // MARK: Time series

  /// Draws a panel whose axes have four divisions each.
  private func panel(
    _ title: String, seconds: Double, limit: Double, unit: String
  ) -> (document: SVGDocument, point: (Double, Double) -> (x: Double, y: Double)) {
    var document = SVGDocument(width: Self.width, height: Self.panelHeight + 56)
    document.text(title, 4, 16, .title)
    let (top, bottom) = (30.0, 30 + Self.panelHeight)
    let end = max(0.001, seconds)
    for step in 0...4 {
      let part = Double(step) / 4
      let y = bottom - part * Self.panelHeight
      document.line(Self.left, y, Self.right, y, step == 0 ? .axis : .grid)
      document.text(
        Text.number(limit * part) + unit, Self.left - 6, y + 4, .faint, anchor: .end)
      document.text(
        "\(Text.fixed(end * part, digits: 1)) s", Self.left + part * (Self.right - Self.left),
        bottom + 16, .faint, anchor: step == 4 ? .end : .middle)
    }
    return (
      document,
      { time, value in
        (
          Self.left + min(1, time / end) * (Self.right - Self.left),
          max(top, bottom - value / max(limit, 1e-9) * Self.panelHeight)
        )
      }
    )
  }

  private static func rates(
    _ run: FlowRecord, _ count: (FlowRecord.Sample) -> Int
  ) -> [(seconds: Double, megabits: Double)] {
    zip(run.samples, run.samples.dropFirst()).compactMap { earlier, later in
      let seconds = later.seconds - earlier.seconds
      guard seconds > 0 else { return nil }
      return (later.seconds, max(0, Double(count(later) - count(earlier)) * 8 / seconds / 1e6))
    }
  }

  private func egress(_ run: FlowRecord) -> SVGDocument {
    var (document, point) = panel(
      "Upload throughput (Mbit/s)", seconds: scale.seconds, limit: StormChart.nice(scale.megabits),
      unit: "")
    document.bar(Self.right - 220, 6, width: 10, height: 10, .mds, tip: "metadata server")
    document.text("metadata server", Self.right - 204, 15, .label)
    document.bar(Self.right - 105, 6, width: 10, height: 10, .peers, tip: "all peers together")
    document.text("all peers together", Self.right - 89, 15, .label)
    document.path(Self.rates(run, \.peerBytes).map { point($0.seconds, $0.megabits) }, .peersLine)
    document.path(Self.rates(run, \.mdsBytes).map { point($0.seconds, $0.megabits) }, .mdsLine)
    return document
  }

  private func finishes(_ run: FlowRecord) -> SVGDocument {
    var (document, point) = panel(
      "Finished readers, by time since their start", seconds: scale.finish, limit: 100,
      unit: " %")
    let times = run.finishSeconds.sorted()
    var line = [point(0, 0)]
    for (index, time) in times.enumerated() {
      let part = 100 / Double(max(1, run.peers.count))
      line += [point(time, Double(index) * part), point(time, Double(index + 1) * part)]
    }
    document.path(line, .peersLine)
    return document
  }
}
