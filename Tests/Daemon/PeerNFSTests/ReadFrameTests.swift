import NFSv4
import NIOCore
import ONCRPC
import Testing
import XDR

@testable import PeerNFS

@Suite struct ReadFrameTests {
  private static let read = READ4args(
    stateid: Stateid4(seqid: 7, other: StateidOther(high: 8, low: 9)), offset: 1 << 40, count: 4096)
  private static let sequence = SEQUENCE4args(
    sessionid: Sessionid4(high: 1, low: 2), sequenceid: 3, slotid: 4, highestSlotid: 5,
    cachethis: false)
  private static let credential = AuthsysParms(
    machinename: Array("node".utf8), uid: 1000, gid: 100, gids: [100, 4]
  ).credential

  private static func record(
    _ sequence: SEQUENCE4args = sequence, handle: [UInt8] = Array(1...30),
    credential: OpaqueAuth = credential, extra: Bool = false
  ) -> [UInt8] {
    var builder = CompoundBuilder(minorversion: 1)
    builder.append(SEQUENCE.self, sequence)
    builder.append(PUTFH.self, PUTFH4args(object: NfsFh4(ByteBuffer(bytes: handle))))
    builder.append(READ.self, read)
    if extra { builder.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4())) }
    var encoder = XDREncoder()
    RPCCall(
      xid: 6, prog: NFS4.program, vers: NFS4.version, proc: NFS4.PROC_COMPOUND, cred: credential,
      arguments: builder.finish()
    ).encode(to: &encoder)
    return Array(encoder.finishContiguous().readableBytesView)
  }

  private static func frame(_ record: [UInt8]) -> ReadFrame? {
    record.withUnsafeBytes { ReadFrame($0) }
  }

  @Test("the fast parser agrees with the general decoders", arguments: 9...40)
  func fields(handleBytes: Int) throws {
    let handle = (0..<handleBytes).map { UInt8($0) }
    let record = Self.record(handle: handle)
    let frame = try #require(Self.frame(record))
    #expect(frame.xid == 6)
    #expect(frame.sequence == Self.sequence)
    #expect(frame.read == Self.read)
    #expect(Array(record[frame.handle]) == handle)
    #expect(
      Array(record[frame.credential]) == Array(Self.credential.body.readableBytesView))
    guard case .call(let call) = try RPCMessage(record: ByteBuffer(bytes: record)) else {
      Issue.record("no call")
      return
    }
    #expect(frame.argumentBytes == call.arguments.readableBytes)
  }

  @Test("any other or truncated request is left to the general decoders")
  func others() {
    let record = Self.record()
    for count in record.indices { #expect(Self.frame(Array(record[..<count])) == nil) }
    #expect(Self.frame(record + [0, 0, 0, 0]) == nil)
    #expect(Self.frame(Self.record(extra: true)) == nil)
    #expect(Self.frame(Self.record(credential: .none)) == nil)
    #expect(Self.frame(Self.record(handle: Array(1...8))) == nil)
    var kept = Self.sequence
    kept.cachethis = true
    #expect(Self.frame(Self.record(kept)) == nil)
  }

  @Test("padding that is not zero is left to the decoders")
  func padding() throws {
    var record = Self.record()
    let frame = try #require(Self.frame(record))
    record[frame.handle.upperBound] = 1
    #expect(Self.frame(record) == nil)
  }

  @Test("a length past the record's end is rejected", arguments: [28, 124])
  func lengths(place: Int) {
    var record = Self.record()
    record.replaceSubrange(place..<(place + 4), with: [0xff, 0xff, 0xff, 0xfc])
    #expect(Self.frame(record) == nil)
  }

  @Test("the fast reply matches the general encoders", arguments: [0, 1, 2, 3, 4, 4096])
  func reply(dataBytes: Int) throws {
    let frame = try #require(Self.frame(Self.record()))
    let resok = SEQUENCE4resok(
      sessionid: Self.sequence.sessionid, sequenceid: 3, slotid: 4, highestSlotid: 63,
      targetHighestSlotid: 62, statusFlags: .CB_PATH_DOWN)
    let data = (0..<dataBytes).map { UInt8(truncatingIfNeeded: $0 + 1) }
    var written = ByteBuffer(string: "before")
    data.withUnsafeBytes { frame.writeReply(resok, isEOF: true, data: $0, to: &written) }

    var encoder = XDREncoder()
    RPCReplyStatus.success.encode(xid: 6, to: &encoder)
    Nfsstat4.NFS4_OK.encode(to: &encoder)
    encoder.opaque([UInt8]())
    encoder.count(3)
    for opnum in [NfsOpnum4.OP_SEQUENCE, .OP_PUTFH, .OP_READ] {
      encoder.uint32(opnum.rawValue)
      Nfsstat4.NFS4_OK.encode(to: &encoder)
      if opnum == .OP_SEQUENCE { resok.encode(to: &encoder) }
      if opnum == .OP_READ {
        READ4resok(eof: true, data: [ByteBuffer(bytes: data)]).encode(to: &encoder)
      }
    }
    var expected = ByteBuffer(string: "before")
    let reply = encoder.finishContiguous()
    expected.writeInteger(recordMark(recordBytes: reply.readableBytes))
    expected.writeImmutableBuffer(reply)
    #expect(written == expected)
  }
}
