import NIOCore
import Settings

@testable import Assessment

/// Encodes 32-bit words as XDR does.
func words(_ values: UInt32...) -> [UInt8] {
  values.flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
}

/// Returns a message with its record mark.
func marked(_ message: [UInt8]) -> [UInt8] { words(0x8000_0000 | UInt32(message.count)) + message }

/// Returns an NFSv3 READ of 4,096 bytes.
func readCall(_ xid: UInt32) -> [UInt8] {
  marked(words(xid, 0, 2, 100_003, 3, 6, 0, 0, 0, 0) + words(8, 1, 2, 0, 0, 4096))
}

func readReply(_ xid: UInt32) -> [UInt8] {
  marked(words(xid, 1, 0, 0, 0, 0) + words(0, 0, 4096, 1, 4096) + Array(repeating: 7, count: 4096))
}

/// Writes the Ethernet frames of one TCP connection.
struct Conversation {
  private(set) var packets: [PacketReader.Packet] = []
  private var next: (client: UInt32, server: UInt32)

  /// - Parameter sequence: the first sequence number of both ends. The default soon wraps around.
  init(isOpened: Bool = true, sequence: UInt32 = .max - 5000) {
    next = (sequence, sequence)
    guard isOpened else { return }
    add([], isFromClient: true, flags: .syn)
    add([], isFromClient: false, flags: [.syn, .ack])
  }

  /// Sends bytes in segments of at most `size`.
  mutating func send(_ bytes: [UInt8], isFromClient: Bool, size: Int = 1448) {
    for start in stride(from: 0, to: bytes.count, by: size) {
      add(Array(bytes[start...].prefix(size)), isFromClient: isFromClient, flags: .ack)
    }
  }

  /// Sends some READs together, and then their replies.
  mutating func read(_ xids: Range<UInt32>, size: Int = 1448) {
    send(xids.flatMap(readCall), isFromClient: true, size: size)
    send(xids.flatMap(readReply), isFromClient: false, size: size)
  }

  private mutating func add(_ payload: [UInt8], isFromClient: Bool, flags: Segment.Flags) {
    let (own, other) = isFromClient ? next : (next.server, next.client)
    let ends = isFromClient ? words(1, 2, 700 << 16 | 2049) : words(2, 1, 2049 << 16 | 700)
    var frame = ByteBuffer(repeating: 0, count: 12)
    frame.writeInteger(0x0800 as UInt16)
    frame.writeBytes(words(0x4500_0000 | UInt32(40 + payload.count), 0, 0x4006_0000) + ends)
    frame.writeBytes(words(own, other, 0x5000_0000 | UInt32(flags.rawValue) << 16, 0) + payload)
    packets.append(.init(seconds: 0, linkType: 1, frame: frame, wireBytes: frame.readableBytes))
    let length = UInt32(flags.contains(.syn) ? 1 : payload.count)
    if isFromClient { next.client &+= length } else { next.server &+= length }
  }
}

extension Connections {
  /// Follows all packets to the end.
  /// - Parameter seconds: when the capture ends. All packets have the time 0.
  init(_ packets: some Sequence<PacketReader.Packet>, endingAt seconds: Double = 10) {
    self.init(port: 2049, server: nil)
    for packet in packets { add(packet) }
    finish(at: seconds)
  }

  var xids: [UInt32] { exchanges.compactMap(\.call.xid) }
}
