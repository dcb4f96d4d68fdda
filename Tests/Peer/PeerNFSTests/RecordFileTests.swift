import Foundation
import NIOCore
import Support
import TestSupport
import Testing

@testable import PeerNFS

@Suite struct RecordFileTests {
  /// Returns what a process would find if the writer were killed now.
  private func records(at path: String) throws -> Set<ByteBuffer> {
    Set(RecordFile.records(in: ByteBuffer(bytes: try Data(contentsOf: URL(filePath: path)))))
  }

  @Test("after each step, the file has the records of the last transaction", arguments: 1...5)
  func transactions(seed: Int) throws {
    try withTemporaryDirectory { directory in
      var random = SplitMix64(seed: UInt64(seed))
      let path = directory + "/records"
      var file = try RecordFile(creating: path, magic: 1)
      var places: [(place: RecordFile.Place, record: ByteBuffer)] = []
      var committed: Set<ByteBuffer> = []
      for step in 0..<400 {
        switch Int.random(in: 0..<5, using: &random) {
        case 0, 1:
          var record = ByteBuffer(integer: step)
          // The sizes lie around those that fill one cell and two cells.
          let sizes = [0, 223, 224, 225, 456, 457, 3000]
          record.writeRepeatingByte(
            UInt8(step % 251), count: sizes.randomElement(using: &random) ?? 0)
          places.append((try file.add(record), record))
        case 2, 3:
          guard let index = places.indices.randomElement(using: &random) else { continue }
          file.remove(places.remove(at: index).place)
        default:
          file.commit()
          committed = Set(places.map(\.record))
        }
        try #require(try records(at: path) == committed, "step \(step)")
      }
    }
  }

  @Test("a damaged file gives no more bytes than it has", arguments: 1...5)
  func damaged(seed: Int) throws {
    try withTemporaryDirectory { directory in
      var random = SplitMix64(seed: UInt64(seed))
      var file = try RecordFile(creating: directory + "/records", magic: 1)
      for _ in 0..<4 { _ = try file.add(ByteBuffer(repeating: 1, count: 600)) }
      file.commit()
      let whole = [UInt8](try Data(contentsOf: URL(filePath: directory + "/records")))
      for _ in 0..<500 {
        var bytes = whole.prefix(.random(in: 0...whole.count, using: &random))
        // The damage is to the cells' headers, and makes cycles and links beyond the end.
        for index in bytes.indices where index % 256 < 24 && random.next() % 30 == 0 {
          bytes[index] = [0, 1, 2, 3, 255].randomElement(using: &random) ?? 0
        }
        let found = RecordFile.records(in: ByteBuffer(bytes: bytes))
        #expect(found.map(\.readableBytes).reduce(0, +) <= bytes.count)
      }
    }
  }
}
