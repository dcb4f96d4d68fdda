import ClusterWire
import NIOCore
import NIOPosix
import RPC
import Settings
import Support
import Telemetry

extension Problem.Kind {
  static let mdsEpochOutdated = Self(
    "mds_epoch_outdated", summary: "the peer rejects an MDS that another one has replaced",
    remedy: "stop that MDS; if you removed its 'failover' section on purpose, restart the peer")
  static let versionIncompatible = Self(
    "version_incompatible",
    summary: "the peer has no protocol version in common with the MDS, so it only relays",
    remedy: "install a version on this node that is at most one release apart from the MDS's")
}

/// An authenticated connection to an MDS that serves.
struct LeaderContact: Sendable {
  let address: Endpoint
  let connection: RPCConnection
  /// The reply to the first call on the connection, which states the epoch.
  let trust: TRUST1res
}

/// Finds the MDS that serves among several addresses.
///
/// Each address is tried independently, so a host that drops packets or a frozen daemon does not
/// delay the others. A standby's port is closed, so trying it costs its kernel one TCP reset.
struct LeaderSearch: Sendable {
  /// The mean pause before a closed port is tried again. It delays the discovery of a new leader.
  static let interval = Duration.milliseconds(250)
  /// After this time the outage is no ordinary failover. It is logged, and attempts slow down to
  /// one per second, because each may need a DNS lookup.
  private static let urgentPeriod = Duration.seconds(15)

  let addresses: [Endpoint]
  let contact: @Sendable (Endpoint) async throws -> LeaderContact
  /// Logs a failure. `isNews` is true for the first of its kind at an address.
  let complain: @Sendable (any Error, Endpoint, _ isNews: Bool) -> Void

  /// Returns the first MDS that replies; nil if the task is cancelled or `isNeeded` returns false.
  func run(while isNeeded: @escaping @Sendable () -> Bool = { true }) async -> LeaderContact? {
    let (results, sink) = AsyncStream.makeStream(of: LeaderContact.self)
    // These are not child tasks, because an attempt to connect cannot be interrupted.
    let tasks = addresses.map { address in
      Task {
        if let found = await poll(address, while: isNeeded), case .terminated = sink.yield(found) {
          found.connection.close()
        }
        sink.finish()
      }
    }
    defer { for task in tasks { task.cancel() } }
    var first: LeaderContact?
    for await found in results {
      if first == nil { first = found } else { found.connection.close() }
    }
    return first
  }

  private func poll(_ address: Endpoint, while isNeeded: () -> Bool) async -> LeaderContact? {
    let urgentUntil = MonotonicClock.now() + Self.urgentPeriod
    var backoff = Backoff()
    var random = SystemRandomNumberGenerator()
    var (isAbsenceNews, isFailureNews) = (true, true)
    while !Task.isCancelled, isNeeded() {
      var pause = Self.interval * Double.random(in: 0.8...1.2)
      do {
        return try await contact(address)
      } catch {
        if Task.isCancelled { break }
        if !(error is IOError || error is ChannelError || error is NIOConnectionError) {
          // A daemon listens there, and each attempt costs it a TLS handshake.
          complain(error, address, isFailureNews)
          isFailureNews = false
          pause = backoff.wait(random: &random)
        } else if MonotonicClock.now() > urgentUntil {
          if isAbsenceNews { complain(error, address, true) }
          isAbsenceNews = false
          pause *= 4
        }
      }
      try? await Task.sleep(for: pause)
    }
    return nil
  }
}
