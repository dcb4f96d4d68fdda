import Foundation
import Glibc
import Lab
import Synchronization
import Testing

/// One MDS, and two nodes or more with a peer and a stock Linux client each.
///
/// ```
///   mds          node1             node2
///    │       peer1   guest1    peer2   guest2
///    └─────────┴───────┴─────────┴───────┘
/// ```
///
/// Each client's nearest data server is the one on its own node; the others are in the same zone,
/// and in the same rack where there are racks: the MDS is in the first.
actor Cluster {
  /// The path at which every client mounts the export.
  static let mountPoint = "/mnt/nfs"
  /// The export's path in the pseudo file system.
  static let pseudoPath = "/export"
  /// The line of the MDS's configuration that admits every host.
  static let allClients = "clients: [0.0.0.0/0, '::/0']"

  nonisolated let network: Network
  nonisolated let mdsNode: Node
  nonisolated let nodes: [Node]
  nonisolated let guests: [Guest]
  nonisolated let tree: Tree
  /// The exported directory. The test tree is its subdirectory `tree`.
  nonisolated let exportPath: String

  private let racks: Int
  /// Breaks the clients' connections to the MDS.
  nonisolated let relay: BreakingRelay?
  /// The most recently started MDS.
  nonisolated var mds: Daemon { runningMds.withLock { $0 } }
  private nonisolated let runningMds: Mutex<Daemon>
  nonisolated let mdsConfiguration: String

  private var runningPeers: [Daemon?]
  private var startCount = 0
  private var mountedOptions: [String?]
  private var expectations: [String: String] = [:]
  private var warmPeers: Set<Int> = []

  /// Builds a tree, starts the MDS and boots the clients.
  /// - Parameters:
  ///   - access: "ro" or "rw".
  ///   - squash: which users the export maps to the anonymous user.
  ///   - files: extra files to create next to the tree.
  ///   - nodeCount: the number of nodes, each with a peer and a client.
  ///   - racks: the number of racks, which get nodes round-robin, or 0 for none.
  ///   - leaseSeconds: the lease time of clients and peers.
  ///   - breaks: how many client connections to the MDS are broken while in use.
  ///   - delegatesWriting: whether clients get write delegations.
  ///   - servesPrivate: whether peers also serve files that not every user may read.
  ///   - sharesAddresses: whether each client uses its node's address, as its peer does.
  ///   - isolatesMounts: whether the first MDS runs in its own mount namespace.
  static func start(
    fileCount: Int, byteCount: Int, access: String = "ro", squash: String = "root",
    files: [MadeFile] = [], nodeCount: Int = 2, racks: Int = 0, leaseSeconds: Int = 90,
    breaks: Int = 0, delegatesWriting: Bool = false, servesPrivate: Bool = false,
    sharesAddresses: Bool = false,
    isolatesMounts: Bool = false
  ) async throws -> Cluster {
    let network = try await Network.create()
    let mdsNode = try await network.node("mds")
    var nodes: [Node] = []
    var addresses: [String] = []
    for number in 1...nodeCount {
      nodes.append(try await network.node("node\(number)"))
      addresses.append(try network.reserveAddress())
    }
    let exportPath = network.directory + "/export"
    async let booted = boot(on: nodes, at: addresses, sharesAddresses: sharesAddresses)
    let tree = try await Tree.build(
      at: exportPath + "/tree", fileCount: fileCount, byteCount: byteCount, on: mdsNode)
    for file in files { try file.make(in: exportPath) }
    let made = ContinuousClock.now
    try writeKey(to: network.directory + "/key")
    try writeKey(to: network.directory + "/token")
    let state = network.directory + "/mds-state"
    try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true)
    var configuration = """
      role: mds
      listen: \(mdsNode.address):2049
      exports:
        - path: \(exportPath)
          pseudo: \(pseudoPath)
          \(allClients)
          access: \(access)
          squash: \(squash)
          write_delegations: \(delegatesWriting)
          serve: {private: \(servesPrivate)}
      state_dir: \(state)
      lease_seconds: \(leaseSeconds)
      gossip:
        listen: \(mdsNode.address):7946
        key_file: \(network.directory)/key

      """
    if racks > 0 { configuration += "locality: {zone: one, rack: rack1, node: mds}\n" }
    // Clients that mount through a relay come from the address of the MDS.
    configuration += "localities:\n  - {cidr: \(mdsNode.address)/32, zone: one}\n"
    for (index, (node, address)) in zip(nodes, addresses).enumerated() {
      let place = place(of: node, index, racks: racks)
      for address in [node.address, address] {
        configuration += "  - {cidr: \(address)/32, \(place)}\n"
      }
    }
    let mds = try await Daemon.start(
      "mds", on: mdsNode, configuration: configuration,
      prefix: isolatesMounts ? ["unshare", "--mount"] : [])
    let guests = try await booted
    // A file that was just written could change again without a new change attribute, so the MDS
    // grants no layouts for it yet.
    try await Task.sleep(until: made + .seconds(3))
    let relay =
      breaks > 0
      ? try await BreakingRelay.start(
        on: mdsNode, port: 2050, target: 2049, breaks: breaks, scale: 100) : nil
    return Cluster(
      network: network, mdsNode: mdsNode, nodes: nodes, guests: guests, mds: mds, tree: tree,
      exportPath: exportPath, mdsConfiguration: configuration, racks: racks, relay: relay)
  }

  private static func boot(
    on nodes: [Node], at addresses: [String], sharesAddresses: Bool
  ) async throws -> [Guest] {
    try await withThrowingTaskGroup(of: (Int, Guest).self) { tasks in
      for (index, node) in nodes.enumerated() {
        tasks.addTask {
          let guest = try await Guest.boot(
            "client\(index + 1)", on: node, address: addresses[index], userland: .whole,
            sharesNodeAddress: sharesAddresses, memoryMiB: 256,
            modules: Guest.supportsTLS ? Guest.tlsModules : [])
          return (index, guest)
        }
      }
      var guests: [Int: Guest] = [:]
      for try await (index, guest) in tasks { guests[index] = guest }
      return nodes.indices.compactMap { guests[$0] }
    }
  }

  /// Returns a node's locality in configuration syntax.
  private static func place(of node: Node, _ index: Int, racks: Int) -> String {
    let rack = racks > 0 ? "rack: rack\(index % racks + 1), " : ""
    return "zone: one, \(rack)node: \(node.name)"
  }

  private init(
    network: Network, mdsNode: Node, nodes: [Node], guests: [Guest], mds: Daemon, tree: Tree,
    exportPath: String, mdsConfiguration: String, racks: Int, relay: BreakingRelay?
  ) {
    self.racks = racks
    self.relay = relay
    self.network = network
    self.mdsNode = mdsNode
    self.nodes = nodes
    self.guests = guests
    self.runningMds = Mutex(mds)
    self.mdsConfiguration = mdsConfiguration
    self.tree = tree
    self.exportPath = exportPath
    runningPeers = nodes.map { _ in nil }
    mountedOptions = guests.map { _ in nil }
  }

  /// Writes a random cluster key to a file that only its owner can read.
  private static func writeKey(to path: String) throws {
    var generator = SystemRandomNumberGenerator()
    let key = Data((0..<32).map { _ in UInt8.random(in: 0...255, using: &generator) })
    guard
      FileManager.default.createFile(
        atPath: path, contents: Data((key.base64EncodedString() + "\n").utf8),
        attributes: [.posixPermissions: 0o600])
    else { throw LabError("\(path) cannot be written") }
  }

  // MARK: Peers

  /// Returns the peer on a node once it has registered, starting it if necessary.
  /// - Parameter cold: whether to start a new process with an empty cache.
  @discardableResult
  func peer(_ index: Int, cold: Bool = false) async throws -> Daemon {
    let node = nodes[index]
    let cache = network.directory + "/cache\(index + 1)"
    if cold {
      try await stopPeer(index)
      try? FileManager.default.removeItem(atPath: cache)
      warmPeers.remove(index)
    }
    if let peer = runningPeers[index], peer.isRunning { return peer }
    try FileManager.default.createDirectory(atPath: cache, withIntermediateDirectories: true)
    startCount += 1
    let peer = try await Daemon.start(
      "peer\(index + 1)-\(startCount)", on: node,
      configuration: """
        role: peer
        mds: \(mdsNode.address):2049
        listen: \(node.address):2049
        cache:
          path: \(cache)
          bytes: 1GiB
          memory_bytes: 64MiB
          free_space_floor: 64MiB
        locality: {\(Self.place(of: node, index, racks: racks))}
        gossip:
          listen: \(node.address):7946
          key_file: \(network.directory)/key
        admin:
          token_file: \(network.directory)/token
        """)
    runningPeers[index] = peer
    try await eventually("\(peer.name) has registered") {
      try await mdsStatus().registered.contains("\(node.address):2049")
    }
    return peer
  }

  /// Runs an admin command against the peer on a node, from that node.
  func order(_ index: Int, _ words: String...) async throws -> String {
    try await nodes[index].run(
      [try Daemon.program("p2pnfs")] + words + ["--token-file", network.directory + "/token"],
      within: .seconds(90))
  }

  /// Stops the peer on a node with SIGTERM if it is running.
  func stopPeer(_ index: Int) async throws {
    if let peer = runningPeers[index], peer.isRunning { try await peer.terminate() }
    runningPeers[index] = nil
  }

  /// Kills the peer on a node with SIGKILL.
  func killPeer(_ index: Int) async throws {
    await runningPeers[index]?.kill()
    runningPeers[index] = nil
  }

  /// Restarts the stopped MDS with the same address and state directory.
  /// - Parameter configuration: replaces the one that the cluster started with.
  nonisolated func startMdsAgain(prefix: [String] = [], configuration: String? = nil) async throws {
    let mds = try await Daemon.start(
      "mds", on: mdsNode, configuration: configuration ?? mdsConfiguration, prefix: prefix)
    runningMds.withLock { $0 = mds }
  }

  nonisolated func mdsStatus() async throws -> NodeStatus {
    try await mds.status(as: NodeStatus.self)
  }

  // MARK: Clients

  /// Returns a client that has the export mounted.
  ///
  /// It remounts only if the options differ, because a stock client that unmounts waits for any
  /// data server that was killed.
  /// - Parameter options: the mount options. If nil, the current ones are kept, or vers=4.2 is
  ///   used.
  @discardableResult
  func client(_ index: Int, options wanted: String? = nil) async throws -> Guest {
    let guest = guests[index]
    let options = wanted ?? mountedOptions[index] ?? "vers=4.2"
    if mountedOptions[index] == options { return guest }
    if mountedOptions[index] != nil {
      try await guest.unmount(Cluster.mountPoint)
      mountedOptions[index] = nil
    }
    try await guest.mount(
      mdsNode.address, path: Cluster.pseudoPath, at: Cluster.mountPoint, options: options,
      port: relay == nil ? 2049 : 2050)
    mountedOptions[index] = options
    return guest
  }

  /// Notes that a test has unmounted the export on a client.
  func forgetMount(_ index: Int) { mountedOptions[index] = nil }

  /// Mounts the export again on a client that has unmounted it.
  func mountAgain(_ index: Int) async throws {
    let options = mountedOptions[index]
    mountedOptions[index] = nil
    try await client(index, options: options)
  }

  /// Reads the tree through a peer, unless its cache is already warm.
  func warm(_ index: Int) async throws {
    guard !warmPeers.contains(index) else { return }
    try await peer(index)
    let guest = try await client(index)
    _ = try await seen(Look.checksums, by: guest)
    warmPeers.insert(index)
  }

  /// Records that a client has read the tree through a peer.
  func isWarm(_ index: Int) { warmPeers.insert(index) }

  // MARK: Expected and actual output

  /// Returns the output of a shell command in the exported directory on the host. The result is
  /// cached.
  func expected(_ command: String, in folder: String = "tree") async throws -> String {
    if let known = expectations[command + "\0" + folder] { return known }
    let text = try await mdsNode.run(
      ["sh", "-c", "cd \"$0\" && \(command)", exportPath + "/" + folder], within: .seconds(120))
    expectations[command + "\0" + folder] = text
    return text
  }

  /// Returns the output of the same command on a client.
  nonisolated func seen(
    _ command: String, by guest: Guest, in folder: String = "tree",
    within limit: Duration = .seconds(120)
  ) async throws -> String {
    try await guest.check(
      "export LC_ALL=C.UTF-8; cd \(Cluster.mountPoint)/\(folder) && \(command)", within: limit)
  }

  func close() async { await network.close() }
}

