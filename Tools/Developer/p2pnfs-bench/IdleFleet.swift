import AdminAPI
import Benchmarks
import ClusterRPC
import ClusterWire
import Foundation
import Lab
import Logging
import NFSClient
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import RPC
import Support
import Terminal

/// Thousands of nodes in one process, all behind one address, and a real MDS with its defaults.
///
/// Each has a certificate, a peer's session and registration, a link on which it reports, and a
/// client's session. It does not gossip, and nothing listens at the address that it registers.
struct IdleFleet: Sendable {
  private struct IdleNode: Sendable {
    let sessions: [ClientSession]
    let link: RPCConnection
  }

  /// Accepts callbacks without reading them, so that a session keeps its backchannel.
  private struct Callbacks: RPCService {
    func opened(_ connection: RPCConnection) {}
    func closed(_ connection: RPCConnection) {}
    func received(_ call: RPCCall, on connection: RPCConnection) {
      connection.reply(xid: call.xid, .success)
    }
  }

  private let cluster: Cluster
  private let progress: ProgressLine
  private let host: String
  private let port: Int
  private let key: [UInt8]
  private let group = MultiThreadedEventLoopGroup.singleton
  private let logger = Logger(label: "fleet") { _ in SwiftLogNoOpLogHandler() }
  private let nodes = TableLock<[Int: IdleNode]>([:])

  init(on network: Network, _ progress: ProgressLine) async throws {
    DescriptorLimit.raise()
    cluster = try await Cluster(on: network, nodeCount: 0)
    self.progress = progress
    let nfs = try await cluster.mds.start().ready.nfs
    host = nfs?.address ?? ""
    port = Int(nfs?.port ?? 0)
    let text = try String(contentsOfFile: cluster.keyFile, encoding: .utf8)
    key = Array(Data(base64Encoded: text, options: .ignoreUnknownCharacters) ?? Data())
  }

  func measure(_ count: Int, _ replacements: Int) async throws -> [Metric] {
    let empty = try await SoakSample(of: cluster.mds.daemon)
    let renewals = Task {
      while (try? await Task.sleep(for: .seconds(4))) != nil {
        for node in nodes.withLock({ $0.values }) {
          for session in node.sessions { session.renewLease() }
          _ = report(.unchanged, on: node.link)
        }
      }
    }
    defer { renewals.cancel() }
    let joining = try await ContinuousClock().measure { try await start(0..<count, of: count) }
    let before = try await SoakSample(of: cluster.mds.daemon)
    try await Task.sleep(for: .seconds(20))
    let full = try await SoakSample(of: cluster.mds.daemon)
    let status = try await cluster.mds.status()
    progress.note("Problems: \(Set(status.problems.map(\.kind)).sorted())")
    var metrics = [
      Metric("nodes.registered", "Registered nodes", Double(status.peers.count), .number),
      Metric(
        "nodes.reporting", "Reporting nodes", Double(full.tables["peer_reports"] ?? 0), .number),
      Metric("nodes.joining", "Time for all to join", joining / .seconds(1), .seconds),
      Metric(
        "nodes.memory", "The MDS's memory per node",
        Double((full.residentBytes - empty.residentBytes) / count), .bytes),
      Metric(
        "nodes.cpu", "The MDS's share of a core", (full.cpuSeconds - before.cpuSeconds) / 20, .share
      ),
    ]
    guard replacements > 0 else { return metrics }
    try await start(count..<count + replacements, of: count)
    progress.note("Waiting for the leases of the replaced nodes to end")
    try await Task.sleep(for: .seconds(100))
    let last = try await SoakSample(of: cluster.mds.daemon)
    for (name, size) in last.tables.sorted(by: <) where size > full.tables[name, default: 0] + 10 {
      let growth = size - full.tables[name, default: 0]
      metrics.append(Metric("growth." + name, "Growth of " + name, Double(growth), .number))
    }
    let ratio = Double(last.residentBytes) / Double(full.residentBytes)
    return metrics + [Metric("growth.memory", "Memory after the replacements", ratio, .ratio)]
  }

  /// Starts nodes, each in place of the one that had its slot. Half of the replacements have the
  /// name of their predecessor, as after reimaging, and half have a new one, as with autoscaling.
  private func start(_ numbers: Range<Int>, of count: Int) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for number in numbers {
        if number - numbers.lowerBound >= min(count, 48) { try await tasks.next() }
        if number % 1000 == 0 { progress.note("Starting node \(number)") }
        let slot = number % count
        tasks.addTask {
          if let old = nodes.withLock({ $0.removeValue(forKey: slot) }) {
            for connection in old.sessions.compactMap(\.connection) + [old.link] {
              connection.close()
            }
            try await Task.sleep(for: .milliseconds(200))
          }
          let node = try await join(as: "node\(slot.isMultiple(of: 2) ? slot : number)")
          nodes.withLock { $0[slot] = node }
        }
      }
      try await tasks.waitForAll()
    }
  }

  private func join(as name: String) async throws -> IdleNode {
    let security = try await JoinClient(host: host, port: port, keys: [key], group: group).join(
      name: name)
    guard let member = security.local, member.name == name else {
      throw LabError("\(name) has got another name")
    }
    func connect() async throws -> RPCConnection {
      try await RPCConnector.connect(
        to: .mds, host: host, port: port, security: security, group: group, service: Callbacks(),
        timeout: .seconds(30), logger: logger)
    }
    let peer = try await session(of: "peer \(member.id)", on: connect())
    let closed = Netaddr4(netid: Netaddr4.tcp, addr: Array("\(host).0.9".utf8))
    let boot = UInt64.random(in: 1...(.max))
    let label = Array(name.utf8)
    _ = try await peer.call(
      REGISTER_DS.self,
      REGISTER_DS4args(
        verifier: boot, flags: .READ_ONLY, addrs: [DsregAddr4(addr: closed)],
        serverOwner: ServerOwner4(minorId: 0, majorId: label), serverScope: label,
        minorversions: 0b110, maxread: 1 << 20, weight: 0, name: label, zone: [], rack: [],
        node: label, member: member.id.rawValue, gossip: closed))
    let link = try await connect()
    let status = PeerReport(
      name: name, version: programVersion, address: name + ":9", admin: "", boot: boot)
    _ = try await report(REPORT1(json: ByteBuffer(bytes: status.json())), on: link).get()
    let plain = try await RPCConnector.connect(
      host: host, port: port, group: group, service: Callbacks(), limits: RPCConnectionLimits(),
      timeout: .seconds(30), logger: logger)
    return IdleNode(sessions: [peer, try await session(of: name, on: plain)], link: link)
  }

  private func session(of name: String, on connection: RPCConnection) async throws -> ClientSession
  {
    let owner = ClientOwner4(verifier: .random(in: 1..<(.max)), ownerid: Array(name.utf8))
    let session = ClientSession(
      SessionParameters(owner: owner, minorversion: 2),
      configuration: .init(
        credential: AuthsysParms(uid: 0, gid: 0).credential, waitingLimit: 16, timeout: .seconds(60)
      ),
      now: MonotonicClock.now)
    let client = try await session.exchangeId(on: connection)
    _ = try await session.create(for: client.clientid, sequence: client.sequenceid, on: connection)
    session.attach(connection)
    try await session.reclaimComplete()
    return session
  }

  private func report(_ report: REPORT1, on link: RPCConnection) -> EventLoopFuture<ByteBuffer> {
    link.call(
      program: BlockProtocol.program, version: BlockProtocol.baseVersion,
      procedure: BlockProtocol.Procedure.REPORT.rawValue, arguments: report.xdr,
      timeout: .seconds(60))
  }
}
