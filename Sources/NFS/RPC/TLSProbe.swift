import NIOCore
import ONCRPC
import XDR

/// The exchange with which a client asks for TLS (RFC 9289 §4.1): a NULL call with an empty
/// AUTH_TLS credential, and a reply whose verifier is "STARTTLS". Both are whole records.
enum TLSProbe {
  /// The size of the call, including its record mark.
  static let callBytes = 44
  private static let credential = OpaqueAuth(flavor: 7, body: ByteBuffer())
  private static let nfs: (program: UInt32, version: UInt32) = (100_003, 4)

  static func call(xid: UInt32) -> ByteBuffer {
    record {
      RPCCall(
        xid: xid, prog: nfs.program, vers: nfs.version, proc: 0, cred: credential,
        arguments: ByteBuffer()
      ).encode(to: &$0)
    }
  }

  static func reply(xid: UInt32) -> ByteBuffer {
    record { encoder in
      encoder.uint32(xid)
      encoder.uint32(MsgType.REPLY.rawValue)
      encoder.uint32(0)  // MSG_ACCEPTED
      OpaqueAuth(flavor: AuthFlavor.none, body: ByteBuffer(string: "STARTTLS")).encode(to: &encoder)
      encoder.uint32(0)  // SUCCESS
    }
  }

  /// Returns the XID of a message without its record mark, or nil if it is not the probe.
  static func xid(ofCall message: ByteBuffer) -> UInt32? {
    guard case .call(let call) = try? RPCMessage(record: message), call.proc == 0,
      call.cred == credential, call.verf == OpaqueAuth.none
    else { return nil }
    return call.xid
  }

  private static func record(_ encode: (inout XDREncoder) -> Void) -> ByteBuffer {
    var encoder = XDREncoder(ByteBuffer(integer: UInt32(0)))
    encode(&encoder)
    var record = encoder.finishContiguous()
    record.setInteger(recordMark(recordBytes: record.readableBytes - 4), at: record.readerIndex)
    return record
  }
}

/// The framing of encrypted data on the wire (RFC 8446 §5).
enum TLSRecord {
  /// The first two bytes of a handshake. As a record mark they would announce more than 350 MiB,
  /// so no valid RPC stream begins with them.
  static let handshakePrefix: UInt32 = 0x1603
  /// The size of a header, which ends with the 16-bit length of the rest of the record.
  static let headerBytes = 5
  /// The maximum size of a record. None of it can be decrypted before all of it has arrived.
  static let limitBytes = headerBytes + (16 << 10) + 256
}
