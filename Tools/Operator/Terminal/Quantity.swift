/// Formats sizes, rates, durations and ratios for display.
public enum Quantity {
  /// Formats a size with one decimal place: `1.5 GiB`.
  public static func bytes(_ count: Int) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"]
    guard count >= 1024 else { return "\(count) B" }
    var tenths = Double(count) * 10 / 1024
    var unit = 0
    while tenths.rounded() >= 10_240, unit < units.count - 1 {
      tenths /= 1024
      unit += 1
    }
    let rounded = Int(tenths.rounded())
    return "\(rounded / 10).\(rounded % 10) \(units[unit])"
  }

  /// Formats a throughput: `1.5 GiB/s`, or `-` for less than one byte per second.
  public static func rate(_ bytesPerSecond: Double) -> String {
    guard bytesPerSecond >= 1, bytesPerSecond < 1e18 else { return "-" }
    return bytes(Int(bytesPerSecond)) + "/s"
  }

  /// Formats a duration in its two largest units: `3d 4h`, `5m 6s`.
  public static func duration(_ seconds: Int) -> String {
    let (days, hours) = (seconds / 86_400, seconds / 3600 % 24)
    let (minutes, rest) = (seconds / 60 % 60, seconds % 60)
    if days > 0 { return "\(days)d \(hours)h" }
    if hours > 0 { return "\(hours)h \(minutes)m" }
    return minutes > 0 ? "\(minutes)m \(rest)s" : "\(rest)s"
  }

  /// Formats a latency: `240 us`, `1.4 ms`, `12 ms`, `2.5 s`, or `-` for nil.
  public static func latency(_ seconds: Double?) -> String {
    guard let seconds, seconds.isFinite, seconds >= 0, seconds < 1e6 else { return "-" }
    if seconds < 0.000_95 { return "\(Int((seconds * 1e6).rounded())) us" }
    if seconds < 0.95 {
      let tenths = Int((seconds * 1e4).rounded())
      return tenths < 100 ? "\(tenths / 10).\(tenths % 10) ms" : "\((tenths + 5) / 10) ms"
    }
    let tenths = Int((seconds * 10).rounded())
    return "\(tenths / 10).\(tenths % 10) s"
  }

  /// Formats a ratio with a precision that suits its size: `1.04`, `12.5`, `0.003`.
  public static func ratio(_ value: Double) -> String {
    guard value.isFinite, abs(value) < 1e12 else { return "-" }
    let factor = value < 0.1 ? 1000.0 : value < 10 ? 100.0 : 10.0
    let rounded = (value * factor).rounded() / factor
    return Int(exactly: rounded).map(String.init) ?? "\(rounded)"
  }

  /// Formats a fraction from 0 to 1 as a percentage: `98.6%`.
  public static func percent(_ share: Double) -> String {
    guard share.isFinite else { return "-" }
    let tenths = Int((min(max(share, 0), 1) * 1000).rounded())
    return "\(tenths / 10).\(tenths % 10)%"
  }
}
