import AdminAPI
import Glibc

/// Calls and constants that need _GNU_SOURCE and are therefore missing from Swift's Glibc module.
enum Sockets {
  /// SOCK_STREAM with SOCK_CLOEXEC. A separate fcntl would leave a window in which another thread's
  /// child could inherit the descriptor.
  static let streamCloseOnExec = Int32(SOCK_STREAM.rawValue) | 0o2000000

  /// Returns a connected socket pair for use as a pipe, because pipe2 is not declared.
  static func pair() throws -> (Int32, Int32) {
    var ends: [Int32] = [-1, -1]
    guard socketpair(AF_UNIX, streamCloseOnExec, 0, &ends) == 0 else {
      throw LabError("cannot create a socket pair: \(String(cString: strerror(errno)))")
    }
    return (ends[0], ends[1])
  }

  /// Connects to the Unix socket of the admin API at an address.
  /// - Returns: nil if there is no such socket in the calling thread's network namespace.
  static func connectToAdminSocket(of admin: Daemon.Endpoint) -> Int32? {
    for path in AdminSocket.paths(address: admin.address, port: Int(admin.port)) {
      if let descriptor = connectToFile(path) { return descriptor }
    }
    return nil
  }

  private static func connectToFile(_ path: String) -> Int32? {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
    let descriptor = socket(AF_UNIX, streamCloseOnExec, 0)
    let result = withUnsafeBytes(of: address) {
      connect(
        descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
    }
    if result == 0 { return descriptor }
    close(descriptor)
    return nil
  }

  private typealias Poll =
    @convention(c) (
      UnsafeMutablePointer<pollfd>, nfds_t, UnsafePointer<timespec>, UnsafeRawPointer?
    ) -> Int32
  private static let ppoll = unsafeBitCast(dlsym(nil, "ppoll"), to: Poll.self)

  /// Waits with ppoll(2), whose limit is not rounded to milliseconds.
  static func waitUntilReadable(_ descriptor: Int32, atMost limit: Duration) {
    var wanted = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    let (seconds, attoseconds) = max(limit, .zero).components
    var time = timespec(tv_sec: Int(seconds), tv_nsec: Int(attoseconds / 1_000_000_000))
    _ = ppoll(&wanted, 1, &time, nil)
  }

  /// Makes the calling thread's waits end on time: it gets no timer slack, and runs before other
  /// programs if the caller may raise priorities.
  static func makeThreadPunctual() {
    typealias Function = @convention(c) (Int32, UInt, UInt, UInt, UInt) -> Int32
    let setTimerSlack: Int32 = 29
    _ = unsafeBitCast(dlsym(nil, "prctl"), to: Function.self)(setTimerSlack, 1, 0, 0, 0)
    // On Linux, this changes only the calling thread.
    setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, -15)
  }

  /// Moves the calling thread into a network namespace with setns(2).
  /// - Returns: whether it succeeded. On failure, `errno` is set.
  static func enterNetwork(_ descriptor: Int32) -> Bool {
    typealias Function = @convention(c) (Int32, Int32) -> Int32
    guard let symbol = dlsym(nil, "setns") else { return false }
    let networkNamespace: Int32 = 0x4000_0000  // CLONE_NEWNET
    return unsafeBitCast(symbol, to: Function.self)(descriptor, networkNamespace) == 0
  }
}
