import NIOCore
import Support
import Testing

@testable import Assessment

@Suite struct ConnectionsTests {
  private static let exchangeBytes = readCall(0).count + readReply(0).count

  private func packets(size: Int = 1448, isOpened: Bool = true) -> [PacketReader.Packet] {
    var conversation = Conversation(isOpened: isOpened)
    conversation.read(0..<5, size: size)
    conversation.read(5..<10, size: size)
    return conversation.packets
  }

  /// Checks that each byte is in an exchange or is counted as unreadable.
  private func expectAllBytes(in connections: Connections) {
    let paired = connections.exchanges.reduce(0) { $0 + $1.call.byteCount + $1.reply.byteCount }
    #expect(paired + Int(connections.coverage.unreadable.bytes) == 10 * Self.exchangeBytes)
  }

  @Test("messages are found wherever the segments end", arguments: [1, 3, 70, 1448, 60_000])
  func segments(size: Int) {
    let connections = Connections(packets(size: size))
    #expect(connections.xids == Array(0..<10))
    #expect(connections.coverage.unreadable == .zero && connections.coverage.gaps == 0)
    expectAllBytes(in: connections)
  }

  @Test("packets that are repeated or overtaken lose nothing")
  func reordered() {
    var packets = packets()
    packets.swapAt(5, 9)
    let connections = Connections(packets.flatMap { [$0, $0] })
    #expect(connections.xids == Array(0..<10) && connections.coverage.gaps == 0)
    expectAllBytes(in: connections)
  }

  @Test("the data of a READ is measured, but not kept")
  func dropsData() {
    for exchange in Connections(packets()).exchanges {
      #expect(exchange.reply.head.readableBytes == 512 && exchange.compressedShare < 0.1)
    }
  }

  @Test("a dropped packet is counted, and costs only the messages that begin in it")
  func dropped() {
    let all = packets()
    for index in 3..<17 {
      let connections = Connections(all[..<index] + all[(index + 1)...])
      #expect(connections.coverage.gaps == 1 && connections.xids.count >= 9, "packet \(index)")
      expectAllBytes(in: connections)
    }
  }

  @Test("truncated packets are counted, and the messages that begin in them are found")
  func truncated() {
    var conversation = Conversation()
    for xid: UInt32 in 0..<10 { conversation.read(xid..<xid + 1) }
    let connections = Connections(
      conversation.packets.map {
        var packet = $0
        packet.frame.moveWriterIndex(to: min(200, packet.frame.writerIndex))
        return packet
      })
    #expect(connections.coverage.truncatedPackets == 30 && connections.xids.count == 10)
    expectAllBytes(in: connections)
  }

  @Test("a capture that begins within a message continues with the next one")
  func lateStart() {
    let connections = Connections(packets(isOpened: false).dropFirst(2))
    #expect(connections.xids == Array(5..<10))
    #expect(connections.exchanges.allSatisfy { $0.isOnEarlierConnection })
    #expect(connections.coverage.unreadable.requests == 4)
  }

  @Test("a new connection from the same port starts new streams")
  func reconnect() {
    var earlier = Conversation(isOpened: false)
    earlier.read(20..<21)
    let connections = Connections(earlier.packets + packets())
    #expect(connections.xids == [20] + Array(0..<10) && connections.coverage.gaps == 0)
  }

  @Test(
    "a new connection whose SYN is missing is a gap, and not a repetition",
    arguments: [3 << 30, 10_000] as [UInt32])
  func missedReconnect(sequence: UInt32) {
    var later = Conversation(isOpened: false, sequence: sequence)
    later.read(20..<21)
    let connections = Connections(packets() + later.packets)
    #expect(connections.xids == Array(0..<10) + [20] && connections.coverage.gaps > 0)
  }

  @Test("calls that are captured before and after an address translation count once")
  func translated() {
    func forwarded(after seconds: Double) -> [PacketReader.Packet] {
      packets().map {
        var packet = $0
        let isFromClient = packet.frame.getInteger(at: 26) == 1 as UInt32
        packet.frame.setInteger(3 as UInt32, at: isFromClient ? 30 : 26)
        packet.seconds += seconds
        return packet
      }
    }
    #expect(Connections(packets() + forwarded(after: 0.001)).xids == Array(0..<10))
    #expect(Connections(packets() + forwarded(after: 1)).xids.count == 20)
  }

  @Test("packets of an unknown link layer are counted")
  func unknownLink() {
    let packet = PacketReader.Packet(seconds: 0, linkType: 147, frame: ByteBuffer(), wireBytes: 0)
    #expect(Connections([packet]).coverage.unknownLinkPackets == 1)
  }

  @Test("what is in flight at the end of a capture is no flaw")
  func inFlight() {
    #expect(Connections(packets().dropLast(4), endingAt: 0).coverage.unreadable == .zero)
    #expect(Connections(packets().dropLast(4)).coverage.unreadable.requests == 2)
  }

  @Test("TLS is counted as encrypted, with or without its handshake", arguments: [true, false])
  func tls(isOpened: Bool) {
    var conversation = Conversation(isOpened: isOpened)
    let record: [UInt8] = [isOpened ? 0x16 : 0x17, 3, 3, 16, 0] + Array(repeating: 9, count: 4096)
    conversation.send(record, isFromClient: true)
    conversation.send(record, isFromClient: false)
    let coverage = Connections(conversation.packets).coverage
    #expect(coverage.tlsConnections == 1 && coverage.encrypted.bytes == 2 * 4101)
    #expect(coverage.unreadable == .zero)
  }

  @Test("corrupt packets and streams cause no crash")
  func corrupt() {
    var random = SplitMix64(seed: 1)
    for _ in 0..<300 {
      let packets = packets().map {
        var packet = $0
        for _ in 0..<Int.random(in: 0...3, using: &random) {
          let offset = Int.random(in: 0..<min(90, packet.frame.writerIndex), using: &random)
          packet.frame.setInteger(UInt8.random(in: 0...255, using: &random), at: offset)
        }
        let length = Int.random(in: 0...5000, using: &random)
        packet.frame.moveWriterIndex(to: min(length, packet.frame.writerIndex))
        return packet
      }
      let coverage = Connections(packets).coverage
      #expect(coverage.packets + coverage.otherPackets == packets.count)
    }
  }
}
