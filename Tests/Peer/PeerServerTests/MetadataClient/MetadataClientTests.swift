import Coherence
import Logging
import NFSv4
import NIOPosix
import NodeIdentity
import ONCRPC
import RPC
import Settings
import Synchronization
import TestPKI
import TestSupport
import Testing

@testable import PeerNFS
@testable import ScriptedNFS

@Suite(.timeLimit(.minutes(1))) struct MetadataClientTests {
  @Test(
    "a server without the certificate of the MDS is logged and retried, and gets no session",
    arguments: [false, true])
  func impostor(isPeer: Bool) async throws {
    let pki = TestPKI.shared
    let group = MultiThreadedEventLoopGroup.singleton
    let server = ScriptedServer(script: ScriptedServer.Script())
    let listener = try await server.listen(
      on: group, as: isPeer ? pki.credentials(name: "other") : TestPKI().credentials(role: .mds))
    let warnings = Warnings()
    let local = pki.credentials()
    let client = MetadataClient(
      configuration: MetadataClient.Configuration(
        addresses: [Endpoint(host: "127.0.0.1", port: server.port)],
        owner: ClientOwner4(verifier: 1, ownerid: [1]),
        credential: .none, security: local),
      grants: GrantStore(lease: LeaseClock()), group: group,
      logger: warnings.logger,
      onRegistered: { _, _, _ in })
    let running = Task { try await client.run() }
    defer { running.cancel() }
    let expected = isPeer ? "a peer listens at" : "not from this peer's CA"
    while !warnings.messages.contains(where: { $0.contains(expected) })
      || (!isPeer && local.failureCounts[.foreign, default: 0] < 2)
    {
      try await Task.sleep(for: .milliseconds(10))
    }
    #expect(client.session.id == nil)
    await listener.close()
  }
}
