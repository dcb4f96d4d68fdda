import NFSv4

/// Chooses `ServerIdentity.instance`, with which every client ID and session ID begins, so that the
/// MDS can tell a peer's session from one that it had itself before a restart.
public enum ServerInstance {
  private static let peers: ClosedRange<UInt32> = 0xFD00_0000...0xFDFF_FFFF

  /// Returns a random instance for one run of the MDS.
  public static func forMetadataServer() -> UInt32 { .random(in: 1..<peers.lowerBound) }

  /// Returns a random instance for one run of a peer.
  public static func forPeer() -> UInt32 { .random(in: peers) }

  /// Whether a session ID has the form of those that peers issue.
  public static func isOfPeer(_ session: Sessionid4) -> Bool {
    peers.contains(UInt32(session.high >> 32))
  }
}
