import ArgumentParser
import Benchmarks
import Lab
import Terminal

extension Filer.Version: ExpressibleByArgument {}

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
