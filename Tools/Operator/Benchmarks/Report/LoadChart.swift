import Terminal

/// A chart of a server's load over time, without and with peers.
public struct LoadChart {
  /// The chart as an element of a ``WebPage``.
  public let figure: String

  /// - Parameters:
  ///   - withoutPeers: the rate in each interval. None is negative.
  ///   - withPeers: the same with peers, or nothing.
  ///   - label: formats a rate.
  public init(
    title: String, intervalSeconds: Double, withoutPeers: [Double], withPeers: [Double],
    label: (Double) -> String
  ) {
    let (left, top, width, height) = (84.0, 60.0, 560.0, 240.0)
    let count = Double(max(1, withoutPeers.count))
    let limit = max(1, (withoutPeers + withPeers).max() ?? 1)
    var chart = SVGDocument(width: left + width + 30, height: top + height + 48)
    chart.text(title, left, 24, .title)
    for share in stride(from: 0, through: 1, by: 0.25) {
      let y = top + height * (1 - share)
      chart.line(left, y, left + width, y, share == 0 ? .axis : .grid)
      chart.text(label(share * limit), left - 8, y + 4, .label, anchor: .end)
      let seconds = Text.fixed(share * count * intervalSeconds, digits: intervalSeconds < 1 ? 1 : 0)
      chart.text(seconds, left + width * share, top + height + 18, .label, anchor: .middle)
    }
    chart.text("seconds", left + width / 2, top + height + 38, .label, anchor: .middle)
    for (x, name, rates, style) in [
      (left, "without peers (captured)", withoutPeers, SVGDocument.Style.mdsLine),
      (left + 190, "with peers (predicted)", withPeers, .peersLine),
    ] where !rates.isEmpty {
      chart.line(x, 42, x + 18, 42, style)
      chart.text(name, x + 24, 46, .label)
      var steps: [(x: Double, y: Double)] = []
      for (index, rate) in rates.enumerated() {
        let (start, y) = (left + width * Double(index) / count, top + height * (1 - rate / limit))
        steps += [(start, y), (start + width / count, y)]
      }
      chart.path(steps, style)
    }
    figure = "<figure>\(chart.element(title: title))</figure>\n"
  }
}
