import ClusterWire
import Lab
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import Support

/// Sends malformed messages and checks the server's reaction to each. A call must get one
/// well-formed reply, a reply must be ignored, and anything else must close the connection.
///
/// Not thread-safe.
final class Barrage {
  let address: String
  private let makeClient: () throws -> RawClient
  private(set) var client: RawClient
  private var lastXid: UInt32 = 1 << 30
  /// The calls that have no reply yet, by XID.
  private var expected: [UInt32: RPCCall] = [:]
  /// The number of session slots that the barrage uses. The session's last slot is reserved.
  let slotCount: Int
  private(set) var sentCount = 0

  init(to address: String, _ makeClient: @escaping () throws -> RawClient) throws {
    self.address = address
    self.makeClient = makeClient
    client = try makeClient()
    slotCount = client.session.slots.count - 1
  }

  /// Encodes a COMPOUND without advancing the slot's sequence ID, which only a reply does.
  func request(slot: Int, _ build: (inout CompoundBuilder) -> Void) -> ByteBuffer {
    let before = client.session.slots[slot]
    defer { client.session.slots[slot] = before }
    return client.call(client.request(slot: slot, build)).record
  }

  /// Sends the messages in order, each with a new XID.
  func fire(_ records: [ByteBuffer]) throws {
    for record in records {
      var record = record
      lastXid += 1
      if record.readableBytes >= 4 { record.setInteger(lastXid, at: record.readerIndex) }
      sentCount += 1
      guard let message = try? RPCMessage(record: record) else {
        try collect()
        client.connection.sendRecord(record)
        _ = try client.connection.isClosedByOtherSide()
        client = RawClient(try RawConnection(to: address), sharing: client)
        continue
      }
      guard client.connection.sendRecord(record) else {
        throw LabError("closed before message \(sentCount)")
      }
      if case .call(let call) = message { expected[lastXid] = call }
      if expected.count >= slotCount { try collect() }
    }
    try collect()
  }

  /// Creates a new session if a message has destroyed the current one.
  func checkSession() throws {
    let slot = slotCount
    let results = try client.connection.call(client.call(client.request(slot: slot) { _ in }))
    guard let resok = try? ReplyShape.check(results.results), resok.sessionid == client.session.id
    else {
      client = try makeClient()
      return
    }
  }

  private func collect() throws {
    while !expected.isEmpty {
      guard let record = try client.connection.receiveRecord() else {
        throw LabError("closed with \(expected.count) calls unanswered")
      }
      guard case .reply(let reply) = try RPCMessage(record: record) else { continue }
      guard let call = expected.removeValue(forKey: reply.xid) else {
        throw LabError("unexpected reply with XID \(reply.xid)")
      }
      try check(reply, to: call)
    }
  }

  private func check(_ reply: RPCReply, to call: RPCCall) throws {
    guard reply.status == .success else {
      guard reply.results.readableBytes == 0 else {
        throw LabError("an RPC error has data")
      }
      return
    }
    switch (call.prog, call.proc) {
    case (NFS4.program, NFS4.PROC_COMPOUND):
      if let sequence = try ReplyShape.check(reply.results),
        sequence.sessionid == client.session.id, Int(sequence.slotid) < client.session.slots.count
      {
        client.session.slots[Int(sequence.slotid)] = sequence.sequenceid
      }
    case (BlockProtocol.program, BlockProtocol.Procedure.FETCH.rawValue):
      _ = try FETCH1res(xdr: reply.results)
    case (BlockProtocol.program, BlockProtocol.Procedure.LOCATE.rawValue):
      _ = try LOCATE1res(xdr: reply.results)
    case (BlockProtocol.program, BlockProtocol.Procedure.IDENTIFY.rawValue):
      _ = try IDENTIFY1res(xdr: reply.results)
    case (BlockProtocol.program, let number)
    where number != BlockProtocol.Procedure.NULL.rawValue:
      break
    default:
      guard reply.results.readableBytes == 0 else { throw LabError("NULL with results") }
    }
  }
}

/// Ways to corrupt a message.
enum Mutation {
  /// Returns copies with one word at a time set to all ones, which covers every length, count,
  /// number and discriminant.
  static func everyWord(of record: ByteBuffer) -> [ByteBuffer] {
    stride(from: 4, to: record.readableBytes - 3, by: 4).map { offset in
      var copy = record
      copy.setInteger(UInt32.max, at: copy.readerIndex + offset)
      return copy
    }
  }

  /// Returns every proper prefix of the record.
  static func everyTruncation(of record: ByteBuffer) -> [ByteBuffer] {
    (0..<record.readableBytes).compactMap {
      record.getSlice(at: record.readerIndex, length: $0)
    }
  }

  private static let interesting: [UInt32] = [
    0, 1, 2, 3, 0xff, 0x400, 0x1_0000, 0x7fff_ffff, 0x8000_0000, 0xffff_fffe, 0xffff_ffff,
    0x5032_5001,
  ]

  /// Returns the record with one to three random changes.
  static func random(
    of record: ByteBuffer, spliced other: ByteBuffer, using random: inout SplitMix64
  ) -> ByteBuffer {
    var bytes = Array(record.readableBytesView)
    for _ in 0..<Int.random(in: 1...3, using: &random) where bytes.count > 8 {
      change(&bytes, other, &random)
    }
    return ByteBuffer(bytes: bytes)
  }

  private static func change(
    _ bytes: inout [UInt8], _ other: ByteBuffer, _ random: inout SplitMix64
  ) {
    let place = Int.random(in: 4..<bytes.count, using: &random)
    // Prefer words after the message type, because an invalid type just closes the connection.
    let word = min(max(2, place / 4), bytes.count / 4 - 1) * 4
    switch Int.random(in: 0..<8, using: &random) {
    case 0, 1: bytes[word] ^= 1 << UInt8.random(in: 0..<8, using: &random)
    case 2: bytes[word + 3] = UInt8.random(in: .min ... .max, using: &random)
    case 3, 4:
      let value = interesting[Int.random(in: 0..<interesting.count, using: &random)]
      for index in 0..<4 {
        bytes[word + index] = UInt8(truncatingIfNeeded: value >> (24 - 8 * index))
      }
    case 5: bytes.removeSubrange(place...)
    case 6:
      let end = min(bytes.count, word + 4 * Int.random(in: 1...8, using: &random))
      bytes.removeSubrange(word..<end)
    default:
      let source = Array(other.readableBytesView)
      let start = Int.random(in: 0..<max(1, source.count / 4), using: &random) * 4
      bytes.insert(contentsOf: source[start...].prefix(64), at: word)
    }
  }
}
