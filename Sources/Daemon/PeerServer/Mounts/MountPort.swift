import NIOCore
import RPC
import Telemetry
import Support

extension Problem.Kind {
  static let mountPortUnavailable = Problem.Kind(
    "mount_port_unavailable",
    summary: "cannot listen on port 2049, so this node's clients send metadata calls to the MDS",
    remedy: "stop the other NFS server on this node, or give the peer an address of its own")
}

/// Makes the peer reachable on port 2049 while an export has `serve.metadata`, also across
/// restarts. Linux follows a referral only to that port.
///
/// Without such an export the port closes with the process, which makes readers with layouts fall
/// back to the MDS immediately.
struct MountPort: Sendable {
  static let number = 2049
  /// The default port of a peer if another server has port 2049. It is fixed, because
  /// clients wait for a restarted data server at its previous port.
  static let fallbackNumber = 2050

  /// A listener, with its socket descriptor if it listens on port 2049.
  typealias Listening = (listener: RPCListener, socket: Int32?)

  let mounts: MountServer
  let keeper: SocketKeeper
  let problems: ProblemTracker
  /// Whether clients may be referred to this peer.
  let mayServe: Bool
  let listen: @Sendable (_ port: Int) async throws -> Listening

  /// Runs until the task is cancelled.
  /// - Parameters:
  ///   - main: the socket of the peer's `listen` address, if it has this port.
  ///   - onSettled: called whenever the MDS has been told whether this peer accepts mounts.
  func run(main: Int32?, onSettled: () -> Void) async {
    let lease = mounts.lease
    var local: Listening?
    var retryAt = Instant.zero
    // Bind at once: clients of the previous peer process may be waiting to reconnect.
    if main == nil, keeper.isKept { local = await bind() }
    lease.setAccepting(mayServe && (main ?? local?.socket) != nil)
    // Otherwise bind only after the MDS has replied, because an MDS on this host may need the port.
    for await _ in lease.exchanges {
      let servesMetadata = mayServe && lease.exports?.isEmpty == false
      if servesMetadata, main == nil, local == nil, MonotonicClock.now() >= retryAt {
        local = await bind()
        retryAt = MonotonicClock.now() + .seconds(10)
        lease.setAccepting(local != nil)
      }
      keeper.keep(
        servesMetadata || keeper.isKept && mounts.mayBeInUse ? main ?? local?.socket : nil)
      if lease.hasSentMode { onSettled() }
    }
    await local?.listener.close()
  }

  private func bind() async -> Listening? {
    let subject = "port \(Self.number)"
    do {
      let listening = try await listen(Self.number)
      problems.resolve(.mountPortUnavailable, subject: subject)
      return listening
    } catch {
      let reason = (error as? PeerListenError)?.reason ?? "\(error)"
      problems.report(
        Problem(.mountPortUnavailable, subject: subject, detail: reason), for: .seconds(20))
      return nil
    }
  }
}
