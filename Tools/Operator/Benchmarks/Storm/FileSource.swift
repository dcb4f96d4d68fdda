/// The source of the files that a storm reads.
public enum FileSource: Hashable, Sendable, CustomStringConvertible {
  /// The system's libraries, largest first.
  case library
  /// Incompressible files, generated from a seed.
  case random
  /// The files in a directory, sorted by name.
  case directory(String)

  /// Parses `library`, `random`, or a path that contains a slash or starts with a dot.
  public init?(_ text: String) {
    switch text {
    case "library": self = .library
    case "random": self = .random
    default:
      guard text.contains("/") || text.hasPrefix(".") else { return nil }
      self = .directory(text)
    }
  }

  public var description: String {
    switch self {
    case .library: "library"
    case .random: "random"
    case .directory(let path): path
    }
  }
}
