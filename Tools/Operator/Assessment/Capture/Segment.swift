import NIOCore
import Settings

/// A TCP segment, or the beginning of a UDP datagram.
package struct Segment: Sendable {
  /// One end of a connection.
  package struct Endpoint: Hashable, Sendable {
    package var address: IPAddress
    var port: UInt16
  }

  /// The flags of TCP (RFC 9293 §3.1).
  package struct Flags: OptionSet, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    static let fin = Flags(rawValue: 0x01)
    package static let syn = Flags(rawValue: 0x02)
    static let reset = Flags(rawValue: 0x04)
    static let ack = Flags(rawValue: 0x10)
  }

  package var source: Endpoint
  package var destination: Endpoint
  package var isTCP: Bool
  package var flags: Flags = []
  var sequence: UInt32 = 0
  var acknowledged: UInt32 = 0
  /// The captured part of the data.
  var payload: ByteBuffer
  /// The length of the data on the wire.
  package var byteCount: Int

  private static let tcp: UInt8 = 6
  private static let udp: UInt8 = 17
  private static let vlanTypes: Set<UInt16> = [0x8100, 0x88a8]
  private static let ipTypes: Set<UInt16> = [0x0800, 0x86dd]

  /// Returns nil for other protocols, later fragments of a datagram and incomplete headers.
  init?(_ packet: PacketReader.Packet) {
    guard let start = Self.networkOffset(in: packet),
      let ip = IPHeader(packet.frame, at: start, wireBytes: packet.wireBytes),
      var rest = packet.frame.getSlice(
        at: ip.payload.lowerBound,
        length: min(packet.frame.writerIndex, ip.payload.upperBound) - ip.payload.lowerBound),
      let (sourcePort, destinationPort, word) = rest.readMultipleIntegers(
        as: (UInt16, UInt16, UInt32).self)
    else { return nil }
    source = Endpoint(address: ip.source, port: sourcePort)
    destination = Endpoint(address: ip.destination, port: destinationPort)
    isTCP = ip.transport == Self.tcp
    if isTCP {
      guard let header = rest.readMultipleIntegers(as: (UInt32, UInt8, UInt8).self) else {
        return nil
      }
      let headerBytes = 4 * Int(header.1 >> 4)
      guard headerBytes >= 20 else { return nil }
      sequence = word
      acknowledged = header.0
      flags = Flags(rawValue: header.2)
      byteCount = ip.payload.count - headerBytes
      rest.moveReaderIndex(to: min(headerBytes, rest.writerIndex))
    } else {
      guard ip.transport == Self.udp else { return nil }
      byteCount = Int(word >> 16) - 8
    }
    guard byteCount >= rest.readableBytes else { return nil }
    payload = rest.slice()
  }

  /// Decodes a whole Ethernet frame. Returns nil in the same cases as for a captured packet.
  package init?(ethernetFrame frame: ByteBuffer) {
    self.init(
      PacketReader.Packet(seconds: 0, linkType: 1, frame: frame, wireBytes: frame.readableBytes))
  }

  /// The position of the EtherType, if any, and the length of the header for each known LINKTYPE
  /// (draft-ietf-opsawg-pcap).
  static func linkHeader(of packet: PacketReader.Packet) -> (typeOffset: Int?, byteCount: Int)? {
    switch packet.linkType {
    case 1: (12, 14)  // Ethernet
    case 113: (14, 16)  // Linux's interface "any"
    case 276: (0, 20)  // Its second version
    case 242: (40, 44)  // IP over InfiniBand
    case 0, 108: (nil, 4)  // BSD's loopback
    case 101, 228, 229: (nil, 0)  // Raw IP
    default: nil
    }
  }

  /// Returns where the IP header begins.
  private static func networkOffset(in packet: PacketReader.Packet) -> Int? {
    guard let header = linkHeader(of: packet) else { return nil }
    var offset = header.byteCount
    guard var typeOffset = header.typeOffset else { return offset }
    while let type = packet.frame.getInteger(at: typeOffset, as: UInt16.self) {
      guard vlanTypes.contains(type) else { return ipTypes.contains(type) ? offset : nil }
      (typeOffset, offset) = (offset + 2, offset + 4)
    }
    return nil
  }
}

/// The header of IPv4 (RFC 791 §3.1) or IPv6 (RFC 8200 §3).
private struct IPHeader {
  var source: IPAddress
  var destination: IPAddress
  var transport: UInt8
  /// The position of the payload in the frame as it was sent.
  var payload: Range<Int>

  init?(_ frame: ByteBuffer, at start: Int, wireBytes: Int) {
    func byte(_ offset: Int) -> UInt8 { frame.getInteger(at: start + offset) ?? 0 }
    func short(_ offset: Int) -> Int { Int(byte(offset)) << 8 | Int(byte(offset + 1)) }
    func address(_ offset: Int, _ count: Int) -> IPAddress? {
      frame.viewBytes(at: start + offset, length: count).flatMap { IPAddress(bytes: $0) }
    }
    let isIPv4 = byte(0) >> 4 == 4
    guard isIPv4 ? short(6) & 0x1fff == 0 : byte(0) >> 4 == 6,
      let source = isIPv4 ? address(12, 4) : address(8, 16),
      let destination = isIPv4 ? address(16, 4) : address(24, 16)
    else { return nil }
    self.source = source
    self.destination = destination
    transport = byte(isIPv4 ? 9 : 6)
    var headerBytes = isIPv4 ? 4 * Int(byte(0) & 15) : 40
    // An offloaded segment of more than 64 KiB has the length 0, and in IPv6 a hop-by-hop header.
    if !isIPv4, transport == 0 {
      transport = byte(40)
      headerBytes += 8 + 8 * Int(byte(41))
    }
    let length = short(isIPv4 ? 2 : 4)
    let end = length == 0 ? min(wireBytes, 1 << 24) : start + length + (isIPv4 ? 0 : 40)
    guard headerBytes >= 20, start + headerBytes <= end else { return nil }
    payload = start + headerBytes..<end
  }
}
