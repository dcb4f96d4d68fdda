import Support
import Testing

@testable import Availability

/// The wire formats, and the digests of `docs/internals/protocols.md`.
@Suite struct CodingTests {
  private static func words(_ values: UInt8...) -> [UInt8] {
    values.flatMap { [0, 0, 0, 0, 0, 0, 0, $0] }
  }

  private let name = FileVersion(file: FileID(high: 1, low: 2), change: 3)
  private let summary = AvailabilitySummary(generation: 4, sequence: 5, digest: 6)
  private let nameBytes = Self.words(1, 2, 3)
  private let summaryBytes = Self.words(4, 5, 6)

  /// Checks both directions, and that no truncated, extended or altered input yields the value.
  private func expect<Value: Equatable>(
    _ value: Value, _ encoded: [UInt8], is parts: [UInt8]...,
    decode: ([UInt8]) throws -> Value
  ) throws {
    let bytes = Array(parts.joined())
    #expect(encoded == bytes)
    #expect(try decode(bytes) == value)
    #expect(throws: AvailabilityError.trailingBytes(count: 1)) { try decode(bytes + [0]) }
    for position in bytes.indices {
      #expect(throws: AvailabilityError.truncated) { try decode(Array(bytes[..<position])) }
      for flipped: UInt8 in [1, 2, 0x80, 0xFF] {
        var copy = bytes
        copy[position] ^= flipped
        #expect((try? decode(copy)) != value)
      }
    }
  }

  @Test("a delta matches its expected bytes")
  func delta() throws {
    let delta = AvailabilityDelta(
      summary: summary, removed: [VersionBlocks(version: name, blocks: blocks(0...2))],
      added: [VersionBlocks(version: name, blocks: blocks(5...300, 302...302))])
    try expect(
      delta, delta.encoded, is: [0xC3], summaryBytes, [1], nameBytes, [1, 0, 2], [1], nameBytes,
      [2, 5, 0xA7, 2, 0, 0], decode: AvailabilityDelta.init(decoding:))
  }

  @Test("SYNC messages match their expected bytes")
  func sync() throws {
    var request = SyncRequest(digest: 7)
    request.start = BlockKey(version: name, index: 9)
    try expect(
      request, request.encoded, is: Self.words(7), nameBytes, [9],
      decode: SyncRequest.init(decoding:))
    let decode = { (bytes: [UInt8]) in try SyncResponse(decoding: bytes) }
    var response = SyncResponse(summary: summary)
    try expect(response, response.encoded, is: [0], summaryBytes, decode: decode)
    response.page = SyncResponse.Page()
    try expect(response, response.encoded, is: [1], summaryBytes, [0], decode: decode)
    response.page = SyncResponse.Page(
      entries: [VersionBlocks(version: name, blocks: blocks(0...8))], next: request.start)
    try expect(
      response, response.encoded, is: [2], summaryBytes, [1], nameBytes, [1, 0, 8], nameBytes, [9],
      decode: decode)
  }

  @Test(
    "invalid counts, indices and numbers in a bitmap are rejected",
    arguments: [
      ([0x80, 0], AvailabilityError.invalidVarint),
      // 2^35 runs.
      ([0x80, 0x80, 0x80, 0x80, 0x80, 1], .truncated),
      // Block 2^32; a run beyond the last block; a second run beyond it; a length of 2^64.
      ([1, 0x80, 0x80, 0x80, 0x80, 0x10, 0], .outOfRange),
      ([1, 1, 0xFF, 0xFF, 0xFF, 0xFF, 0xF], .outOfRange),
      ([2, 0, 0xFF, 0xFF, 0xFF, 0xFF, 0xF, 0, 0], .outOfRange),
      ([1, 0, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1], .outOfRange),
    ] as [([UInt8], AvailabilityError)])
  func hostile(bitmap: [UInt8], error: AvailabilityError) {
    let bytes = Array([[0xC3], summaryBytes, [0, 1], nameBytes, bitmap].joined())
    #expect(throws: error) { try AvailabilityDelta(decoding: bytes) }
  }

  @Test("an oversized message is rejected")
  func oversized() {
    #expect(throws: AvailabilityError.tooLong) {
      try AvailabilityDelta(decoding: Array(repeating: 0, count: AvailabilityDelta.limitBytes + 1))
    }
    #expect(throws: AvailabilityError.tooLong) {
      try SyncResponse(decoding: Array(repeating: 0, count: SyncResponse.limitBytes + 1))
    }
  }

  @Test("digests match the documented test vectors")
  func digests() {
    let file = FileID(high: 0x0001_0203_0405_0607, low: 0x0809_0a0b_0c0d_0e0f)
    let digests = [blocks(0...2, 5...5), blocks(0...69), BlockBitmap()].map {
      VersionBlocks(version: FileVersion(file: file, change: 7), blocks: $0).digest
    }
    #expect(digests == [0x058d_7dc5_a806_36f5, 0x0686_f95b_f6d8_8c24, 0])
  }
}
