import AdminServer
import Dispatch
import Glibc
import Logging
import Settings
import Supervision

/// Reloads the configuration on SIGHUP. The cluster keys and the settings that can change at run
/// time are applied immediately; other changes are logged as requiring a restart. If the
/// configuration is invalid, nothing changes.
struct Reload: Sendable {
  let file: String
  /// The admin API keeps the file names with which it started.
  let admin: (access: AdminAccess, settings: AdminSettings)
  let settings: LiveSettings
  let keys: KeyRing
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

  private func reloadAdminAccess() -> Bool {
    do {
      try admin.access.load(admin.settings)
      return true
    } catch {
      logger.warning(
        "keeping the current admin tokens and certificate; fix their files and send SIGHUP again",
        metadata: ["problems": "\(error)"])
      return false
    }
  }

  private func run() {
    do {
      let current = try NodeSettings.load(file: file)
      let isAdminValid = reloadAdminAccess()
      if let keyFile = current.keyFile {
        let read = try KeyFile.load(file: keyFile).keys
        if keys.keys.isEmpty {
          logger.warning("adding the first cluster key requires a restart")
        } else if keys.replace(with: read) {
          logger.notice("cluster keys reloaded", metadata: ["count": "\(read.count)"])
        }
      }
      let (adopted, waiting) = try settings.replace(with: current)
      if isAdminValid { LastConfiguration.saveFiles(of: current) }
      logger.notice(
        "configuration reloaded",
        metadata: adopted.isEmpty ? [:] : ["changed": "\(adopted.joined(separator: " "))"])
      if !waiting.isEmpty {
        logger.warning(
          "some configuration changes require a restart",
          metadata: ["keys": "\(waiting.joined(separator: " "))"])
      }
    } catch {
      logger.warning(
        "cannot reload the configuration, keeping the current one; fix it and send SIGHUP again",
        metadata: ["problems": "\(error)"])
    }
  }
}
