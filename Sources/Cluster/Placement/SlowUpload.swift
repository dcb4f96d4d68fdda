import Support

/// The periods in which a member found its uploads to another one to be slow, added up.
public struct SlowUpload: Codable, Hashable, Sendable {
  /// The maximum number that a member keeps until they are reported.
  public static let limit: Int = 32

  /// The downloader.
  public var to: MemberID
  /// What was sent in those periods, and their length.
  public var bytes: Int
  public var seconds: Double
  /// The rate that the uploads were compared with.
  public var usualBytesPerSecond: Double

  /// Creates the description.
  public init(to: MemberID, bytes: Int, seconds: Double, usualBytesPerSecond: Double) {
    self.to = to
    self.bytes = bytes
    self.seconds = seconds
    self.usualBytesPerSecond = usualBytesPerSecond
  }
}
