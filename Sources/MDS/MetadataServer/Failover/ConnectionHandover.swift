import Dispatch
import Exports
import Foundation
import Glibc
import Logging
import NIOCore
import RPC
import Settings
import Support
import Synchronization
import Telemetry

/// Makes clients reconnect as soon as the service address has moved to this server.
///
/// A client notices the move only with its next TCP retransmission, whose interval doubles, or with
/// a keepalive probe if the previous leader had acknowledged its request. Each leader therefore
/// stores the addresses of its clients' connections, and the next leader resets these connections.
/// A client that is missing from the list still reconnects, but takes longer.
///
/// A server also closes its own clients' connections with a reset, because its kernel would keep
/// them for about two minutes otherwise. If the address returned meanwhile, such a remnant would
/// keep the kernel from resetting a later connection from the same port. Linux 6.1 then waits one
/// lease period before it reconnects, which is too late to reclaim its locks.
final class ConnectionHandover: Sendable {
  /// Maps each server endpoint to the endpoints of its clients, all as `ADDRESS:PORT`.
  private typealias List = [String: Set<String>]

  private struct State {
    /// The previous leader's connections that have yet to be reset.
    var inherited = List()
    var stored = List()
    var isFailing = false
  }

  private static let documentName = "connections.json"
  /// The maximum number of inherited connections.
  private static let capacity = 65_536
  /// The highest average rate of writes. A higher rate keeps the list of a large cluster more
  /// current, and makes etcd's history grow faster.
  private static let bytesPerSecond = 4096

  private let connections: Connections
  private let resets: Counter
  private let logger: Logger
  private let state = Mutex(State())
  private let store = Mutex<(any StateStore)?>(nil)
  private let queue = DispatchQueue(label: "p2pnfs.ConnectionHandover")

  init(_ connections: Connections, metrics: MetricRegistry, logger: Logger) {
    self.connections = connections
    self.logger = logger
    resets = metrics.counter(
      "connections_reset", "Client connections to the previous leader that were told to reset.")
  }

  /// The number of connections that have yet to be reset.
  var inheritedCount: Int { state.withLock { $0.inherited.values.reduce(0) { $0 + $1.count } } }

  /// Resets the previous leader's connections, and stores this server's until the process ends.
  /// Call `RPCListener.sharePort` first, because the resets are sent from the listening port.
  func start(with store: any StateStore) {
    self.store.withLock { $0 = store }
    for client in clients { client.resetWhenClosed() }
    queue.async {
      self.load(from: store)
      Task { await self.resetInherited() }
      self.saveRepeatedly()
    }
  }

  /// Call it for each new connection, after adding that to `connections`.
  func opened(_ connection: RPCConnection) {
    if Self.isClient(connection), store.withLock({ $0 != nil }) { connection.resetWhenClosed() }
  }

  /// Prepares to reset the connections whose address has left this host. Call it when an MDS
  /// without a `failover` section stops. A cluster manager may be moving it, and in that setup the
  /// peers use the service address too.
  func resetStrandedWhenClosed() {
    let present = Self.localAddresses
    for connection in connections.all where connection.remoteHost.scope == .global {
      guard let address = connection.localAddress?.hostAddress else { continue }
      if !present.contains(address) { connection.resetWhenClosed() }
    }
  }

  /// Stores the list now. It blocks.
  func flush() { queue.sync { _ = save() } }

  /// Waits until an address that clients use has left this host, for half a second at most.
  ///
  /// If the port closed first, clients would reconnect to this host and be refused, after which
  /// Linux waits three seconds.
  func waitUntilAddressLeaves() async {
    let used = Set(clients.compactMap { $0.localAddress?.hostAddress })
    let deadline = ContinuousClock.now + .milliseconds(500)
    while !used.isEmpty, used.isSubset(of: Self.localAddresses), ContinuousClock.now < deadline {
      try? await Task.sleep(for: .milliseconds(10))
    }
  }

  private var clients: [RPCConnection] { connections.all.filter(Self.isClient) }

  /// Whether a connection may use the service address. Peers connect to each server's own address,
  /// and loopback and link-local addresses never move to another host, so these are excluded.
  private static func isClient(_ connection: RPCConnection) -> Bool {
    connection.identity.member == nil && connection.remoteHost.scope == .global
  }

  private static var localAddresses: Set<HostAddress> {
    Set(((try? NIOCore.System.enumerateDevices()) ?? []).compactMap { $0.address?.hostAddress })
  }

  // MARK: The stored list

  private func load(from store: any StateStore) {
    do {
      guard let bytes = try store.read(Self.documentName) else { return }
      let list = try JSONDecoder().decode(List.self, from: Data(bytes))
      let inherited = list.mapValues { Set($0.prefix(Self.capacity / list.count)) }
      state.withLock { $0 = State(inherited: inherited, stored: list) }
      if inherited != list { throw StateStoreError("more than \(Self.capacity) connections") }
    } catch {
      logger.warning(
        "cannot load all of the previous leader's connections; clients will reconnect later",
        metadata: ["error": "\(error)"])
    }
  }

