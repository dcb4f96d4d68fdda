import Foundation
import Glibc
import Lab
import NFSv4
import RawNFS
import Testing

/// Two MDS daemons, named a and b, and etcd on a third host. At first, a leads.
private struct ElectedPair {
  struct Status: Decodable {
    struct Failover: Decodable {
      var epoch: UInt64
      var standbys: [String]
    }

    var role: String
    var failover: Failover
  }

  let cluster: Cluster
  let etcd: EtcdCluster
  let a: Daemon
  let b: Daemon

  static func run(leaseSeconds: Int = 20, _ body: (ElectedPair) async throws -> Void) async throws {
    let cluster = try await Cluster.create()
    let etcd = try await EtcdCluster.start(
      on: [cluster.stranger], arguments: ["--quota-backend-bytes=1000000"])
    defer { etcd.stop() }
    func start(_ name: String, on node: Node) async throws -> Daemon {
      let text = cluster.mds(
        state: "\(cluster.directory)/state-\(name)", access: "rw",
        more: "lease_seconds: \(leaseSeconds)\nlocality: {node: \(name)}\n" + etcd.failoverSection()
      )
      return try await Daemon.start(name, on: node, configuration: text)
    }
    let a = try await start("a", on: cluster.mdsNode)
    try await leads(a, standbys: [])
    let b = try await start("b", on: cluster.peerNode)
    try await leads(a, standbys: ["b"])
    let pair = ElectedPair(cluster: cluster, etcd: etcd, a: a, b: b)
    do {
      try await body(pair)
    } catch {
      Issue.record("\(error)\n\(a.logTail)\n\(b.logTail)")
    }
    await cluster.close()
  }

  /// Waits until a daemon serves and lists these standbys, and returns its epoch.
  @discardableResult
  static func leads(_ daemon: Daemon, standbys: [String]) async throws -> UInt64 {
    var epoch: UInt64 = 0
    try await eventually("\(daemon.name) leads with \(standbys)", within: .seconds(40)) {
      try await Task.sleep(for: .milliseconds(100))
      guard let status = try? await daemon.status(as: Status.self) else { return false }
      epoch = status.failover.epoch
      return status.role == "mds" && status.failover.standbys == standbys
    }
    return epoch
  }

  func tool(on daemon: Daemon, _ arguments: String...) async throws -> Cluster.Ended {
    let command: [String] = [
      "sh", "-c", Cluster.statusAndOutput, "sh", try Daemon.program("p2pnfs"),
    ]
    return try Cluster.ended(try await daemon.node.run(command + arguments, within: .seconds(90)))
  }

  func log(_ daemon: Daemon) throws -> String {
    try String(contentsOfFile: daemon.logPath, encoding: .utf8)
  }
}

extension ServiceTests {
  /// The scenarios with faults mostly wait for leases, so they run concurrently.
  @Suite("Leader election", .timeLimit(.minutes(3)))
  struct LeadershipTests {
    @Test("leadership moves on request, after a crash and on SIGTERM, and the tools report it")
    func operating() async throws {
      try await ElectedPair.run { pair in
        let (a, b) = (pair.a, pair.b)
        let first = try await ElectedPair.leads(a, standbys: ["b"])
        var result = try await pair.tool(on: b, "status")
        #expect(result.output.contains("b is standby in cluster test\nleader: a, epoch \(first)"))
        result = try await pair.tool(on: b, "status", "--ready")
        #expect(result.status == 1 && result.output.contains("standby"))
        result = try await pair.tool(on: b, "clients")
        #expect(result.output.contains("to the leader (a)"))
        result = try await pair.tool(on: b, "doctor", "--config", pair.cluster.directory + "/b.yml")
        #expect(result.output.contains("has a quorum"))
        #expect(result.output.contains("lists no problems"))

        result = try await pair.tool(on: a, "failover")
        #expect(result.status == 0 && result.output.contains("b has taken over from a"))
        _ = try await b.get("/readyz")
        let second = try await ElectedPair.leads(b, standbys: ["a"])
        #expect(second > first)
        result = try await pair.tool(on: a, "failover", "--json")
        #expect(result.status == 0 && result.output.contains(#""leader" : "a""#))
        try await ElectedPair.leads(a, standbys: ["b"])

        kill(a.pid, SIGKILL)
        try await ElectedPair.leads(b, standbys: ["a"])
        let ending = try await b.terminate()
        #expect(ending == .code(0))
        let holder = try await pair.etcd.control(["get", "/p2pnfs/test/election/leader"])
        #expect(!holder.contains("\nb"))
        try await ElectedPair.leads(a, standbys: [])
        result = try await pair.tool(on: a, "failover")
        #expect(result.status == 1 && result.output.contains("no standby can take over"))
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
        #expect(try pair.log(pair.b).contains("the leader key in etcd was deleted"))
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
        try await eventually("a leads again and ends its grace period", within: .seconds(60)) {
          try await Task.sleep(for: .milliseconds(100))
          let parts = try pair.log(pair.a).components(separatedBy: "grace period begins")
          return parts.count == 2 && parts[1].contains("grace period is over")
        }
        #expect(try pair.log(pair.b).contains("no client has reached this MDS"))
        #expect(try !pair.log(pair.a).contains("no client has reached this MDS"))

        let filler = String(repeating: "x", count: 120_000)
        try await eventually("the leader reports that etcd is full", within: .seconds(60)) {
          _ = try? await pair.etcd.control(["put", "filler", filler])
          try await Task.sleep(for: .milliseconds(100))
          return try pair.log(pair.a).contains("etcd_alarm")
        }
        let file = pair.cluster.directory + "/b.yml"
        let doctor = try await pair.tool(on: pair.b, "doctor", "--config", file)
        #expect(doctor.output.contains("refuses writes (alarm:NOSPACE)"))
      }
    }

    private static func withoutClientsThenEtcd() async throws {
      try await ElectedPair.run { pair in
        let address = pair.a.node.address
        let descriptor = try await pair.cluster.stranger.inside { () throws -> Int32 in
          let socket = try Node.connectHere(to: address, port: 2049)
          let connection = RawConnection(descriptor: dup(socket), address: address)
          _ = try RawClient(connection, owner: "idle")
          return socket
        }
        defer { close(descriptor) }
        try await pair.a.node.setFirewall(input: ["tcp dport 2049 drop"])
        try await ElectedPair.leads(pair.b, standbys: ["a"])
        #expect(try pair.log(pair.a).contains("leader_isolated"))

        pair.etcd.freeze(0)
        try await eventually("the leader steps down and the standby reports why") {
          try await Task.sleep(for: .milliseconds(100))
          return try pair.log(pair.b).contains("cannot renew the lease")
            && pair.log(pair.a).contains("etcd_unreachable")
        }
        let metrics = String(decoding: try await pair.a.get("/metrics"), as: UTF8.self)
        #expect(metrics.contains("\np2pnfs_failover_leader 0"))
        #expect(metrics.contains("\np2pnfs_failover_etcd_reachable 0"))
        pair.etcd.thaw(0)
        try await eventually("one of them leads again", within: .seconds(40)) {
          try await Task.sleep(for: .milliseconds(100))
          if (try? await pair.a.get("/readyz")) != nil { return true }
          return (try? await pair.b.get("/readyz")) != nil
        }
      }
    }
  }
}
