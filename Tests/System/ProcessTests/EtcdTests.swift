import Accounts
import Etcd
import Exports
import Foundation
import Lab
import LabTraits
import Linux
import LocalDisk
import Logging
import NFSSessions
import NFSState
import Telemetry
import Testing

@testable import ClusterControl
@testable import StateStorage

private let timeout = Duration.seconds(30)
private let quiet = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
/// A single member elects itself after one election timeout.
private let quickElection = ["--heartbeat-interval=20", "--election-timeout=100"]

private func makeClient(for etcd: EtcdCluster, first: Int = 0) throws -> EtcdClient {
  try EtcdClient(
    endpoints: Array(etcd.endpoints[first...]) + Array(etcd.endpoints[..<first]),
    caFile: etcd.caFile, certFile: etcd.certFile, keyFile: etcd.keyFile)
}

/// Returns the description of the error that `body` throws.
private func errorText(_ body: () throws -> Void) -> String {
  do { try body() } catch { return "\(error)" }
  return "no error"
}

/// One etcd member, for which the test elects the leaders.
private struct EtcdFixture: Sendable {
  let etcd: EtcdCluster
  let client: EtcdClient

  /// Runs `body` on a thread that may block.
  static func run(
    arguments: [String] = [], _ body: @escaping @Sendable (EtcdFixture) throws -> Void
  ) async throws {
    let etcd = try await EtcdCluster.start(members: 1, arguments: quickElection + arguments)
    defer { etcd.stop() }
    let fixture = EtcdFixture(etcd: etcd, client: try makeClient(for: etcd))
    try await withTaskExecutorPreference(BlockingExecutor()) { try await fixture.call(body) }
  }

  private func call(_ body: @Sendable (EtcdFixture) throws -> Void) async throws { try body(self) }

  @discardableResult
  func apply(_ operation: EtcdOperation) throws -> EtcdOutcome {
    // The condition keeps a duplicate of this call from undoing a later step of the test.
    let once = "/once/\(UUID().uuidString)"
    return try client.wait(
      for: .transaction(if: [.created(once, at: 0)], then: [.put(once, []), operation]),
      timeout: timeout)
  }

  func keys(_ prefix: String) throws -> [String] {
    try client.wait(for: .list(prefix: prefix, limit: 1000), timeout: timeout).map(\.key)
  }

  func directory(_ name: String) throws -> String {
    let path = etcd.directory + "/" + name
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    return path
  }

  func elect(host: String = "a", leaseSeconds: UInt32 = 20) throws -> EtcdStorage {
    try apply(.delete("/t/leader"))
    try apply(.put("/t/leader", []))
    let leader = try client.wait(for: .get("/t/leader"), timeout: timeout)
    return try EtcdStorage(
      client: client, prefix: "/t/", leaderKey: "/t/leader",
      leaderRevision: leader?.createRevision ?? -1, stateDirectory: directory(host),
      leaseSeconds: leaseSeconds, otherDocuments: ClusterDocuments.all, logger: quiet)
  }
}

