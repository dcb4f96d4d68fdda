import AdminAPI
import Foundation
import Synchronization

extension Cluster {
  /// One `p2pnfsd` of a cluster. It keeps its configuration and its directories across restarts.
  public final class Server<Configuration: DaemonConfiguration>: Sendable {
    private struct State {
      var configuration: Configuration
      var program: String?
      var prefix: [String] = []
      var daemon: Daemon?
    }

    /// The base name of its configuration file and its log.
    public let name: String
    public let node: Node
    private let mds: Server<MDSConfiguration>?
    private let state: Mutex<State>

    init(name: String, node: Node, configuration: Configuration, mds: Server<MDSConfiguration>?) {
      self.name = name
      self.node = node
      self.mds = mds
      state = Mutex(State(configuration: configuration))
    }

    /// The configuration for the next start or reload. A start replaces port 0 in `listen` with the
    /// port that the daemon got, so that clients find it again after a restart.
    public var configuration: Configuration {
      get { state.withLock { $0.configuration } }
      set { state.withLock { $0.configuration = newValue } }
    }

    /// The `p2pnfsd` of another build, or nil for this build's.
    public var program: String? {
      get { state.withLock { $0.program } }
      set { state.withLock { $0.program = newValue } }
    }

    /// A command that starts the daemon, such as `prlimit` and its options.
    public var prefix: [String] {
      get { state.withLock { $0.prefix } }
      set { state.withLock { $0.prefix = newValue } }
    }

    /// The directory in which a peer keeps the state of its mounts. A reboot would empty it.
    public var runtimeDirectory: String { "\(node.network.directory)/run-\(name)" }

    /// What precedes the daemon's command. Like the package, it names a peer's runtime directory.
    public var launcher: [String] {
      (mds == nil ? [] : ["env", "RUNTIME_DIRECTORY=" + runtimeDirectory]) + prefix
    }

    /// The most recently started process, which may have exited.
    /// - Throws: ``LabError`` if the server has never been started.
    public var daemon: Daemon {
      get throws {
        guard let daemon = state.withLock({ $0.daemon }) else {
          throw LabError("\(name) has not been started")
        }
        return daemon
      }
    }

    public var isRunning: Bool { (try? daemon.isRunning) == true }

    /// Writes the configuration file without starting the daemon.
    /// - Returns: its path.
    /// - Throws: if an override is malformed or the file cannot be written.
    @discardableResult
    public func writeConfiguration() throws -> String {
      var written: any DaemonConfiguration = configuration
      if var peer = written as? PeerConfiguration, peer.mds.isEmpty, let mds {
        let port = Daemon.Endpoint(mds.configuration.listen)?.port ?? 2049
        peer.mds = ["\(mds.node.address):\(port)"]
        written = peer
      }
      let path = "\(node.network.directory)/\(name).yml"
      try written.yaml().write(toFile: path, atomically: true, encoding: .utf8)
      return path
    }

    /// Changes the configuration, starts the daemon and waits for its ready line. A daemon that is
    /// still running is stopped first. A peer is ready only after it has reached the MDS.
    /// - Throws: ``LabError`` with the log's tail if it exits early or is not ready within `limit`.
    @discardableResult
    public func start(
      within limit: Duration = .seconds(60), _ change: (inout Configuration) -> Void = { _ in }
    ) async throws -> Daemon {
      try await stop()
      change(&configuration)
      let command = [
        try program ?? Daemon.program("p2pnfsd"), "--config", try writeConfiguration(),
      ]
      let daemon = try await Daemon.start(
        name, on: node, command: launcher + command, within: limit)
      state.withLock { $0.daemon = daemon }
      if configuration.listen.hasSuffix(":0"), let nfs = daemon.ready.nfs {
        configuration.listen = nfs.description
      }
      return daemon
    }

    /// Changes the configuration and sends SIGHUP. It does not wait until the change is applied.
    /// - Throws: ``LabError`` if the server has never been started.
    public func reload(_ change: (inout Configuration) -> Void = { _ in }) throws {
      change(&configuration)
      try writeConfiguration()
      try daemon.reload()
    }

    /// Reloads, and waits until the daemon has logged that it has applied the configuration.
    /// - Throws: ``LabError`` if it does not.
    public func apply(_ change: (inout Configuration) -> Void) async throws {
      func reloads() throws -> Int {
        try String(contentsOfFile: daemon.logPath, encoding: .utf8)
          .components(separatedBy: "configuration reloaded").count
      }
      let before = try reloads()
      try reload(change)
      try await eventually("\(name) has reloaded") { try reloads() > before }
    }

    /// Shuts the daemon down if it is running, and waits until it has exited.
    /// - Throws: ``LabError`` if it had to be killed.
    public func stop() async throws {
      if isRunning { try await daemon.terminate() }
    }

    /// Sends SIGKILL to the daemon if it is running, and waits until it has exited.
    public func kill() async { try? await daemon.kill() }

    /// Returns the daemon's status.
    /// - Throws: ``LabError`` if it does not respond.
    public func status() async throws -> StatusDocument { try await daemon.status() }

    /// Runs `p2pnfs` on this server's node, with `--admin` set to the daemon's address.
    /// - Returns: its standard output.
    /// - Throws: ``LabError`` if it fails. `Node.attempt` runs a command that may fail.
    @discardableResult
    public func command(_ words: String...) async throws -> String {
      let admin = try daemon.ready.admin.map { ["--admin", $0.description] } ?? []
      return try await node.run([Daemon.program("p2pnfs")] + words + admin, within: .seconds(90))
    }
  }
}
