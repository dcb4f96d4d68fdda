import NFSServer
import NFSv4
import NIOCore
import Testing

/// Tests WANT_DELEGATION (RFC 8881 §18.49), including these errors and reasons for not delegating:
///
/// | result | cause |
/// |---|---|
/// | NFS4ERR_ACCESS, _ROFS | the caller may not read, or write, the file |
/// | NFS4ERR_INVAL | a missing or undefined delegation type, or WANT_NO_DELEG |
/// | NFS4ERR_NO_GRACE, _RECLAIM_BAD | a failed reclaim (see `RestartTests`) |
/// | NFS4ERR_NOFILEHANDLE, _STALE | a bad filehandle |
/// | WND4_IS_DIR, _NOT_SUPP_FTYPE, _WRITE_DELEG_NOT_SUPP_FTYPE | not a regular file |
/// | WND4_CANCELLED | the client cancelled its request |
/// | WND4_CONTENTION | other clients are using the file |
/// | WND4_RESOURCE | no backchannel; already held; the file is still changing |
@Suite struct WANT_DELEGATIONTests {
  private let server = TestServer()
  private let client: TestClient
  private let file: MemoryTree.Object

  init() throws {
    client = try TestClient(server)
    file = server.tree.add("file", mode: 0o666)
  }

  private func want(
    _ want: UInt32, _ object: MemoryTree.Object? = nil, _ claim: DelegClaim4 = .fh,
    _ client: TestClient? = nil
  ) throws -> OpenDelegation4 {
    try (client ?? self.client).run(
      WANT_DELEGATION.self, WANT_DELEGATION4args(want: want, claim: claim), on: object ?? file)
  }

  @Test("invalid requests and reclaims outside the grace period are refused")
  func refusals() throws {
    for bad: UInt32 in [0, 0x400, 0x600, 0x40100] {
      #expect(status { _ = try want(bad) } == .NFS4ERR_INVAL)
    }
    for claim: DelegClaim4 in [.previous(.OPEN_DELEGATE_READ), .delegPrevFh] {
      #expect(status { _ = try want(0x100, nil, claim) } == .NFS4ERR_NO_GRACE)
    }
    let arguments = WANT_DELEGATION4args(want: 0x100, claim: .fh)
    #expect(status { try client.run(WANT_DELEGATION.self, arguments) } == .NFS4ERR_NOFILEHANDLE)
    #expect(try want(0x500) == .noneExt(.cancelled))
    #expect(try want(0x100, server.tree.add("dir", .NF4DIR)) == .noneExt(.isDir))
    let fifo = server.tree.add("fifo", .NF4FIFO)
    #expect(try want(0x100, fifo) == .noneExt(.notSuppFtype))
    #expect(try want(0x200, fifo) == .noneExt(.writeDelegNotSuppFtype))
  }

  @Test("a caller without access to the file gets no delegation, but no error either")
  func rights() throws {
    let secret = server.tree.add("secret", mode: 0o600)
    let none = OpenDelegation4.noneExt(.resource(serverWillSignalAvail: false))
    #expect(try want(0x100, secret) == none)
    server.tree.setReadOnly()
    #expect(try want(0x200) == none)
    if case .read = try want(0x100) { return }
    Issue.record("no delegation")
  }

  @Test("a read delegation is granted if nothing conflicts, and a write delegation never")
  func granted() throws {
    let other = try TestClient(server, "other")
    // The access bits are ignored.
    guard case .read = try want(0x303) else {
      Issue.record("no read delegation")
      return
    }
    #expect(try want(0x100) == .noneExt(.resource(serverWillSignalAvail: false)))
    let another = server.tree.add("another", mode: 0o666)
    #expect(try want(0x1_0200, another) == .noneExt(.resource(serverWillSignalAvail: false)))
    try other.open(another, access: 2)
    #expect(try want(0x100, another) == .noneExt(.contention(serverWillPushDeleg: false)))
  }

  @Test("a client without a backchannel gets no delegation")
  func none() throws {
    let deaf = try TestClient(server, "deaf", back: false)
    #expect(
      try want(0x100, file, .fh, deaf) == .noneExt(.resource(serverWillSignalAvail: false)))
  }

  @Test("a read delegation is granted on a file that has just changed")
  func recentlyChanged() throws {
    server.tree.change(file) { $0.isSettled = false }
    let delegation = try want(0x100)
    if case .read = delegation { return }
    Issue.record("\(delegation)")
  }
}
