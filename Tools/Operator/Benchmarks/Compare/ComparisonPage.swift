/// Renders a comparison report as a self-contained web page with charts.
public struct ComparisonPage {
  private let report: ComparisonReport

  public init(_ report: ComparisonReport) { self.report = report }

  private static let width = 720.0
  private static let labelWidth = 130.0
  private static let rowHeight = 24.0

  public var html: String {
    let plots = report.metrics.map { metric in
      "<figure>\n\(plot(metric))</figure>\n"
    }.joined()
    return """
      <!doctype html>
      <html lang="en">
      <meta charset="utf-8">
      <meta name="viewport" content="width=device-width">
      <title>p2pnfs-bench compare</title>
      <style>
      :root { color-scheme: light dark; }
      body { font: 15px system-ui, sans-serif; max-width: 780px; margin: 2em auto; padding: 0 1em; }
      figure { margin: 1.5em 0; }
      svg { width: 100%; height: auto; }
      pre { overflow-x: auto; font-size: 12px; }
      </style>
      <h1>NFS server comparison</h1>
      <p>The client and the servers shared one machine with \(report.coreCount) CPUs. The servers
      ran in alternation. Each bar is a median and each dot is one run.</p>
      \(plots)<pre>\(SVGDocument.escaped(lines: report.text))</pre>
      </html>

      """
  }

  private func plot(_ metric: ComparedMetric) -> String {
    let rows = Double(metric.servers.count)
    var document = SVGDocument(width: Self.width, height: 34 + rows * Self.rowHeight)
    document.text(metric.title, 4, 18, .title)
    let most = metric.servers.flatMap { metric.values($0) }.max() ?? 0
    let scale = most > 0 ? (Self.width - Self.labelWidth - 90) / most : 0
    for (index, server) in metric.servers.enumerated() {
      let top = 30 + Double(index) * Self.rowHeight
      let values = metric.values(server)
      guard let spread = Spread(values) else { continue }
      let label = metric.measure.text(spread.median)
      document.text(server.name, Self.labelWidth - 8, top + 13, .label, anchor: .end)
      document.bar(
        Self.labelWidth, top, width: spread.median * scale, height: Self.rowHeight - 6,
        index == 0 ? .peers : .harmed, tip: "\(server.name): \(label)")
      for value in values {
        document.bar(
          Self.labelWidth + value * scale - 1.5, top + 7, width: 3, height: 3, .mds,
          tip: metric.measure.text(value))
      }
      document.text(
        label, Self.labelWidth + (values.max() ?? 0) * scale + 8, top + 13, .faint)
    }
    return document.element(title: metric.title)
  }
}

extension SVGDocument {
  /// Escapes text for XML and preserves its line breaks.
  static func escaped(lines text: String) -> String {
    text.split(separator: "\n", omittingEmptySubsequences: false).map { escaped(String($0)) }
      .joined(separator: "\n")
  }
}