  private func saveRepeatedly() {
    let milliseconds = max(500, save() * 1000 / Self.bytesPerSecond)
    queue.asyncAfter(deadline: .now() + .milliseconds(milliseconds)) { self.saveRepeatedly() }
  }

  /// Stores the list if it has changed, and returns the number of bytes written.
  private func save() -> Int {
    guard let store = store.withLock({ $0 }) else { return 0 }
    let previous = state.withLock { $0 }
    // The inherited connections stay listed, in case this server fails before it resets them.
    var list = previous.inherited
    for client in clients.prefix(Self.capacity) {
      guard let local = Self.text(client.localAddress), let remote = Self.text(client.remoteAddress)
      else { continue }
      list[local, default: []].insert(remote)
    }
    guard list != previous.stored || previous.isFailing else { return 0 }
    do {
      let bytes = Array(try JSONEncoder().encode(list))
      try store.replace(Self.documentName, with: bytes)
      state.withLock { [list] in $0 = State(inherited: $0.inherited, stored: list) }
      return bytes.count
    } catch {
      state.withLock { $0.isFailing = true }
      if !previous.isFailing {
        logger.warning(
          "cannot store the list of client connections; will retry",
          metadata: ["error": "\(error)"])
      }
      return 0
    }
  }

  private static func text(_ address: SocketAddress?) -> String? {
    guard let bytes = address?.hostAddress?.bytes, let host = IPAddress(bytes: bytes),
      let port = address?.port
    else { return nil }
    return Endpoint(host: host.description, port: port).description
  }

  private static func address(_ text: String) -> SocketAddress? {
    Endpoint(text).flatMap { try? SocketAddress(ipAddress: $0.host, port: $0.port) }
  }

  // MARK: Resetting

  private func resetInherited() async {
    let inherited = state.withLock { $0.inherited }
    await withDiscardingTaskGroup { group in
      for (server, clients) in inherited {
        group.addTask {
          if let local = Self.address(server) {
            await self.reset(clients.compactMap { Self.address($0) }, at: local)
          }
          self.state.withLock { $0.inherited[server] = nil }
        }
      }
    }
  }

  private func reset(_ clients: [SocketAddress], at local: SocketAddress) async {
    var details: Logger.Metadata = [
      "address": "\(Self.text(local) ?? "")", "connections": "\(clients.count)",
    ]
    let deadline = ContinuousClock.now + .seconds(30)
    while !Self.localAddresses.contains(local.hostAddress ?? .unknown) {
      guard ContinuousClock.now < deadline else {
        return logger.warning(
          """
          an address at which the previous leader had clients has not moved to this host; check \
          keepalived, and that clients mount the service address
          """, metadata: details)
      }
      try? await Task.sleep(for: .milliseconds(20))
    }
    logger.info("resetting clients' connections to the previous leader", metadata: details)
    resets.add(clients.count)
    // Packets can be lost, or overtake the gratuitous ARP. Linux answers at most one such SYN per
    // connection in 500 ms.
    for _ in 0..<3 {
      for client in clients {
        if let code = Self.sendSYN(from: local, to: client) {
          details["error"] = "\(String(cString: strerror(code)))"
        }
      }
      try? await Task.sleep(for: .milliseconds(550))
    }
    if details["error"] != nil {
      logger.warning(
        "cannot reset some connections; clients will reconnect later", metadata: details)
    }
  }

  /// Sends one SYN on a client's old connection. The client replies with a challenge ACK (RFC 5961
  /// §4), to which this host's kernel replies with a valid RST. Unlike a forged ACK, this needs no
  /// CAP_NET_RAW.
  /// - Returns: the `errno` of a failure.
  private static func sendSYN(from local: SocketAddress, to remote: SocketAddress) -> Int32? {
    let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let descriptor = socket(local.protocol.rawValue, type, 0)
    guard descriptor >= 0 else { return errno }
    // An open socket would intercept the client's next connection from the same port.
    defer { close(descriptor) }
    var one: Int32 = 1
    for option in [SO_REUSEADDR, SO_REUSEPORT] {
      setsockopt(descriptor, SOL_SOCKET, option, &one, socklen_t(MemoryLayout<Int32>.size))
    }
    guard local.withSockAddr({ bind(descriptor, $0, socklen_t($1)) }) == 0 else { return errno }
    if remote.withSockAddr({ connect(descriptor, $0, socklen_t($1)) }) == 0 { return nil }
    // EADDRNOTAVAIL means that this host already has a connection with these addresses.
    return errno == EINPROGRESS || errno == EADDRNOTAVAIL ? nil : errno
  }
}
