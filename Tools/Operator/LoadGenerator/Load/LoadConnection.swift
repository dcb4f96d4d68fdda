import Glibc
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC

/// One connection of a load, with its slots and buffers. It is confined to the load's thread.
final class LoadConnection {
  struct Slot {
    var sequenceid: UInt32
    /// The index of the current turn in the plan. It advances by the total number of slots.
    var turn: Int
    var step = 0
    /// When the turn was due, in nanoseconds.
    var due: UInt64 = 0
    /// The offset of the last READ or WRITE sent.
    var offset = 0
    /// The stateid from the turn's last reply, in wire byte order.
    var stateid: (UInt64, UInt64) = (0, 0)
    /// With Kerberos, unwraps the results of the request in flight.
    var unwrap: ((ByteBuffer) throws -> ByteBuffer)?
  }

  /// The maximum number of slots. The low byte of a request's xid identifies its slot.
  static let slotLimit = 256
  /// The size of the receive buffer: one maximum READ reply and many small replies.
  static let inputBytes = (1 << 20) + (256 << 10)

  let socket: PlainSocket
  let sessionid: Sessionid4
  /// The session's slots that this connection uses.
  private let slotids: Range<Int>
  var slots: [Slot]
  var free: [Int]
  /// The position of the next sequential READ.
  var cursor = 0
  /// One in this many replies is received with all of its data. See `receive`.
  var wholeInterval = 1
  /// Whether the last reply was received with all of its data.
  private(set) var isWhole = true
  /// Whether the last reply could not be unwrapped, because its data was discarded.
  private(set) var isOpaque = false
  private var replyCount = 0
  private let kerberos: GSSClient?
  /// The most that RPCSEC_GSS adds to a request.
  private static let wrapBytes = 256

  private let input = UnsafeMutableRawPointer.allocate(byteCount: inputBytes, alignment: 64)
  private var inputStart = 0
  private var inputEnd = 0

  private let output: UnsafeMutableRawPointer
  private let outputLimit: Int
  private var outputStart = 0
  private(set) var outputEnd = 0

  /// - Parameters:
  ///   - firstTurn: the turn that the first slot starts with.
  ///   - recordBytes: the size of the longest request.
  init(
    socket: PlainSocket, sessionid: Sessionid4, slotids: Range<Int>, sequenceid: UInt32,
    firstTurn: Int,
    recordBytes: Int, kerberos: GSSClient? = nil
  ) {
    self.socket = socket
    self.kerberos = kerberos
    self.sessionid = sessionid
    self.slotids = slotids
    let slotCount = slotids.count
    slots = (0..<slotCount).map {
      Slot(sequenceid: slotids.lowerBound + $0 == 0 ? sequenceid : 0, turn: firstTurn + $0)
    }
    free = Array((0..<slotCount).reversed())
    // Each slot has at most one request in flight.
    outputLimit = slotCount * (recordBytes + Self.wrapBytes)
    output = .allocate(byteCount: max(64, outputLimit), alignment: 64)
  }

  deinit {
    input.deallocate()
    output.deallocate()
  }

  /// Whether all queued requests have been sent.
  var isFlushed: Bool { outputStart == outputEnd }

  /// Queues a slot's next request.
  func append(_ step: LoadStep, slot index: Int) throws {
    if outputEnd + step.record.count + Self.wrapBytes > outputLimit {
      memmove(output, output + outputStart, outputEnd - outputStart)
      outputEnd -= outputStart
      outputStart = 0
    }
    let record = output + outputEnd
    step.record.withUnsafeBytes { bytes in
      if let start = bytes.baseAddress { record.copyMemory(from: start, byteCount: bytes.count) }
    }
    outputEnd += step.record.count
    slots[index].sequenceid &+= 1
    let slotid = UInt32(truncatingIfNeeded: slotids.lowerBound + index)
    put(slots[index].sequenceid << 8 | UInt32(truncatingIfNeeded: index), at: record + 4)
    let session = record + step.sessionOffset
    session.storeBytes(of: sessionid.high.bigEndian, as: UInt64.self)
    (session + 8).storeBytes(of: sessionid.low.bigEndian, as: UInt64.self)
    put(slots[index].sequenceid, at: session + 16)
    put(slotid, at: session + 20)
    put(UInt32(truncatingIfNeeded: slotids.upperBound - 1), at: session + 24)
    if let offset = step.stateidOffset {
      (record + offset).storeBytes(of: slots[index].stateid.0, as: UInt64.self)
      (record + offset + 8).storeBytes(of: slots[index].stateid.1, as: UInt64.self)
    }
    if let offset = step.positionOffset {
      (record + offset).storeBytes(
        of: UInt64(slots[index].offset).bigEndian, as: UInt64.self)
    }
    guard let kerberos else { return }
    let plain = UnsafeRawBufferPointer(start: record + 4, count: step.record.count - 4)
    guard case .call(var call) = try RPCMessage(record: ByteBuffer(bytes: plain)) else { return }
    slots[index].unwrap = try kerberos.protect(&call)
    let wrapped = PlainSocket.marked(call.record)
    let target = UnsafeMutableRawBufferPointer(start: record, count: wrapped.readableBytes)
    wrapped.withUnsafeReadableBytes { target.copyMemory(from: $0) }
    outputEnd += wrapped.readableBytes - step.record.count
  }

