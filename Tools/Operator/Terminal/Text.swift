/// Formats numbers and tables for benchmark and simulation output.
public enum Text {
  /// Formats a number with `digits` decimal places.
  public static func fixed(_ value: Double, digits: Int) -> String {
    guard value.isFinite, abs(value) < 1e15 else { return "-" }
    var scale = 1.0
    for _ in 0..<digits { scale *= 10 }
    let scaled = Int((abs(value) * scale).rounded())
    let (whole, rest) = scaled.quotientAndRemainder(dividingBy: Int(scale))
    let sign = value < 0 && scaled > 0 ? "-" : ""
    guard digits > 0 else { return "\(sign)\(whole)" }
    let fraction = String(repeating: "0", count: digits - "\(rest)".count) + "\(rest)"
    return "\(sign)\(whole).\(fraction)"
  }

  /// Formats a number without trailing zeros: `0.5`, `10`.
  public static func number(_ value: Double) -> String {
    var text = fixed(value, digits: 3)
    guard text.contains(".") else { return text }
    while text.hasSuffix("0") { text.removeLast() }
    if text.hasSuffix(".") { text.removeLast() }
    return text
  }

  /// Formats a duration: `12 ms`, `3.4 s`.
  public static func seconds(_ value: Double) -> String {
    value < 1 ? "\(fixed(value * 1000, digits: 0)) ms" : "\(fixed(value, digits: 2)) s"
  }

  /// Formats a latency in microseconds, or in milliseconds from 10 ms up.
  public static func microseconds(_ seconds: Double) -> String {
    seconds < 0.01
      ? "\(Text.fixed(seconds * 1e6, digits: 0)) µs" : "\(Text.fixed(seconds * 1e3, digits: 1)) ms"
  }
}
