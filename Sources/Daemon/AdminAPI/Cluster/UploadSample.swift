import Support

/// What a member has measured about its uploads of blocks in about a second. The MDS compares the
/// samples of all members to find the one that delays the others. Times are in milliseconds.
public struct UploadSample: Codable, Hashable, Sendable {
  /// The kernel's account of the connections to one downloader.
  public struct Transfer: Codable, Hashable, Sendable {
    public var to: MemberID
    /// The bytes that were acknowledged, and the time during which any were not.
    public var bytes: UInt64 = 0
    public var busyMs: UInt32 = 0
    /// The part of both during which more data was ready than the network accepted.
    public var backlogBytes: UInt64 = 0
    public var backlogMs: UInt32 = 0
    /// The part of `backlogMs` during which round trips showed no queue in the network.
    public var unqueuedMs: UInt32 = 0
    public var retransmittedBytes: UInt64 = 0
    /// True if it includes a ``ReportReply/LinkTest``, and otherwise nil.
    public var isTest: Bool?
    /// For a test, the connection's shortest round trip in microseconds.
    public var roundTripMicroseconds: UInt32?

    /// Creates an account in which nothing was sent.
    public init(to: MemberID) { self.to = to }
  }

  /// How the daemon's threads were scheduled.
  public struct Threads: Codable, Hashable, Sendable {
    /// The total times for which they ran, and waited for a processor.
    public var runningMs: UInt32
    public var queuedMs: UInt32
    /// The greatest sum of both for one thread.
    public var busiestMs: UInt32

    /// Creates an account.
    public init(runningMs: UInt32, queuedMs: UInt32, busiestMs: UInt32) {
      self.runningMs = runningMs
      self.queuedMs = queuedMs
      self.busiestMs = busiestMs
    }
  }

  /// The maximum number of transfers in all samples of a report.
  public static let transferLimit = 128

  /// The time between the end of the sample and the report.
  public var ageMs: UInt32 = 0
  public var lengthMs: UInt32
  public var transfers: [Transfer]
  /// The time during which blocks waited for the cache disk, or for the exports of the MDS.
  public var diskMs: UInt32 = 0
  /// Nil in the first sample after a pause.
  public var threads: Threads?

  /// Creates a sample that has just ended.
  public init(lengthMs: UInt32, transfers: [Transfer]) {
    self.lengthMs = lengthMs
    self.transfers = transfers
  }
}
