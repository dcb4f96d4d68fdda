import AdminServer
import Dispatch
import Glibc
import Logging
import Settings
import Supervision
import Telemetry

/// Reloads the configuration on SIGHUP. The cluster keys and the settings that can change at run
/// time are applied immediately; other changes are logged as requiring a restart. Of an invalid
/// configuration, only the valid exports are applied, and that is a problem until a reload
/// succeeds.
struct Reload: Sendable {
  let file: String
  /// The admin API keeps the file names with which it started.
  let admin: (access: AdminAccess, settings: AdminSettings)
  let settings: LiveSettings
  let keys: KeyRing
  let problems: ProblemTracker
  let logger: Logger

  /// Reloads on every SIGHUP until the returned source is cancelled.
  func onHangUp() -> any DispatchSourceSignal {
    signal(SIGHUP, SIG_IGN)
    let source = DispatchSource.makeSignalSource(
      signal: SIGHUP, queue: DispatchQueue(label: "reload"))
    source.setEventHandler { run() }
    source.resume()
    return source
  }

  /// Sends SIGHUP to this process whenever `watch` reports a change, until the task is cancelled.
  static func onChange(of watch: ConfigurationWatch) async {
    var watch = watch
    while (try? await Task.sleep(for: .seconds(2))) != nil {
      if watch.poll() { kill(getpid(), SIGHUP) }
    }
  }

  private func run() {
    var result = ""
    do {
      try apply()
      problems.resolve(.configurationRejected, subject: file)
      reportFallback()
      // The rest has been applied, but the operator expects these exports to work.
      result = problems.active.filter { $0.kind == "export_unavailable" }
        .map { $0.headline + "\n" }.joined()
    } catch {
      result = "\(error)\n"
      logger.warning(
        "cannot reload the configuration or a file that it names; fix it and reload again",
        metadata: ["problems": "\(error)"])
      problems.report(LastConfiguration.rejection(of: file, "\(error)"), for: .seconds(Int32.max))
    }
    // The unit's reload.sh waits for this file.
    RuntimeDirectory.write(Array(result.utf8), to: "reload")
  }

  /// Lists a problem if the daemon has had to start with an earlier configuration.
  func reportFallback() {
    if let problem = LastConfiguration.problem {
      problems.report(problem, for: .seconds(Int32.max))
    }
  }

  private func apply() throws {
    let text = try LastConfiguration.text(of: file)
    let current: NodeSettings
    do {
      current = try NodeSettings.read(text, file: file)
    } catch {
      // A file in which no list of exports can be found is rejected whole.
      if case .mds(let partial)? = settings.settings.adoptingExports(of: text),
        !error.problems.contains(where: { [nil, "role", "exports"].contains($0.key) })
      {
        _ = try? settings.replace(with: .mds(partial))
      }
      throw error
    }
    // An unusable token, certificate or key does not hold up the other changes.
    let adminResult = Result { try admin.access.load(admin.settings) }
    let keyResult = Result { try current.keyFile.map(loadKeys) }
    let (adopted, waiting) = try settings.replace(with: current)
    try keyResult.get()
    LastConfiguration.save(reloaded: text, isComplete: waiting.isEmpty)
    logger.notice(
      "configuration reloaded",
      metadata: adopted.isEmpty ? [:] : ["changed": "\(adopted.joined(separator: " "))"])
    if !waiting.isEmpty {
      logger.warning(
        "some configuration changes require a restart",
        metadata: ["keys": "\(waiting.joined(separator: " "))"])
    }
    let isAdminUsable = (try? adminResult.get()) != nil
    LastConfiguration.saveFiles(of: current, admin: isAdminUsable ? admin.settings : nil)
    try adminResult.get()
  }

  private func loadKeys(from keyFile: String) throws {
    let read = try KeyFile.load(file: keyFile).keys
    if keys.keys.isEmpty {
      logger.warning("adding the first cluster key requires a restart")
    } else if keys.replace(with: read) {
      logger.notice("cluster keys reloaded", metadata: ["count": "\(read.count)"])
    }
  }
}
