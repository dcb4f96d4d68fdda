import GossipCipher
import Support

extension MemberRecord {
  /// The minimum size of an encoded record.
  static let minimumBytes = 8 + 8 + 5 + 6 + 2 + 4 + 1
  /// The maximum size of an encoded record.
  static let limitBytes =
    8 + 8 + 5 + 2 * 18 + 4 * (1 + textLimitBytes) + 5 + 1 + advertisedLimit * 19

  /// The bits of the shape byte, which describes how the endpoints are encoded.
  private enum Shape {
    static let gossipIPv6: UInt8 = 1
    static let serviceIPv6: UInt8 = 2
    /// The service address equals the gossip address and is omitted.
    static let oneAddress: UInt8 = 4
    static let hasAdvertised: UInt8 = 8
    static let all: UInt8 = 15
  }

  /// Writes the record:
  ///
  ///     id (8)   boot (8)   role (1)   flags (1)   versions: minimum, maximum (2)   shape (1)
  ///     gossip: address (4 or 16), port (2)     service: address (0, 4 or 16), port (2)
  ///     name, zone, rack, node: each a count (1) and UTF-8 bytes; empty is nil
  ///     cache size in MiB (a varint)
  ///     advertised, if any: count (1); each has is IPv6 (1), address (4 or 16), port (2)
  func encode(into writer: inout ByteWriter) {
    let oneAddress = service.hasAddress(of: gossip)
    var shape: UInt8 = gossip.isIPv6 ? Shape.gossipIPv6 : 0
    if oneAddress {
      shape |= Shape.oneAddress
    } else if service.isIPv6 {
      shape |= Shape.serviceIPv6
    }
    if !advertised.isEmpty { shape |= Shape.hasAdvertised }
    writer.uint64(id.rawValue)
    writer.uint64(boot)
    writer.uint8(role.rawValue)
    writer.uint8(flags.rawValue)
    writer.uint8(versions.minimum)
    writer.uint8(versions.maximum)
    writer.uint8(shape)
    gossip.encodeAddress(into: &writer)
    writer.uint16(gossip.port)
    if !oneAddress { service.encodeAddress(into: &writer) }
    writer.uint16(service.port)
    writer.text(name)
    writer.text(zone ?? "")
    writer.text(rack ?? "")
    writer.text(node ?? "")
    writer.varint(UInt64(cacheMiB))
    if !advertised.isEmpty { writer.uint8(UInt8(advertised.count)) }
    for endpoint in advertised {
      writer.uint8(endpoint.isIPv6 ? 1 : 0)
      endpoint.encodeAddress(into: &writer)
      writer.uint16(endpoint.port)
    }
  }

  /// Decodes a record, which must consume all of the reader's bytes.
  init(decoding reader: GossipReader) throws(GossipError) {
    var reader = reader
    id = MemberID(rawValue: try reader.uint64())
    boot = try reader.uint64()
    guard let role = MemberRole(rawValue: try reader.uint8()) else { throw .unknownValue }
    self.role = role
    flags = MemberFlags(rawValue: try reader.uint8())
    guard flags.subtracting(.all).isEmpty else { throw .unknownValue }
    let minimum = try reader.uint8()
    let maximum = try reader.uint8()
    guard minimum <= maximum else { throw .badValue }
    versions = VersionRange(minimum: minimum, maximum: maximum)
    let shape = try reader.uint8()
    guard shape & ~Shape.all == 0 else { throw .unknownValue }
    let oneAddress = shape & Shape.oneAddress != 0
    guard !oneAddress || shape & Shape.serviceIPv6 == 0 else { throw .badValue }
    let address = try Self.address(&reader, isIPv6: shape & Shape.gossipIPv6 != 0)
    gossip = try Self.endpoint(address, &reader)
    guard gossip.isUnicast else { throw .badValue }
    if oneAddress {
      service = try Self.endpoint(address, &reader)
    } else {
      let owned = try Self.address(&reader, isIPv6: shape & Shape.serviceIPv6 != 0)
      service = try Self.endpoint(owned, &reader)
      guard !service.hasAddress(of: gossip) else { throw .badValue }
    }
    name = try reader.text(limit: Self.textLimitBytes)
    zone = try Self.optional(try reader.text(limit: Self.textLimitBytes))
    rack = try Self.optional(try reader.text(limit: Self.textLimitBytes))
    node = try Self.optional(try reader.text(limit: Self.textLimitBytes))
    guard let cacheMiB = UInt32(exactly: try reader.varint()) else { throw .badValue }
    self.cacheMiB = cacheMiB
    if shape & Shape.hasAdvertised != 0 {
      let count = Int(try reader.uint8())
      guard (1...Self.advertisedLimit).contains(count) else { throw .badValue }
      for _ in 0..<count {
        let family = try reader.uint8()
        guard family <= 1 else { throw .unknownValue }
        let address = try Self.address(&reader, isIPv6: family == 1)
        advertised.append(try Self.endpoint(address, &reader))
      }
    }
    try reader.finish()
  }

  private typealias Address = (high: UInt64, low: UInt64, isIPv6: Bool)

  private static func address(
    _ reader: inout GossipReader, isIPv6: Bool
  ) throws(GossipError) -> Address {
    guard isIPv6 else { return (0, UInt64(try reader.uint32()), false) }
    return (try reader.uint64(), try reader.uint64(), true)
  }

  /// Rejects IPv4-mapped addresses, so that an IPv4 address has only one wire form.
  private static func endpoint(
    _ address: Address, _ reader: inout GossipReader
  ) throws(GossipError) -> GossipEndpoint {
    let endpoint = GossipEndpoint(
      high: address.high, low: address.low, isIPv6: address.isIPv6, port: try reader.uint16())
    guard endpoint.isIPv6 == address.isIPv6 else { throw .badValue }
    return endpoint
  }

  private static func optional(_ text: String) throws(GossipError) -> String? {
    text.isEmpty ? nil : text
  }
}

/// A received record with only its ID and boot decoded, because most received records are already
/// known.
struct EncodedRecord {
  let id: MemberID
  let boot: UInt64
  private let reader: GossipReader

  /// - Parameter reader: covers exactly the record's bytes.
  init(_ reader: GossipReader) throws(GossipError) {
    var numbers = reader
    id = MemberID(rawValue: try numbers.uint64())
    boot = try numbers.uint64()
    self.reader = reader
  }

  func record() throws(GossipError) -> MemberRecord { try MemberRecord(decoding: reader) }

  var bytes: ArraySlice<UInt8> { reader.rest }
}
