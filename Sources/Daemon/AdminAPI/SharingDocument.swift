/// What peers could not take of an export's calls and reads in the last five minutes.
public struct SharingDocument: Codable, Hashable, Sendable {
  /// The calls and reads that reached the MDS for one reason.
  public struct Reason: Codable, Hashable, Sendable {
    /// A stable identifier, such as `private`.
    public var name: String
    /// The share of the export's calls, from 0 to 1.
    public var calls: Double
    /// The share of the bytes that clients read from the export, from 0 to 1.
    public var bytes: Double
    /// The setting or the action that changes it, or else an explanation.
    public var advice: String

    /// Creates an entry.
    public init(name: String, calls: Double, bytes: Double, advice: String) {
      self.name = name
      self.calls = calls
      self.bytes = bytes
      self.advice = advice
    }
  }

  /// A file or a directory tree that has caused a large part of those calls or reads.
  public struct Path: Codable, Hashable, Sendable {
    /// The path as clients see it.
    public var path: String
    /// A stable identifier, such as `lock`.
    public var reason: String
    /// The number of COMPOUNDs that reached the MDS.
    public var calls: Int
    /// The bytes that clients read from the MDS.
    public var bytes: Int
    /// What a user can do about it, or else what the reason means.
    public var advice: String

    /// Creates an entry.
    public init(path: String, reason: String, calls: Int, bytes: Int, advice: String) {
      self.path = path
      self.reason = reason
      self.calls = calls
      self.bytes = bytes
      self.advice = advice
    }
  }

  /// The export's ID, as in metrics.
  public var id: UInt32
  /// The path that clients mount.
  public var path: String
  /// The number of COMPOUNDs that clients sent, to the MDS or to peers.
  public var calls = 0
  /// The bytes that clients read, from the MDS or from peers.
  public var readBytes = 0
  /// The share of the calls that change something, which peers can never take.
  public var changes = 0.0
  /// The reasons for all other calls and reads at the MDS, largest share first.
  public var reasons: [Reason] = []
  /// The paths that have caused the most such calls and reads in the last few minutes.
  public var paths: [Path]?

  /// Creates the entry of an idle export.
  public init(id: UInt32, path: String) {
    self.id = id
    self.path = path
  }
}
