import FilerClients
import Logging
import NIOCore
import NIOPosix
import Settings
import Synchronization
import Telemetry

/// Lets autofs find the MDS through port 111.
///
/// Before it mounts an entry that names no version, autofs 5.1.8 asks rpcbind for the port of NFS
/// and calls NULL there, by default with version 3. If either step fails, it reports "No such file
/// or directory". Otherwise it runs mount.nfs, which tries NFSv4.2 on port 2049 first.
///
/// The MDS registers only version 4, because rpcbind gives that port for other versions too. While
/// rpcbind does not run, a ``ProbeResponder`` takes its place.
final class PortAnnouncer: Sendable {
  private struct State {
    var responder: (any Channel)?
    var hasRegistered: Bool = false
    /// Set for good, so that the entry of another server stays free while that server restarts.
    var hasEnded: Bool = false
    var hasLoggedFailure: Bool = false
  }

  private static let nfsPort: Int = 2049
  /// For how long autofs may fail after rpcbind has stopped or has lost its entries.
  private static let checkInterval: TimeAmount = .seconds(5)

  private let host: String
  private let rpcbind: HostRpcbind
  private let loop: any EventLoop
  private let pool: NIOThreadPool
  private let logger: Logger
  /// Held during the calls to rpcbind, and therefore only on threads of the pool.
  private let state = Mutex(State())

  /// Starts the announcements, unless other hosts cannot mount this MDS on the standard port. A
  /// trial, for example, leaves that port and rpcbind to the kernel's server.
  init?(
    listening address: SocketAddress?, secondPort: Int?, loop: any EventLoop, pool: NIOThreadPool,
    problems: ProblemTracker
  ) {
    guard [address?.port, secondPort].contains(Self.nfsPort), let host = address?.ipAddress,
      !host.hasPrefix("127."), host != "::1"
    else { return nil }
    self.host = host
    self.loop = loop
    self.pool = pool
    rpcbind = HostRpcbind(group: loop, problems: problems)
    logger = problems.logger
    loop.scheduleRepeatedAsyncTask(initialDelay: .zero, delay: Self.checkInterval) { task in
      pool.runIfActive(eventLoop: loop) {
        if !self.state.withLock({ self.announce(&$0) }) { task.cancel() }
      }
    }
  }

  /// Ends the announcements, and removes the entry that this MDS has made.
  func stop() async {
    try? await pool.runIfActive { [self] in
      state.withLock { state in
        state.hasEnded = true
        state.responder.take()?.close(promise: nil)
        // The kernel's server replaces the entry when it starts.
        if state.hasRegistered, KernelServer() == nil, rpcbind.lookUp() == .port(Self.nfsPort) {
          _ = rpcbind.register(port: nil)
        }
      }
    }
  }

  /// - Returns: whether to check again.
  private func announce(_ state: inout State) -> Bool {
    guard !state.hasEnded else { return false }
    let entry = rpcbind.lookUp()
    if entry != .unknown { state.responder.take()?.close(promise: nil) }
    switch entry {
    case .unknown:
      do {
        state.responder = try state.responder ?? ProbeResponder.listen(on: host, group: loop)
      } catch {
        logFailure("rpcbind does not reply, and UDP port 111 is unavailable: \(error)", &state)
      }
    case .vacant:
      state.hasRegistered = rpcbind.register(port: Self.nfsPort)
      if !state.hasRegistered { logFailure("rpcbind has refused to register NFS", &state) }
    case .port(let port):
      state.hasEnded = port != Self.nfsPort
      if state.hasEnded { logFailure("rpcbind lists another NFS server on port \(port)", &state) }
    }
    return !state.hasEnded
  }

  private func logFailure(_ reason: String, _ state: inout State) {
    guard !state.hasLoggedFailure else { return }
    state.hasLoggedFailure = true
    logger.notice(
      "cannot announce NFS on port 111; autofs maps may need -fstype=nfs4",
      metadata: ["reason": "\(reason)"])
  }
}
