import Placement
import Support

/// A member's uploads of blocks since its last report. The MDS uses it to say how slow a slow node
/// is, why, and when it has recovered. Times are in milliseconds.
public struct UploadSummary: Codable, Hashable, Sendable {
  /// The kernel's account of the connections to one downloader.
  public struct Transfer: Codable, Hashable, Sendable {
    public var to: MemberID
    /// The bytes that were acknowledged, and the time during which any were not.
    public var bytes: UInt64 = 0
    public var busyMs: UInt32 = 0
    /// The share of the data that was sent again; nil unless that, and no queue, explains the rate.
    public var lossPercent: UInt8?

    /// Creates an account in which nothing was sent.
    public init(to: MemberID) { self.to = to }
  }

  /// The maximum number of transfers.
  public static let transferLimit: Int = 128

  /// The uploads that the block exchange found to be slow.
  public var slow: [SlowUpload] = []
  /// The busiest transfers.
  public var transfers: [Transfer] = []
  /// The time during which a thread ran or waited for a processor, in the seconds in which that
  /// took at least half of the time.
  public var cpuMs: UInt32 = 0
  /// The same for waits for the cache disk, or for the exports of the MDS.
  public var diskMs: UInt32 = 0

  /// Creates a summary of no uploads.
  public init() {}
}
