import NFSServer
import NFSv4
import Support
import Testing

@Suite struct PROXY_ASTests {
  /// 10.0.0.2 and 10.0.0.3 are one node. All hosts are in one rack.
  private let server = TestServer(policy: { policy in
    policy.locality = { Locality(rack: "r", node: [2, 3].contains($0.last) ? "a" : nil) }
  })

  private func peer() throws -> TestClient {
    let peer = try TestClient(server, "peer", address: [10, 0, 0, 2])
    server.prove(peer.connection)
    return peer
  }

  /// Returns the status of PROXY_AS followed by more operations.
  private func send(
    _ peer: TestClient, as address: HostAddress, _ build: (inout CompoundBuilder) -> Void = { _ in }
  ) throws -> Nfsstat4 {
    try peer.compound {
      $0.append(PROXY_AS.self, PROXY_AS4args(address: address, isPrivileged: true))
      build(&$0)
    }.status
  }

  @Test("the export's rules apply to the client's address, until the COMPOUND ends")
  func address() throws {
    let (peer, file) = (try peer(), server.tree.add("file"))
    func getattr(_ builder: inout CompoundBuilder) {
      builder.append(PUTFH.self, PUTFH4args(object: file.handle))
      builder.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4()))
    }
    server.tree.refusedAddress.withLock { $0 = [10, 0, 0, 3] }
    #expect(try send(peer, as: [10, 0, 0, 3], getattr) == .NFS4ERR_ACCESS)
    #expect(try peer.compound(getattr).status == .NFS4_OK)
    #expect(try send(peer, as: [], getattr) == .NFS4_OK)
    server.tree.refusedAddress.withLock { $0 = [10, 0, 0, 2] }
    #expect(try send(peer, as: [10, 0, 0, 3], getattr) == .NFS4_OK)
    #expect(try send(peer, as: [], getattr) == .NFS4ERR_ACCESS)
  }

  @Test("the client does not inherit the filehandles of the peer")
  func filehandles() throws {
    let peer = try peer()
    for restores in [false, true] {
      let results = try peer.compound {
        $0.append(PUTROOTFH.self, Void4())
        $0.append(SAVEFH.self, Void4())
        $0.append(PROXY_AS.self, PROXY_AS4args(address: [], isPrivileged: false))
        if restores { $0.append(RESTOREFH.self, Void4()) } else { $0.append(GETFH.self, Void4()) }
      }
      #expect(results.status == .NFS4ERR_NOFILEHANDLE)
    }
  }

  @Test("a connection without a member's certificate is refused")
  func unproven() throws {
    #expect(try send(TestClient(server), as: []) == .NFS4ERR_PERM)
  }

  @Test("the operations of peers are refused after it")
  func peerOperations() throws {
    let status = try send(peer(), as: []) {
      $0.append(REGISTER_DS.self, .test(addresses: ["10.0.0.2.8.1"]))
    }
    #expect(status == .NFS4ERR_PERM)
  }

  @Test("only addresses on the peer's node are accepted")
  func otherNode() throws {
    let peer = try peer()
    #expect(try send(peer, as: [10, 0, 0, 4]) == .NFS4ERR_ACCESS)
    try peer.register(4)
    #expect(try send(peer, as: [10, 0, 0, 4]) == .NFS4_OK)
    #expect(try send(peer, as: [10, 0, 0, 5]) == .NFS4ERR_ACCESS)
  }

  @Test("an address of another length is invalid")
  func malformed() throws {
    #expect(try send(peer(), as: [10, 0, 0]) == .NFS4ERR_INVAL)
  }
}
