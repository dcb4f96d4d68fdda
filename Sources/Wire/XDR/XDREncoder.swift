import NIOCore

/// Encodes a sequence of XDR values (RFC 4506).
///
/// Large payloads are not copied. `opaqueSlices` keeps a reference to the payload between two
/// buffers of encoded bytes, and `finish` returns all the pieces in order, for one vectored write.
public struct XDREncoder: Sendable {
  /// Opaque data up to this size is copied, which is cheaper than keeping a reference.
  @usableFromInline static var copyLimitBytes: Int { 1024 }

  @usableFromInline var buffer: ByteBuffer
  @usableFromInline var pieces: [ByteBuffer] = []
  @usableFromInline var piecesByteCount = 0

  /// Creates an encoder that appends to `buffer`.
  @inlinable public init(_ buffer: consuming ByteBuffer = ByteBuffer()) { self.buffer = buffer }

  /// Creates an encoder with `capacity` bytes preallocated.
  @inlinable public init(capacity: Int) {
    buffer = ByteBufferAllocator().buffer(capacity: capacity)
  }

  /// The number of bytes encoded so far, including referenced slices.
  @inlinable public var byteCount: Int { piecesByteCount + buffer.readableBytes }

  @inlinable public mutating func uint32(_ value: UInt32) { integer(value) }
  @inlinable public mutating func int32(_ value: Int32) { integer(value) }
  @inlinable public mutating func uint64(_ value: UInt64) { integer(value) }
  @inlinable public mutating func int64(_ value: Int64) { integer(value) }
  @inlinable public mutating func bool(_ value: Bool) { uint32(value ? 1 : 0) }

  /// Encodes two unsigned integers with a single store.
  @inlinable public mutating func uint32s(_ first: UInt32, _ second: UInt32) {
    uint64(UInt64(first) << 32 | UInt64(second))
  }

  @inlinable mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>(_ value: Value) {
    fields(limitBytes: MemoryLayout<Value>.size) { $0.write(value) }
  }

  /// Encodes several values with a single capacity check, which costs more than writing them.
  /// - Parameter limitBytes: the maximum number of bytes that `write` writes.
  @inlinable @inline(__always) public mutating func fields(
    limitBytes: Int, _ write: (inout XDRFields) -> Void
  ) {
    guard limitBytes > 0 else { return }
    // A small buffer would otherwise be reallocated for nearly every value.
    if buffer.writableBytes < limitBytes {
      buffer.reserveCapacity(minimumWritableBytes: max(limitBytes, 64))
    }
    let offset = buffer.writerIndex
    let byteCount = buffer.withVeryUnsafeMutableBytes { storage in
      guard let start = storage.baseAddress, limitBytes <= storage.count - offset else {
        preconditionFailure("the buffer lacks the capacity that was reserved")
      }
      var fields = XDRFields(start: start + offset, limitBytes: limitBytes)
      write(&fields)
      return fields.byteCount
    }
    buffer.moveWriterIndex(to: offset &+ byteCount)
  }

  /// Encodes an element count or a byte count. A count above 2^32-1 is a programming error.
  @inlinable public mutating func count(_ value: Int) {
    precondition(value >= 0 && value <= UInt32.max, "XDR count \(value)")
    uint32(UInt32(truncatingIfNeeded: value))
  }

  /// Encodes fixed-length opaque data with its padding (RFC 4506 §4.9).
  @inlinable public mutating func fixedOpaque(_ bytes: some Collection<UInt8>) {
    let written = buffer.writeBytes(bytes)
    pad(after: written)
  }

  /// Encodes fixed-length opaque data with its padding, by copying it (RFC 4506 §4.9).
  @inlinable public mutating func fixedOpaque(_ bytes: ByteBuffer) {
    fields(limitBytes: XDRFields.paddedBytes(bytes.readableBytes)) { $0.fixedOpaque(bytes) }
  }

  /// Encodes variable-length opaque data or a string, by copying it (RFC 4506 §4.10, §4.11).
  @inlinable public mutating func opaque(_ bytes: some Collection<UInt8>) {
    count(bytes.count)
    fixedOpaque(bytes)
  }

