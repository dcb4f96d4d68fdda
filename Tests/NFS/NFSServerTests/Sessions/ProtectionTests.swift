import ClusterWire
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Testing

/// Tests that an unprivileged process cannot interfere with the client ID and sessions of its
/// host's kernel.
@Suite struct ProtectionTests {
  private let server = TestServer()

  /// Makes the client's further requests come from an unprivileged port of the same host.
  private func moveToUnprivilegedPort(_ client: TestClient) {
    client.connection = server.newConnection()
    client.caller.isPrivileged = false
  }

  @Test(
    "an unprivileged connection cannot use, destroy or replace a privileged client",
    arguments: [SecureExports1.SECURE1_ALL, .SECURE1_SOME])
  func refused(secureExports: SecureExports1) throws {
    server.sessions.withTable { $0.secureExports = secureExports }
    let client = try TestClient(server)
    moveToUnprivilegedPort(client)
    let bind = BIND_CONN_TO_SESSION4args(
      sessid: client.session, dir: .CDFC4_FORE_OR_BOTH, useConnInRdmaMode: false)
    let destroy = DESTROY_SESSION4args(sessionid: client.session)
    #expect(status { _ = try client.flags() } == .NFS4ERR_BADSESSION)
    #expect(status { try client.alone(BIND_CONN_TO_SESSION.self, bind) } == .NFS4ERR_BADSESSION)
    #expect(status { try client.alone(DESTROY_SESSION.self, destroy) } == .NFS4ERR_BADSESSION)
    // Sequence 1 would replay the reply that contains the session ID.
    for sequence: UInt32 in [1, 2] {
      let create = CREATE_SESSION4args.test(client.clientid, sequence: sequence)
      #expect(status { try client.alone(CREATE_SESSION.self, create) } == .NFS4ERR_STALE_CLIENTID)
    }
    let leave = DESTROY_CLIENTID4args(clientid: client.clientid)
    #expect(status { try client.alone(DESTROY_CLIENTID.self, leave) } == .NFS4ERR_STALE_CLIENTID)
    for verifier: Verifier4 in [1, 2] {
      let restart = status { _ = try TestClient(server, verifier: verifier, isPrivileged: false) }
      #expect(restart == .NFS4ERR_CLID_INUSE)
    }
    // The same holds for an operation that follows SEQUENCE in the caller's own session.
    let other = try TestClient(server, "other", isPrivileged: false)
    #expect(status { try other.run(DESTROY_SESSION.self, destroy) } == .NFS4ERR_BADSESSION)
    #expect(server.droppedClients.isEmpty)
    #expect(server.sessions.withTable { $0.clientid(of: client.session) } == client.clientid)
  }

  @Test("a replayed CREATE_SESSION reveals the session ID only to reserved ports of its creator")
  func replayedSession() throws {
    server.sessions.withTable { $0.secureExports = .SECURE1_NONE }
    let client = try TestClient(server)
    let create = CREATE_SESSION4args.test(client.clientid, sequence: 1)
    let creator = client.caller
    #expect(try client.alone(CREATE_SESSION.self, create).sessionid == client.session)
    moveToUnprivilegedPort(client)
    #expect(status { try client.alone(CREATE_SESSION.self, create) } == .NFS4ERR_SEQ_MISORDERED)
    client.caller = creator
    client.caller.address = [192, 0, 2, 99]
    #expect(status { try client.alone(CREATE_SESSION.self, create) } == .NFS4ERR_SEQ_MISORDERED)
  }

  @Test("an export with serve.metadata does not open the kernel's session to other ports")
  func metadataExport() throws {
    server.tree.servesMetadata.withLock { $0 = true }
    let client = try TestClient(server)
    moveToUnprivilegedPort(client)
    #expect(status { _ = try client.flags() } == .NFS4ERR_BADSESSION)
  }

  @Test("source ports do not matter if no export is secure")
  func noSecureExport() throws {
    server.sessions.withTable { $0.secureExports = .SECURE1_NONE }
    let client = try TestClient(server)
    moveToUnprivilegedPort(client)
    #expect(status { _ = try client.flags() } == .NFS4_OK)
  }

  @Test(
    "an unprivileged process gains nothing by taking the kernel's owner first",
    arguments: [UInt32(1234), 0])
  func squatter(uid: UInt32) throws {
    let squatter = try TestClient(server, uid: uid, isPrivileged: false)
    #expect(try TestClient(server, uid: 0).clientid != squatter.clientid)
    #expect(server.droppedClients == [squatter.clientid])
  }

  @Test("after a restart an unprivileged process cannot pose as a client that may reclaim")
  func restart() throws {
    let key = ReclaimKey(ownerid: Array("client".utf8), uid: 1000)
    let history = ReclaimHistory(records: [ReclaimRecord(key: key)], leaseSeconds: 90)
    let server = TestServer(past: TestPast(history: history))
    #expect(status { _ = try TestClient(server, isPrivileged: false) } == .NFS4ERR_CLID_INUSE)
    #expect(status { _ = try TestClient(server) } == .NFS4_OK)
  }

  @Test("with secure and insecure exports, only privileged clients are protected after a restart")
  func restartWithMixedExports() throws {
    let disk = TestDisk()
    let previous = TestServer(past: TestPast(store: disk.commit))
    let file = previous.tree.add("file", mode: 0o666)
    _ = try TestClient(previous, "kernel").open(file, access: 1)
    _ = try TestClient(previous, "program", isPrivileged: false).open(file, access: 1)
    #expect(disk.records.count == 2)

    let history = ReclaimHistory(records: disk.records, leaseSeconds: 90)
    let server = TestServer(past: TestPast(history: history))
    server.sessions.withTable { $0.secureExports = .SECURE1_SOME }
    let impostor = status { _ = try TestClient(server, "kernel", isPrivileged: false) }
    #expect(impostor == .NFS4ERR_CLID_INUSE)
    #expect(status { _ = try TestClient(server, "program", isPrivileged: false) } == .NFS4_OK)
    #expect(status { _ = try TestClient(server, "kernel") } == .NFS4_OK)
  }
}
