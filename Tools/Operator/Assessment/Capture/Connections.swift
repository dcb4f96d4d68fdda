import Settings
import Support

/// Follows the NFS connections in a capture, and pairs each call with its reply.
struct Connections {
  private struct Key: Hashable {
    var client: Segment.Endpoint
    var server: Segment.Endpoint
  }

  private struct Connection {
    var toServer = RecordStream()
    var toClient = RecordStream()
    /// The calls that have no reply yet, by XID.
    var pending = BoundedCache<UInt32, RPCExchange>(capacity: pendingLimit)
    /// The most calls that `pending` has had since it was last empty. It keeps their memory.
    var pendingPeak = 0
    var latestSeconds = 0.0

    var heldBytes: Int {
      toServer.heldBytes + toClient.heldBytes + pendingPeak * RPCExchange.callBytes
    }
  }

  private static let pendingLimit = 4096
  /// What is incomplete at the end of a capture is no flaw if it began at most this long before.
  private static let flightSeconds = 1.0
  /// The limits on all connections together. Beyond them, the least recently used one is ended,
  /// and its incomplete messages count as unreadable. From half the memory on, less of each reply
  /// is kept.
  private static let countLimit = 65_536
  private static let heldLimitBytes = 128 << 20
  /// The longest time that a call takes from one interface of a host to another.
  private static let forwardingSeconds = 0.01

  /// The complete exchanges that have not been taken.
  var exchanges: [RPCExchange] = []
  /// What the capture has and lacks. It is complete after ``finish()``.
  private(set) var coverage = Coverage()

  private let port: UInt16
  private let server: IPAddress?
  private var connections = BoundedCache<Key, Connection>(capacity: countLimit + 1)
  private var heldBytes = 0
  /// The latest calls that have been answered, by a digest of their bytes.
  private var answered = BoundedCache<Int, (key: Key, seconds: Double)>(capacity: 16_384)

  /// - Parameter server: the only server to follow, or nil for all.
  init(port: UInt16, server: IPAddress?) {
    self.port = port
    self.server = server
  }

  mutating func add(_ packet: PacketReader.Packet) {
    func isServer(_ end: Segment.Endpoint) -> Bool {
      end.port == port && end.address == server ?? end.address
    }
    if Segment.linkHeader(of: packet) == nil { coverage.unknownLinkPackets += 1 }
    guard let segment = Segment(packet), isServer(segment.source) || isServer(segment.destination)
    else { return coverage.otherPackets += 1 }
    coverage.packets += 1
    if packet.frame.readableBytes < packet.wireBytes { coverage.truncatedPackets += 1 }
    let isFromClient = isServer(segment.destination)
    let key =
      isFromClient
      ? Key(client: segment.source, server: segment.destination)
      : Key(client: segment.destination, server: segment.source)
    // Linux reconnects from the same port.
    if isFromClient, segment.flags.contains(.syn),
      connections[key]?.toServer.initialSequence != segment.sequence
    {
      end(key, at: packet.seconds)
    }
    // A higher sequence number with a lower ACK means a new connection whose SYN was not captured.
    if isFromClient, segment.flags.contains(.ack),
      connections[key]?.toServer.isAhead(segment) == true,
      connections[key]?.toClient.hasAcknowledgedBeyond(segment.acknowledged) == true
    {
      coverage.gaps += 1
      end(key, at: packet.seconds)
    }
    var connection = connections.removeValue(forKey: key) ?? Connection()
    connection.latestSeconds = packet.seconds
    heldBytes -= connection.heldBytes
    let replyLimit = heldBytes > Self.heldLimitBytes / 2 ? RPCExchange.callBytes : .max
    Self.add(segment, isFromClient: isFromClient, to: &connection, replyLimit: replyLimit)
    pair(&connection, key, at: packet.seconds, isTCP: segment.isTCP)
    heldBytes += connection.heldBytes
    connections[key] = connection
    while connections.count > Self.countLimit || heldBytes > Self.heldLimitBytes,
      let oldest = connections.oldest?.key
    {
      if connections[oldest]?.heldBytes != 0 { coverage.forgotten += 1 }
      end(oldest, at: packet.seconds)
    }
  }

  /// Ends all connections.
  /// - Parameter seconds: the time of the last packet.
  mutating func finish(at seconds: Double) {
    while let oldest = connections.oldest?.key {
      end(oldest, at: seconds, inFlightSince: seconds - Self.flightSeconds)
    }
  }

