import AdminAPI
import Benchmarks
import Foundation
import Lab
import LoadGenerator
import NFSv4
import Support
import Terminal

/// The servers under comparison, and the loads for them. All servers run on one node of a private
/// network and serve the same files.
struct CompareTestBed {
  /// The daemons of one build of p2pnfs.
  private struct Build {
    var name: String
    var mds: Daemon
    var peer: Daemon
  }

  let node: Node
  private let root: String
  private var builds: [Build] = []
  /// Nil if nfs-ganesha is not available.
  private let ganesha: Daemon?
  /// The path of a credential cache, if the servers require Kerberos.
  private let tickets: String?
  /// Keeps the KDC running. Without it, the MDS grants no layouts to new clients.
  private let realm: KerberosRealm?

  // MARK: Setup

  /// Creates the files and starts the servers.
  /// - Parameters:
  ///   - megabytes: the size of the file that is read, in MiB.
  ///   - memoryBytes: the value of a peer's `cache.memory_bytes`.
  ///   - other: the `p2pnfsd` of another build.
  init(
    on network: Network, megabytes: Int, memoryBytes: Int, other: String?, realm: KerberosRealm?,
    _ progress: ProgressLine
  ) async throws {
    node = try await network.node("bench")
    let cluster = try Cluster(mdsNode: node, nodes: [])
    root = cluster.exportPath
    progress.note("Creating files")
    try Self.makeFiles(root, megabytes: megabytes)
    let settled = ContinuousClock.now + Cluster.settlingTime
    progress.note("Starting servers")
    self.realm = realm
    try await realm?.add(host: node.name, at: node.address)
    tickets = try await realm?.tickets(of: "alice", for: [node.name])
    ganesha = try await Self.startGanesha(on: node, root: root, realm: realm)
    if ganesha == nil {
      progress.note("nfs-ganesha is not available; skipping it. Tools/bench downloads it")
    }
    let host = node.address
    for index in 0..<(other == nil ? 1 : 2) {
      let program: String? = index == 0 ? nil : other
      let mds = cluster.makeMDS("mds\(index)", on: node)
      let peer = cluster.makePeer("peer\(index)", on: node)
      mds.program = program
      peer.program = program
      if let prefix = realm?.prefix(host: node.name) {
        mds.prefix = prefix
        peer.prefix = prefix
        mds.configuration.exports[0].flavors = ["krb5", "krb5i", "krb5p"]
        mds.configuration.exports[0].servesPrivate = true
      }
      // The daemons share an address, so each needs its own ports.
      let port = 2100 + 10 * index
      let mdsDaemon = try await mds.start {
        $0.listen = "\(host):\(port)"
        $0.gossip.listen = "\(host):\(port + 1)"
        $0.admin.listen = "127.0.0.1:0"
        $0.exports[0].isWritable = true
        // The loads together open more connections than there are reserved ports.
        $0.exports[0].isSecure = false
      }
      let peerDaemon = try await peer.start {
        $0.listen = "\(host):\(port + 2)"
        $0.gossip.listen = "\(host):\(port + 3)"
        $0.admin.listen = "127.0.0.1:0"
        $0.mds = [mds.configuration.listen]
        $0.cache.bytes = (4 * megabytes + 64) << 20
        $0.cache.memoryBytes = memoryBytes
      }
      try await eventually("\(peer.name) registers", within: .seconds(60)) {
        try await !mds.status().registeredAddresses.isEmpty
      }
      try await eventually("\(peer.name) has reported its keytab") {
        guard realm != nil else { return true }
        return try await !mds.command("why", "/export/big", "--client", host).contains(
          "no usable keytab")
      }
      builds.append(
        Build(name: index == 0 ? "p2pnfs" : "other build", mds: mdsDaemon, peer: peerDaemon))
    }
    try await Task.sleep(until: settled)
  }

  private static func makeFiles(_ root: String, megabytes: Int) throws {
    let files = FileManager.default
    try files.createDirectory(atPath: root + "/small", withIntermediateDirectories: true)
    try RandomFiles.make([megabytes << 20], seed: 1, in: root)
    try files.moveItem(atPath: root + "/d0/f0", toPath: root + "/big")
    for number in 0..<1024 {
      // Avoid Foundation, which syncs each file to disk.
      let path = "\(root)/small/file-\(number)"
      guard let file = fopen(path, "w") else { throw LabError("\(path) cannot be written") }
      fputs("file \(number)\n", file)
      fclose(file)
    }
  }

