import ClusterWire
import Coherence
import NFSv4
import NIOCore
import Testing

@testable import PeerCache
@testable import PeerNFS

@Suite struct ObjectReadTests {
  private static let blockBytes = 10
  private static let content = Array(UInt8(0)..<25)

  /// A READ of a file of 25 bytes in blocks of 10.
  private func read(offset: UInt64, count: Int) -> (read: ObjectRead, isEOF: Bool) {
    let file = BlockFile(
      handle: NfsFh4(ByteBuffer(string: "file")), change: 1, size: 25, blockBytes: Self.blockBytes)
    let (range, isEOF) = FileContents(file).range(offset: offset, count: count)
    var read = ObjectRead(object: file, range: range, file: file)
    read.blocks = Set(range.map { Int($0) / Self.blockBytes }).sorted().map { index in
      let bytes = Self.content.dropFirst(index * Self.blockBytes).prefix(Self.blockBytes)
      return LoadedBlock(bytes: ByteBuffer(bytes: bytes), source: .memory)
    }
    return (read, isEOF)
  }

  @Test("every offset and count returns the correct data and EOF flag")
  func everyRange() throws {
    for offset in 0...30 {
      for count in 0...40 {
        let (read, eof) = read(offset: UInt64(offset), count: count)
        let bytes = Array(try #require(read.slices).joined().readableBytesView)
        #expect(bytes == Array(Self.content.dropFirst(offset).prefix(count)))
        #expect(eof == (offset + bytes.count >= 25))
      }
    }
  }

  @Test("a READ at the maximum offset returns no data and EOF")
  func largestOffset() throws {
    let (read, eof) = read(offset: .max, count: .max)
    #expect(read.slices == [] && eof)
  }

  @Test("a read has no data if a block is missing or shorter than expected")
  func incomplete() {
    var read = read(offset: 5, count: 20).read
    for block in [nil, LoadedBlock(bytes: ByteBuffer(bytes: [1, 2, 3]), source: .disk)] {
      read.blocks[1] = block
      #expect(read.slices == nil)
    }
  }

  @Test("every PROXY_OPEN error maps to a status that the Linux client handles well")
  func statuses() {
    let allowed: Set<Nfsstat4> = [
      .NFS4ERR_PNFS_NO_LAYOUT, .NFS4ERR_ACCESS, .NFS4ERR_STALE, .NFS4ERR_BADHANDLE,
    ]
    for value in UInt32(1)...11000 {
      guard let status = Nfsstat4(rawValue: value) else { continue }
      #expect(allowed.contains(GrantBroker.readStatus(for: status)))
    }
  }
}
