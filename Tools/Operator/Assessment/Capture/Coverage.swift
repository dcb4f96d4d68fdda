/// What a capture has and lacks.
public struct Coverage: Codable, Sendable {
  /// The packets to and from the NFS port, and all others.
  public var packets = 0
  public var otherPackets = 0
  /// The packets that the capturing program has reported as dropped. Only a live capture knows.
  public var droppedPackets = 0
  /// The gaps in TCP's sequence numbers, each of which is one or more dropped packets.
  public var gaps = 0
  /// The packets of which only the beginning was captured.
  public var truncatedPackets = 0
  /// The connections with TLS.
  public var tlsConnections = 0
  /// The traffic with TLS or `sec=krb5p`. The number of requests within TLS is unknown.
  public var encrypted = Load()
  /// The traffic that is incomplete or is not NFSv3 or NFSv4.
  public var unreadable = Load()
  /// The nodes that had mounted before the capture began.
  public var earlierMounts = 0
  /// The files and blocks that the model has forgotten to bound its memory.
  public var forgotten = 0
  /// Why the capture was not read to its end, if it was not.
  public var earlyEnd: String?
}
