/// The two paths of an export whose clients may be referred to a peer, as lists of components.
public struct ReferralPaths: Hashable, Sendable {
  /// The export's pseudo path.
  public var path: [String]
  /// The path at which clients are never referred.
  public var directPath: [String]

  public init(path: [String], directPath: [String]) {
    self.path = path
    self.directPath = directPath
  }
}
