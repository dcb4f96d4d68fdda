/// Why some load remains at the server although the nodes have peers.
public enum Reason: String, CaseIterable, Codable, Sendable {
  case firstCopy, readOnce, changes, changing, locks, largeOpens, kerberos, maintenance

  /// The reason in words, for a table.
  public var explanation: String {
    switch self {
    case .firstCopy: "the first read of data that is read again"
    case .readOnce: "data and directories that are read only once"
    case .changes: "writes and other changes"
    case .changing: "calls on files and directories that are being changed"
    case .locks: "locks, and opens for writing"
    case .largeOpens: "opens of files of more than 1 MiB"
    case .kerberos: "lookups, opens and small files with Kerberos"
    case .maintenance: "mounts, leases and the peers' periodic reports"
    }
  }
}
