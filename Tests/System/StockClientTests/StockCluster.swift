import AdminAPI
import Foundation
import Lab
import Testing

/// The path at which every client mounts the export.
let mountPoint = "/mnt/nfs"

/// A trait that gives a suite or a single test one ``StockCluster``, and stops it afterwards.
struct SharedCluster: SuiteTrait, TestTrait, TestScoping {
  /// The minimum size of the tree.
  var fileCount: Int
  var byteCount: Int
  var isWritable = false
  var squash = Export.Squash.root
  /// Further files, next to the tree.
  var files: [MadeFile] = []
  /// The number of nodes, each with a peer and a client.
  var nodeCount = 2
  var racks = 0
  var leaseSeconds = 90
  /// How many client connections to the MDS are broken while in use.
  var breaks = 0
  /// Whether each client uses its node's address, as its peer does.
  var sharesAddresses = false
  /// Whether the export has `serve.metadata` and `serve.private`, and each client mounts its peer.
  var mountsPeers = false
  /// Changes the cluster before the MDS starts.
  var prepare: @Sendable (Cluster) -> Void = { _ in }

  @TaskLocal static var current: StockCluster?

  /// Returns the cluster of the current suite.
  static func get() throws -> StockCluster {
    guard let current else { throw LabError("no cluster: the suite lacks its trait") }
    return current
  }

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let cluster = try await StockCluster(self, on: network)
      try await Self.$current.withValue(cluster) { try await body() }
    }
  }
}

