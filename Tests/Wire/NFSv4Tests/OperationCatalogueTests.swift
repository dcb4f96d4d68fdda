import NFSv4
import NIOCore
import Testing
import XDR

@Suite("OperationCatalogue")
struct OperationCatalogueTests {
  static let withoutArguments: [NfsOpnum4] = [
    .OP_GETFH, .OP_LOOKUPP, .OP_PUTPUBFH, .OP_PUTROOTFH, .OP_READLINK, .OP_RESTOREFH, .OP_SAVEFH,
  ]

  static func skip(_ operation: NfsOpnum4, _ bytes: [UInt8]) throws(XDRError) -> Int {
    var decoder = XDRDecoder(ByteBuffer(bytes: bytes))
    try OperationCatalogue.skipArguments(of: operation, from: &decoder)
    return decoder.remainingBytes
  }

  @Test("skipping an operation without arguments consumes no bytes")
  func noArguments() throws {
    for operation in Self.withoutArguments {
      #expect(try Self.skip(operation, [1, 2, 3]) == 3)
    }
  }

  @Test("skipping consumes exactly the operation's arguments")
  func arguments() throws {
    let bytes = RENAME4args(oldname: [0x61], newname: [0x62]).xdr
    #expect(try Self.skip(.OP_RENAME, Array(bytes.readableBytesView) + [7, 7]) == 2)
    let seek = SEEK4args(stateid: WireSample.stateid, offset: 1, what: .NFS4_CONTENT_DATA).xdr
    #expect(try Self.skip(.OP_SEEK, Array(seek.readableBytesView) + [7]) == 1)
  }

  @Test("every implemented operation with arguments rejects empty input")
  func truncated() {
    let operations = (Array(UInt32(0)...80) + (0x5032_5001...0x5032_5005))
      .compactMap(NfsOpnum4.init(rawValue:))
    let accepted = operations.filter { operation in
      var decoder = XDRDecoder(ByteBuffer())
      return (try? OperationCatalogue.skipArguments(of: operation, from: &decoder)) == true
    }
    #expect(accepted == Self.withoutArguments)
  }

  @Test("malformed arguments are refused")
  func malformed() {
    #expect(throws: XDRError.badBoolean(2)) { try Self.skip(.OP_RECLAIM_COMPLETE, [0, 0, 0, 2]) }
  }
}
