public import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  package static let configurationRejected = Self(
    "configuration_rejected",
    summary: "the peer cannot use its configuration, and runs only because mounts depend on it",
    remedy: "correct the configuration and restart the peer; after a reboot it would not start")
}

/// The configuration with which a peer last became ready, and copies of the files that it names.
/// A peer whose mounts are waiting starts with it if it cannot start with the current one.
public enum LastConfiguration {
  /// How long the current files may take to load while mounts wait.
  private static let timeLimit = Duration.seconds(5)

  private struct State {
    /// The text of the configuration file, if this process has started with it.
    var text: [UInt8]?
    var problem: Problem?
  }

  private static let state = Mutex(State())

  /// Why this process has not started with the current configuration.
  package static var problem: Problem? { state.withLock { $0.problem } }

  /// Whether a restart after a failure would use another configuration than this process.
  package static var hasAlternative: Bool {
    guard problem == nil, let last = RuntimeDirectory.read("peer.yml") else { return false }
    return state.withLock { $0.text } != last
  }

  /// Loads the configuration with which to start. It blocks.
  /// - Parameter prepare: reads the files that a configuration names.
  /// - Throws: the error of the current configuration, unless the last one is used instead.
  public static func load<Loaded: Sendable>(
    file: String, prepare: @escaping @Sendable (NodeSettings) throws -> Loaded
  ) throws -> Loaded {
    let current: @Sendable () throws -> Loaded = {
      let text = try Settings.FileContents.configuration(file, limit: YAMLDocument.byteLimit)
      state.withLock { $0.text = text }
      return try prepare(NodeSettings.read(text, file: file))
    }
    guard RuntimeDirectory.hasWaitingMounts, let saved else { return try current() }
    let reason: String
    switch within(timeLimit, { Result(catching: current) }) {
    case .success(let loaded):
      guard state.withLock({ $0.text }) == RuntimeDirectory.read("failed.yml"),
        let failure = RuntimeDirectory.read("failure")
      else { return loaded }
      reason = String(decoding: failure, as: UTF8.self)
    case .failure(let error): reason = "\(error)"
    case nil: reason = "it or a file that it names does not respond; keep them on a local disk"
    }
    guard let loaded = try? prepare(saved) else { return try current() }
    state.withLock {
      $0.problem = Problem(
        .configurationRejected, subject: file, detail: reason.replacing("\n", with: "; "))
    }
    return loaded
  }

  /// Records that the peer is ready.
  public static func save() {
    RuntimeDirectory.write(nil, to: "failure")
    guard problem == nil, let text = state.withLock({ $0.text }),
      let settings = try? NodeSettings.read(text, file: "peer.yml")
    else { return }
    RuntimeDirectory.write(text, to: "peer.yml")
    // The files may be on a mount that only this process can serve.
    within(timeLimit) { saveFiles(of: settings) }
  }

  /// Copies the keys, tokens and certificates. Call it after a reload, which has verified them.
  public static func saveFiles(of current: NodeSettings) {
    guard problem == nil, case .peer(var settings) = current else { return }
    settings.forEachFile { name, path in
      if let bytes = try? WholeFile.read(path) { RuntimeDirectory.write(bytes, to: name) }
    }
  }

  /// Records that the peer has ended with an error. The next start tries the other configuration.
  public static func recordFailure(_ error: any Error) {
    let text = state.withLock { $0.text }
    RuntimeDirectory.write(text, to: "failed.yml")
    RuntimeDirectory.write(hasAlternative ? Array("\(error)".utf8) : nil, to: "failure")
  }

  private static var saved: NodeSettings? {
    guard let directory = RuntimeDirectory.path,
      case .peer(var settings) = try? NodeSettings.load(file: directory + "/peer.yml")
    else { return nil }
    settings.forEachFile { name, path in path = directory + "/" + name }
    return .peer(settings)
  }
}

extension PeerSettings {
  /// Calls `body` with the key and the path of each file without which a peer does not start.
  fileprivate mutating func forEachFile(_ body: (_ key: String, _ path: inout String) -> Void) {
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