/// A running `Cluster` with a stock Linux client on each node. It exports a ``Tree`` as `tree`, and
/// remembers what the tests of a suite have mounted and read.
@dynamicMemberLookup
actor StockCluster {
  nonisolated let base: Cluster
  nonisolated let guests: [Guest]
  nonisolated let tree: Tree
  /// Breaks the clients' connections to the MDS.
  private var relay: TCPRelay?
  private let mountsPeers: Bool
  private var mountedOptions: [Int: String] = [:]
  private var expectations: [[String]: String] = [:]

  nonisolated subscript<Value>(dynamicMember path: KeyPath<Cluster, Value>) -> Value {
    base[keyPath: path]
  }

  fileprivate init(_ plan: SharedCluster, on network: Network) async throws {
    let base = try await Cluster(on: network, nodeCount: plan.nodeCount, racks: plan.racks)
    self.base = base
    mountsPeers = plan.mountsPeers
    async let booted = base.bootGuests(
      userland: .whole, sharesNodeAddress: plan.sharesAddresses || plan.mountsPeers,
      modules: Guest.supportsTLS ? Guest.tlsModules : [])
    tree = try await Tree.build(
      at: base.exportPath + "/tree", fileCount: plan.fileCount, byteCount: plan.byteCount,
      on: base.mds.node)
    for file in plan.files { try file.make(in: base.exportPath) }
    let settled = ContinuousClock.now + Cluster.settlingTime
    base.mds.configuration.exports[0].isWritable = plan.isWritable
    base.mds.configuration.exports[0].squash = plan.squash
    base.mds.configuration.exports[0].servesMetadata = plan.mountsPeers
    base.mds.configuration.exports[0].servesPrivate = plan.mountsPeers
    base.mds.configuration.leaseSeconds = plan.leaseSeconds
    plan.prepare(base)
    try await base.mds.start()
    guests = try await booted
    try await Task.sleep(until: settled)
    guard plan.breaks > 0 else { return }
    relay = try await TCPRelay.start(
      on: base.mds.node, port: 2050, target: 2049, breaks: plan.breaks, scale: 100)
  }

  /// Returns the peer on a node, after starting it if necessary.
  /// - Parameter cold: whether to start a new process with an empty cache.
  @discardableResult
  nonisolated func peer(_ index: Int, cold: Bool = false) async throws -> Daemon {
    let peer = base.peers[index]
    if cold {
      try await peer.stop()
      try? FileManager.default.removeItem(atPath: peer.configuration.cache.path)
    }
    if !peer.isRunning {
      try await peer.start()
    }
    return try peer.daemon
  }

  /// Kills the MDS and starts it again.
  nonisolated func crashMDS() async throws {
    await base.mds.kill()
    try await base.mds.start()
  }

  /// Returns a client that has the export mounted.
  ///
  /// It remounts only if the options differ, because a stock client that unmounts waits for any
  /// data server that was killed.
  /// - Parameter options: the mount options. If nil, the current ones are kept, or vers=4.2 is
  ///   used.
  @discardableResult
  func client(_ index: Int, options wanted: String? = nil) async throws -> Guest {
    let options = wanted ?? mountedOptions[index] ?? "vers=4.2"
    if mountedOptions[index] == options { return guests[index] }
    if mountedOptions[index] != nil { try await unmount(index) }
    let guest = guests[index]
    let mds = base.mds.node.address
    if mountsPeers {
      try await peer(index)
      try await guest.mountFromPeer(mds, path: "/export", at: mountPoint, options: options)
    } else {
      try await guest.mount(
        mds, path: "/export", options: options, port: relay == nil ? 2049 : 2050)
    }
    mountedOptions[index] = options
    return guest
  }

  /// Returns an ordinary user's shell on ``client(_:options:)``.
  func user(_ index: Int, options: String? = nil) async throws -> UserShell {
    UserShell(guest: try await client(index, options: options))
  }

  func unmount(_ index: Int, within limit: Duration = .seconds(60)) async throws {
    try await guests[index].unmount(within: limit)
    mountedOptions[index] = nil
  }

  /// Creates a directory in the export, and returns its paths on the clients and on the host.
  nonisolated func makeFolder(_ name: String) throws -> (guest: String, host: String) {
    let host = base.exportPath + "/" + name
    try FileManager.default.createDirectory(atPath: host, withIntermediateDirectories: true)
    return (mountPoint + "/" + name, host)
  }

  /// Creates a directory like ``makeFolder(_:)`` that belongs to the group of ``UserShell``.
  /// Others may read it only if peers would not serve its files otherwise.
  nonisolated func makeProject(_ name: String) throws -> (guest: String, host: String) {
    let paths = try makeFolder(name)
    let mode = mountsPeers ? 0o2770 : 0o2775
    try FileManager.default.setAttributes(
      [.groupOwnerAccountID: UserShell.id, .posixPermissions: mode], ofItemAtPath: paths.host)
    return paths
  }

  /// Runs a shell command on the host, in a directory of the export.
  @discardableResult
  nonisolated func onHost(_ command: String, in folder: String = ".") async throws -> String {
    try await base.mds.node.run(
      ["sh", "-c", "export HOME=/tmp; cd \"$0\" && \(command)", base.exportPath + "/" + folder],
      within: .seconds(120))
  }

  /// Returns the output of a command on the host. It runs only once.
  func expected(_ command: String, in folder: String = "tree") async throws -> String {
    if let known = expectations[[command, folder]] { return known }
    let text = try await onHost(command, in: folder)
    expectations[[command, folder]] = text
    return text
  }

  /// Returns the output of the same command on a client.
  nonisolated func seen(
    _ command: String, by guest: Guest, in folder: String = "tree",
    within limit: Duration = .seconds(120)
  ) async throws -> String {
    try await guest.start(command, in: folder).check(within: limit)
  }
}

/// Runs commands in a guest as an ordinary user.
struct UserShell {
  /// The user and group ID. In a user namespace, the MDS can act only as root.
  static let id: UInt32 = Prerequisites.hasOtherUsers ? 1000 : 0

  let guest: Guest

  func start(_ command: String) throws -> Guest.Job {
    try guest.start(command, as: Guest.User(uid: Self.id, gid: Self.id))
  }

  func run(_ command: String, within limit: Duration = .seconds(60)) async throws -> CommandOutput {
    try await start(command).output(within: limit)
  }

  @discardableResult
  func check(_ command: String, within limit: Duration = .seconds(60)) async throws -> String {
    try await start(command).check(within: limit)
  }
}

/// Commands whose output must be the same on the host and on every client.
enum Look {
  static let find = "find . | sort"
  static let list = "ls -lR --time-style=full-iso"
  /// It omits the atime of the file that was modified in 2037, because every read moves that.
  static let stat =
    "find . -print0 | sort -z | xargs -0 stat --printf "
    + "'%n: %F %A inode=%i links=%h owner=%u:%g=%U:%G size=%s blocks=%b time=%.X,%.Y,%.Z\\n'"
    + " | sed 's/time=[0-9.]*,2145916799/time=,2145916799/'"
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