/// Commands whose output must be the same on the host and on every client.
enum Look {
  static let find = "find . | sort"
  static let list = "ls -lR --time-style=full-iso"
  static let stat =
    "find . -print0 | sort -z | xargs -0 stat --printf "
    + "'%n: %F %A inode=%i links=%h owner=%u:%g=%U:%G size=%s blocks=%b time=%.X,%.Y,%.Z\\n'"
  static let checksums =
    "find . -type f -print0 | sort -z | xargs -0 -n 100 -P 4 stdbuf -oL md5sum | sort -k 2"
}

/// Describes the first line in which two texts differ, or returns nil if they are equal.
func difference(_ seen: String, _ expected: String) -> String? {
  if seen == expected { return nil }
  let (seenLines, expectedLines) = (
    seen.split(separator: "\n", omittingEmptySubsequences: false),
    expected.split(separator: "\n", omittingEmptySubsequences: false)
  )
  for (one, other) in zip(seenLines, expectedLines) where one != other {
    return "seen \(one)\nexpected \(other)"
  }
  return "seen \(seenLines.count) lines, expected \(expectedLines.count)"
}

/// A trait that gives a suite's tests one shared cluster and stops it when the suite ends.
struct SharedCluster: SuiteTrait, TestScoping {
  var fileCount: Int
  var byteCount: Int
  var access = "ro"
  var squash = "root"
  var files: [MadeFile] = []
  var nodeCount = 2
  var racks = 0
  var leaseSeconds = 90
  var breaks = 0
  var delegatesWriting = false
  var servesPrivate = false
  var sharesAddresses = false
  var isolatesMounts = false

