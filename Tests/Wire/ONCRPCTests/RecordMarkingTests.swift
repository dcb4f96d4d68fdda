import NIOCore
import Testing

@testable import ONCRPC

/// Returns a fragment preceded by its record mark (RFC 5531 §11).
private func fragment(_ bytes: [UInt8], isLast: Bool = true) -> [UInt8] {
  let mark = UInt32(bytes.count) | (isLast ? 0x8000_0000 : 0)
  return withUnsafeBytes(of: mark.bigEndian) { Array($0) } + bytes
}

/// Returns all complete records that the assembler holds.
private func records(
  _ assembler: inout RecordAssembler
) throws(RecordMarkingError) -> [[UInt8]] {
  var all: [[UInt8]] = []
  while let record = try assembler.next() { all.append(Array(record.readableBytesView)) }
  return all
}

@Suite struct RecordMarkingTests {
  @Test("multi-fragment records are reassembled wherever the stream is split")
  func everySplit() throws {
    let stream =
      fragment([1, 2], isLast: false) + fragment([], isLast: false) + fragment([3])
      + fragment([4, 5, 6, 7])
    for split in 0...stream.count {
      var assembler = RecordAssembler(recordLimitBytes: 16)
      assembler.append(ByteBuffer(bytes: stream[..<split]))
      var all = try records(&assembler)
      assembler.append(ByteBuffer(bytes: stream[split...]))
      all += try records(&assembler)
      #expect(all == [[1, 2, 3], [4, 5, 6, 7]], "split at \(split)")
      #expect(assembler.heldBytes == 0)
    }
  }

  @Test("an oversized record is rejected even if it has arrived whole")
  func wholeTooLong() {
    var assembler = RecordAssembler(recordLimitBytes: 2)
    assembler.append(ByteBuffer(bytes: fragment([1, 2, 3])))
    #expect(throws: RecordMarkingError.self) { try assembler.next() }
  }

  @Test("records are reassembled from a stream that arrives one byte at a time")
  func byteByByte() throws {
    let stream = fragment([1, 2], isLast: false) + fragment([3]) + fragment([4])
    var assembler = RecordAssembler(recordLimitBytes: 16)
    var all: [[UInt8]] = []
    for byte in stream {
      assembler.append(ByteBuffer(bytes: [byte]))
      all += try records(&assembler)
    }
    #expect(all == [[1, 2, 3], [4]])
  }

  @Test("missingBytes is known as soon as the fragment's mark has arrived")
  func missing() throws {
    var assembler = RecordAssembler(recordLimitBytes: 1000)
    let stream = fragment(Array(repeating: 7, count: 500))
    for (place, missing) in [(3, 0), (4, 500), (104, 400), (503, 1), (504, 0)] {
      assembler.append(ByteBuffer(bytes: stream[(assembler.heldBytes)..<place]))
      #expect(assembler.missingBytes == missing)
    }
    #expect(try records(&assembler).count == 1 && assembler.missingBytes == 0)
  }

