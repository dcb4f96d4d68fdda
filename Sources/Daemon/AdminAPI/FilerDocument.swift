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

  /// Creates the entry of an unused export.
  public init(id: UInt32, path: String, source: String) {
    self.id = id
    self.path = path
    self.source = source
  }
}