  @TaskLocal static var current: Cluster?

  /// Returns the cluster of the current suite.
  static func get() throws -> Cluster {
    guard let current else { throw LabError("no cluster: the suite lacks its trait") }
    return current
  }

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    let cluster = try await Cluster.start(
      fileCount: fileCount, byteCount: byteCount, access: access, squash: squash, files: files,
      nodeCount: nodeCount, racks: racks, leaseSeconds: leaseSeconds, breaks: breaks,
      delegatesWriting: delegatesWriting, servesPrivate: servesPrivate,
      sharesAddresses: sharesAddresses,
      isolatesMounts: isolatesMounts)
    do {
      try await Self.$current.withValue(cluster) { try await body() }
    } catch {
      await cluster.close()
      throw error
    }
    await cluster.close()
  }
}

extension Trait where Self == SharedCluster {
  /// Gives the suite one shared cluster.
  static func cluster(
    fileCount: Int, byteCount: Int, access: String = "ro", squash: String = "root",
    files: [MadeFile] = [], nodeCount: Int = 2, racks: Int = 0, leaseSeconds: Int = 90,
    breaks: Int = 0, delegatesWriting: Bool = false, servesPrivate: Bool = false,
    sharesAddresses: Bool = false,
    isolatesMounts: Bool = false
  ) -> Self {
    SharedCluster(
      fileCount: fileCount, byteCount: byteCount, access: access, squash: squash, files: files,
      nodeCount: nodeCount, racks: racks, leaseSeconds: leaseSeconds, breaks: breaks,
      delegatesWriting: delegatesWriting, servesPrivate: servesPrivate,
      sharesAddresses: sharesAddresses,
      isolatesMounts: isolatesMounts)
  }
}
