import Terminal

/// A chart of one line, with both axes starting at zero.
public struct LineChart {
  /// The chart as an SVG document.
  public let svg: String

  /// - Parameters:
  ///   - points: in ascending order of x, none of them negative.
  ///   - label: formats a value of x.
  public init(
    title: String, xLabel: String, points: [(x: Double, y: Double)], label: (Double) -> String
  ) {
    let (left, top, width, height) = (60.0, 44.0, 640.0, 280.0)
    let (xLimit, yLimit) = (
      max(1, points.last?.x ?? 1), max(1, points.map(\.y).max() ?? 1).rounded(.up)
    )
    var chart = SVGDocument(width: left + width + 50, height: top + height + 56)
    chart.text(title, left, 24, .title)
    for share in stride(from: 0, through: 1, by: 0.25) {
      let y = top + height * (1 - share)
      chart.line(left, y, left + width, y, share == 0 ? .axis : .grid)
      chart.text(Text.fixed(share * yLimit, digits: 2), left - 8, y + 4, .label, anchor: .end)
      chart.text(
        label(share * xLimit), left + width * share, top + height + 18, .label, anchor: .middle)
    }
    chart.text(xLabel, left + width / 2, top + height + 42, .label, anchor: .middle)
    chart.path(
      points.map { (left + width * $0.x / xLimit, top + height * (1 - $0.y / yLimit)) }, .mdsLine)
    svg = chart.text(title: title)
  }
}