  private static func add(
    _ segment: Segment, isFromClient: Bool, to connection: inout Connection, replyLimit: Int
  ) {
    guard segment.isTCP else {
      let kept = segment.payload.readableBytesView.prefix(
        isFromClient ? RPCExchange.callBytes : .max)
      let record = Record(head: .init(bytes: kept), byteCount: segment.byteCount)
      if isFromClient {
        connection.toServer.records.append(record)
      } else {
        connection.toClient.records.append(record)
      }
      return
    }
    let keepCall: RecordStream.Keep = { _ in RPCExchange.callBytes }
    let keepReply: RecordStream.Keep = { [pending = connection.pending] in
      min(replyLimit, pending[$0]?.keptReplyBytes ?? RPCExchange.callBytes)
    }
    let hasAck = segment.flags.contains(.ack)
    if isFromClient {
      if hasAck { connection.toClient.acknowledge(segment.acknowledged, keeping: keepReply) }
      connection.toServer.add(segment, keeping: keepCall)
    } else {
      if hasAck { connection.toServer.acknowledge(segment.acknowledged, keeping: keepCall) }
      connection.toClient.add(segment, keeping: keepReply)
    }
  }

  /// Takes the complete messages from a connection's streams. Callbacks are left out, because
  /// they are not requests to the server.
  private mutating func pair(
    _ connection: inout Connection, _ key: Key, at seconds: Double, isTCP: Bool = true
  ) {
    for record in exchange(&connection.toServer.records, with: []) where !record.isReply {
      guard record.isCall, let xid = record.xid else {
        coverage.unreadable += Load(bytes: record.byteCount, requests: 0)
        continue
      }
      let call = RPCExchange(
        client: key.client.address, server: key.server.address, seconds: seconds,
        isOnEarlierConnection: isTCP && connection.toServer.initialSequence == nil, call: record)
      if let evicted = connection.pending.insert(call, forKey: xid) { lose(evicted.value.call) }
      connection.pendingPeak = max(connection.pendingPeak, connection.pending.count)
    }
    for record in exchange(&connection.toClient.records, with: []) where !record.isCall {
      guard record.isReply,
        var call = record.xid.flatMap({ connection.pending.removeValue(forKey: $0) })
      else {
        lose(record)
        continue
      }
      guard !isTranslated(call, on: key) else {
        coverage.translatedCalls += 1
        continue
      }
      call.complete(with: record)
      exchanges.append(call)
    }
    guard connection.pending.isEmpty else { return }
    connection.pending = BoundedCache(capacity: Self.pendingLimit)
    connection.pendingPeak = 0
  }

  /// Whether the same call has been answered between other addresses. A host that forwards it to or
  /// from a container captures it before and after the address translation.
  private mutating func isTranslated(_ call: RPCExchange, on key: Key) -> Bool {
    let digest = call.call.head.hashValue
    if let first = answered[digest], first.key != key,
      abs(first.seconds - call.seconds) < Self.forwardingSeconds
    {
      return true
    }
    answered[digest] = (key, call.seconds)
    return false
  }

  /// Counts a call without a reply, or a reply without a call.
  private mutating func lose(_ record: Record) {
    coverage.unreadable += Load(bytes: record.byteCount, requests: 1)
  }

  private mutating func end(_ key: Key, at seconds: Double, inFlightSince: Double = .infinity) {
    guard var connection = connections.removeValue(forKey: key) else { return }
    heldBytes -= connection.heldBytes
    let isInFlight = connection.latestSeconds >= inFlightSince
    connection.toServer.finish(isInFlight: isInFlight) { _ in RPCExchange.callBytes }
    connection.toClient.finish(isInFlight: isInFlight) { _ in RPCExchange.callBytes }
    pair(&connection, key, at: seconds)
    for (_, call) in connection.pending where call.seconds < inFlightSince { lose(call.call) }
    let isEncrypted = connection.toServer.isEncrypted || connection.toClient.isEncrypted
    if isEncrypted { coverage.tlsConnections += 1 }
    for stream in [connection.toServer, connection.toClient] {
      coverage.gaps += stream.gapCount
      let skipped = Load(bytes: stream.skippedBytes, requests: 0)
      if isEncrypted { coverage.encrypted += skipped } else { coverage.unreadable += skipped }
    }
  }
}
