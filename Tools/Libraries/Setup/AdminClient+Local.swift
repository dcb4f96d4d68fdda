import AdminAPI
import Settings

extension AdminClient {
  /// Creates a client of the daemon that runs on this machine with these settings.
  init(local settings: AdminSettings) {
    let address = settings.listen
    self.init(host: address.isEverywhere ? "127.0.0.1" : address.host, port: address.port)
  }
}