  private static func startGanesha(on node: Node, root: String, realm: KerberosRealm?) async throws
    -> Daemon?
  {
    guard let package = ProcessInfo.processInfo.environment["P2PNFS_GANESHA"] else { return nil }
    let program = package + "/usr/bin/ganesha.nfsd"
    let folder = node.network.directory + "/ganesha"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    let keytab = realm.map { "Active_krb5 = true; KeytabPath = \"\($0.keytab(of: node.name))\";" }
    let configuration = """
      NFS_CORE_PARAM { Protocols = 4; NFS_Port = 2051; Bind_addr = \(node.address);
        Enable_NLM = false; Enable_RQUOTA = false; Plugins_Dir = "\(package)/plugins";
        Allow_Set_Io_Flusher_Fail = true; }
      NFSV4 { Graceless = true; Minor_Versions = 1, 2; Delegations = false;
        RecoveryBackend = fs; RecoveryRoot = "\(folder)"; Only_Numeric_Owners = \(realm == nil); }
      DIRECTORY_SERVICES { Idmapping_Active = \(realm != nil); DomainName = lab.test; }
      NFS_KRB5 { PrincipalName = "nfs@\(node.name).lab.test"; CCacheDir = "\(folder)";
        \(keytab ?? "Active_krb5 = false;") }
      EXPORT { Export_Id = 1; Path = "\(root)"; Pseudo = "/export";
        Access_Type = RW; Squash = None; SecType = \(realm == nil ? "sys" : "krb5, krb5i, krb5p");
        FSAL { Name = VFS; } }
      LOG { Default_Log_Level = WARN; }

      """
    try configuration.write(
      toFile: folder + "/ganesha.conf", atomically: true, encoding: .utf8)
    // nfs-ganesha prints no ready line, so poll until it accepts a connection.
    let ganesha = try await Daemon.start(
      "ganesha", on: node,
      command: (realm?.prefix(host: node.name) ?? []) + [
        "sh", "-c",
        "echo ready role=ganesha nfs=\(node.address):2051; exec '\(program)' -F"
          + " -L \(folder)/log -f \(folder)/ganesha.conf -p \(folder)/pid",
      ])
    for _ in 0..<100 {
      if let descriptor = try? await node.connect(to: node.address, port: 2051) {
        close(descriptor)
        return ganesha
      }
      try await Task.sleep(for: .milliseconds(100))
    }
    throw LabError("nfs-ganesha does not accept connections", logTail: ganesha.logTail)
  }

  // MARK: Loads

  /// Returns all cases.
  /// - Parameter seconds: the duration of each round.
  func cases(seconds: Double) -> [ComparisonCase] {
    func read(
      _ key: String, _ title: String, _ measure: ComparedMetric.Measure, _ route: ReadLoad.Route
    ) -> ComparisonCase {
      let (bytes, connections, slots) =
        switch measure {
        case .bytesPerSecond: (1 << 20, 1, 8)
        case .turnsPerSecond: (4096, 4, 32)
        case .latency: (4096, 1, 1)
        }
      func way(_ route: ReadLoad.Route) -> ComparisonCase.Way {
        .read(
          ReadLoad(
            path: "/export/big", route: route, readBytes: bytes,
            access: measure == .bytesPerSecond ? .sequential : .random,
            connectionCount: connections, slotCount: slots, seconds: seconds))
      }
      let all = contestants(way(route), atPeer: route == .layout, ganesha: way(.direct))
      return ComparisonCase(key, title, measure, contestants: all, copyPath: root + "/big")
    }
    func meta(_ key: String, _ title: String, _ kind: MetaLoad.Kind) -> ComparisonCase {
      func way(_ kind: MetaLoad.Kind) -> ComparisonCase.Way {
        .meta(
          MetaLoad(
            kind: kind, path: "/export/small", connectionCount: 2, slotCount: 16, seconds: seconds))
      }
      // nfs-ganesha offers no layouts on this file system, so compare with its plain OPEN.
      let all = contestants(way(kind), ganesha: way(kind == .openLayout ? .open : kind))
      return ComparisonCase(key, title, .turnsPerSecond, contestants: all)
    }
    if let tickets {
      return SecurityFlavor.allCases.flatMap { flavor -> [ComparisonCase] in
        guard let service = flavor.service else { return [] }
        return [
          read("\(flavor)-ds-read", "Peer, 1 MiB READs, \(flavor)", .bytesPerSecond, .layout),
          read("\(flavor)-mds-read", "MDS, 1 MiB READs, \(flavor)", .bytesPerSecond, .direct),
          meta("\(flavor)-getattr", "MDS, GETATTR, \(flavor)", .getattr),
        ].map { item in
          var item = item
          item.kerberos = (KerberosRealm.service(node.name), tickets, service)
          return item
        }
      }
    }
    return [
      read("ds-read-1m", "Peer, 1 MiB sequential READs from RAM", .bytesPerSecond, .layout),
      read("ds-read-4k", "Peer, 4 KiB random READs, 4 × 32 in flight", .turnsPerSecond, .layout),
      read("ds-latency", "Peer, 4 KiB READs one at a time", .latency, .layout),
      read("mds-read-1m", "MDS, 1 MiB sequential READs", .bytesPerSecond, .direct),
      read("mds-read-4k", "MDS, 4 KiB random READs, 4 × 32 in flight", .turnsPerSecond, .direct),
      meta("lookup", "MDS, LOOKUP and GETATTR", .lookup),
      meta("open", "MDS, OPEN and CLOSE", .open),
      meta("readdir", "MDS, READDIR with attributes", .readdir),
      meta("open-layout", "MDS, OPEN with LAYOUTGET", .openLayout),
    ]
  }

  /// - Parameter atPeer: whether a build's peer is measured, instead of its MDS.
  private func contestants(
    _ way: ComparisonCase.Way, atPeer: Bool = false, ganesha ganeshaWay: ComparisonCase.Way
  ) -> [ComparisonCase.Contestant] {
    func contestant(
      _ name: String, _ server: Daemon, measuring process: Daemon, _ way: ComparisonCase.Way
    ) -> ComparisonCase.Contestant {
      let address = ServerAddress(host: node.address, port: Int(server.ready.nfs?.port ?? 0))
      return ComparisonCase.Contestant(
        name: name, address: address, process: ServerProcess(pid: process.pid), way: way)
    }
    var all = builds.map { contestant($0.name, $0.mds, measuring: atPeer ? $0.peer : $0.mds, way) }
    if let ganesha { all.append(contestant("ganesha", ganesha, measuring: ganesha, ganeshaWay)) }
    return all
  }
}
