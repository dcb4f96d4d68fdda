import ClusterRPC
import Coherence
import NFSServer
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import ONCRPC
import Settings
import Support
import Synchronization
import TestSupport
import Testing

@testable import NFSClient
@testable import PeerCache
@testable import PeerNFS
@testable import ScriptedNFS

@Suite struct GrantBrokerTests {
  @Test("no READ error makes the Linux client sleep, fail or send every READ twice")
  func replies() {
    let same: [Nfsstat4] = [.NFS4ERR_ACCESS, .NFS4ERR_STALE, .NFS4ERR_BADHANDLE]
    for status in same { #expect(GrantBroker.readStatus(for: status) == status) }
    let others: [Nfsstat4] = [
      .NFS4ERR_PERM, .NFS4ERR_BAD_STATEID, .NFS4ERR_OLD_STATEID, .NFS4ERR_DELEG_REVOKED,
      .NFS4ERR_EXPIRED, .NFS4ERR_OPENMODE, .NFS4ERR_PNFS_NO_LAYOUT, .NFS4ERR_WRONG_TYPE,
      .NFS4ERR_INVAL, .NFS4ERR_DELAY, .NFS4ERR_GRACE, .NFS4ERR_IO, .NFS4ERR_SERVERFAULT,
      .NFS4ERR_NOTSUPP, .NFS4ERR_OP_ILLEGAL,
    ]
    for status in others { #expect(GrantBroker.readStatus(for: status) == .NFS4ERR_PNFS_NO_LAYOUT) }
  }

  /// Requests grants from an MDS that never replies.
  private final class Requester: Sendable {
    let grants = GrantStore(lease: LeaseClock())
    let client: MetadataClient
    let outcomes = Mutex<[UInt64: [Nfsstat4]]>([:])
    private let broker: GrantBroker

    init(keyLimit: Int) {
      client = MetadataClient(
        configuration: MetadataClient.Configuration(
          addresses: [Endpoint(host: "127.0.0.1", port: 1)],
          owner: ClientOwner4(verifier: 1, ownerid: [1]),
          credential: .none, security: NodeCredentials()),
        grants: grants, group: MultiThreadedEventLoopGroup.singleton, logger: quiet,
        onRegistered: { _, _, _ in })
      broker = GrantBroker(
        store: grants, client: client, counters: PeerCounters(), geometry: .init(baseBytes: 65_536),
        keyLimit: keyLimit)
      renew()
    }

    /// Renews the lease as if the MDS had just replied.
    func renew() {
      grants.lease.setLease(seconds: 3600)
      grants.lease.renewed(sentAt: MonotonicClock.now())
    }

    func ask(_ stateid: UInt64) {
      let handle = ScriptedServer.routedHandle
      let other = StateidOther(high: stateid, low: 1)
      let key = GrantKey(
        client: 1, stateid: other, handle: handle, principal: .sys(uid: 1, gid: 1, gids: []),
        isPrivileged: true)
      let arguments = PROXY_OPEN4args(
        fh: handle, stateid: Stateid4(seqid: 0, other: other), access: 1,
        client: ClientOwner4(verifier: 1, ownerid: [2]), cred: ByteBuffer(),
        from: Netaddr4(netid: Netaddr4.tcp, addr: []))
      broker.acquire(key, asking: arguments) { outcome in
        guard case .failure(let status) = outcome else { return }
        self.outcomes.withLock { $0[stateid, default: []].append(status) }
      }
    }

    /// The number of requests that are queued for a connection.
    var waitingCount: Int { client.session.waitingCount }

    /// Starts a session that has no connection.
    func startSession(_ id: Sessionid4) {
      client.session.state.withLock { $0.machine.startSession(id, clientid: 1, slotCount: 1) }
    }
  }

  @Test("no grant is requested beyond the limit, or without a session or a lease")
  func noGrant() {
    let requester = Requester(keyLimit: 2)
    requester.startSession(Sessionid4(high: 1, low: 1))
    for stateid: UInt64 in [1, 2, 3, 1] { requester.ask(stateid) }
    #expect(requester.outcomes.withLock { $0 } == [3: [.NFS4ERR_PNFS_NO_LAYOUT]])
    #expect(requester.waitingCount == 2)
    // All waiters fail when the session ends.
    requester.client.sessionLost(nil)
    #expect(requester.outcomes.withLock { $0.mapValues(\.count) } == [1: 2, 2: 1, 3: 1])
    requester.renew()
    requester.ask(4)
    requester.startSession(Sessionid4(high: 1, low: 2))
    requester.grants.lease.end()
    requester.ask(5)
    #expect(requester.waitingCount == 0)
    let statuses = requester.outcomes.withLock { $0.values.flatMap { $0 } }
    #expect(statuses == Array(repeating: .NFS4ERR_PNFS_NO_LAYOUT, count: 6))
  }
}
