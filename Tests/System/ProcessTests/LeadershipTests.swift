import Foundation
import Glibc
import Lab
import LabTraits
import NFSClient
import NFSv4
import RawNFS
import Testing

/// Two MDS daemons, named a and b, and etcd on a third host. At first, a leads.
private struct ElectedPair {
  let cluster: Cluster
  let etcd: EtcdCluster
  let a: Daemon
  let b: Daemon

  static func run(leaseSeconds: Int = 20, _ body: (ElectedPair) async throws -> Void) async throws {
    let cluster = try await Cluster.create()
    cluster.mds.configuration.export.isWritable = true
    cluster.mds.configuration.leaseSeconds = leaseSeconds
    let (etcd, second) = try await cluster.prepareFailover(etcdArguments: [
      "--quota-backend-bytes=1000000"
    ])
    let a = try await cluster.mds.start { $0.locality.node = "a" }
    try await leads(a, standbys: [])
    let b = try await second.start { $0.locality.node = "b" }
    try await leads(a, standbys: ["b"])
    let pair = ElectedPair(cluster: cluster, etcd: etcd, a: a, b: b)
    do {
      try await body(pair)
    } catch {
      Issue.record("\(error)\n\(a.logTail)\n\(b.logTail)")
    }
  }

  /// Waits until a daemon serves and lists these standbys, and returns its epoch.
  @discardableResult
  static func leads(_ daemon: Daemon, standbys: [String]) async throws -> UInt64 {
    var epoch: UInt64 = 0
    try await waitUntil("\(daemon.name) leads with \(standbys)") {
      guard let status = try? await daemon.status(), let failover = status.failover else {
        return false
      }
      epoch = failover.epoch
      return status.role == "mds" && failover.standbys == standbys
    }
    return epoch
  }
}

extension ProcessTests {
  /// The scenarios with faults mostly wait for leases, so they run concurrently.
  @Suite("Leader election", .timeLimit(.minutes(3)), .needs("etcd"))
  struct LeadershipTests {
    @Test("leadership moves on request, after a crash and on SIGTERM, and the tools report it")
    func operating() async throws {
      try await ElectedPair.run { pair in
        let (a, b) = (pair.a, pair.b)
        let first = try await ElectedPair.leads(a, standbys: ["b"])
        var result = try await b.node.tool("p2pnfs status")
        #expect(result.text.contains("b is standby in cluster test\nleader: a, epoch \(first)"))
        result = try await b.node.tool("p2pnfs status --ready")
        #expect(result.status == 1 && result.text.contains("standby"))
        result = try await b.node.tool("p2pnfs clients")
        #expect(result.text.contains("to the leader (a)"))
        result = try await b.node.tool(
          "p2pnfs doctor --config \(pair.cluster.directory)/second.yml")
        #expect(result.text.contains("has a quorum"))
        #expect(result.text.contains("lists no problems"))

        result = try await a.node.tool("p2pnfs failover")
        #expect(result.status == 0 && result.text.contains("b has taken over from a"))
        _ = try await b.get("/readyz")
        let second = try await ElectedPair.leads(b, standbys: ["a"])
        #expect(second > first)
        result = try await a.node.tool("p2pnfs failover --json")
        #expect(result.status == 0 && result.text.contains(#""leader" : "a""#))
        try await ElectedPair.leads(a, standbys: ["b"])

        kill(a.pid, SIGKILL)
        try await ElectedPair.leads(b, standbys: ["a"])
        let ending = try await b.terminate()
        #expect(ending == .code(0))
        let holder = try await pair.etcd.control(["get", "/p2pnfs/test/election/leader"])
        #expect(!holder.contains("\nb"))
        try await ElectedPair.leads(a, standbys: [])
        result = try await a.node.tool("p2pnfs failover")
        #expect(result.status == 1 && result.text.contains("no standby can take over"))
      }
    }

