import AdminAPI
import Foundation
import Support

/// An MDS on one node, and a peer on each of the other nodes.
///
/// ```
///   mds          node1               node2
///    │      peer-node1  guest   peer-node2  guest
///    └──────────┴─────────┴─────────┴─────────┘
/// ```
///
/// Nothing runs until it is started, so the caller can first create files and change the
/// configurations. Closing the network stops everything.
public struct Cluster: Sendable {
  /// How long after a change the MDS serves a file itself. Until then, the file could change again
  /// without getting a new change attribute.
  public static let settlingTime = Duration.seconds(3)

  /// The MDS. It exports ``exportPath`` as `/export`, read-only and to every host.
  ///
  /// Its `localities` give each node, and the guests that this cluster boots on it, the locality of
  /// that node's peer. Other hosts of the subnet get only the zone. On loopback, `localities` is
  /// not set.
  public let mds: Server<MDSConfiguration>
  /// The peer of each of the ``nodes``.
  public private(set) var peers: [Server<PeerConfiguration>] = []
  /// The nodes other than that of the MDS.
  public let nodes: [Node]
  /// The cluster key, which every daemon uses by default.
  public let keyFile: String
  /// An admin token. No daemon uses it by default.
  public let tokenFile: String

  public var network: Network { mds.node.network }
  /// The directory of the default export, which is empty at first.
  public var exportPath: String { network.directory + "/export" }

  /// Creates the nodes `mds` and `node1`, `node2` and so on, all in one zone.
  /// - Parameter racks: the number of racks, which get nodes round-robin, or 0 for none. The MDS is
  ///   in the first.
  /// - Throws: ``LabError`` if a node or a file cannot be created.
  public init(on network: Network, nodeCount: Int, racks: Int = 0) async throws {
    let mdsNode = try await network.node("mds")
    try self.init(mdsNode: mdsNode, nodes: await network.nodes("node", nodeCount), racks: racks)
  }

  /// Creates a cluster on existing nodes. A network can have only one cluster.
  /// - Throws: if the key or the exported directory cannot be created.
  public init(mdsNode: Node, nodes: [Node], racks: Int = 0) throws {
    let network = mdsNode.network
    self.nodes = nodes
    keyFile = try network.makeKey()
    tokenFile = try network.makeKey("token")
    mds = Self.makeMDS("mds", on: mdsNode, keyFile: keyFile)
    try FileManager.default.createDirectory(atPath: exportPath, withIntermediateDirectories: true)
    var localities = [network.subnet + ".0.0/16": Locality(zone: "one")]
    for (index, node) in nodes.enumerated() {
      let rack = racks > 0 ? "rack\(index % racks + 1)" : nil
      let locality = Locality(zone: "one", rack: rack, node: node.name)
      let peer = makePeer(on: node)
      peer.configuration.locality = locality
      peers.append(peer)
      for range in [node.address + "/32", node.guestRange] { localities[range] = locality }
    }
    if racks > 0 { mds.configuration.locality = Locality(zone: "one", rack: "rack1", node: "mds") }
    // On loopback all peers connect from 127.0.0.1, so they must declare their own localities.
    if network.kind == .namespaces { mds.configuration.localities = localities }
  }

  /// Gives each peer a tmpfs for the records of its mounts, as its systemd unit does.
  public func useRuntimeDirectories() {
    let script = #"mkdir -p $0 && mount -t tmpfs tmpfs $0 && RUNTIME_DIRECTORY=$0 exec "$@""#
    for peer in peers {
      peer.prefix = ["unshare", "--mount", "sh", "-c", script, network.directory + "/runtime"]
    }
  }

  /// Returns another MDS with a state directory of its own, such as a standby. It has the default
  /// export and the `localities` of ``mds``.
  public func makeMDS(_ name: String, on node: Node) -> Server<MDSConfiguration> {
    let other = Self.makeMDS(name, on: node, keyFile: keyFile)
    other.configuration.localities = mds.configuration.localities
    return other
  }

