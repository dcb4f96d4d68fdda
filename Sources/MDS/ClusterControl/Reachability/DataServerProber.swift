import ClusterRPC
import ClusterWire
import Exports
import Logging
import NFSServer
import NFSState
import NFSv4
import NIOCore
import RPC
import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let peerUnreachable = Self(
    .addressUnreachable,
    summary: "a peer is unreachable at an address it advertises, so no client is sent there")
}

extension Endpoint {
  /// The host and port of a universal address; nil if it does not parse.
  package init?(_ netaddr: Netaddr4) {
    guard let address = Uaddr(netaddr), let host = IPAddress(bytes: address.bytes) else {
      return nil
    }
    self.init(host: "\(host)", port: Int(address.port))
  }
}

/// Verifies that each data server replies at the addresses it advertises: when it registers, and
/// periodically while it has a connection to the MDS.
package final class DataServerProber: Sendable {
  /// How long the reply to REGISTER_DS waits for the first successful probe. The peer then
  /// usually needs only one report to learn that it is in use.
  static let registrationDelayLimit = TimeAmount.seconds(1)

  /// The further pause between probes of an address on a network of the peers alone. Each can take
  /// until its timeout, and thousands would delay the other probes.
  static let separateNetworkPause = Duration.seconds(300)

  private struct Waiter: Sendable {
    let resume: @Sendable () -> Void
  }

  private struct State: Sendable {
    var schedule = ProbeSchedule()
    /// Delayed replies to REGISTER_DS, by data server.
    var waiters: [UInt64: Waiter] = [:]
    /// The subjects of the problems that were reported and not yet resolved.
    var reported: [ProbeSchedule.Target: String] = [:]
    var isStopped = false
  }

  private let state = Mutex(State())
  private let operations: MetadataOperations<ExportTree>
  private let security: any ConnectionSecurity
  private let loop: any EventLoop
  private let problems: ProblemTracker
  private let logger: Logger

  package init(
    operations: MetadataOperations<ExportTree>, security: any ConnectionSecurity,
    loop: any EventLoop, problems: ProblemTracker, logger: Logger
  ) {
    self.operations = operations
    self.security = security
    self.loop = loop
    self.problems = problems
    self.logger = logger
  }

  /// The number of addresses that are being watched.
  package var addressCount: Int { state.withLock { $0.schedule.count } }

  /// Probes a new data server.
  /// - Parameter resume: called once: when an address is verified, when all have failed, or after
  ///   `registrationDelayLimit`.
  package func registered(_ id: UInt64, resume: @escaping @Sendable () -> Void) {
    let count = operations.withState { $0.devices.servers[id]?.addresses.count ?? 0 }
    state.withLock { state in
      state.waiters[id] = Waiter(resume: resume)
      state.schedule.add(server: id, addressCount: count)
    }
    loop.scheduleTask(in: Self.registrationDelayLimit) { self.release(id) }
    releaseIfDecided(id)
    startProbes()
  }

  /// Updates the schedule and starts the probes that are due. Call it about once a second.
  package func tick() {
    let now = operations.currentTime
    let (counts, idle) = operations.withState { state -> ([UInt64: Int], Set<UInt64>) in
      var counts = [UInt64: Int]()
      var idle = Set<UInt64>()
      for (id, server) in state.devices.servers where server.isReachable {
        counts[id] = server.addresses.count
        if server.isIdle(since: now - ProbeSchedule.idleAfter) { idle.insert(id) }
      }
      return (counts, idle)
    }
    let obsolete = state.withLock { state in
      state.schedule.retain(servers: Set(counts.keys), idle: idle, now: now)
      for (id, count) in counts { state.schedule.add(server: id, addressCount: count) }
      let gone = state.reported.filter { counts[$0.key.server] == nil }
      for target in gone.keys { state.reported[target] = nil }
      return Set(gone.values).subtracting(state.reported.values)
    }
    for subject in obsolete { problems.resolve(.peerUnreachable, subject: subject) }
    startProbes()
  }

  /// Starts no further probes.
  package func stop() { state.withLock { $0.isStopped = true } }

  private func release(_ id: UInt64) {
    state.withLock { $0.waiters.removeValue(forKey: id) }?.resume()
  }

  private func releaseIfDecided(_ id: UInt64) {
    let states = operations.withState { $0.devices.servers[id]?.addressStates ?? [] }
    if states.contains(.verified) || !states.contains(.unprobed) { release(id) }
  }

  private func startProbes() {
    for target in state.withLock({ $0.isStopped ? [] : $0.schedule.start() }) {
      Task {
        let outcome = await probe(target)
        let isSettled = outcome != nil && outcome != .suspect
        let now = operations.currentTime
        state.withLock { state in
          let isSeparate = outcome?.isUsable == false && state.reported[target] == nil
          state.schedule.finished(
            target, isSettled: isSettled, now: isSeparate ? now + Self.separateNetworkPause : now)
        }
        releaseIfDecided(target.server)
        startProbes()
      }
    }
  }

  /// Probes one address, and records and reports the result.
  /// - Returns: the new state of the address; nil if nothing was learned.
  private func probe(_ target: ProbeSchedule.Target) async -> AddressState? {
    guard let server = operations.withState({ $0.devices.servers[target.server] }),
      let endpoint = Endpoint(server.addresses[target.addressIndex])
    else { return nil }
    let now = operations.currentTime
    let isIdle = server.isIdle(since: now - ProbeSchedule.idleAfter)
    let hasFault = server.lastFault.map { now - $0 < ProbeSchedule.idleAfter } == true
    let needsHandshake = state.withLock {
      $0.schedule.needsHandshake(server: server.id, isIdle: isIdle, now: now)
    }
    let outcome: AddressProbe.Outcome
    if !needsHandshake, !hasFault, server.addressStates[target.addressIndex] == .verified {
      guard
        let failure = await AddressProbe.connect(
          host: endpoint.host, port: endpoint.port, group: loop)
      else { return .verified }
      outcome = failure
    } else {
      outcome = await AddressProbe.identify(
        host: endpoint.host, port: endpoint.port, security: security, group: loop, logger: logger)
    }
    guard !state.withLock({ $0.isStopped }),
      let result = result(of: outcome, for: server, at: server.hosts[target.addressIndex]),
      let new = operations.selector.recordProbe(
        result, of: server.id, addressIndex: target.addressIndex)
    else { return nil }
    if case .noReply = result, isOnSeparateNetwork(target, of: server) {
      if server.addressStates[target.addressIndex] == .unprobed {
        logger.info(
          "cannot reach an address of a peer on another network, so only other peers will use it",
          metadata: ["peer": "\(server.name)", "address": "\(endpoint)"])
      }
    } else if case .unreachable(let reason) = new {
      state.withLock { $0.reported[target] = "\(endpoint)" }
      problems.report(
        Problem(.peerUnreachable, subject: "\(endpoint)", detail: "peer \(server.name): \(reason)"))
    } else if let subject = state.withLock({ $0.reported.removeValue(forKey: target) }) {
      problems.resolve(.peerUnreachable, subject: subject)
    }
    return new
  }

  /// Whether the MDS is not expected to reach an address: it never has, it has no interface on that
  /// network, and the peer also advertises the address from which it connects.
  private func isOnSeparateNetwork(_ target: ProbeSchedule.Target, of server: RegisteredDataServer)
    -> Bool
  {
    let host = server.hosts[target.addressIndex]
    guard let origin = server.origin, host != origin, host.hasSameVersion(as: origin),
      server.hosts.contains(origin), !server.addressStates[target.addressIndex].isUsable,
      state.withLock({ $0.reported[target] == nil }), let devices = try? System.enumerateDevices()
    else { return false }
    return !devices.contains { device in
      guard let local = device.address?.hostAddress, local.hasSameVersion(as: host),
        let mask = device.netmask?.hostAddress
      else { return false }
      return zip(zip(local, host), mask).allSatisfy { ($0.0 ^ $0.1) & $1 == 0 }
    }
  }

  private func result(
    of outcome: AddressProbe.Outcome, for server: RegisteredDataServer, at host: HostAddress
  ) -> ProbeResult? {
    switch outcome {
    case .inconclusive: return nil
    case .failed(let reason): return .noReply(reason)
    case .replied(IDENTIFY1res(member: server.member, boot: server.boot)):
      guard host != server.origin else { return .replied }
      // The address must not belong to another peer's node, where any user could forward a port to
      // this peer.
      let owner = operations.withState { state in
        state.devices.servers.values.first {
          $0.member != server.member && $0.origin == host && $0.hosts.contains(host)
        }?.name
      }
      return owner.map { .wrongMember("the address belongs to the peer \($0)") } ?? .replied
    case .replied(let other):
      guard other.boot != 0 else { return .wrongMember("an MDS listens there") }
      let name = operations.withState { state in
        state.devices.servers.values.first { $0.boot == other.boot }?.name
      }
      return .wrongMember("a different peer\(name.map { " (\($0))" } ?? "") listens there")
    }
  }
}

extension RegisteredDataServer {
  /// The address at which clients reach it, or the first that it advertises.
  package var addressText: String {
    addresses.dropFirst(usableAddressIndex ?? 0).first.flatMap { Endpoint($0) }?.description ?? name
  }

  var standing: PeerReportTable.Standing {
    let failures = probeFailures
    if isSelectable { return failures.isEmpty ? .used : .partlyUnreachable(failures) }
    guard isReachable, usableAddressIndex == nil else { return .notUsed }
    return failures.isEmpty ? .probing : .unreachable(failures)
  }

  /// One line for each address that failed its probes.
  var probeFailures: [String] {
    unreachableAddresses.map { "TCP \(Endpoint($0.address)?.description ?? "?"): \($0.reason)" }
  }
}