  /// Encodes variable-length opaque data or a string, by copying it (RFC 4506 §4.10, §4.11).
  @inlinable public mutating func opaque(_ bytes: [UInt8]) {
    fields(limitBytes: 4 + XDRFields.paddedBytes(bytes.count)) { $0.opaque(bytes) }
  }

  /// Encodes variable-length opaque data, by copying it (RFC 4506 §4.10).
  @inlinable public mutating func opaque(_ bytes: ByteBuffer) {
    fields(limitBytes: 4 + XDRFields.paddedBytes(bytes.readableBytes)) { $0.opaque(bytes) }
  }

  /// Encodes `slices` as one variable-length opaque. Large slices are referenced, not copied.
  @inlinable public mutating func opaqueSlices(_ slices: some Collection<ByteBuffer>) {
    var total = 0
    for slice in slices { total += slice.readableBytes }
    count(total)
    for slice in slices {
      if slice.readableBytes <= Self.copyLimitBytes {
        append(slice)
      } else {
        // One allocation holds the slices and the encoded bytes before and after them.
        if pieces.isEmpty { pieces.reserveCapacity(slices.count + 2) }
        closePiece()
        piecesByteCount += slice.readableBytes
        pieces.append(slice)
      }
    }
    pad(after: total)
  }

  /// Encodes a variable-length array (RFC 4506 §4.13).
  @inlinable public mutating func array<Element>(
    _ elements: [Element], _ encode: (Element, inout XDREncoder) -> Void
  ) {
    count(elements.count)
    for element in elements { encode(element, &self) }
  }

  /// Encodes optional data (RFC 4506 §4.19).
  @inlinable public mutating func optional<Element>(
    _ element: Element?, _ encode: (Element, inout XDREncoder) -> Void
  ) {
    bool(element != nil)
    if let element { encode(element, &self) }
  }

  /// Appends bytes that are already XDR-encoded. Their length must be a multiple of four.
  @inlinable public mutating func encoded(_ bytes: ByteBuffer) {
    precondition(bytes.readableBytes & 3 == 0, "XDR unit of \(bytes.readableBytes) bytes")
    append(bytes)
  }

  /// Appends bytes as they are. The caller must complete the XDR unit.
  @inlinable public mutating func append(_ bytes: ByteBuffer) {
    fields(limitBytes: bytes.readableBytes) { $0.copy(0..<bytes.readableBytes, of: bytes) }
  }

  /// Reserves a 32-bit field for `setUInt32` to fill in later, and returns its index. The index is
  /// valid until the next `opaqueSlices`.
  @inlinable public mutating func reserveUInt32() -> Int {
    let index = buffer.writerIndex
    uint32(0)
    return index
  }

  /// Fills in a field reserved by `reserveUInt32`.
  @inlinable public mutating func setUInt32(_ value: UInt32, at index: Int) {
    precondition(index >= 0 && index <= buffer.writerIndex - 4)
    buffer.withVeryUnsafeMutableBytes {
      $0.storeBytes(of: value.bigEndian, toByteOffset: index, as: UInt32.self)
    }
  }

  /// The current position, for `truncate(to:)`. It is valid until the next `opaqueSlices`.
  @inlinable public var mark: Int { buffer.writerIndex }

  /// Returns a copy of the bytes written since `mark`.
  @inlinable public func copy(since mark: Int) -> ByteBuffer {
    ByteBuffer(bytes: buffer.viewBytes(at: mark, length: buffer.writerIndex - mark) ?? [])
  }

  /// Discards everything written since `mark`.
  @inlinable public mutating func truncate(to mark: Int) {
    buffer.moveWriterIndex(to: mark)
  }

  /// Switches to `other`, which must be empty, and copies into it the bytes written since the last
  /// referenced slice.
  /// - Returns: the previous buffer.
  @inlinable public mutating func switchBuffer(to other: consuming ByteBuffer) -> ByteBuffer {
    other.writeImmutableBuffer(buffer)
    swap(&buffer, &other)
    return other
  }

  /// A position for `roll(back:)`. Unlike `mark`, it remains valid after `opaqueSlices`.
  public struct Checkpoint: Sendable {
    @usableFromInline let pieceCount: Int
    @usableFromInline let piecesByteCount: Int
    @usableFromInline let bufferedBytes: Int

