/// An error that prevents a role from starting. Its description includes the remedy.
public struct StartError: Error, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}
