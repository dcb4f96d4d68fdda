import ArgumentParser
import Benchmarks
import Terminal

extension LinkRate: ExpressibleByArgument {
  public init?(argument: String) { self.init(argument) }
}

extension ArrivalPattern: ExpressibleByArgument {
  public init?(argument: String) { self.init(argument) }
  public var defaultValueDescription: String { description }
}

extension PeerFault: ExpressibleByArgument {
  public init?(argument: String) { self.init(argument) }
}

extension PeerRate: ExpressibleByArgument {
  public init?(argument: String) { self.init(argument) }
}

extension ConfigurationLine: ExpressibleByArgument {
  public init?(argument: String) { self.init(argument) }
}

extension ParsableArguments {
  /// - Throws: `ValidationError` if the option's value is outside `range`.
  func check(_ name: String, _ value: Int, _ range: ClosedRange<Int>) throws {
    guard range.contains(value) else {
      throw ValidationError(
        "--\(name): invalid value \(value), expected \(range.lowerBound) to \(range.upperBound)")
    }
  }
}
