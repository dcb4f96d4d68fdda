import ArgumentParser

extension ParsableArguments {
  /// - Throws: `ValidationError` if the option was given and its value is outside `range`.
  package func check<Value>(_ name: String, _ value: Value?, _ range: ClosedRange<Value>) throws {
    guard let value, !range.contains(value) else { return }
    throw ValidationError(
      "--\(name): invalid value \(value), expected \(range.lowerBound) to \(range.upperBound)")
  }
}
