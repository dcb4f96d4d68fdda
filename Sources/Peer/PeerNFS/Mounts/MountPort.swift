import ClusterNode
import Glibc
import NFSv4
import NIOCore
import RPC
import Settings
import Supervision
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let mountPortUnavailable = Problem.Kind(
    "mount_port_unavailable",
    summary: "cannot listen on port 2049, so this peer's mounts wait and new ones use the MDS",
    remedy: "stop and mask the other NFS server on this node, or make it listen on specific "
      + "addresses; then restart the peer")
  static let quotaPortTaken = Problem.Kind(
    "quota_port_taken",
    summary: "another program has UDP port 2050, so quota(1) fails on this peer's mounts",
    remedy: "find it with 'ss -ulpn sport = 2050', and stop it")
  static let mountPortUnprotected = Problem.Kind(
    "mount_port_unprotected",
    summary: "while this peer is stopped, any local user could answer its mounts on port 2049, so "
      + "new mounts use the MDS",
    remedy: "install nftables and run 'systemctl start p2pnfs-port', or load mount-port.nft")
}

/// Makes the peer reachable on port 2049 while an export has `serve.metadata`, also across
/// restarts. Linux follows a referral only to that port.
///
/// Clients on the peer's own host mount the cluster's mount address, a loopback address that no
/// other cluster uses. Other clients of the node mount the `listen` address, which only one peer
/// can have.
///
/// Without such an export the port closes with the process, which makes readers with layouts fall
/// back to the MDS immediately.
package final class MountPort: Sendable {
  package static let number = MountSocket.port
  /// The default port of a peer if another server has port 2049. It is fixed, because
  /// clients wait for a restarted data server at its previous port.
  package static let fallbackNumber = 2050
  private static let subject = "port \(number)"

  /// A listener, with its socket descriptor if mounts connect to it.
  package typealias Listening = (listener: RPCListener, socket: Int32?)

  private let mounts: MountServer
  private let keeper: SocketKeeper
  private let problems: ProblemTracker
  private let listenHost: String
  private let mayServe: Bool
  private let needsRules: Bool
  private let isDrained: @Sendable () -> Bool
  private let listen: @Sendable (_ host: String, _ port: Int) async throws -> Listening
  /// Whether the peer has port 2049 of the `listen` address, and of the mount address.
  private let ports = Mutex((node: false, loopback: false))
  /// Where the peer listens because another program had port 2049 of the mount address.
  private let spare = Mutex<SocketAddress?>(nil)
  /// Whether the runtime directory has the mark for other hosts' mounts; nil until the first tick.
  private let isMarked = Mutex<Bool?>(nil)

  /// - Parameters:
  ///   - mayServe: whether clients may be referred to this peer.
  ///   - needsRules: whether new mounts are accepted only while the port has its nftables rules.
  ///   - listen: starts a listener.
  package init(
    mounts: MountServer, keeper: SocketKeeper, problems: ProblemTracker, listenHost: String,
    mayServe: Bool, needsRules: Bool, isDrained: @escaping @Sendable () -> Bool,
    listen: @escaping @Sendable (_ host: String, _ port: Int) async throws -> Listening
  ) {
    self.mounts = mounts
    self.keeper = keeper
    self.problems = problems
    self.listenHost = listenHost
    self.mayServe = mayServe
    self.needsRules = needsRules
    self.isDrained = isDrained
    self.listen = listen
  }

  /// Runs until the task is cancelled.
  /// - Parameters:
  ///   - main: the socket of the peer's `listen` address, if it has this port.
  ///   - loop: runs the `QuotaReferrer`.
  ///   - mds: returns the current address of the MDS, for `QuotaReferrer`.
  ///   - onSettled: called whenever the MDS has been told whether this peer accepts mounts.
  package func run(
    main: Int32?, loop: any EventLoop, mds: @escaping @Sendable () -> String?, onSettled: () -> Void
  ) async {
    let lease = mounts.lease
    var node = Listening?.none
    var hasTriedNode = main != nil
    var loopback: (listening: Listening, address: HostAddress)?
    var retryAt = Instant.zero
    var quota: (any Channel)?
    defer { quota?.close(promise: nil) }
    func open(node wantsNode: Bool, loopback address: HostAddress?) async throws {
      defer {
        // A waiting mount takes the first address that is announced, and keeps it.
        let hasTriedLoopback = loopback != nil || retryAt != .zero
        ports.withLock { $0 = (hasTriedLoopback && (main ?? node?.socket) != nil, loopback != nil) }
        announce()
      }
      // A second attempt could take the port from a peer that is being replaced, so it is made only
      // for clients that wait there.
      if (wantsNode && !hasTriedNode)
        || (main == nil && node == nil && mounts.registry.hasRemoteClients)
      {
        node = await bindNode()
        hasTriedNode = true
      }
      guard let address, address.isMountAddress, address != loopback?.address || !renewSpare(),
        MonotonicClock.now() >= retryAt
      else { return }
      retryAt = MonotonicClock.now() + .seconds(10)
      let previous = loopback
      loopback = (try await bindLoopback(address), address)
      retryAt = .zero
      problems.resolve(.mountPortUnavailable, subject: Self.subject)
      await previous?.listening.listener.close()
    }
    // Bind at once: clients of the previous peer process may be waiting to reconnect.
    let inherited = keeper.inheritedAddresses
    try? await open(
      node: inherited.contains { !$0.isMountAddress },
      loopback: inherited.first(where: \.isMountAddress))
    // Otherwise bind only after the MDS has replied, because an MDS on this host may need the port.
    for await _ in lease.exchanges {
      let servesMetadata = mayServe && lease.exports?.isEmpty == false
      // Mounts can outlast `serve.metadata`.
      let wantsLoopback = servesMetadata || main != nil || mounts.registry.hasMounts
      do {
        try await open(node: servesMetadata, loopback: wantsLoopback ? lease.mountAddress : nil)
      } catch  where servesMetadata || mounts.registry.hasMounts {
        let reason = (error as? PeerListenError)?.reason ?? "\(error)"
        problems.report(Problem(.mountPortUnavailable, subject: Self.subject, detail: reason))
      } catch {}
      let sockets = [main ?? node?.socket, loopback?.listening.socket].compactMap { $0 }
      mounts.connections.setListeners(sockets)
      keeper.keep(servesMetadata || keeper.isKept && mounts.registry.mayBeInUse ? sockets : [])
      let blocksMounts = loopback == nil && retryAt != .zero && mounts.registry.hasMounts
      if let host = loopback?.listening.listener.localAddress?.ipAddress,
        servesMetadata || mounts.registry.hasMounts,
        quota?.isActive != true || quota?.localAddress?.ipAddress != host
      {
        quota?.close(promise: nil)
        quota = try? await QuotaReferrer.listen(on: host, loop: loop, server: mds)
        if quota == nil {
          problems.report(Problem(.quotaPortTaken, subject: host))
        } else {
          problems.resolve(.quotaPortTaken, subject: host)
        }
      }
      if lease.hasSentMode, !blocksMounts { onSettled() }
    }
    mounts.connections.setListeners([])
    await node?.listener.close()
    await loopback?.listening.listener.close()
  }

  /// Follows a drain and the node's mounts. Call it about once a second.
  package func tick() {
    _ = renewSpare()
    announce()
    updateMark()
    let isWanted = mounts.registry.hasMounts || mayServe && mounts.lease.exports?.isEmpty == false
    if isWanted, !mounts.recognizer.isPortProtected.load(ordering: .relaxed) {
      problems.report(Problem(.mountPortUnprotected, subject: Self.subject))
    } else {
      problems.resolve(.mountPortUnprotected, subject: Self.subject)
    }
  }

  /// Tells `p2pnfs leave` whether other hosts have mounts. A failed write is repeated.
  private func updateMark() {
    let isWanted = mounts.registry.hasRemoteClients
    guard isMarked.withLock({ $0 }) != isWanted else { return }
    let name = "remote-mounts"
    RuntimeDirectory.write(isWanted ? [] : nil, to: name)
    let exists = RuntimeDirectory.read(name) != nil
    isMarked.withLock { $0 = exists }
  }

  /// Tells the MDS at which addresses this peer accepts mounts.
  private func announce() {
    let isProtected = !needsRules || Self.hasRules
    mounts.recognizer.isPortProtected.store(isProtected, ordering: .relaxed)
    let accepts = mayServe && isProtected
    let acceptsLocal = accepts && !isDrained()
    let host = Array(localHostName.utf8.prefix(PROXY_SYNC.hostNameLimitBytes))
    ports.withLock { ports in
      mounts.lease.setAccepting(
        accepts && ports.node, host: acceptsLocal && ports.loopback ? host : [])
    }
  }

  /// Any user can take port 2049 while the peer is stopped. Waiting mounts then get a spare port.
  private func bindLoopback(_ address: HostAddress) async throws -> Listening {
    let host = address.map(String.init).joined(separator: ".")
    let usual = try SocketAddress(ipAddress: host, port: Self.number)
    do {
      let listening = try await listen(host, Self.number)
      spare.withLock { $0 = nil }
      MountSocket.direct(to: usual)
      problems.resolve(.portTaken, subject: Self.subject)
      return listening
    } catch let error as PeerListenError where error.isPortInUse && mounts.registry.mayBeInUse {
      let listening = try await listen(host, 0)
      MountSocket.direct(to: usual)
      guard let bound = listening.listener.localAddress, MountSocket.direct(to: bound) else {
        await listening.listener.close()
        throw error
      }
      spare.withLock { $0 = bound }
      let detail = "this host's mounts use TCP port \(bound.port ?? 0)"
      problems.report(
        Problem(.portTaken, subject: Self.subject, detail: detail), for: .seconds(Int32.max))
      return listening
    }
  }

  /// - Returns: false if the peer uses a spare port, and the rules that lead there are gone.
  private func renewSpare() -> Bool { spare.withLock { $0 }.map(MountSocket.direct) ?? true }

  private func bindNode() async -> Listening? {
    let subject = "\(Self.subject) of 'listen'"
    do {
      let listening = try await listen(listenHost, Self.number)
      problems.resolve(.mountPortUnavailable, subject: subject)
      return listening
    } catch {
      let reason = (error as? PeerListenError)?.reason ?? "\(error)"
      guard !mounts.registry.hasRemoteClients else {
        problems.report(Problem(.mountPortUnavailable, subject: subject, detail: reason))
        return nil
      }
      problems.logger.notice(
        "cannot listen on port 2049 of 'listen', so only clients on this host can mount this peer",
        metadata: ["reason": "\(reason)"])
      return nil
    }
  }

  /// Whether the packet filter has the rules of Configs/mounts/mount-port.nft. Listing them needs
  /// privileges, so one of them forbids a datagram that nothing else sends.
  private static var hasRules: Bool { MountSocket.direct(to: MountSocket.unusedAddress) }
}

/// An error that prevents a peer from binding its NFS listen address.
public struct PeerListenError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The failure and its remedy.
  public let description: String
  /// The text of the system's error.
  let reason: String
  package let isPortInUse: Bool

  package init(_ endpoint: Endpoint, _ error: any Error) {
    isPortInUse = (error as? IOError)?.errnoCode == EADDRINUSE
    reason = (error as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(error)"
    description = """
      cannot listen on \(endpoint): \(reason). Stop any other NFS server on this port or change \
      'listen' (port 0 selects a free port). A port below 1024 requires CAP_NET_BIND_SERVICE
      """
  }
}