  @Test(
    "long records are reassembled from reads of any size, even with several buffered",
    arguments: [1000, 16_387, 70_000], [1, 7])
  func long(pieceBytes: Int, piecesAtOnce: Int) throws {
    let sent = [40_000, 3, 66_000, 20_000].map { count in
      (0..<count).map { UInt8(truncatingIfNeeded: $0 / 7) }
    }
    var stream = ByteBuffer(bytes: sent.flatMap { fragment($0) })
    var assembler = RecordAssembler(recordLimitBytes: 1 << 20)
    var all: [[UInt8]] = []
    while stream.readableBytes > 0 {
      for _ in 0..<piecesAtOnce {
        let piece = stream.readSlice(length: min(pieceBytes, stream.readableBytes))
        assembler.append(try #require(piece))
      }
      all += try records(&assembler)
    }
    #expect(all == sent && assembler.heldBytes == 0)
  }

  @Test("a long record gets an exact-size buffer, but not on its declared length alone")
  func cutToSize() throws {
    let stream = fragment(Array(repeating: 1, count: 262_344))
    var assembler = RecordAssembler(recordLimitBytes: 1 << 20)
    assembler.append(ByteBuffer(bytes: stream[..<100]))
    assembler.append(ByteBuffer(bytes: stream[100..<200]))
    #expect(assembler.capacityBytes <= 1024)
    assembler.append(ByteBuffer(bytes: stream[200...]))
    #expect(try assembler.next()?.storageCapacity == stream.count)
  }

  @Test(
    "with trusted lengths, a long record moves to its final buffer as soon as its mark arrives",
    arguments: [1000, 40_006, 40_100])
  func trusted(pieceBytes: Int) throws {
    let sent = [40_000, 262_344].map { count in (0..<count).map { UInt8($0 % 251) } }
    var stream = ByteBuffer(bytes: sent.flatMap { fragment($0) })
    var assembler = RecordAssembler(recordLimitBytes: 1 << 20, trustsLengths: true)
    var all: [[UInt8]] = []
    while stream.readableBytes > 0 {
      let piece = stream.readSlice(length: min(pieceBytes, stream.readableBytes))
      assembler.append(try #require(piece))
      all += try records(&assembler)
      if assembler.missingBytes > 0 {
        let whole = 4 + sent[all.count].count
        #expect((whole..<whole * 3 / 2).contains(assembler.capacityBytes))
      }
    }
    #expect(all == sent && assembler.heldBytes == 0)
  }

  @Test("a trusted length is still subject to the limit")
  func trustedTooLong() {
    var assembler = RecordAssembler(recordLimitBytes: 1 << 20, trustsLengths: true)
    assembler.append(ByteBuffer(integer: recordMark(recordBytes: 2 << 20)))
    #expect(throws: RecordMarkingError.self) { try assembler.next() }
    #expect(assembler.capacityBytes <= 1024)
  }

  @Test("one segment may carry many records")
  func manyRecords() throws {
    var assembler = RecordAssembler(recordLimitBytes: 8)
    let stream = (0..<1000).flatMap { fragment([UInt8($0 & 0xff), 1]) }
    assembler.append(ByteBuffer(bytes: stream))
    #expect(try records(&assembler).count == 1000)
    #expect(assembler.heldBytes == 0)
  }

  @Test(
    "an oversized record is rejected as soon as its mark arrives",
    arguments: [0xffff_ffff, 0x7fff_ffff, 0x8000_0011] as [UInt32])
  func oversized(mark: UInt32) {
    var assembler = RecordAssembler(recordLimitBytes: 16)
    assembler.append(ByteBuffer(integer: mark))
    let error = RecordMarkingError.recordTooLong(
      claimedBytes: Int(mark & 0x7fff_ffff), limitBytes: 16)
    #expect(throws: error) { try assembler.next() }
    #expect(assembler.heldBytes == 4)
  }

  @Test("the size limit applies to the sum of a record's fragments")
  func fragmentsTogether() throws {
    var assembler = RecordAssembler(recordLimitBytes: 4)
    assembler.append(ByteBuffer(bytes: fragment([1, 2, 3], isLast: false) + fragment([4, 5])))
    #expect(throws: RecordMarkingError.recordTooLong(claimedBytes: 5, limitBytes: 4)) {
      try records(&assembler)
    }
    var exact = RecordAssembler(recordLimitBytes: 4)
    exact.append(ByteBuffer(bytes: fragment([1, 2, 3], isLast: false) + fragment([4])))
    #expect(try records(&exact) == [[1, 2, 3, 4]])
  }

  @Test("an endless sequence of empty fragments is rejected")
  func emptyFragments() throws {
    var assembler = RecordAssembler(recordLimitBytes: 16)
    assembler.append(ByteBuffer(repeating: 0, count: 4 * 1024))
    #expect(try assembler.next() == nil)
    assembler.append(ByteBuffer(repeating: 0, count: 4))
    #expect(throws: RecordMarkingError.tooManyFragments(limit: 1024)) { try assembler.next() }
  }

  @Test("the fragment count is reset for each record")
  func fragmentsOfEachRecord() throws {
    var assembler = RecordAssembler(recordLimitBytes: 4096)
    for _ in 0..<3 {
      for _ in 0..<1000 {
        assembler.append(ByteBuffer(bytes: fragment([1], isLast: false)))
        #expect(try assembler.next() == nil)
      }
      assembler.append(ByteBuffer(bytes: fragment([2])))
      #expect(try assembler.next()?.readableBytes == 1001)
    }
  }

  @Test("an empty record is valid")
  func emptyRecord() throws {
    var assembler = RecordAssembler(recordLimitBytes: 16)
    assembler.append(ByteBuffer(bytes: fragment([])))
    #expect(try assembler.next()?.readableBytes == 0)
    #expect(try assembler.next() == nil)
  }

  @Test("memory stays bounded when no read ends on a record boundary")
  func memoryIsBounded() throws {
    var assembler = RecordAssembler(recordLimitBytes: 4096)
    let record = fragment(Array(repeating: 1, count: 1000))
    // Each read ends in the middle of a record.
    let chunk = ByteBuffer(bytes: record[500...] + record[..<500])
    assembler.append(ByteBuffer(bytes: record[..<500]))
    var count = 0
    for _ in 0..<2000 {
      assembler.append(chunk)
      while try assembler.next() != nil { count += 1 }
      #expect(assembler.capacityBytes <= 16 * 1024)
    }
    #expect(count == 2000)
    #expect(assembler.heldBytes == 500)
  }

  @Test("memory stays bounded while the caller retains the records")
  func memoryIsBoundedWithKeptRecords() throws {
    var assembler = RecordAssembler(recordLimitBytes: 4096)
    let record = fragment(Array(repeating: 1, count: 1000))
    let chunk = ByteBuffer(bytes: record[500...] + record[..<500])
    assembler.append(ByteBuffer(bytes: record[..<500]))
    var kept: [ByteBuffer] = []
    for _ in 0..<200 {
      assembler.append(chunk)
      while let next = try assembler.next() { kept = [next] }
      #expect(assembler.capacityBytes <= 16 * 1024)
    }
    #expect(kept.count == 1)
  }

  @Test("recordMark sets the last-fragment bit")
  func mark() {
    #expect(recordMark(recordBytes: 0) == 0x8000_0000)
    #expect(recordMark(recordBytes: 0x7fff_ffff) == 0xffff_ffff)
  }
}
