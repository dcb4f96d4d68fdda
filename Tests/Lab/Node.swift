import Foundation
import Glibc
import RPC

/// One machine of a ``Network``: a network namespace with one address and one link.
///
/// Each ``Guest`` on the node has its own address behind the same link, like a container. Traffic
/// between guests and daemons on the same node does not cross the link.
public final class Node: Sendable {
  /// The network that the node is attached to.
  public let network: Network

  /// The node's name, which is unique in the network.
  public let name: String

  /// The node's IPv4 address.
  public let address: String

  /// The name of its network namespace, as listed by `ip netns`; nil on loopback.
  public let namespace: String?

  /// The switch's end of the node's link.
  let port: String

  init(network: Network, name: String, address: String, namespace: String?, port: String) {
    self.network = network
    self.name = name
    self.address = address
    self.namespace = namespace
    self.port = port
  }

  /// The last byte of the address.
  var number: Substring { address.split(separator: ".")[3] }

  /// The range of the addresses that ``Network/reserveAddress(beside:)`` returns for this node.
  public var guestRange: String { "\(network.subnet).\(number).0/24" }

  /// Returns the namespace, for an operation that must never affect the host's own network.
  /// - Throws: ``LabError`` on loopback.
  @discardableResult
  public func requireNamespace() throws -> String {
    guard let namespace else { throw LabError("node \(name) is on loopback and has no link") }
    return namespace
  }

  /// Returns the kernel's traffic counters for the node's link.
  /// - Throws: ``LabError`` if the interface's counters cannot be read.
  public func counters() async throws -> InterfaceCounters {
    try await InterfaceCounters.read("eth0", in: requireNamespace())
  }

  /// Takes the node's link down at the switch. No RST or FIN is sent.
  /// - Throws: ``LabError`` if ip(8) fails.
  public func cut() async throws {
    try await network.ip(network.switchNamespace, "link set \(port) down")
  }

  /// Brings the node's link up again, and returns when it carries packets.
  /// - Throws: ``LabError`` if ip(8) fails.
  public func restore() async throws {
    try await network.ip(network.switchNamespace, "link set \(port) up")
    try await waitForLink()
  }

  /// Waits until both bridges forward over the node's link. The kernel tells them about a new
  /// carrier in the background, a second later or more, and they drop packets until then.
  /// - Throws: ``LabError`` if that takes 20 seconds.
  public func waitForLink() async throws {
    let ends = [(network.switchNamespace, port), (try requireNamespace(), "eth0")]
    for (namespace, interface) in ends {
      try await eventually("the link of \(name) is up") {
        let show = ["ip", "-d", "-n", namespace, "link", "show"]
        return try await ChildProcess.check(show + [interface]).contains("state forwarding")
          ? ChildProcess.check(show + ["br0"]).contains("state UP") : false
      }
    }
  }

  /// Limits the link's bandwidth in each direction.
  /// - Parameter megabitsPerSecond: at least 1.
  /// - Throws: ``LabError`` if tc(8) fails.
  public func limit(megabitsPerSecond: Int) async throws {
    for (namespace, interface) in [
      (try requireNamespace(), "eth0"), (network.switchNamespace, port),
    ] {
      try await ChildProcess.check([
        "tc", "-n", namespace, "qdisc", "replace", "dev", interface, "root", "tbf",
        "rate", "\(megabitsPerSecond)mbit", "burst", "256k", "latency", "50ms",
      ])
    }
  }

  /// Routes a guest through this node and rewrites its source address to the node's, both for
  /// other nodes and for servers on this one. Reserved source ports stay reserved.
  func masquerade(_ guest: String, on interface: String) async throws {
    let script = """
      ip route add \(guest)/32 dev \(interface)
      cd /proc/sys/net/ipv4
      echo 1 > ip_forward
      echo 1 > conf/\(interface)/proxy_arp
      echo 0 > neigh/\(interface)/proxy_delay
      nft add table ip \(interface)
      for hook in postrouting input; do
        nft add chain ip \(interface) $hook "{ type nat hook $hook priority 100; }"
        nft add rule ip \(interface) $hook ip saddr \(guest) snat to \(address)
      done
      """
    try await run(["sh", "-ec", script])
  }

  /// Runs a program on this node to its end.
  /// - Returns: its standard output.
  /// - Throws: ``LabError`` if its exit status is not 0 or it runs longer than `limit`.
  @discardableResult
  public func run(_ arguments: [String], within limit: Duration = .seconds(30)) async throws
    -> String
  {
    try await ChildProcess.check(arguments, in: namespace, within: limit)
  }

  /// Runs a program that may fail on this node to its end.
  /// - Throws: ``LabError`` if it cannot be started or runs longer than `limit`.
  public func attempt(_ arguments: [String], within limit: Duration = .seconds(90)) async throws
    -> CommandOutput
  {
    let result = try await ChildProcess.run(arguments, in: namespace, within: limit)
    let status: Int32 =
      switch result.exit {
      case .code(let code): code
      case .signal(let signal): 128 + signal
      }
    return CommandOutput(status: status, outputBytes: result.output, errorBytes: result.error)
  }

  /// Runs `body` on a new thread in this node's namespace. Sockets that it opens belong to the
  /// node.
  /// - Throws: the error of `body`, or ``LabError`` if the thread cannot enter the namespace.
  public func inside<Value: Sendable>(
    _ body: @escaping @Sendable () throws -> Value
  ) async throws -> Value {
    guard let namespace else { return try await onThread(body) }
    return try await Network.inside(namespace, body)
  }

  /// Connects from this node.
  /// - Parameter fromReservedPort: whether to use a source port below 1024, as a kernel does.
  /// - Returns: a blocking stream socket with send and receive timeouts of 30 s; the caller closes
  ///   it.
  /// - Throws: ``LabError`` if the connection fails.
  public func connect(
    to address: String, port: UInt16, fromReservedPort: Bool = true
  ) async throws -> Int32 {
    try await inside {
      try Node.connectHere(to: address, port: port, fromReservedPort: fromReservedPort)
    }
  }

  /// Connects from the calling thread's network namespace.
  /// - Parameters:
  ///   - seconds: the send and receive timeout; 0 for none.
  ///   - receiveBytes: the size of the receive buffer, if it matters.
  /// - Throws: ``LabError`` if the connection fails.
  public static func connectHere(
    to address: String, port: UInt16, fromReservedPort: Bool = true, seconds: Int = 30,
    receiveBytes: Int32? = nil
  ) throws -> Int32 {
    do {
      return try ReservedPort.connect(
        toAddress: address, port: Int(port), isWanted: fromReservedPort
      ) { descriptor in
        var limit = timeval(tv_sec: seconds, tv_usec: 0)
        let length = socklen_t(MemoryLayout<timeval>.size)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, length)
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, length)
        if var receiveBytes { setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &receiveBytes, 4) }
      }
    } catch {
      throw LabError("connect to \(address):\(port): \(error)")
    }
  }
}
