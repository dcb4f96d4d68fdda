/// The kernel's traffic counters for a machine's interfaces. They include frame headers, and count
/// a large offloaded (GSO) segment as one packet.
public struct InterfaceTable: Hashable, Sendable {
  /// The counters of one interface.
  public struct Counters: Codable, Hashable, Sendable {
    public var receivedBytes = 0
    public var receivedPackets = 0
    public var sentBytes = 0
    public var sentPackets = 0

    /// The size of the Ethernet, IPv4 and TCP headers, with timestamps.
    private static let headerBytes = 14 + 20 + 32

    public init() {}

    /// The bytes received without headers. The few packets that are not TCP make this approximate.
    public var receivedPayloadBytes: Int {
      max(0, receivedBytes - receivedPackets * Self.headerBytes)
    }

    /// The bytes sent without headers, approximated like `receivedPayloadBytes`.
    public var sentPayloadBytes: Int { max(0, sentBytes - sentPackets * Self.headerBytes) }

    /// Returns the difference between two readings.
    public static func - (later: Self, earlier: Self) -> Self {
      var difference = Self()
      difference.receivedBytes = later.receivedBytes - earlier.receivedBytes
      difference.receivedPackets = later.receivedPackets - earlier.receivedPackets
      difference.sentBytes = later.sentBytes - earlier.sentBytes
      difference.sentPackets = later.sentPackets - earlier.sentPackets
      return difference
    }

    /// The counters as seen from the other end of the link.
    public var fromTheOtherEnd: Self {
      var other = Self()
      other.receivedBytes = sentBytes
      other.receivedPackets = sentPackets
      other.sentBytes = receivedBytes
      other.sentPackets = receivedPackets
      return other
    }

    enum CodingKeys: String, CodingKey {
      case receivedBytes = "received_bytes"
      case receivedPackets = "received_packets"
      case sentBytes = "sent_bytes"
      case sentPackets = "sent_packets"
    }
  }

  /// The counters by interface name.
  public private(set) var interfaces: [String: Counters] = [:]

  /// Parses the content of `/proc/net/dev`, skipping lines without counters.
  public init(_ text: String) {
    for line in text.split(separator: "\n") {
      let parts = line.split(separator: ":", maxSplits: 1)
      guard parts.count == 2 else { continue }
      let numbers = parts[1].split(separator: " ").compactMap { Int($0) }
      guard numbers.count >= 10 else { continue }
      var counters = Counters()
      counters.receivedBytes = numbers[0]
      counters.receivedPackets = numbers[1]
      counters.sentBytes = numbers[8]
      counters.sentPackets = numbers[9]
      interfaces[String(parts[0].drop { $0 == " " })] = counters
    }
  }

  /// Returns an interface's counters, or zeros if there is no such interface.
  public subscript(name: String) -> Counters { interfaces[name] ?? Counters() }
}
