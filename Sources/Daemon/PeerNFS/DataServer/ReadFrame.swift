import NFSv4
import NIOCore
import ONCRPC

/// A single-pass parser for the READ that Linux clients send to a data server: an AUTH_SYS call
/// whose COMPOUND is exactly SEQUENCE, PUTFH, READ.
///
/// All unsafe code of the small-READ fast path is in this type. A record that deviates in any way
/// is rejected here and goes to the general decoders, which report any errors.
struct ReadFrame {
  var xid: UInt32
  var sequence: SEQUENCE4args
  var read: READ4args
  /// The byte range of the credential body in the record.
  var credential: Range<Int>
  /// The byte range of the filehandle in the record.
  var handle: Range<Int>
  /// The size of the COMPOUND arguments.
  var argumentBytes: Int

  static let operationCount = 3

  init?(_ record: UnsafeRawBufferPointer) {
    func word(_ offset: Int) -> UInt32 {
      UInt32(bigEndian: record.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
    }
    func long(_ offset: Int) -> UInt64 {
      UInt64(bigEndian: record.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }
    // xid, CALL, RPC version, program, version, procedure, flavor, length of the credential.
    guard record.count > 32, word(4) == 0, word(8) == rpcVersion, word(12) == NFS4.program,
      word(16) == NFS4.version, word(20) == NFS4.PROC_COMPOUND, word(24) == AuthFlavor.sys
    else { return nil }
    let credentialBytes = Int(word(28))
    let verifier = 32 + credentialBytes
    let compound = verifier + 8
    guard credentialBytes <= OpaqueAuth.bodyLimitBytes, credentialBytes % 4 == 0,
      record.count > compound + 56, long(verifier) == 0
    else { return nil }
    // Empty tag, minor version, three operations; SEQUENCE with sa_cachethis false; PUTFH.
    guard word(compound) == 0, (1...2).contains(word(compound + 4)),
      word(compound + 8) == Self.operationCount,
      word(compound + 12) == NfsOpnum4.OP_SEQUENCE.rawValue, word(compound + 44) == 0,
      word(compound + 48) == NfsOpnum4.OP_PUTFH.rawValue
    else { return nil }
    let handleBytes = Int(word(compound + 52))
    let handle = compound + 56
    let operation = handle + (handleBytes + 3) / 4 * 4
    guard (9...NFS4.FHSIZE).contains(handleBytes), record.count == operation + 32,
      word(operation) == NfsOpnum4.OP_READ.rawValue,
      record[(handle + handleBytes)..<operation].allSatisfy({ $0 == 0 })
    else { return nil }
    xid = word(0)
    sequence = SEQUENCE4args(
      sessionid: Sessionid4(high: long(compound + 16), low: long(compound + 24)),
      sequenceid: word(compound + 32), slotid: word(compound + 36),
      highestSlotid: word(compound + 40), cachethis: false)
    read = READ4args(
      stateid: Stateid4(
        seqid: word(operation + 4),
        other: StateidOther(high: long(operation + 8), low: word(operation + 16))),
      offset: long(operation + 20), count: word(operation + 28))
    credential = 32..<verifier
    self.handle = handle..<(handle + handleBytes)
    argumentBytes = record.count - compound
  }

  /// Returns the size of a reply, including its record mark.
  static func replyBytes(dataBytes: Int) -> Int { 108 + (dataBytes + 3) / 4 * 4 }

  /// Appends the whole reply: record mark, RPC header and the results of the three operations.
  func writeReply(
    _ sequence: SEQUENCE4resok, isEOF: Bool, data: UnsafeRawBufferPointer,
    to buffer: inout ByteBuffer
  ) {
    let byteCount = Self.replyBytes(dataBytes: data.count)
    buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: byteCount) { destination in
      func put(_ value: UInt32, _ offset: Int) {
        destination.storeBytes(of: value.bigEndian, toByteOffset: offset, as: UInt32.self)
      }
      func put(_ value: UInt64, _ offset: Int) {
        destination.storeBytes(of: value.bigEndian, toByteOffset: offset, as: UInt64.self)
      }
      put(recordMark(recordBytes: byteCount - 4), 0)
      put(xid, 4)
      put(MsgType.REPLY.rawValue, 8)
      // Accepted, no verifier, success; NFS4_OK, no tag.
      for offset in stride(from: 12, to: 36, by: 8) { put(UInt64(0), offset) }
      put(UInt32(Self.operationCount), 36)
      put(NfsOpnum4.OP_SEQUENCE.rawValue, 40)
      put(UInt32(0), 44)
      put(sequence.sessionid.high, 48)
      put(sequence.sessionid.low, 56)
      put(sequence.sequenceid, 64)
      put(sequence.slotid, 68)
      put(sequence.highestSlotid, 72)
      put(sequence.targetHighestSlotid, 76)
      put(sequence.statusFlags.rawValue, 80)
      put(NfsOpnum4.OP_PUTFH.rawValue, 84)
      put(UInt32(0), 88)
      put(NfsOpnum4.OP_READ.rawValue, 92)
      put(UInt32(0), 96)
      put(UInt32(isEOF ? 1 : 0), 100)
      put(UInt32(truncatingIfNeeded: data.count), 104)
      let target = UnsafeMutableRawBufferPointer(rebasing: destination[108..<byteCount])
      target.copyMemory(from: data)
      for offset in data.count..<target.count { target[offset] = 0 }
      return byteCount
    }
  }
}
