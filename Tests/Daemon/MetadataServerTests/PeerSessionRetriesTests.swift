import NFSServer
import NFSv4
import NIOCore
import Testing

@testable import MetadataServer

@Suite struct PeerSessionRetriesTests {
  private let retries = PeerSessionRetries()

  private func encode(_ words: [UInt32]) -> ByteBuffer {
    var buffer = ByteBuffer()
    for word in words { buffer.writeInteger(word) }
    return buffer
  }

  private func results(_ status: Nfsstat4) -> [ByteBuffer] {
    [encode([status.rawValue, 0, 1, NfsOpnum4.OP_SEQUENCE.rawValue, status.rawValue])]
  }

  /// Returns the reply to a SEQUENCE in an unknown session of this server instance.
  private func reply(_ instance: UInt32) -> [ByteBuffer] {
    let call = encode([0, 2, 1, NfsOpnum4.OP_SEQUENCE.rawValue, instance, 1, 2, 3, 1, 0, 0, 0])
    return retries.adjust(results(.NFS4ERR_BADSESSION), of: call)
  }

  @Test("a call in a peer's session is told to retry, but not for ever")
  func peerSession() {
    let instance = ServerInstance.forPeer()
    let retry = results(.NFS4ERR_SEQ_FALSE_RETRY)
    let count = (0...PeerSessionRetries.limit).count { _ in reply(instance) == retry }
    #expect(count == PeerSessionRetries.limit)
    #expect(reply(instance) == results(.NFS4ERR_BADSESSION))
  }

  @Test("a session from before a restart of the MDS gets NFS4ERR_BADSESSION")
  func previousSession() {
    #expect(reply(ServerInstance.forMetadataServer()) == results(.NFS4ERR_BADSESSION))
  }
}