private final class BlockingExecutor: TaskExecutor {
  func enqueue(_ job: consuming ExecutorJob) {
    let unowned = UnownedJob(job)
    Thread.detachNewThread { unowned.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}

/// Returns bytes whose period does not divide the size of a chunk.
private func sampleBytes(_ count: Int) -> [UInt8] {
  var bytes: [UInt8] = (0..<251).map { UInt8(truncatingIfNeeded: $0 + count) }
  while bytes.count < count { bytes += bytes }
  return Array(bytes.prefix(count))
}

private func sampleRecord(_ number: UInt32) -> ReclaimRecord {
  let uid: UInt32? = number.isMultiple(of: 11) ? nil : number
  return ReclaimRecord(
    key: ReclaimKey(ownerid: Array("Linux NFSv4.2 client\(number)".utf8), uid: uid),
    excludes: !number.isMultiple(of: 2) ? .nothing : number.isMultiple(of: 7) ? .caching : .opens,
    isRevoked: number.isMultiple(of: 3),
    isPrivileged: number.isMultiple(of: 5))
}

extension ProcessTests {
  @Suite("The etcd client and stores", .timeLimit(.minutes(3)), .needs("etcd"))
  struct EtcdTests {
    @Test("a key ends with its lease")
    func leases() async throws {
      let etcd = try await EtcdCluster.start(members: 1, arguments: quickElection)
      defer { etcd.stop() }
      let client = try makeClient(for: etcd)
      let lease = try await client.send(.grantLease(seconds: 600), timeout: timeout)
      _ = try await client.send(
        .transaction(if: [], then: [.put("key", [1], lease: lease.id)]), timeout: timeout)
      let renewed: Int = try await client.send(.keepAlive(lease.id), timeout: timeout)
      let entry = try await client.send(.get("key"), timeout: timeout)
      #expect(renewed == 600 && entry?.lease == lease.id)
      try await etcd.control(["lease", "revoke", String(lease.id, radix: 16)])
      let ended: Int = try await client.send(.keepAlive(lease.id), timeout: timeout)
      let left = try await client.send(.get("key"), timeout: timeout)
      #expect(ended == 0 && left == nil)
    }

    @Test("calls succeed without one member, and reads fail without two")
    func lostMembers() async throws {
      let etcd = try await EtcdCluster.start()
      defer { etcd.stop() }
      let leader = try await etcd.leader()
      let follower = (leader + 1) % 3
      for member in [follower, leader] {
        etcd.thaw(follower)
        let client = try makeClient(for: etcd, first: member)
        let lease = try await client.send(.grantLease(seconds: 600), timeout: timeout)
        etcd.freeze(member)
        let renewed: Int = try await client.send(.keepAlive(lease.id), timeout: timeout)
        let outcome = try await client.send(.transaction(then: [.put("k", [])]), timeout: timeout)
        #expect(renewed == 600 && outcome.succeeded)
      }
      await etcd.kill(leader)
      let client = try makeClient(for: etcd, first: leader)
      let entry = try await client.send(.get("k"), timeout: timeout)
      #expect(entry != nil)
      await etcd.kill(follower)
      await #expect(throws: EtcdError.self) {
        _ = try await client.send(.get("k"), timeout: .milliseconds(300))
      }
    }

    @Test("errors name a wrong CA, a missing certificate and user authentication")
    func access() async throws {
      let etcd = try await EtcdCluster.start(members: 1, arguments: quickElection)
      defer { etcd.stop() }
      func expectError(_ text: String, from client: EtcdClient) async throws {
        try await eventually("the error mentions \(text)") {
          do {
            _ = try await client.send(.get("k"), timeout: .milliseconds(300))
            return false
          } catch {
            return "\(error)".contains(text)
          }
        }
      }
      let ca = etcd.directory + "/trusted.pem"
      try FileManager.default.copyItem(atPath: etcd.certFile, toPath: ca)
      let client = try EtcdClient(
        endpoints: etcd.endpoints, caFile: ca, certFile: etcd.certFile, keyFile: etcd.keyFile)
      try await expectError("ca_file", from: client)
      // The same client picks up the corrected file.
      try FileManager.default.removeItem(atPath: ca)
      try FileManager.default.copyItem(atPath: etcd.caFile, toPath: ca)
      _ = try await client.send(.get("k"), timeout: timeout)

      let anonymous = try EtcdClient(
        endpoints: etcd.endpoints, caFile: ca, certFile: nil, keyFile: nil)
      try await expectError("cert_file", from: anonymous)
      try await etcd.control(["user", "add", "root", "--no-password"])
      try await etcd.control(["auth", "enable"])
      try await expectError("user authentication", from: client)
    }

    @Test("documents of any size are replaced, extended and removed without leaving keys")
    func documents() async throws {
      try await EtcdFixture.run { bed in
        let store = try bed.elect().store
        let standby = EtcdStateStore(client: bed.client, prefix: "/t/")
        for name in ["d.x", "d0"] { try store.replace(name, with: sampleBytes(3000)) }
        for size in [0, 256, 257, 262_145, 1_700_000, 5] {
          var expected = sampleBytes(size)
          try store.replace("d", with: expected)
          for added in [0, 10, size == 257 ? 600_000 : 200] {
            try store.append(sampleBytes(added), to: "d")
            expected += sampleBytes(added)
          }
          let isEqual = try standby.read("d") == expected
          #expect(isEqual, "\(size) bytes")
        }
        #expect(try bed.keys("/t/state/d/").isEmpty)
        try store.append(sampleBytes(3000), to: "d")
        try store.remove("d")
        #expect(try store.read("d") == nil)
        #expect(try bed.keys("/t/state/d").count == 4)

        try bed.apply(.deleteRange("/t/state/d0/"..<"/t/state/d00"))
        let error = errorText { _ = try store.read("d0") }
        #expect(error.contains("incomplete"))
      }
    }

    @Test("a write that fills etcd halfway through leaves the previous version")
    func quota() async throws {
      try await EtcdFixture.run(arguments: ["--quota-backend-bytes=1000000"]) { bed in
        let store = try bed.elect().store
        try store.replace("d", with: sampleBytes(5000))
        let error = errorText { try store.replace("d", with: sampleBytes(20 << 20)) }
        #expect(error.contains("alarm disarm"))
        #expect(try store.read("d") == sampleBytes(5000))
      }
    }

    @Test("neither a late write nor a previous leader changes anything")
    func fencing() async throws {
      try await EtcdFixture.run { bed in
        let old = try bed.elect()
        try old.store.replace("d", with: [1])
        let writer = try #require(old.store.writer)
        let late = writer.transaction(1, [.delete("/t/state/d")])
        _ = try bed.client.wait(for: late, timeout: timeout)
        #expect(try old.store.read("d") == [1])

        let new = try bed.elect(host: "b")
        // One of these has the same sequence number as the old leader's next write.
        for _ in 0..<10 {
          for _ in 0..<2 { try new.store.replace("d", with: [2]) }
          let error = errorText { try old.store.replace("d", with: [3]) }
          #expect(error.contains("no longer the leader"))
        }
        #expect(!old.reclaims.commit([.put(sampleRecord(1))]))
        #expect(try new.store.read("d") == [2])
      }
    }

    @Test("the next leader loads thousands of recovery records from a journal that stays bounded")
    func recovery() async throws {
      try await EtcdFixture.run { bed in
        let first = try bed.elect(leaseSeconds: 45)
        #expect(first.reclaims.history == ReclaimHistory())
        let records = (0..<UInt32(3000)).map(sampleRecord)
        let changes = records.map { ReclaimChange.put($0) }
        var sizes: [Int] = []
        for _ in 0..<5 {
          #expect(first.reclaims.commit(changes))
          sizes.append(try first.store.read("recovery")?.count ?? 0)
        }
        #expect(sizes.max() == 2 * sizes[0])
        #expect(first.reclaims.commit([.remove(records[0].key)]))
        first.reclaims.setSeenChanges(.max)

        _ = try bed.elect(host: "b")
        let third = try bed.elect().reclaims
        let isEqual = Set(third.history.records) == Set(records.dropFirst())
        #expect(isEqual && !third.history.isLost)
        #expect(third.history.leaseSeconds == 45)
        #expect(third.history.seenChanges == UInt64.max)
        third.setLease(20)
        #expect(try bed.elect().reclaims.history.leaseSeconds == 20)
      }
    }

    @Test("corrupt or missing state is never taken for empty state")
    func lostState() async throws {
      try await EtcdFixture.run { bed in
        try bed.elect().store.append([0], to: "recovery")
        let corrupt = errorText { _ = try bed.elect() }
        #expect(corrupt.contains("delete that key"))
        try bed.apply(.delete("/t/state/recovery"))
        let reclaims = try bed.elect().reclaims
        #expect(reclaims.history.isLost)
        #expect(reclaims.commit([.put(sampleRecord(1))]))
        #expect(try bed.elect().reclaims.history.records == [sampleRecord(1)])
        try bed.apply(.deleteRange("/t/"..<"/t0"))
        let empty = errorText { _ = try bed.elect() }
        #expect(empty.contains("was in a cluster"))
      }
    }

    @Test("a state directory belongs to one cluster, even if its MDS has never led")
    func membership() async throws {
      try await EtcdFixture.run { bed in
        let store = try bed.elect().store
        let (standby, single) = (try bed.directory("b"), try bed.directory("c"))
        try EtcdStorage.checkStandby(store, stateDirectory: standby)
        let other = EtcdStateStore(client: bed.client, prefix: "/u/")
        let typo = errorText { try EtcdStorage.checkStandby(other, stateDirectory: standby) }
        #expect(typo.contains("belongs to the cluster under /t/"))
        _ = SQLiteRecoveryStore(stateDirectory: single, leaseSeconds: 90, logger: quiet)
        let late = errorText { _ = try bed.elect(host: "c") }
        #expect(late.contains("holds the state of a single MDS"))
        try bed.apply(.deleteRange("/t/"..<"/t0"))
        let empty = errorText { _ = try bed.elect(host: "b") }
        #expect(empty.contains("was in a cluster"))
      }
    }

    @Test("a leader reads the documents of the first format, and a standby refuses a later one")
    func formats() async throws {
      try await EtcdFixture.run { bed in
        for (key, value) in try StoredFormatTests.samples(in: "etcd") {
          try bed.apply(.put("/t/" + key, Array(value)))
        }
        let leader = try bed.elect()
        #expect(leader.reclaims.history.records.count == 2)
        #expect(leader.intents.inheritedIntents.count >= 6)
        try leader.store.replace(StateFormat.documentName, with: Array("2".utf8))
        let refusal = errorText {
          try EtcdStorage.checkStandby(leader.store, stateDirectory: bed.directory("b"))
        }
        #expect(refusal.contains("a newer version of p2pnfs wrote the state in etcd"))
      }
    }

    @Test("every cluster but the first in an etcd needs the operator's consent")
    func mistypedName() async throws {
      try await EtcdFixture.run { bed in
        let typo = EtcdStateStore(client: bed.client, prefix: "/u/")
        try bed.apply(.put("/t/new", []))
        try EtcdStorage.checkNewCluster(typo)
        let first = try bed.elect().store
        try EtcdStorage.checkNewCluster(first)
        let refusal = errorText { try EtcdStorage.checkNewCluster(typo) }
        #expect(refusal.contains("it has the cluster t;"))
        #expect(refusal.contains("'etcdctl put /u/new yes'"))
        try bed.apply(.put("/u/new", []))
        try EtcdStorage.checkNewCluster(typo)
      }
    }

    @Test("two clusters that were created at once find each other until the younger has consent")
    func simultaneousClusters() async throws {
      try await EtcdFixture.run { bed in
        let stores = [try bed.elect().store, EtcdStateStore(client: bed.client, prefix: "/a/")]
        try bed.apply(.put("/a/state/" + StateFormat.documentName, []))
        let found = try stores.compactMap { try EtcdStorage.otherCluster(than: $0) }
        #expect(found.map(\.name) == ["a", "t"])
        #expect(found.allSatisfy { $0.consentCommand == "etcdctl put /a/new yes" })
        try bed.apply(.put("/a/new", []))
        let remaining = try stores.compactMap { try EtcdStorage.otherCluster(than: $0) }
        #expect(remaining.isEmpty)
      }
    }

    @Test("the state of a single MDS is imported once, also after an interrupted attempt")
    func importing() async throws {
      try await EtcdFixture.run { bed in
        let state = try bed.directory("a")
        let export = ExportDefinition(
          path: try bed.directory("export"), pseudo: "/", clients: [.init()])
        let problems = ProblemTracker(logger: quiet)
        let catalog = try ExportCatalog(
          stateDirectory: state, store: DirectoryStateStore(directory: state), problems: problems)
        _ = try PosixTree(
          exports: [export], catalog: catalog,
          accounts: NameService(problems: problems, keytab: nil), logger: quiet, options: .init())
        let single = SQLiteRecoveryStore(stateDirectory: state, leaseSeconds: 90, logger: quiet)
        #expect(single.commit([.put(sampleRecord(2))]))
        try bed.elect(host: "b").store.replace(StateFormat.documentName, with: [])
        let interrupted = errorText { _ = try bed.elect(host: "c") }
        #expect(interrupted.contains("start that one first"))

        let leader = try bed.elect()
        #expect(
          leader.reclaims.history == ReclaimHistory(records: [sampleRecord(2)], leaseSeconds: 90))
        #expect(try leader.store.read("exports.json") != nil)
        #expect(leader.reclaims.commit([.remove(sampleRecord(2).key)]))
        #expect(try bed.elect().reclaims.history.records.isEmpty)
        let stale = errorText { try EtcdStorage.requireCurrent(stateDirectory: state) }
        #expect(stale.contains("whose state is in etcd"))
      }
    }
  }
}