    @inlinable init(pieceCount: Int, piecesByteCount: Int, bufferedBytes: Int) {
      self.pieceCount = pieceCount
      self.piecesByteCount = piecesByteCount
      self.bufferedBytes = bufferedBytes
    }
  }

  @inlinable public var checkpoint: Checkpoint {
    Checkpoint(
      pieceCount: pieces.count, piecesByteCount: piecesByteCount,
      bufferedBytes: buffer.readableBytes)
  }

  /// Discards everything written since the checkpoint.
  @inlinable public mutating func roll(back checkpoint: Checkpoint) {
    if pieces.count > checkpoint.pieceCount {
      // Any bytes that were buffered at the checkpoint became the first piece closed after it.
      buffer = checkpoint.bufferedBytes > 0 ? pieces[checkpoint.pieceCount] : ByteBuffer()
      pieces.removeSubrange(checkpoint.pieceCount...)
      piecesByteCount = checkpoint.piecesByteCount
    }
    buffer.moveWriterIndex(to: buffer.readerIndex + checkpoint.bufferedBytes)
  }

  /// Encodes variable-length opaque data in place. `fill` receives a buffer of `limit` bytes and
  /// returns the number that it wrote, which this method also returns.
  /// - Throws: the error of `fill`.
  @inlinable public mutating func opaque<Failure: Error>(
    limit: Int, _ fill: (UnsafeMutableRawBufferPointer) throws(Failure) -> Int
  ) throws(Failure) -> Int {
    let lengthIndex = reserveUInt32()
    var failure: Failure?
    let written = buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: limit) { storage in
      do throws(Failure) {
        return try fill(UnsafeMutableRawBufferPointer(rebasing: storage.prefix(limit)))
      } catch {
        failure = error
        return 0
      }
    }
    if let failure {
      truncate(to: lengthIndex)
      throw failure
    }
    setUInt32(UInt32(truncatingIfNeeded: written), at: lengthIndex)
    pad(after: written)
    return written
  }

  /// Returns all the pieces in order, and leaves the encoder empty.
  @inlinable public mutating func finish() -> [ByteBuffer] {
    closePiece()
    piecesByteCount = 0
    return exchange(&pieces, with: [])
  }

  /// Takes back the result of `finish`, so that further values need no allocation.
  /// - Parameter limitBytes: the capacity of the largest buffer that is worth keeping.
  @inlinable public mutating func reuse(_ finished: consuming [ByteBuffer], limitBytes: Int) {
    guard !finished.isEmpty, finished[0].storageCapacity <= limitBytes else { return }
    swap(&buffer, &finished[0])
    buffer.clear()
    finished.removeAll(keepingCapacity: true)
    pieces = finished
  }

  /// Like `finish`, after it has replaced two unsigned integers that precede all referenced slices.
  /// - Parameters:
  ///   - first: a value and its offset in the output.
  ///   - second: another one.
  @inlinable public mutating func finish(setting first: (UInt32, Int), _ second: (UInt32, Int))
    -> [ByteBuffer]
  {
    if !pieces.isEmpty { swap(&buffer, &pieces[0]) }
    setUInt32(first.0, at: buffer.readerIndex + first.1)
    setUInt32(second.0, at: buffer.readerIndex + second.1)
    if !pieces.isEmpty { swap(&buffer, &pieces[0]) }
    return finish()
  }

  /// Returns the output as one buffer. It is copied only if it includes referenced slices.
  @inlinable public mutating func finishContiguous() -> ByteBuffer {
    if pieces.isEmpty { return exchange(&buffer, with: ByteBuffer()) }
    let all = finish()
    var result = ByteBufferAllocator().buffer(capacity: all.reduce(0) { $0 + $1.readableBytes })
    for piece in all { result.writeImmutableBuffer(piece) }
    return result
  }

  @usableFromInline mutating func closePiece() {
    guard buffer.readableBytes > 0 else { return }
    piecesByteCount += buffer.readableBytes
    pieces.append(exchange(&buffer, with: ByteBuffer()))
  }

  @usableFromInline mutating func pad(after byteCount: Int) {
    let padding = (4 - byteCount & 3) & 3
    for _ in 0..<padding { integer(UInt8(0)) }
  }
}
