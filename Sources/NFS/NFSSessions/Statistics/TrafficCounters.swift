import NFSv4
import Support
import Telemetry

/// Counts a server's COMPOUNDs by operation, status, export and client address.
///
/// Thread-safe. The counters are sharded by connection, so a COMPOUND takes one lock that other
/// threads rarely hold. Replies from the reply cache are not counted.
public final class TrafficCounters: Sendable {
  typealias Usage = TrafficDocument.Usage

  private struct Client: Sendable {
    var usage = Usage()
    var lastNanoseconds: UInt64 = 0

    mutating func add(_ more: Usage, at time: UInt64) {
      usage.add(more)
      lastNanoseconds = max(lastNanoseconds, time)
    }
  }

  private struct Shard: Sendable {
    var operations = OperationTable()
    var failures: [FastKey<UInt32>: Int] = [:]
    var exports = BoundedCache<UInt32, Usage>(capacity: 1024)
    var clients = BoundedCache<HostAddress, Client>(capacity: 1024)

    mutating func add(_ usage: Usage, export: UInt32, client: HostAddress, at time: UInt64) {
      if export != 0 { exports[export, default: Usage()].add(usage) }
      clients[client, default: Client()].add(usage, at: time)
    }
  }

  private let shards = (0..<16).map { _ in TableLock(Shard()) }
  private let beganNanoseconds = monotonicNanoseconds()

  private func shard(of connection: ConnectionID) -> TableLock<Shard> {
    shards[Int(connection.rawValue % 16)]
  }

  /// Counts a COMPOUND that has ended.
  func record(
    _ meter: borrowing CompoundMeter, operationCount: Int, status: Nfsstat4,
    from client: HostAddress, on connection: ConnectionID
  ) {
    shard(of: connection).withLock { shard in
      let elapsed = shard.operations.add(
        meter, operationCount: operationCount, hasFailed: status != .NFS4_OK)
      if status != .NFS4_OK { shard.failures[FastKey(status.rawValue), default: 0] += 1 }
      var usage = Usage()
      usage.requests = 1
      usage.operations = operationCount
      usage.readBytes = meter.readBytes
      usage.writtenBytes = meter.writtenBytes
      usage.seconds = Double(elapsed) / 1e9
      shard.add(usage, export: meter.exportID, client: client, at: meter.beganNanoseconds)
    }
  }

  /// Forgets addresses that have sent no request for ten minutes.
  func expire(now: Instant) {
    for shard in shards {
      shard.withLock { $0.clients.expire(unusedFor: .seconds(600), now: now) }
    }
  }

  /// The sums over all shards, without the clients.
  struct Totals {
    var operations = OperationTable()
    var failures: [Nfsstat4: Int] = [:]
    var exports: [TrafficDocument.Export] = []
  }

  func totals(paths: [UInt32: String]) -> Totals {
    var totals = Totals()
    var exports = paths.mapValues { _ in Usage() }
    for shard in shards {
      shard.withLock { shard in
        totals.operations.merge(shard.operations)
        for (key, count) in shard.failures {
          totals.failures[Nfsstat4(rawValue: key.number) ?? .NFS4_OK, default: 0] += count
        }
        for (id, usage) in shard.exports { exports[id, default: Usage()].add(usage) }
      }
    }
    totals.exports = exports.sorted { $0.key < $1.key }.map {
      TrafficDocument.Export(id: $0.key, path: paths[$0.key], usage: $0.value)
    }
    return totals
  }

  /// Returns the current totals.
  /// - Parameters:
  ///   - paths: the paths of the exports by ID, if they are known.
  ///   - describe: formats an address; nil if it is not an IP address.
  public func document(paths: [UInt32: String] = [:], describe: (HostAddress) -> String?)
    -> TrafficDocument
  {
    var clients: [HostAddress: Client] = [:]
    for shard in shards {
      for (address, client) in shard.withLock({ Array($0.clients) }) {
        clients[address.unmapped, default: Client()].add(client.usage, at: client.lastNanoseconds)
      }
    }
    let sums = totals(paths: paths)
    let now = monotonicNanoseconds()
    var document = TrafficDocument()
    document.seconds = Double(now - beganNanoseconds) / 1e9
    document.operations = sums.operations.entries
    document.exports = sums.exports
    document.clientCount = clients.count
    let sorted = clients.sorted { $0.value.lastNanoseconds > $1.value.lastNanoseconds }
    for (address, client) in sorted {
      let idle: UInt64 = (now &- client.lastNanoseconds) / 1_000_000_000
      document.clients.append(
        .init(address: describe(address) ?? "?", idleSeconds: Int(idle), usage: client.usage))
    }
    return document
  }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    let sizes: [(Int, Int)] = shards.map { $0.withLock { ($0.clients.count, $0.exports.count) } }
    return [
      TableSize("traffic_clients", sizes.reduce(0) { $0 + $1.0 }),
      TableSize("traffic_exports", sizes.reduce(0) { $0 + $1.1 }),
    ]
  }
}
