import AdminAPI
import Logging
import MetadataServer
import NIOCore
import NIOPosix
import PeerServer
import ServiceLifecycle
import Settings

/// The MDS or a peer of an ``InProcessCluster``. Every method blocks.
public final class InProcessNode {
  /// The address on which the node listens.
  public let address: String
  /// The NFS port, which stays the same across restarts.
  public private(set) var port = 0
  private var adminPort = 0
  private let configuration: String
  private let logger: Logger
  private let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.any()
  private var running: (services: ServiceGroup, end: EventLoopFuture<Void>)?

  init(address: String, logger: Logger, configuration: String) {
    self.address = address
    self.logger = logger
    self.configuration = configuration
  }

  /// Starts a stopped node with the state or the cache that it had, and waits until it is ready.
  /// - Throws: the error that ended the node, or ``InProcessCluster/Failure``.
  public func start() throws {
    precondition(running == nil, "the node is running")
    let text = """
      \(configuration)
      listen: \(address):\(port)
      admin: {listen: "\(address):0"}
      gossip: {listen: "\(address):0", key_file: /unused}
      """
    let settings = try NodeSettings.read(Array(text.utf8), file: "/node.yml")
    let ready = loop.makePromise(of: String.self)
    let onReady: @Sendable (String) -> Void = { ready.succeed($0) }
    let keys = KeyRing(InProcessCluster.keys)
    let role: any Service
    switch settings {
    case .mds(let mds):
      role = MetadataRole(settings: mds, keys: keys, logger: logger, onReady: onReady)
    case .peer(var peer):
      peer.isPortProtected = true
      role = PeerRole(settings: peer, keys: keys, logger: logger, onReady: onReady)
    }
    let services = ServiceGroup(
      services: [role], gracefulShutdownSignals: [], cancellationSignals: [], logger: logger)
    let end = loop.makeFutureWithTask { try await services.run() }
    running = (services, end)
    end.cascadeFailure(to: ready)
    let timeout = loop.scheduleTask(in: .seconds(60)) {
      ready.fail(InProcessCluster.Failure(description: "this node did not start:\n\(text)"))
    }
    defer { timeout.cancel() }
    // The line is `ready role=ROLE nfs=HOST:PORT admin=HOST:PORT`.
    let words = try ready.futureResult.wait().split { $0 == " " || $0 == ":" }
    let ports = words.compactMap { Int($0) }
    port = ports[0]
    adminPort = ports[1]
  }

  /// Stops the node as SIGINT does, if it is running.
  /// - Throws: the error that ended the node.
  public func stop() throws {
    guard let (services, end) = running else { return }
    running = nil
    try loop.makeFutureWithTask { await services.triggerGracefulShutdown() }.wait()
    try end.wait()
  }

  /// Stops and starts the node.
  /// - Throws: the error of ``stop()`` or ``start()``.
  public func restart() throws {
    try stop()
    try start()
  }

  /// A client of the node's admin API.
  public var admin: AdminClient {
    AdminClient(host: address, port: adminPort, timeout: .seconds(60))
  }

  /// Returns what `p2pnfs status` shows. Counters start at zero after a restart.
  /// - Throws: `AdminClient.Failure`.
  public func status() throws -> StatusDocument {
    let client = admin
    return try loop.makeFutureWithTask { try await client.status() }.wait()
  }

  /// Returns one counter of ``status()``.
  /// - Throws: ``InProcessCluster/Failure`` if there is no such counter, or `AdminClient.Failure`.
  public func counter(_ name: String) throws -> Int {
    guard let value = try status().counters[name] else {
      throw InProcessCluster.Failure(description: "there is no counter named \(name)")
    }
    return value
  }

  /// Makes a peer drain.
  /// - Throws: the error of the request.
  public func drain() throws {
    let client = admin
    _ = try loop.makeFutureWithTask { try await client.perform(.drain) }.wait()
  }

  /// Returns the sum of a metric's samples.
  /// - Throws: the error of the request.
  public func metric(_ name: String) throws -> Int {
    let client = admin
    let reply = try loop.makeFutureWithTask { try await client.get("/metrics") }.wait()
    return String(decoding: reply.body, as: UTF8.self).split(separator: "\n")
      .filter { $0.hasPrefix("p2pnfs_" + name) }
      .reduce(0) { $0 + (Int($1.split(separator: " ").last ?? "") ?? 0) }
  }
}
