import Support
import Testing

@testable import GossipCipher
@testable import Membership

/// Checks the bytes in `docs/internals/protocols.md`, which other implementations use as test
/// vectors.
@Suite struct DocumentedBytesTests {
  @Test("a nack's plaintext matches the documentation")
  func nack() {
    var writer = ByteWriter()
    SwimHead.nack(sequence: 5).encode(
      sender: MemberID(3), bootTag: 4, incarnation: 300, into: &writer)
    #expect(
      writer.bytes == [2, 3, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 4, 0xac, 0x02, 0, 0, 0, 5])
  }

  @Test("the key ID and session key match the documentation")
  func keys() {
    let key = CipherKey(Array(0..<32))
    #expect(key.id == 0x2f83_a57a)
    let beginning = key.sessionKey(1).withUnsafeBytes { Array($0.prefix(4)) }
    #expect(beginning == [0xf3, 0x73, 0x69, 0x91])
  }
}
