import Foundation
import Glibc
import Synchronization

/// A cluster of real etcd members that require TLS and a client certificate.
///
/// Members are numbered from 0. The first member on an address listens on ports 2379 and 2380. The
/// data is on tmpfs if possible, so that a busy disk does not cause elections.
public final class EtcdCluster: Sendable {
  private struct Member {
    let node: Node?
    let address: String
    let port: Int

    var clientURL: String { "https://\(address):\(port)" }
    var peerURL: String { "http://\(address):\(port + 1)" }
  }

  private let members: [Member]
  private let arguments: [String]
  private let processes = Mutex<[Int: ChildProcess]>([:])

  /// The directory for data and certificates. It is removed when the cluster stops.
  public let directory: String
  /// The members' client URLs.
  public var endpoints: [String] { members.map(\.clientURL) }
  /// The path of the CA's certificate.
  public var caFile: String { directory + "/ca.pem" }
  /// The path of a client certificate.
  public var certFile: String { directory + "/client.pem" }
  /// The path of the client certificate's key.
  public var keyFile: String { directory + "/client.key" }

  private init(_ members: [Member], arguments: [String]) throws {
    self.members = members
    self.arguments = arguments
    // Each member preallocates two log files of 64 MB, and containers have a small /dev/shm.
    var space = statvfs()
    let fits = statvfs("/dev/shm", &space) == 0 && space.f_bavail * space.f_frsize > 2 << 30
    directory = (fits ? "/dev/shm/" : NSTemporaryDirectory()) + "p2pnfs-etcd-\(UUID().uuidString)"
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: false)
    Reaper.shared.watch(.directory, directory)
  }

  deinit { stop() }

  /// Starts members on random loopback addresses, and waits until they are healthy.
  /// - Parameter arguments: further options for etcd.
  /// - Throws: ``LabError`` if etcd is not installed or does not become healthy.
  public static func start(members: Int = 3, arguments: [String] = []) async throws -> EtcdCluster {
    let subnet = "127.\(Int.random(in: 1...254)).\(Int.random(in: 0...255))"
    let all = (1...members).map { Member(node: nil, address: "\(subnet).\($0)", port: 2379) }
    return try await EtcdCluster(all, arguments: arguments).launch()
  }

  /// Starts one member for each element of `nodes`, and waits until they are healthy.
  /// - Throws: ``LabError`` if etcd is not installed or does not become healthy.
  public static func start(on nodes: [Node], arguments: [String] = []) async throws -> EtcdCluster {
    let all = nodes.enumerated().map { index, node in
      let earlier = nodes[..<index].filter { $0 === node }.count
      return Member(node: node, address: node.address, port: 2379 + 2 * earlier)
    }
    return try await EtcdCluster(all, arguments: arguments).launch()
  }

  private func launch() async throws -> EtcdCluster {
    let script = """
      cd "$0"
      new() {
        name=$1; shift
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name \
          -keyout $name.key -out $name.pem "$@"
      }
      leaf='-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE'
      new ca
      new client $leaf
      new server $leaf -addext subjectAltName=$1
      """
    let names = members.map { "IP:" + $0.address }.joined(separator: ",")
    try await ChildProcess.check(["sh", "-ec", script, directory, names])
    for member in members.indices { try await launch(member) }
    try await waitUntilHealthy()
    return self
  }

  /// Returns the `failover` section of an MDS configuration, as one line with its line end.
  public func failoverSection(cluster: String = "test", leaseSeconds: Int = 5) -> String {
    "failover: {cluster: \(cluster), endpoints: \(endpoints), ca_file: \(caFile), "
      + "cert_file: \(certFile), key_file: \(keyFile), lease_seconds: \(leaseSeconds)}\n"
  }

  /// Starts a member, without waiting for it to be healthy.
  private func launch(_ member: Int) async throws {
    let local = members[member]
    let all = members.enumerated().map { "m\($0.offset)=\($0.element.peerURL)" }
    let words: [String] = [
      "etcd", "--name=m\(member)", "--data-dir=\(directory)/m\(member)", "--logger=zap",
      "--listen-client-urls=\(local.clientURL)", "--advertise-client-urls=\(local.clientURL)",
      "--listen-peer-urls=\(local.peerURL)", "--initial-advertise-peer-urls=\(local.peerURL)",
      "--initial-cluster=\(all.joined(separator: ","))", "--pre-vote", "--client-cert-auth",
      "--trusted-ca-file=\(caFile)", "--cert-file=\(directory)/server.pem",
      "--key-file=\(directory)/server.key", "--auto-compaction-retention=1m",
    ]
    let command = Command(words + arguments, in: local.node?.namespace)
    let process = try await ChildProcess(command, log: log(of: member))
    processes.withLock { $0[member] = process }
  }

  /// Kills a member with SIGKILL and waits for it to exit.
  public func kill(_ member: Int) async {
    let process = processes.withLock { $0.removeValue(forKey: member) }
    process?.send(SIGKILL)
    _ = await process?.exit(within: .seconds(30))
  }

  /// Stops a member with SIGSTOP. Its connections stay open.
  public func freeze(_ member: Int) { processes.withLock { $0[member] }?.send(SIGSTOP) }

  /// Continues a frozen member.
  public func thaw(_ member: Int) { processes.withLock { $0[member] }?.send(SIGCONT) }

  /// Waits until every member that was not killed serves linearizable reads.
  /// - Throws: ``LabError`` with a member's log after 60 s.
  public func waitUntilHealthy() async throws {
    do {
      try await eventually("etcd is healthy", within: .seconds(60)) {
        (try? await control(["endpoint", "health"])) != nil
      }
    } catch {
      throw LabError("\(error)", logTail: Log.tail(of: log(of: running.first ?? 0)))
    }
  }

  /// Returns the member that is etcd's own leader. No member may be frozen or cut off.
  /// - Throws: ``LabError`` if etcdctl fails or no leader is elected in time.
  public func leader() async throws -> Int {
    var found: Int?
    try await eventually("etcd has a leader") {
      let lines = try await control(["endpoint", "status"]).split(separator: "\n")
      let line = lines.first { $0.contains(", true,") } ?? ""
      found = endpoints.firstIndex { line.hasPrefix($0) }
      return found != nil
    }
    return found ?? 0
  }

  /// Runs etcdctl against the members that were not killed, and returns its output.
  /// - Throws: ``LabError`` if etcdctl fails.
  @discardableResult
  public func control(_ arguments: [String]) async throws -> String {
    let live = running.map { members[$0] }
    let words: [String] = [
      "etcdctl", "--endpoints=\(live.map(\.clientURL).joined(separator: ","))",
      "--cacert=\(caFile)", "--cert=\(certFile)", "--key=\(keyFile)",
    ]
    return try await ChildProcess.check(words + arguments, in: live.first?.node?.namespace)
  }

  /// Kills all members and removes their data.
  public func stop() {
    for process in processes.withLock({ Array($0.values) }) { process.send(SIGKILL) }
    Reaper.shared.remove(.directory, directory)
  }

  private var running: [Int] { processes.withLock { $0.keys.sorted() } }

  private func log(of member: Int) -> String {
    (members[member].node?.network.directory ?? directory) + "/etcd-\(member).log"
  }
}
