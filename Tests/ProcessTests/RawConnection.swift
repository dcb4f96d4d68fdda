import Glibc
import Lab
import NIOCore
import ONCRPC
import XDR

/// A TCP connection on which a test says exactly what it wants, right or wrong. For one thread,
/// inside the namespace it connects from.
final class RawConnection {
  let descriptor: Int32
  private let address: String
  private var received = ByteBuffer()
  /// Called when a call has left, before its reply is waited for.
  var onSent: (() -> Void)?

  /// - Parameters:
  ///   - receiveBytes: the receive buffer's size, if it matters.
  ///   - seconds: how long to wait for anything at most.
  ///   - fromReservedPort: whether to use a source port below 1024, as a kernel does.
  init(
    to address: String, port: UInt16 = 2049, receiveBytes: Int32? = nil, seconds: Int = 20,
    fromReservedPort: Bool = true
  ) throws {
    self.address = address
    descriptor = try Node.connectHere(
      to: address, port: port, fromReservedPort: fromReservedPort, seconds: seconds,
      receiveBytes: receiveBytes)
  }

  deinit { close(descriptor) }

  /// - Returns: whether the other side still takes bytes.
  @discardableResult
  func send(_ bytes: ByteBuffer) -> Bool {
    var rest = bytes
    while rest.readableBytes > 0 {
      let sent = rest.withUnsafeReadableBytes {
        Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
      }
      guard sent > 0 else { return false }
      rest.moveReaderIndex(forwardBy: sent)
    }
    return true
  }

  /// Sends what fits without waiting.
  /// - Returns: how many bytes were taken.
  func sendWithoutWaiting(_ bytes: ByteBuffer) -> Int {
    bytes.withUnsafeReadableBytes {
      Glibc.send(
        descriptor, $0.baseAddress, $0.count,
        Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT))
    }
  }

  /// Sends one record of one fragment.
  @discardableResult
  func sendRecord(_ record: ByteBuffer) -> Bool { send(Self.marked(record)) }

  static func marked(_ record: ByteBuffer) -> ByteBuffer {
    var bytes = ByteBuffer(integer: recordMark(recordBytes: record.readableBytes))
    bytes.writeImmutableBuffer(record)
    return bytes
  }

  /// The next record, or nil when the other side closed the connection.
  /// - Throws: when nothing comes for too long, or what comes is no record of one fragment.
  func receiveRecord() throws -> ByteBuffer? {
    while true {
      if let mark = received.getInteger(at: received.readerIndex, as: UInt32.self) {
        let length = Int(mark & 0x7fff_ffff)
        guard mark & 0x8000_0000 != 0, length <= 4 << 20, length & 3 == 0 else {
          throw ProcessTestError("a record mark of \(mark)")
        }
        if received.readableBytes >= 4 + length {
          received.moveReaderIndex(forwardBy: 4)
          let record = received.readSlice(length: length)
          received.discardReadBytes()
          return record
        }
      }
      guard try receiveMore() else { return nil }
    }
  }

  private func receiveMore() throws -> Bool {
    var result = 0
    received.writeWithUnsafeMutableBytes(minimumWritableBytes: 1 << 16) { room in
      result = recv(descriptor, room.baseAddress, room.count, 0)
      return max(0, result)
    }
    if result > 0 { return true }
    if result == 0 || errno == ECONNRESET || errno == EPIPE { return false }
    throw ProcessTestError("no answer from \(address): \(String(cString: strerror(errno)))")
  }

  /// Whether the other side has closed the connection, after anything it still sent.
  func isClosedByOtherSide() throws -> Bool {
    while let _ = try receiveRecord() {}
    return true
  }

  /// Nothing is sent or received any more.
  func `break`() { shutdown(descriptor, Int32(SHUT_RDWR)) }

  /// Ends what this side sends.
  func finishSending() { shutdown(descriptor, Int32(SHUT_WR)) }

  /// Sends a call and takes its reply; callbacks that come meanwhile are left unanswered.
  func call(_ call: RPCCall) throws -> RPCReply {
    guard sendRecord(call.record) else { throw ProcessTestError("the connection is closed") }
    onSent?()
    while let record = try receiveRecord() {
      guard case .reply(let reply) = try RPCMessage(record: record) else { continue }
      guard reply.xid == call.xid else { throw ProcessTestError("a reply to \(reply.xid)") }
      return reply
    }
    throw ProcessTestError("closed instead of a reply")
  }
}

extension RPCCall {
  /// The whole message.
  var record: ByteBuffer {
    var encoder = XDREncoder()
    encode(to: &encoder)
    return encoder.finishContiguous()
  }
}
