import AdminAPI
import Settings

extension AdminClient {
  /// Creates a client of the daemon that runs on this machine with these settings.
  init(local settings: AdminSettings) {
    self.init(host: settings.listen.local.host, port: settings.listen.port)
  }
}
