/// The traffic of an export of a filer since the export started.
public struct FilerDocument: Codable, Hashable, Sendable {
  /// The export's ID, as in metrics.
  public var id: UInt32
  /// The path that clients mount.
  public var path: String
  /// What the MDS has mounted, as `HOST:/PATH`.
  public var source: String
  /// The number of COMPOUNDs that the MDS and the peers have answered for clients.
  public var servedRequests = 0
  /// The bytes that clients have read from the MDS and the peers.
  public var servedReadBytes = 0
  /// The number of RPCs to the filer.
  public var filerRequests = 0
  /// The bytes read from the filer.
  public var filerReadBytes = 0
  /// The bytes written to the filer.
  public var filerWrittenBytes = 0
  /// The shortest time that a call has recently taken; nil before the first reply.
  public var roundTripSeconds: Double?
  /// The highest recent rate of replies; nil until much has been read. The link may allow more.
  public var bytesPerSecond: Int?
  /// The total time during which at least one job was waiting for the filer.
  public var waitSeconds: Double?
  /// The greatest age of the state that is served: `revalidate_seconds` plus the MDS's own second.
  public var maxStateAgeSeconds: Int?
  /// For how long the filer has not replied; nil while it does.
  public var outageSeconds: Int?

  /// During an outage, for how much longer at most cached state is served.
  public var cachedSecondsLeft: Int? {
    outageSeconds.map { max(0, (maxStateAgeSeconds ?? 0) - $0) }
  }

  /// Creates the entry of an unused export.
  public init(id: UInt32, path: String, source: String) {
    self.id = id
    self.path = path
    self.source = source
  }
}
