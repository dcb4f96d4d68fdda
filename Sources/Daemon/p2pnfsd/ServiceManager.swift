import Glibc
import Supervision

/// The service manager's notification socket (sd_notify(3)).
enum ServiceManager {
  /// Sends a keep-alive if the service manager's watchdog (`WatchdogSec=`) is enabled. Call it once
  /// per second.
  static func beat() {
    if getenv("WATCHDOG_USEC") != nil { notify("WATCHDOG=1") }
  }

  /// Reports that the peer listens, and ten seconds later that it is ready even if it has not
  /// registered.
  ///
  /// Mounts that are ordered after the peer have to wait for its registration, or the MDS does not
  /// refer them to it. The limit keeps an unreachable MDS from failing the start of a healthy peer.
  static func waitForRegistration() {
    notify("STATUS=Waiting to register with the metadata server")
    Task {
      try? await Task.sleep(for: .seconds(10))
      notify("READY=1")
    }
  }

  /// Returns the sockets that `store` was given before the service was restarted.
  static func storedSockets() -> [Int32] {
    func value(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }
    guard value("LISTEN_PID") == "\(getpid())", let names = value("LISTEN_FDNAMES") else {
      return []
    }
    // An upgrade in place keeps the PID, but not the numbers of the descriptors.
    unsetenv("LISTEN_PID")
    return zip(Int32(3)..., names.split(separator: ":"))
      .filter { $1 == "nfs" && fcntl($0, F_SETFD, FD_CLOEXEC) == 0 }.map(\.0)
  }

  /// Adds a socket to those that the service manager keeps open during a restart of the service
  /// (`FileDescriptorStoreMax=`). Passing nil removes all stored sockets.
  static func store(_ socket: Int32?) {
    notify("\(socket == nil ? "FDSTOREREMOVE" : "FDSTORE")=1\nFDNAME=nfs", attaching: socket)
  }

  /// Sends `state` to the socket named by `$NOTIFY_SOCKET`. Does nothing if the variable is unset.
  static func notify(_ state: String, attaching attachment: Int32? = nil) {
    guard let name = getenv("NOTIFY_SOCKET").map({ String(cString: $0) }), name.count > 1 else {
      return
    }
    let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
    guard descriptor >= 0 else { return }
    defer { close(descriptor) }
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    // A leading @ denotes the abstract namespace, whose addresses begin with a NUL byte.
    var path = Array(name.utf8)
    if path[0] == UInt8(ascii: "@") { path[0] = 0 }
    guard path.count < MemoryLayout.size(ofValue: address.sun_path) else { return }
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
    let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
    let result = withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { connect(descriptor, $0, length) }
    }
    guard result == 0 else { return }
    DescriptorMessage.send(Array(state.utf8), descriptor: attachment, on: descriptor)
  }
}