  private static func makeMDS(_ name: String, on node: Node, keyFile: String)
    -> Server<MDSConfiguration>
  {
    let directory = node.network.directory
    var export = Export(path: directory + "/export")
    export.isSecure = node.network.kind == .namespaces
    let (nfs, gossip, admin) = addresses(on: node)
    var configuration = MDSConfiguration(
      exports: [export], stateDirectory: "\(directory)/state-\(name)")
    configuration.listen = nfs
    configuration.gossip = GossipConfiguration(listen: gossip, keyFile: keyFile)
    configuration.admin.listen = admin
    return Server(name: name, node: node, configuration: configuration, mds: nil)
  }

  /// Returns another peer with a cache of its own. It is not added to ``peers``.
  /// - Parameter name: by default, `peer-` and the name of the node.
  public func makePeer(_ name: String? = nil, on node: Node) -> Server<PeerConfiguration> {
    let name = name ?? "peer-" + node.name
    let (nfs, gossip, admin) = Self.addresses(on: node)
    let configuration = PeerConfiguration(
      listen: nfs, cache: PeerConfiguration.Cache(path: "\(network.directory)/cache-\(name)"),
      gossip: GossipConfiguration(listen: gossip, keyFile: keyFile),
      admin: AdminConfiguration(listen: admin))
    return Server(name: name, node: node, configuration: configuration, mds: mds)
  }

  /// Returns the standard ports in a namespace, and free ports on loopback.
  private static func addresses(on node: Node) -> (nfs: String, gossip: String, admin: String) {
    let host = node.address
    if node.namespace == nil { return (host + ":0", host + ":0", host + ":0") }
    return (host + ":2049", host + ":7946", "127.0.0.1:9701")
  }

  /// Starts the peers that are not running, and waits until the MDS offers all peers to clients.
  /// - Throws: ``LabError`` if a peer does not start or register.
  public func startPeers() async throws {
    let running = peers.filter(\.isRunning)
    for peer in peers where !peer.isRunning { try await peer.start() }
    for peer in running { try await waitUntilRegistered(peer) }
  }

  /// Waits until the MDS offers a running peer to clients again, as after a restart of the MDS.
  /// - Throws: ``LabError`` with the peer's log after a minute.
  public func waitUntilRegistered(_ peer: Server<PeerConfiguration>) async throws {
    let daemon = try peer.daemon
    var address = daemon.ready.nfs?.description ?? ""
    address.replace("0.0.0.0:", with: peer.node.address + ":")
    let end = ContinuousClock.now + .seconds(60)
    while try await !mds.status().registeredAddresses.contains(address) {
      guard ContinuousClock.now < end else {
        throw LabError("\(peer.name) has not registered", logTail: daemon.logTail)
      }
      try await Task.sleep(for: .milliseconds(50))
    }
  }

  /// Boots a guest that has the locality of its node. The parameters are those of `Guest.boot`.
  /// - Throws: ``LabError`` if the guest does not come up.
  public func boot(
    _ name: String, on node: Node, userland: Guest.Userland = .busybox,
    sharesNodeAddress: Bool = false, memoryMiB: Int = 256, modules: [String] = []
  ) async throws -> Guest {
    try await Guest.boot(
      name, on: node, address: network.reserveAddress(beside: node), userland: userland,
      sharesNodeAddress: sharesNodeAddress, memoryMiB: memoryMiB, modules: modules)
  }

  /// Boots the guests `client1`, `client2` and so on in parallel, one on each of the ``nodes``.
  /// - Throws: ``LabError`` if a guest does not come up.
  public func bootGuests(
    userland: Guest.Userland = .busybox, sharesNodeAddress: Bool = false, memoryMiB: Int = 256,
    modules: [String] = []
  ) async throws -> [Guest] {
    try await nodes.indices.concurrentMap { index in
      try await self.boot(
        "client\(index + 1)", on: self.nodes[index], userland: userland,
        sharesNodeAddress: sharesNodeAddress, memoryMiB: memoryMiB, modules: modules)
    }
  }

  /// Mounts an export of the MDS on a guest.
  /// - Throws: ``LabError`` if the mount fails.
  public func mount(
    on guest: Guest, path: String = "/export", at directory: String = "/mnt/nfs",
    options: String = "vers=4.2"
  ) async throws {
    try await guest.mount(mds.node.address, path: path, at: directory, options: options)
  }
}

extension StatusDocument {
  /// The peers that an MDS offers to clients, as `ADDRESS:PORT`.
  public var registeredAddresses: Set<String> {
    Set(peers.filter { $0.state == "registered" }.map(\.address))
  }
}
