import ClusterWire
import Coherence
import Logging
import NFSClient
import NFSv4
import NIOCore
import RPC
import Settings
import Supervision
import Support
import Synchronization
import Telemetry

/// Follows the leader among several metadata servers.
extension MetadataClient {
  /// How long after a failover the peer serves layouts of the previous leader, while clients use
  /// them. A client whose layout is refused must wait until it has reconnected to the MDS, and
  /// Linux repeats an unanswered SYN after 1, 3, 7 and 15 s. A longer time prolongs the grace
  /// period, because a client that only reads from peers notices the failover later.
  private static let retentionLimit = Duration.seconds(10)
  /// How long retained grants must be unused to be dropped before `retentionLimit`.
  private static let retentionIdleLimit = Duration.seconds(1)
  /// How much later than the configured addresses a former one is tried. Mounts wait meanwhile,
  /// but a shorter time would reject a correct address that is slow.
  private static let headStart = Duration.seconds(3)

  /// The address of the latest MDS that the peer has reached, or else the first configured one.
  package var address: Endpoint {
    state.withLock { $0.leader?.address } ?? configuration.addresses[0]
  }

  /// The highest leader epoch that the peer has seen; 0 without failover.
  package var epoch: UInt64 { state.withLock { $0.epoch.highest } }

  /// Connects to the MDS that serves, and ends the session if that is a new leader.
  func connectToLeader() async throws -> LeaderContact {
    var found = state.withLock { $0.successor.take() }
    let isConfirmed = state.withLock { $0.leader?.address }.map(configuration.addresses.contains)
    let addresses =
      configuration.addresses + (isConfirmed == true ? [] : configuration.formerAddresses)
    if addresses.count == 1 {
      found = try await contact(address)
    } else if found == nil {
      found = await search(addresses).run()
    }
    guard let leader = found else { throw CancellationError() }
    let previous = address
    let verdict = state.withLock { $0.epoch.admit(leader.trust.epoch) }
    guard verdict != .outdated else { throw reject(leader) }
    state.withLock { $0.leader = leader }
    if configuration.addresses.contains(leader.address) {
      LastConfiguration.confirmMDS()
      configuration.problems?.resolve(.configurationRejected, subject: "mds")
    } else {
      let reason = "no MDS of this cluster has replied there; using \(leader.address)"
      configuration.problems?.report(
        LastConfiguration.rejection(of: "mds", reason), for: .seconds(Int32.max))
    }
    let isNew = verdict == .newer || leader.address != previous
    configuration.onConnected(numericAddress(of: leader.connection), isNew)
    guard isNew else { return leader }
    logger.notice(
      "found the leading MDS",
      metadata: ["mds": "\(leader.address)", "epoch": "\(leader.trust.epoch)"])
    if verdict == .newer { sessionLost(nil, isFailover: true) }
    return leader
  }

  /// Tries the other addresses whenever the leader is unresponsive, and closes its connection if
  /// one of them serves. It runs until then, or until the task is cancelled.
  func watchForSuccessor(of leader: LeaderContact) async {
    let others = configuration.addresses.filter { $0 != leader.address }
    let isNeeded: @Sendable () -> Bool = { self.isUnresponsive(leader.connection) }
    while !others.isEmpty, (try? await control.tick(every: LeaderSearch.interval)) != nil {
      // An idle peer has just sent a renewal. Wait for the reply now, as the next tick is far off.
      if control.isIdle { try? await Task.sleep(for: .milliseconds(750)) }
      guard isNeeded(), let successor = await search(others).run(while: isNeeded) else { continue }
      state.withLock { $0.successor = successor }
      return leader.connection.close()
    }
  }

  /// Finds out whether the peer can take part in the cluster. As with rpcinfo(8), a call with an
  /// invalid version makes the MDS state its range.
  func compareVersions(with leader: LeaderContact) async {
    do {
      _ = try await leader.connection.call(
        program: BlockProtocol.program, version: 0,
        procedure: BlockProtocol.Procedure.NULL.rawValue,
        arguments: ByteBuffer(), timeout: Self.requestTimeout
      ).get()
    } catch RPCCallError.refused(.progMismatch(let low, let high)) {
      let local = BlockProtocol.versions
      let isIncompatible = high < local.lowerBound || local.upperBound < low
      state.withLock { $0.isIncompatible = isIncompatible }
      directories.setDraining(isDraining)
      configuration.problems?.resolve(.versionIncompatible)
      guard isIncompatible else { return }
      let detail =
        "it speaks \(low) to \(high), and this peer \(local.lowerBound) to \(local.upperBound)"
      configuration.problems?.report(
        Problem(.versionIncompatible, subject: "\(leader.address)", detail: detail),
        for: .seconds(Int32.max))
    } catch {
      // The next call to the MDS reports any other error.
    }
  }

