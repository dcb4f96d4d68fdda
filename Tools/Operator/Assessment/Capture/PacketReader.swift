import NIOCore

/// Splits the pcapng stream that mergecap or dumpcap writes on this host into packets.
///
/// Those programs have validated and converted the user's files, so the stream has one section, in
/// this host's byte order (draft-ietf-opsawg-pcapng).
struct PacketReader {
  /// One captured frame.
  struct Packet {
    /// The time since 1970.
    var seconds: Double
    var linkType: UInt16
    var frame: ByteBuffer
    /// The length on the wire, which is that of `frame` unless the capture has truncated it.
    var wireBytes: Int
  }

  private enum BlockType: UInt32 {
    case interface = 1
    case statistics = 5
    case packet = 6
  }

  private struct Interface {
    var linkType: UInt16
    var secondsPerTick: Double
  }

  private static let blockLimitBytes = 16 << 20
  private static let interfaceLimit = 1 << 20
  private static let resolutionOption: UInt16 = 9
  private static let droppedOption: UInt16 = 5

  /// The packets that the capturing program says it has dropped.
  private(set) var droppedCount = 0
  private var interfaces: [Interface] = []
  private var unread = ByteBuffer()

  /// Adds the next bytes of the stream, and returns the packets that they complete.
  mutating func packets(after bytes: UnsafeRawBufferPointer) throws(AssessmentError) -> [Packet] {
    // Earlier packets may still share the old buffer.
    if unread.readerIndex > 0 { unread = ByteBuffer(bytes: unread.readableBytesView) }
    unread.writeBytes(bytes)
    var packets: [Packet] = []
    while let length = unread.getInteger(
      at: unread.readerIndex + 4, endianness: .host, as: UInt32.self)
    {
      guard (12...Self.blockLimitBytes).contains(Int(length)) else {
        throw AssessmentError("the capture has a block of \(length) bytes, so it is corrupt")
      }
      guard var block = unread.readSlice(length: Int(length)),
        let (type, _) = block.readMultipleIntegers(endianness: .host, as: (UInt32, UInt32).self)
      else { break }
      switch BlockType(rawValue: type) {
      case .interface: addInterface(block)
      case .statistics: addStatistics(block)
      case .packet: if let packet = packet(block) { packets.append(packet) }
      case nil: continue
      }
    }
    return packets
  }

  private mutating func addInterface(_ block: ByteBuffer) {
    guard interfaces.count < Self.interfaceLimit,
      let linkType = block.getInteger(at: 8, endianness: .host, as: UInt16.self)
    else { return }
    let resolution: UInt8 = Self.option(Self.resolutionOption, in: block, from: 16) ?? 6
    let base = resolution < 0x80 ? 10.0 : 2.0
    let tick = (0..<resolution & 0x7f).reduce(1.0) { tick, _ in tick / base }
    interfaces.append(Interface(linkType: linkType, secondsPerTick: tick))
  }

  private mutating func addStatistics(_ block: ByteBuffer) {
    let count: UInt64 = Self.option(Self.droppedOption, in: block, from: 20) ?? 0
    droppedCount += Int(UInt32(clamping: count))
  }

  private func packet(_ block: ByteBuffer) -> Packet? {
    var block = block
    guard
      let (index, high, low, capturedBytes, wireBytes) = block.readMultipleIntegers(
        endianness: .host, as: (UInt32, UInt32, UInt32, UInt32, UInt32).self),
      index < interfaces.count, let frame = block.readSlice(length: Int(capturedBytes))
    else { return nil }
    let interface = interfaces[Int(index)]
    return Packet(
      seconds: Double(UInt64(high) << 32 | UInt64(low)) * interface.secondsPerTick,
      linkType: interface.linkType, frame: frame, wireBytes: Int(max(wireBytes, capturedBytes)))
  }

  private static func option<Value: FixedWidthInteger>(
    _ wanted: UInt16, in block: ByteBuffer, from start: Int
  ) -> Value? {
    var offset = start
    while let code = block.getInteger(at: offset, endianness: .host, as: UInt16.self), code != 0,
      let length = block.getInteger(at: offset + 2, endianness: .host, as: UInt16.self)
    {
      if code == wanted { return block.getInteger(at: offset + 4, endianness: .host) }
      offset += 4 + (Int(length) + 3) & ~3
    }
    return nil
  }
}