  /// Sends as much as the socket accepts without blocking.
  func flush() throws(PlainSocket.Failure) {
    while outputStart < outputEnd {
      let count = send(
        socket.descriptor, output + outputStart, outputEnd - outputStart,
        Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
      if count < 0, errno == EAGAIN { return }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw PlainSocket.Failure("send") }
      outputStart += count
    }
    outputStart = 0
    outputEnd = 0
  }

  // MARK: Receiving

  /// Records up to this size are received in batches. A longer one is received exactly to its end,
  /// so that no data has to be moved to make space for the next.
  private static let smallBytes = 64 << 10

  /// Receives the available data. The payload of a long reply is discarded in the kernel, except
  /// for one reply in `wholeInterval`, because copying it would cost as much CPU as the server uses
  /// to send it.
  /// - Parameter waits: whether to block until data arrives.
  /// - Returns: whether any data was received.
  func receive(waits: Bool) throws(PlainSocket.Failure) -> Bool {
    if inputStart == inputEnd {
      inputStart = 0
      inputEnd = 0
    }
    var wanted = inputStart + Self.smallBytes
    if inputEnd - inputStart >= 4 { wanted = max(wanted, inputStart + recordBytes) }
    if wanted > Self.inputBytes || inputEnd == wanted {
      memmove(input, input + inputStart, inputEnd - inputStart)
      wanted -= inputStart
      inputEnd -= inputStart
      inputStart = 0
    }
    guard wanted <= Self.inputBytes else {
      errno = EMSGSIZE
      throw PlainSocket.Failure("a reply of \(recordBytes) bytes")
    }
    let isLong = wanted > inputStart + Self.smallBytes
    let hasBeginning = inputEnd - inputStart >= 4 + LoadStep.dataOffset
    let isThrownAway = isLong && hasBeginning && !isNextWhole
    let flags = (waits ? 0 : Int32(MSG_DONTWAIT)) | (isThrownAway ? Int32(MSG_TRUNC) : 0)
    while true {
      let count = recv(socket.descriptor, input + inputEnd, wanted - inputEnd, flags)
      if count > 0 {
        inputEnd += count
        return true
      }
      if count < 0, errno == EINTR { continue }
      if count < 0, errno == EAGAIN, !waits { return false }
      if count == 0 { errno = ECONNRESET }
      throw PlainSocket.Failure("receive")
    }
  }

  /// The size of the record at `inputStart`, including its record mark.
  private var recordBytes: Int { 4 + Int(word(at: inputStart) & 0x7fff_ffff) }

  private func word(at offset: Int) -> UInt32 {
    UInt32(bigEndian: input.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
  }

  private var isNextWhole: Bool { (replyCount + 1) % wholeInterval == 0 }

  /// Returns the next complete reply without its record mark. It is valid until the next `receive`.
  ///
  /// With Kerberos it is unwrapped, and looks like a reply to AUTH_SYS. Of a long reply whose
  /// payload was discarded, only the XID and the length are meaningful: see `isOpaque`.
  func nextReply() throws -> UnsafeRawBufferPointer? {
    guard inputEnd - inputStart >= 4 else { return nil }
    let byteCount = recordBytes
    guard inputEnd - inputStart >= byteCount else { return nil }
    isWhole = isNextWhole
    replyCount += 1
    defer { inputStart += byteCount }
    let record = UnsafeMutableRawBufferPointer(start: input + inputStart + 4, count: byteCount - 4)
    isOpaque = kerberos != nil && !isWhole && byteCount > Self.smallBytes
    guard kerberos != nil, !isOpaque else { return UnsafeRawBufferPointer(record) }
    guard case .reply(let reply) = try RPCMessage(record: ByteBuffer(bytes: record)),
      reply.status == .success,
      let results = try slots[Int(reply.xid & 0xff) % slots.count].unwrap?(reply.results)
    else { throw ClientError.malformed("the server refused a Kerberos call") }
    record[8..<24].copyBytes(from: repeatElement(0, count: 16))
    results.withUnsafeReadableBytes {
      UnsafeMutableRawBufferPointer(rebasing: record[24...]).copyMemory(from: $0)
    }
    return UnsafeRawBufferPointer(rebasing: record[..<(24 + results.readableBytes)])
  }

  private func put(_ value: UInt32, at pointer: UnsafeMutableRawPointer) {
    pointer.storeBytes(of: value.bigEndian, as: UInt32.self)
  }
}
