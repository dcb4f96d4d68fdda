import Dispatch
import Glibc
public import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  package static let configurationRejected = Self(
    "configuration_rejected",
    summary: "the daemon cannot use its configuration, and runs with an earlier one",
    remedy: "correct the configuration and reload the daemon; restart it if this problem stays")
}

/// The last configuration that worked, and copies in RAM of the files that it names.
///
/// An MDS starts with it if it cannot start with the current one, and so does a peer whose mounts
/// are waiting. It consists of the file with which the daemon last became ready, and of the keys
/// that reloads have applied since. Changes that need a restart have not been tried by a reload.
/// The exports always come from the current file, because earlier ones may admit more.
public enum LastConfiguration {
  /// How long the current files may take to load while mounts wait.
  private static let timeLimit = Duration.seconds(5)
  /// The unit of an MDS names a directory that outlasts a reboot, as its clients' mounts do.
  private static let stateDirectory = getenv("P2PNFSD_LAST_CONFIGURATION").map {
    String(cString: $0)
  }
  private static let directory = stateDirectory ?? RuntimeDirectory.path
  private static let startedName = stateDirectory == nil ? "peer.yml" : "started.yml"
  private static let reloadedName = "reloaded.yml"

  private struct State {
    /// The text of the configuration file, if this process has started with it.
    var text: [UInt8]?
    /// The text that this process has last reloaded.
    var reloaded: [UInt8]?
    var problem: Problem?
    var isReady = false
    /// Whether this is a peer that has not reached an address in `mds`. It can be ready even so.
    var awaitsMDS = false
  }

  private static let state = Mutex(State())

  /// Why this process has not started with the current configuration.
  package static var problem: Problem? { state.withLock { $0.problem } }

  /// Whether a restart after a failure would use another configuration than this process.
  package static var hasAlternative: Bool {
    guard problem == nil, let last = RuntimeDirectory.read(startedName, in: directory) else {
      return false
    }
    return state.withLock { $0.text } != last
  }

  /// Loads the configuration with which to start. It blocks.
  /// - Parameter prepare: reads the files that a configuration names.
  /// - Throws: the error of the current configuration, unless the last one is used instead.
  public static func load<Loaded: Sendable>(
    file: String, prepare: @escaping @Sendable (NodeSettings) throws -> Loaded
  ) throws -> Loaded {
    let current: @Sendable () throws -> Loaded = {
      let text = try text(of: file)
      state.withLock { $0.text = text }
      return try prepare(NodeSettings.read(text, file: file))
    }
    guard let saved, mayUse(saved, insteadOf: file) else { return try current() }
    let isPeer = saved.role == .peer
    let reason: String
    switch isPeer ? within(timeLimit, { Result(catching: current) }) : Result(catching: current) {
    case .success(let loaded):
      guard state.withLock({ $0.text }) == RuntimeDirectory.read("failed.yml"),
        let failure = RuntimeDirectory.read("failure")
      else { return loaded }
      reason = String(decoding: failure, as: UTF8.self)
    case .failure(let error): reason = "\(error)"
    case nil: reason = "it or a file that it names does not respond; keep them on a local disk"
    }
    let last = saved.adoptingExports(of: state.withLock { $0.text } ?? []) ?? saved
    var copied = last
    copied.forEachFile { name, path in path = RuntimeDirectory.path.map { "\($0)/\(name)" } ?? path
    }
    // A peer's original files may be on the mounts that wait for it.
    guard let loaded = (isPeer ? nil : try? prepare(last)) ?? (try? prepare(copied)) else {
      return try current()
    }
    state.withLock { $0.problem = rejection(of: file, reason) }
    return loaded
  }

  package static func text(of file: String) throws -> [UInt8] {
    try Settings.FileContents.configuration(file, limit: YAMLDocument.byteLimit)
  }

  package static func rejection(of file: String, _ reason: String) -> Problem {
    // The subject already names the file, with which most errors begin.
    let errors = reason.split(separator: "\n").map { error in
      guard error.hasPrefix(file + ":") else { return String(error) }
      let rest = error.dropFirst(file.count + 1)
      return rest.first == " " ? String(rest.dropFirst()) : "line \(rest)"
    }
    return Problem(.configurationRejected, subject: file, detail: errors.joined(separator: "; "))
  }

  private static func mayUse(_ saved: NodeSettings, insteadOf file: String) -> Bool {
    guard case .mds(let last) = saved else { return RuntimeDirectory.hasWaitingMounts }
    guard let text = try? text(of: file) else { return false }
    // A server that was to move its state, or to enter or leave an election, could otherwise
    // serve from outdated state or at the same time as another. A trial must not become writable.
    if case .mds(let next) = try? NodeSettings.read(text, file: file) {
      return next.stateDirectory == last.stateDirectory && next.failover == last.failover
        && (last.isTrial || !next.isTrial)
    }
    let hasFailover = text.split(separator: UInt8(ascii: "\n")).contains { line in
      line.drop { $0 == UInt8(ascii: " ") }.starts(with: "failover".utf8)
    }
    return hasFailover == (last.failover != nil)
  }

