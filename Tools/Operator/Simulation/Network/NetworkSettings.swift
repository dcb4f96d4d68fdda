/// The parameters of the simulated network. The defaults model TCP over Ethernet.
public struct NetworkSettings: Hashable, Sendable {
  /// The maximum number of bytes that a link sends for one connection before serving the next.
  /// Links store and forward whole pieces. Smaller pieces are fairer and smoother but need more
  /// events.
  public var pieceBytes = 32 << 10
  /// The maximum number of bytes in flight on one connection, up to the end of the receiver's link.
  /// A window of less than a few pieces leaves links idle.
  public var windowBytes = 256 << 10
  /// The maximum payload of one packet.
  public var packetPayloadBytes = 1448
  /// The overhead per packet: Ethernet, IP and TCP headers with timestamps.
  public var packetHeaderBytes = 66
  /// The overhead per datagram: Ethernet, IP and UDP headers.
  public var datagramHeaderBytes = 42
  /// The number of round trips needed to open a connection.
  public var connectRoundTrips = 1
  /// How long a connection with data to send may have no path before it breaks.
  public var stallTimeout = Duration.seconds(10)
  /// The maximum queueing delay at a link. A datagram that would wait longer is dropped.
  public var datagramQueue = Duration.milliseconds(200)
  /// The maximum number of datagrams queued for a paused node. Later ones are dropped.
  public var heldDatagramLimit = 256

  /// Creates the default settings.
  public init() {}
}