  /// Opens a further connection to the leader. It is closed when the main connection ends.
  func connectForRelay(service: any RPCService, on loop: any EventLoop) async throws
    -> RPCConnection
  {
    guard let main = session.connection else { throw ClientError.closed }
    let connection = try await connect(to: numericAddress(of: main), service: service, on: loop)
    let id = connection.id
    state.withLock { $0.relays[id] = connection }
    connection.channel.closeFuture.whenComplete { _ in self.state.withLock { $0.relays[id] = nil } }
    if session.connection !== main { connection.close() }
    return connection
  }

  /// The address for further connections to the leader, which must not wait for the name service.
  private func numericAddress(of main: RPCConnection) -> Endpoint {
    Endpoint(host: main.remoteAddress?.ipAddress ?? address.host, port: address.port)
  }

  /// Whether the reply to a lease renewal is overdue.
  private func isUnresponsive(_ connection: RPCConnection) -> Bool {
    guard let heard = connection.lastHeard?.at else { return false }
    return NIODeadline.now() - heard > TimeAmount(renewalInterval + .milliseconds(500))
  }

  private func search(_ addresses: [Endpoint]) -> LeaderSearch {
    LeaderSearch(
      addresses: addresses, contact: { try await self.contact($0) },
      complain: { self.complain(of: $0, at: $1, isNews: $2) })
  }

  private func contact(_ address: Endpoint) async throws -> LeaderContact {
    if !configuration.addresses.contains(address) { try await Task.sleep(for: Self.headStart) }
    var failure: (any Error)?
    for target in await LastAddresses.usable(address) {
      do { return try await contact(address, at: target) } catch { failure = failure ?? error }
    }
    throw failure ?? CancellationError()
  }

  private func contact(_ address: Endpoint, at target: Endpoint) async throws -> LeaderContact {
    try await configuration.enrollment?.joinIfNeeded(at: target)
    let connection = try await connect(to: target, service: CallbackService(client: self))
    do {
      let trust = try await configuration.enrollment?.fetchTrust(from: target, on: connection)
      let found = LeaderContact(
        address: address, connection: connection, trust: trust ?? TRUST1res(version: 0))
      guard found.trust.epoch >= epoch else { throw reject(found) }
      configuration.problems?.resolve(.mdsEpochOutdated, subject: "\(address)")
      LastAddresses.record(connection.remoteAddress, of: address)
      return found
    } catch {
      connection.close()
      throw error
    }
  }

  private func reject(_ outdated: LeaderContact) -> ConnectionFailure {
    outdated.connection.close()
    configuration.problems?.report(
      Problem(
        .mdsEpochOutdated, subject: "\(outdated.address)",
        detail: "its epoch is \(outdated.trust.epoch), but this peer has seen \(epoch)"),
      for: Problem.recurrence)
    return .outdatedEpoch
  }

  // MARK: Grants of the previous leader

  /// Keeps serving the grants of the session that has ended, if enough of its lease is left.
  func retainGrants() -> Bool {
    let now = MonotonicClock.now()
    let left = grants.lease.timeLeft(now: now)
    guard left > .seconds(2), grants.retainGrants(now: now) else { return false }
    state.withLock {
      $0.retainedAt = now
      $0.retainedUsedAt = now
    }
    // Retained grants keep the lease from being extended. Drop them before it expires, even if the
    // new leader has failed too.
    group.any().scheduleTask(in: TimeAmount(left - .seconds(1))) { [grants] in
      guard grants.lease.timeLeft(now: MonotonicClock.now()) <= .seconds(2) else { return }
      grants.dropRetainedGrants()
    }
    return true
  }

  /// Whether clients still use retained grants, and the new leader still waits for this peer. A
  /// leader that has lost its recovery records does not wait.
  func mayKeepRetainedGrants(now: Instant) -> Bool {
    guard grants.hasRetainedGrants, session.statusFlags.contains(.RESTART_RECLAIM_NEEDED) else {
      return false
    }
    let wasUsed = grants.takeRetainedUse()
    return state.withLock { state in
      if wasUsed { state.retainedUsedAt = now }
      return now - state.retainedAt < Self.retentionLimit
        && now - state.retainedUsedAt < Self.retentionIdleLimit
    }
  }
}
