import ClusterWire
import NIOCore
import TestWire
import Testing

@Suite struct MemberCallTests {
  @Test("the arguments of CANCEL match the protocol's XDR definition")
  func cancel() {
    expectWire(
      CANCEL1args(file: Fixture.blockFile, index: 7), Fixture.blockFileWords + [7],
      [Corruption(0, 0x81, .tooLong(claimed: 0x81, limit: 128))])
  }

  @Test("a STATUS result says whether the caller's requests are queued")
  func status() {
    expectWire(STATUS1res(isQueued: true), [1], [Corruption(0, 2, .badBoolean(2))])
  }

  @Test("the arguments of RELAY match the protocol's XDR definition")
  func relay() {
    expectWire(
      RELAY1args(
        address: [10, 0, 0, 7], isPrivileged: true, transport: .mtls, mounted: [10, 0, 0, 2]),
      [4, 0x0a00_0007, 1, 2, 0, 4, 0x0a00_0002],
      [Corruption(3, 3, .badEnumeration(type: "xprtsec1", value: 3))])
  }

  @Test("SYNC carries a message of at most 64 KiB")
  func sync() {
    expectWire(
      SYNC1(message: ByteBuffer(bytes: [1, 2, 3, 4, 5])), [5, 0x0102_0304, 0x0500_0000],
      [Corruption(0, 0x1_0001, .tooLong(claimed: 0x1_0001, limit: 65_536))])
  }

  @Test("REPORT carries JSON of at most 64 KiB")
  func report() {
    expectWire(
      REPORT1(json: ByteBuffer(string: "{}")), [2, 0x7b7d_0000],
      [Corruption(0, 0x1_0001, .tooLong(claimed: 0x1_0001, limit: 65_536))])
  }

  @Test("the reply to REPORT ends with the cache rules")
  func reportReply() {
    expectWire(
      REPORT1reply(jobs: .unchanged, rules: KEEP1res(rules: 7, forbidden: [], exports: [9])),
      [0, 0, 7, 0, 1, 9, 2, 0, 0, 0, 0, 0])
  }

  @Test("KEEP carries at most 8192 files, as 64-bit identifiers")
  func keep() {
    expectWire(
      KEEP1args(rules: 7, export: 9, files: [0x1_0000_0002]), [0, 7, 9, 1, 1, 2],
      [Corruption(3, 0x2001, .tooLong(claimed: 0x2001, limit: 8192))])
    expectWire(
      KEEP1res(rules: 7, forbidden: [0x1_0000_0002], exports: [9]),
      [0, 7, 1, 1, 2, 1, 9, 2, 0, 0, 0, 0, 0],
      [
        Corruption(2, 0x2001, .tooLong(claimed: 0x2001, limit: 8192)),
        Corruption(5, 0x1_0001, .tooLong(claimed: 0x1_0001, limit: 65_536)),
      ])
  }

  @Test("REPORT_CORRUPT carries a member ID")
  func reportCorrupt() {
    expectWire(REPORT_CORRUPT1args(member: 0x1_0000_0002), [1, 2])
  }
}
