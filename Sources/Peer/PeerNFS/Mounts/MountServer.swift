import ClusterWire
import Logging
import NFSSessions
import NFSv4
import NIOCore
import NIOPosix
import PeerCache
import PeerDirectories
import Supervision
import Support
import Synchronization
import Telemetry

/// Assembles the parts of ``PeerNFSService`` that serve mounts on the peer's own node, and starts,
/// maintains and stops them together.
package final class MountServer: Sendable {
  let member: MemberID
  let sessions: SessionService
  package let lease: DirectoryLease
  let reader: ObjectReader
  let operations: MountOperations
  let delegator: Delegator
  let recognizer: MountRecognizer
  package let registry: MountRegistry
  let connections: MountConnections
  package let forwarder: MountForwarder
  package let directories: DirectoryLoader
  package let counters = MountCounters()
  private let client: MetadataClient

  var store: MountStore { lease.store }

  /// - Parameters:
  ///   - directory: where to save the table of opens, unless the service manager provides a place.
  ///   - threads: for decoding directory objects.
  package init(
    member: MemberID, sessions: SessionService, client: MetadataClient, reader: ObjectReader,
    directory: String, threads: NIOThreadPool, problems: ProblemTracker, logger: Logger
  ) {
    self.member = member
    self.sessions = sessions
    self.client = client
    lease = client.directories
    self.reader = reader
    delegator = Delegator(lease: lease, mds: client.session, sessions: sessions)
    operations = MountOperations(
      lease: lease, reader: reader, delegator: delegator, now: MonotonicClock.now)
    recognizer = MountRecognizer(gate: MountGate(client: client), sessions: sessions, lease: lease)
    registry = MountRegistry(
      sessions: sessions, lease: lease, delegator: delegator, recognizer: recognizer)
    connections = MountConnections(registry: registry, client: client)
    forwarder = MountForwarder(
      client: client, distance: reader.distance, sessions: sessions, operations: operations,
      delegator: delegator, recognizer: recognizer, registry: registry, logger: logger)
    directories = DirectoryLoader(
      lease: lease, reader: reader, counters: counters, threads: threads)
    lease.withView { $0.distance = reader.distance }
    let folder = RuntimeDirectory.path ?? directory
    store.restore("mounts-\(String(member.rawValue, radix: 16))", in: folder, problems: problems)
    registry.acceptRestoredClients()
  }

  /// Reads the files of the previous process's pins from the disk cache. Call it before any mount
  /// can connect. An open whose file is not there is left to the MDS.
  package func loadPins() async {
    let reads = store.withTable { $0.unloadedPins }.map { key, file in
      let contents = reader.contents(of: file, loaded: nil)
      let range = contents.range(offset: 0, count: Int(file.size)).range
      let read = reader.read(contents.object, range)
      return (key: key, read: read.flatMap { reader.isLocal($0) ? $0 : nil })
    }
    let loaded = TableLock<[MountOpen.Key: [ByteBuffer]?]>([:])
    for (key, read) in reads {
      let finish: @Sendable ([ByteBuffer]?) -> Void = { data in
        loaded.withLock { $0[key] = .some(data) }
      }
      if let read { reader.load(read) { finish(try? $0.get().slices) } } else { finish(nil) }
    }
    // The disk may hang.
    for _ in 0..<200 where loaded.withLock({ $0.count }) < reads.count {
      try? await Task.sleep(for: .milliseconds(10))
    }
    let all = loaded.withLock { $0 }
    store.withTable { table in for (key, _) in reads { table.loadPin(key, all[key] ?? nil) } }
  }

  /// The number of delegations that the peer has given to its mounts.
  package var grantedDelegationCount: Int { delegator.grantedCount.load(ordering: .relaxed) }

  /// Leaves the mounts' opens to the next process, which may be of the previous release.
  package func handOver() { store.handOver() }

  /// Ends the mounts' delegations, because the peer is about to exit.
  package func endDelegations() async { await delegator.stop() }

  /// Renews the MDS leases of active clients and removes expired clients. Call it about once a
  /// second.
  package func expire(now: Instant) {
    sessions.expire()
    operations.expire(now: now)
    lease.withView { view in
      view.lookahead.expire(now: now)
      view.cache.demand.expire(now: now)
    }
    lease.reopener.expire(now: now)
    store.withTable { $0.savePins(openedBefore: now - MountTable.savingDelay) }
    store.maintain()
    recognizer.expire(now: now)
    let isMDSAway = client.session.connection == nil
    registry.expire(now: now, isMDSAway: isMDSAway, renew: forwarder.renew)
    if !isMDSAway { connections.endOutage() }
  }

  var tableSizes: [TableSize] {
    let (clients, opens) = store.withTable { ($0.clients.count, $0.opens.count) }
    let (pins, unsettled) = store.withTable { ($0.pinCount, $0.unsettled.count) }
    let pending = recognizer.pendingCount
    return lease.withCache { $0.tableSizes } + [
      TableSize("mount_clients", clients + pending), TableSize("mount_open_files", opens),
      TableSize("mount_pins", pins), TableSize("mount_unsettled", unsettled),
      TableSize("mount_delegations", delegator.count),
      TableSize("mount_reads", lease.reopener.readCount),
      TableSize("directory_lookahead", lease.withView { $0.lookahead.count }),
      TableSize("mount_addresses", recognizer.gate.count),
      TableSize("mount_unavailable_files", operations.unavailableCount),
      TableSize("mount_relayed_exports", counters.relayed.withLock { $0.count }),
    ] + reader.tableSizes
  }
}
