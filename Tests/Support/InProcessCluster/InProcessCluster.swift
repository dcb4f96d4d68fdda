import Dispatch
import Foundation
import Logging
import TestSupport

/// A real MDS and real peers in this process, which any user may run.
///
/// The MDS listens on 127.0.0.1. Each peer has a random loopback address of its own, so that it can
/// have a client "on its node" and, with `serve.metadata`, port 2049. Other ports are ephemeral.
/// Every method blocks, so a test uses ``with(_:_:)``.
public final class InProcessCluster {
  /// What a cluster consists of. The texts are YAML, as in the configuration files.
  public struct Configuration {
    /// The number of peers.
    public var peerCount: Int
    /// The exports. Each is served at `/NAME`, from its folder in ``directory``.
    public var exports = [(name: "data", folder: "data", options: "access: rw")]
    /// The exports of the directory /a/b/c of filers on loopback.
    public var filers: [(name: String, port: Int, options: String)] = []
    /// Whether the exports admit only callers on reserved ports, which need root.
    public var isSecure = false
    /// The size of each peer's cache in RAM.
    public var memoryBytes = 16 << 20
    /// The size of each peer's cache on disk.
    public var cacheBytes = 64 << 20
    /// Further top-level keys of the MDS's configuration.
    public var mds = ""
    /// Further top-level keys of each peer's configuration.
    public var peer = ""
    /// The logger of all nodes.
    public var logger = quiet

    public init(peerCount: Int = 1) { self.peerCount = peerCount }
  }

  /// A node did not start, or something did not happen within a minute.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
  }

  /// The cluster keys, with which a test can join as a further member.
  public static let keys: [[UInt8]] = [Array(0..<32)]

  /// Contains the exports, the state of the MDS and the caches.
  public let directory: TemporaryDirectory
  /// The MDS.
  public let mds: InProcessNode
  /// The peers.
  public private(set) var peers: [InProcessNode] = []
  /// The link from each peer to the MDS.
  public private(set) var links: [InProcessLink] = []

  /// Starts the nodes and waits until all peers know each other.
  /// - Throws: the error that ended a node, or ``Failure``.
  public init(_ configuration: Configuration, in directory: TemporaryDirectory) throws {
    let base = directory.path
    let open = "clients: [127.0.0.0/8], secure: \(configuration.isSecure), squash: none"
    // Most tests are about the MDS's own mounts, so a test asks for a peer's mount.
    func serving(_ options: String) -> String {
      options.contains("serve:") ? options : "serve: {metadata: false}, " + options
    }
    var exports = try configuration.exports.map { name, folder, options in
      try FileManager.default.createDirectory(
        atPath: "\(base)/\(folder)", withIntermediateDirectories: true,
        attributes: [.posixPermissions: 0o755])
      return "{path: \(base)/\(folder), pseudo: /\(name), \(open), \(serving(options))}"
    }
    exports += configuration.filers.map { name, port, options in
      "{filer: \"127.0.0.1:/a/b/c\", filer_port: \(port), filer_delegates: false, "
        + "pseudo: /\(name), \(open), \(serving(options))}"
    }
    self.directory = directory
    mds = InProcessNode(
      address: "127.0.0.1", logger: configuration.logger,
      configuration: """
        role: mds
        state_dir: \(base)/state
        exports: [\(exports.joined(separator: ", "))]
        \(configuration.mds)
        """)
    try mds.start()
    let network = "127.\(Int.random(in: 1...254)).\(Int.random(in: 0...255))"
    for number in 0..<configuration.peerCount {
      links.append(try InProcessLink(to: mds))
      let peer = InProcessNode(
        address: "\(network).\(number + 1)", logger: configuration.logger,
        configuration: """
          role: peer
          mds: 127.0.0.1:\(links[number].port)
          locality: {node: peer\(number)}
          cache:
            path: \(base)/cache\(number)
            bytes: \(configuration.cacheBytes)
            memory_bytes: \(configuration.memoryBytes)
            free_space_floor: 0
          \(configuration.peer)
          """)
      peers.append(peer)
      try peer.start()
    }
    try wait(for: "gossip") { try peers.allSatisfy { try $0.counter("members") >= peers.count } }
  }

  deinit {
    // The peers need the MDS to unregister.
    for node in peers + [mds] { try? node.stop() }
  }

  /// Runs `body` with a new cluster on a thread that may block, and then stops the cluster.
  /// - Throws: the error of ``init(_:in:)`` or of `body`.
  public static func with(
    _ configuration: Configuration = Configuration(),
    _ body: (InProcessCluster) async throws -> Void
  ) async throws {
    try await withTaskExecutorPreference(BlockingExecutor()) {
      try await body(InProcessCluster(configuration, in: TemporaryDirectory()))
    }
  }

  /// Polls until `condition` is true.
  /// - Throws: ``Failure`` after a minute, or the error of `condition`.
  public func wait(for event: String, until condition: () throws -> Bool) throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while try !condition() {
      guard ContinuousClock.now < deadline else {
        throw Failure(description: "timed out while waiting for \(event)")
      }
      usleep(50_000)
    }
  }
}

/// Runs a task outside the cooperative thread pool, whose few threads the nodes need.
private final class BlockingExecutor: TaskExecutor {
  private let queue = DispatchQueue(label: "InProcessCluster")

  func enqueue(_ job: consuming ExecutorJob) {
    let unowned = UnownedJob(job)
    queue.async { unowned.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}
