import GossipCipher
import Support

/// One update carried in a gossip datagram. It applies to a specific run of a member, identified by
/// the incarnation or by the low 32 bits of the boot.
enum Rumor {
  /// The member is alive and has this record.
  case alive(incarnation: UInt64, EncodedRecord)
  /// The member failed a probe by `from`.
  case suspect(MemberID, incarnation: UInt64, from: MemberID)
  /// The suspicion timed out at `from` without a refutation (SWIM's Confirm).
  case dead(MemberID, incarnation: UInt64, from: MemberID)
  /// The member left voluntarily.
  case left(MemberID, incarnation: UInt64)
  case load(MemberID, bootTag: UInt32, MemberLoad)
  /// An application broadcast.
  case payload(origin: MemberID, bootTag: UInt32, sequence: UInt64, [UInt8])
  /// Asks the receiver to send its record if it has this ID.
  case whois(MemberID)

  /// The highest valid incarnation. Each increase is limited to ``incarnationStep``, so a false
  /// claim cannot push a member close to this limit.
  static let incarnationLimit: UInt64 = 1 << 48
  /// How far ahead of the known incarnation a claim may be.
  static let incarnationStep: UInt64 = 1 << 20

  enum Kind: UInt8 {
    case alive = 1
    case suspect, dead, left, load, payload, whois
  }

  init(decoding reader: inout GossipReader) throws(GossipError) {
    guard let kind = Kind(rawValue: try reader.uint8()) else { throw .unknownValue }
    switch kind {
    case .alive:
      let incarnation = try Self.incarnation(&reader)
      let count = Int(try reader.uint16())
      guard count <= MemberRecord.limitBytes else { throw .tooLong }
      self = .alive(incarnation: incarnation, try EncodedRecord(try reader.part(count)))
    case .suspect:
      let (id, incarnation) = (try Self.id(&reader), try Self.incarnation(&reader))
      self = .suspect(id, incarnation: incarnation, from: try Self.id(&reader))
    case .dead:
      let (id, incarnation) = (try Self.id(&reader), try Self.incarnation(&reader))
      self = .dead(id, incarnation: incarnation, from: try Self.id(&reader))
    case .left:
      let id = try Self.id(&reader)
      self = .left(id, incarnation: try Self.incarnation(&reader))
    case .load:
      let id = try Self.id(&reader)
      let bootTag = try reader.uint32()
      self = .load(id, bootTag: bootTag, try MemberLoad(decoding: &reader))
    case .payload:
      let id = try Self.id(&reader)
      let bootTag = try reader.uint32()
      let sequence = try reader.varint()
      let count = Int(try reader.uint16())
      guard count <= Swim.broadcastLimitBytes else { throw .tooLong }
      self = .payload(
        origin: id, bootTag: bootTag, sequence: sequence, try reader.bytes(count))
    case .whois:
      self = .whois(try Self.id(&reader))
    }
  }

  private static func id(_ reader: inout GossipReader) throws(GossipError) -> MemberID {
    MemberID(rawValue: try reader.uint64())
  }

  private static func incarnation(_ reader: inout GossipReader) throws(GossipError) -> UInt64 {
    let incarnation = try reader.varint()
    guard incarnation <= incarnationLimit else { throw .badValue }
    return incarnation
  }
}
