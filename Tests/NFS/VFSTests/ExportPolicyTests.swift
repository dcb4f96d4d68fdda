import NFSv4
import NIOCore
import Support
import Testing
import VFS

@Suite struct ExportPolicyTests {
  private struct File: FileObject {
    var handle: NfsFh4 { NfsFh4(ByteBuffer(string: "file")) }
    var type: NfsFtype4 { .NF4REG }
    var exportID: UInt32 { 1 }
  }

  private struct Rules: ExportPolicy, ServePolicy {
    typealias Object = File

    var isServed = true
    var onlyPeer: HostAddress?

    func flavors(of object: File, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor] {
      [.sys]
    }
    func hasExports(for address: HostAddress) -> Bool { true }
    func isServedPrivately(_ object: File) -> Bool { false }
    func mayBeServedByPeers(_ object: File) -> Bool { isServed }

    func peersAllowed(for object: File) -> (@Sendable (_ address: HostAddress) -> Bool)? {
      guard let onlyPeer else { return nil }
      return { $0 == onlyPeer }
    }
  }

  @Test("a peer may serve a file only if the rules allow both the file and the peer")
  func fileAndPeer() {
    let (peer, other): (HostAddress, HostAddress) = ([10, 0, 0, 1], [10, 0, 0, 2])
    #expect(Rules().mayBeServed(File(), byPeerAt: peer))
    #expect(Rules(onlyPeer: peer).mayBeServed(File(), byPeerAt: peer))
    #expect(!Rules(onlyPeer: other).mayBeServed(File(), byPeerAt: peer))
    #expect(!Rules(isServed: false, onlyPeer: peer).mayBeServed(File(), byPeerAt: peer))
  }

  @Test("by default, no file counts as world-readable and peers serve no metadata")
  func defaults() {
    #expect(!Rules().isWorldReadable(File(), change: 1))
    #expect(Rules().metadataExports(forPeerAt: [10, 0, 0, 1]).isEmpty)
  }
}
