/// The least and the most that some calls would have cost a server.
struct Span: AdditiveArithmetic {
  var least: Load = .zero
  var most: Load = .zero

  static let zero: Span = Span()

  static func + (left: Span, right: Span) -> Span {
    Span(least: left.least + right.least, most: left.most + right.most)
  }

  static func - (left: Span, right: Span) -> Span { left + right * -1 }

  static func * (span: Span, factor: Double) -> Span {
    Span(least: span.least * factor, most: span.most * factor)
  }
}

extension Span {
  /// A load that is known up to a factor.
  init(_ load: Load, times factor: ClosedRange<Double> = 1...1) {
    self.init(least: load * factor.lowerBound, most: load * factor.upperBound)
  }

  /// A number of calls without data.
  static func calls(_ count: ClosedRange<Double>) -> Span { Span(.call, times: count) }
}

extension Load {
  /// A call without data.
  static let call: Load = Load(bytes: 400.0, requests: 1)
}