    @Test("the next leader repeats the reply to a mkdir, and a second mkdir fails")
    func lostReply() async throws {
      try await ElectedPair.run { pair in
        let (first, second) = (pair.a.node.address, pair.b.node.address)
        let mkdir = CREATE4args(objtype: .dir, objname: Array("lock".utf8), createattrs: Fattr4())
        chmod(pair.cluster.exportPath, 0o777)
        let (root, request) = try await pair.cluster.stranger.inside {
          let client = try RawClient(to: first)
          let root = try client.lookup("")
          let request = client.request {
            $0.append(PUTFH.self, PUTFH4args(object: root))
            $0.append(CREATE.self, mkdir)
          }
          _ = try client.connection.results(of: client.call(request))
          return (root, request)
        }
        kill(pair.a.pid, SIGKILL)
        try await ElectedPair.leads(pair.b, standbys: ["a"])
        let statuses: [Nfsstat4] = try await pair.cluster.stranger.inside {
          let client = try RawClient(to: second)
          let retry = try CompoundResults(client.connection.results(of: client.call(request)))
          let again = try nfsStatus { try client.perform(CREATE.self, mkdir, on: root) }
          return [retry.status, again]
        }
        #expect(statuses == [.NFS4_OK, .NFS4ERR_EXIST])
      }
    }

    @Test("a leader that is frozen, deposed or cut off ends, and service resumes by itself")
    func faults() async throws {
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        tasks.addTask { try await Self.frozenThenDeposed() }
        tasks.addTask { try await Self.withoutClientsThenEtcd() }
        tasks.addTask { try await Self.clientNeverReturnsThenEtcdIsFull() }
        try await tasks.waitForAll()
      }
    }

    private static func frozenThenDeposed() async throws {
      try await ElectedPair.run { pair in
        let frozen = pair.a.pid
        pair.a.stop()
        try await ElectedPair.leads(pair.b, standbys: [])
        // The supervisor is stopped too, so it has not reaped the process.
        let state = try await pair.a.node.run(["cat", "/proc/\(frozen)/status"])
        #expect(state.contains("zombie"))
        pair.a.resume()
        try await ElectedPair.leads(pair.b, standbys: ["a"])

        _ = try await pair.etcd.control(["del", "/p2pnfs/test/election/leader"])
        try await ElectedPair.leads(pair.a, standbys: ["b"])
        #expect(pair.b.log.contains("the leader key in etcd was deleted"))
      }
    }

    private static func clientNeverReturnsThenEtcdIsFull() async throws {
      try await ElectedPair.run(leaseSeconds: 6) { pair in
        let address = pair.a.node.address
        chmod(pair.cluster.exportPath + "/small", 0o666)
        try await pair.cluster.stranger.inside {
          let client = try RawClient(to: address, owner: "writer")
          try client.open("small", access: OPEN4.SHARE_ACCESS_WRITE)
        }
        kill(pair.a.pid, SIGKILL)
        try await waitUntil("a leads again and ends its grace period") {
          let parts = pair.a.log.components(separatedBy: "grace period begins")
          return parts.count == 2 && parts[1].contains("grace period is over")
        }
        #expect(pair.b.log.contains("no client has reached this MDS"))
        #expect(!pair.a.log.contains("no client has reached this MDS"))

        let filler = String(repeating: "x", count: 120_000)
        try await waitUntil("the leader reports that etcd is full") {
          _ = try? await pair.etcd.control(["put", "filler", filler])
          return pair.a.log.contains("etcd_alarm")
        }
        let file = pair.cluster.directory + "/second.yml"
        let doctor = try await pair.b.node.tool("p2pnfs doctor --config \(file)")
        #expect(doctor.text.contains("refuses writes (alarm:NOSPACE)"))
      }
    }

    private static func withoutClientsThenEtcd() async throws {
      try await ElectedPair.run { pair in
        let address = pair.a.node.address
        let socket = try await pair.cluster.stranger.connect(to: address, port: 2049)
        defer { close(socket) }
        try await pair.cluster.stranger.inside {
          _ = try RawClient(RawConnection(descriptor: dup(socket), address: address))
        }
        try await pair.a.node.setFirewall(input: ["tcp dport 2049 drop"])
        try await ElectedPair.leads(pair.b, standbys: ["a"])
        #expect(pair.a.log.contains("leader_isolated"))

        pair.etcd.freeze(0)
        try await waitUntil("the leader steps down and the standby reports why") {
          pair.b.log.contains("cannot renew the lease")
            && pair.a.log.contains("etcd_unreachable")
        }
        let metrics = try await pair.a.text("/metrics")
        #expect(metrics.contains("\np2pnfs_failover_leader 0"))
        #expect(metrics.contains("\np2pnfs_failover_etcd_reachable 0"))
        pair.etcd.thaw(0)
        try await waitUntil("one of them leads again") {
          if (try? await pair.a.get("/readyz")) != nil { return true }
          return (try? await pair.b.get("/readyz")) != nil
        }
      }
    }
  }
}
