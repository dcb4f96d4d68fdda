/// Who has caused the recent requests to the MDS: the response to `GET /v1/load`.
public struct LoadDocument: Codable, Hashable, Sendable {
  /// What the rows are.
  public enum Grouping: String, CaseIterable, Codable, Sendable {
    case user, directory
  }

  /// The requests that peers did not serve for one reason.
  public struct Reason: Codable, Hashable, Sendable {
    /// A stable identifier, such as `private`.
    public var name: String
    /// See ``LoadDocument/Row/requests``.
    public var requests: Int
    /// See ``LoadDocument/Row/bytes``.
    public var bytes: Int
    /// The setting or the action that changes it, or else an explanation.
    public var advice: String

    /// Creates an entry.
    public init(name: String, requests: Int, bytes: Int, advice: String) {
      self.name = name
      self.requests = requests
      self.bytes = bytes
      self.advice = advice
    }
  }

  /// A user, or a directory with those below it that have no row of their own.
  public struct Row: Codable, Hashable, Sendable {
    /// A user ID before squashing, or a Kerberos principal. It is nil in the row of a directory,
    /// and for requests whose user is not known.
    public var user: String?
    /// The account that has this ID on the host where `p2pnfs top` runs.
    public var account: String?
    /// The path as clients see it. For a user, it is the directory with most of the load.
    public var directory: String
    /// The COMPOUNDs of clients and the FETCHes of peers.
    public var requests: Int
    /// The bytes that clients have read or written, and the compressed blocks sent to peers.
    public var bytes: Int
    /// The largest reason comes first.
    public var reasons: [Reason]

    /// Creates a row with the sums of its reasons.
    public init(user: String?, directory: String, reasons: [Reason]) {
      self.user = user
      self.directory = directory
      self.reasons = reasons
      requests = reasons.reduce(0) { $0 + $1.requests }
      bytes = reasons.reduce(0) { $0 + $1.bytes }
    }
  }

  /// How long the MDS goes on counting after a request for this document, in seconds.
  public static let watchSeconds = 20

  /// What the rows are.
  public var by: Grouping
  /// The time that the counts cover, at most about a minute. It is 0 in the first response.
  public var seconds: Double
  /// The largest row comes first.
  public var rows: [Row]

  /// Creates a document.
  public init(by: Grouping, seconds: Double, rows: [Row]) {
    self.by = by
    self.seconds = seconds
    self.rows = rows
  }
}