  /// Keeps a peer's configuration from being saved until `confirmMDS` is called.
  /// - Returns: the last `mds` that worked, if mounts wait.
  package static func awaitMDS() -> [Endpoint] {
    state.withLock { $0.awaitsMDS = true }
    guard RuntimeDirectory.hasWaitingMounts, case .peer(let last) = saved else { return [] }
    return last.mds
  }

  /// Records that the peer has reached an address in `mds`.
  package static func confirmMDS() {
    let isDue = state.withLock { exchange(&$0.awaitsMDS, with: false) && $0.isReady }
    if isDue { DispatchQueue.global().async { save() } }
  }

  /// Records that the daemon is ready.
  public static func save() {
    RuntimeDirectory.write(nil, to: "failure")
    let text = state.withLock { state -> [UInt8]? in
      state.isReady = true
      guard directory != nil, state.problem == nil, !state.awaitsMDS, let text = state.text else {
        return nil
      }
      RuntimeDirectory.write(text, to: startedName, in: directory)
      RuntimeDirectory.write(state.reloaded, to: reloadedName, in: directory)
      return state.reloaded ?? text
    }
    guard let text, let settings = try? NodeSettings.read(text, file: startedName) else { return }
    // The files may be on a mount that only this process can serve.
    within(timeLimit) { saveFiles(of: settings, admin: settings.admin) }
  }

  /// Records that a reload has applied a file.
  /// - Parameter isComplete: whether none of its settings waits for a restart.
  package static func save(reloaded text: [UInt8], isComplete: Bool) {
    state.withLock { state in
      state.reloaded = text
      RuntimeDirectory.write(text, to: reloadedName, in: directory)
      guard isComplete else { return }
      state.text = text
      state.problem = nil
    }
  }

  /// Copies the keys, tokens and certificates. Call it after a reload, which has verified them.
  /// - Parameter admin: the settings with which the admin API runs, because a reload reads no other
  ///   files for it; nil if its files are unusable.
  public static func saveFiles(of current: NodeSettings, admin: AdminSettings?) {
    var settings = current
    if let admin { settings.admin = admin }
    settings.forEachFile { name, path in
      guard admin != nil || !name.hasPrefix("admin.") else { return }
      if let bytes = try? WholeFile.read(path) { RuntimeDirectory.write(bytes, to: name) }
    }
  }

  /// Records that the daemon has ended with an error. The next start tries the other configuration.
  public static func recordFailure(_ error: any Error) {
    let text = state.withLock { $0.text }
    RuntimeDirectory.write(text, to: "failed.yml")
    RuntimeDirectory.write(hasAlternative ? Array("\(error)".utf8) : nil, to: "failure")
  }

  private static var saved: NodeSettings? {
    guard let directory else { return nil }
    let started = try? NodeSettings.load(file: directory + "/" + startedName)
    switch (started, try? NodeSettings.load(file: directory + "/" + reloadedName)) {
    case (.mds(var settings), .mds(let reloaded)):
      settings.exports = reloaded.exports
      settings.localities = reloaded.localities
      settings.tls = reloaded.tls
      settings.gossip.keyFile = reloaded.gossip.keyFile
      return .mds(settings)
    case (.peer(var settings), .peer(let reloaded)):
      settings.tls = reloaded.tls
      return .peer(settings)
    default: return started
    }
  }
}

extension NodeSettings {
  /// Calls `body` with the key and the path of each file without which a daemon does not start.
  fileprivate mutating func forEachFile(_ body: (_ key: String, _ path: inout String) -> Void) {
    switch self {
    case .mds(var settings):
      Self.forEachFile(&settings.gossip, &settings.admin, &settings.tls, body)
      self = .mds(settings)
    case .peer(var settings):
      Self.forEachFile(&settings.gossip, &settings.admin, &settings.tls, body)
      self = .peer(settings)
    }
  }

  private static func forEachFile(
    _ gossip: inout GossipSettings, _ admin: inout AdminSettings, _ tls: inout TLSSettings,
    _ body: (_ key: String, _ path: inout String) -> Void
  ) {
    func visit(_ key: String, _ path: inout String?) {
      guard var changed = path else { return }
      body(key, &changed)
      path = changed
    }
    visit("gossip.key_file", &gossip.keyFile)
    visit("admin.token_file", &admin.tokenFile)
    visit("admin.read_token_file", &admin.readTokenFile)
    visit("tls.client_ca_file", &tls.files.clientCA)
    if var files = admin.tls {
      body("admin.tls.cert_file", &files.certificateFile)
      body("admin.tls.key_file", &files.keyFile)
      admin.tls = files
    }
    if var site = tls.files.site {
      body("tls.ca_file", &site.ca)
      body("tls.cert_file", &site.certificate)
      body("tls.key_file", &site.key)
      tls.files.site = site
    }
  }
}
