import NIOCore
import ONCRPC
import Testing
import XDR

@testable import MetadataServer

@Suite struct ProbeResponderTests {
  private static let portmap: UInt32 = 100_000
  private static let nfs: UInt32 = 100_003

  private func call(
    _ program: UInt32, version: UInt32, procedure: UInt32, _ words: [UInt32] = []
  ) throws -> RPCReply {
    var arguments = ByteBuffer()
    for word in words { arguments.writeInteger(word) }
    var encoder = XDREncoder()
    RPCCall(
      xid: 7, prog: program, vers: version, proc: procedure, cred: .none, arguments: arguments
    )
    .encode(to: &encoder)
    let datagram = encoder.finishContiguous()
    let bytes = try #require(ProbeResponder.reply(to: datagram))
    #expect(bytes.readableBytes < datagram.readableBytes)
    #expect(ProbeResponder.reply(to: bytes) == nil, "two responders would never stop")
    let reply: RPCReply? =
      if case .reply(let reply) = try RPCMessage(record: bytes) { reply } else { nil }
    return try #require(reply)
  }

  @Test("each step of the probe of autofs leads to the next", arguments: [3, 4] as [UInt32])
  func probe(version: UInt32) throws {
    let newer = try call(Self.portmap, version: 4, procedure: 3)
    #expect(newer.status == .progMismatch(low: 2, high: 2))
    let lookup = try call(Self.portmap, version: 2, procedure: 3, [Self.nfs, version, 17, 0])
    #expect(lookup.status == .success)
    #expect(lookup.results == ByteBuffer(integer: UInt32(111)))
    #expect(try call(Self.nfs, version: version, procedure: 0).status == .success)
  }

  @Test(
    "a lookup of MOUNT, of NFS over TCP or of nothing is refused",
    arguments: [[100_005, 3, 17, 0], [100_003, 3, 6, 0], []] as [[UInt32]])
  func otherLookups(mapping: [UInt32]) throws {
    #expect(try call(Self.portmap, version: 2, procedure: 3, mapping).status == .progUnavail)
  }

  @Test("a registration and a real call of NFS are refused")
  func otherCalls() throws {
    let mapping: [UInt32] = [Self.nfs, 3, 17, 2049]
    #expect(try call(Self.portmap, version: 2, procedure: 1, mapping).status == .progUnavail)
    #expect(try call(Self.nfs, version: 3, procedure: 1).status == .progUnavail)
  }
}
