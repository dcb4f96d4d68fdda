import Foundation
import Glibc
import Synchronization

/// An isolated network: one bridge, and nodes that each have their own network namespace and one
/// link to the bridge. It has no route in or out, so any port and address can be used.
///
/// ```
///  node mds                switch                 node one
/// ┌──────────────┐      ┌───────────┐      ┌──────────────────────────────┐
/// │ br0 ── eth0 ─┼──────┼─ h1   h2 ─┼──────┼─ eth0 ── br0 ── tap1 (guest) │
/// └──────────────┘      └───────────┘      └──────────────────────────────┘
/// ```
///
/// The caller must be root, possibly in a user namespace, unless the network is ``Kind/loopback``.
/// The network is removed by ``close()``, when its last reference is released, or when the program
/// exits for any reason.
public final class Network: Sendable {
  /// What the nodes are made of.
  public enum Kind: Sendable {
    /// Network namespaces.
    case namespaces
    /// Addresses in 127.0.0.0/8, which need no privileges. The nodes share the host's ports, and
    /// have no guests, links or firewalls. A connection comes from 127.0.0.1 unless its socket is
    /// bound to a node's address.
    case loopback
  }

  public let kind: Kind

  /// A directory for configurations, logs and scratch files. It is removed with the network unless
  /// the environment variable LAB_KEEP is set.
  public let directory: String

  /// The first two bytes of every address, such as `10.77`.
  let subnet: String
  let prefix: String
  let switchNamespace: String

  private struct State {
    var hostCount = 0
    var lastAddress = 0
    var namespaces: [String] = []
    /// The daemons on loopback, where no namespace tells which processes belong to the network.
    var processes: [ChildProcess] = []
  }

  private let state = Mutex(State())
  private static let networkCount = Atomic<Int>(0)
  private static let namePrefix = "p2pnfs-lab-"

  /// The maximum number of addresses in a network.
  static let addressLimit = 250

  private init(kind: Kind, directory: String, prefix: String) {
    self.kind = kind
    subnet = kind == .loopback ? "127.\(Int.random(in: 1...254))" : "10.77"
    self.directory = directory
    self.prefix = prefix
    switchNamespace = prefix + "switch"
  }

  /// Creates the network and its bridge.
  /// - Throws: ``LabError`` if the caller is not root or the kernel lacks a required feature.
  public static func create(_ kind: Kind = .namespaces) async throws -> Network {
    let number = networkCount.wrappingAdd(1, ordering: .relaxed).newValue
    let base = ProcessInfo.processInfo.environment["TMPDIR"] ?? "/tmp"
    let template = strdup("\(base)/p2pnfs-lab-\(getpid())-\(number)-XXXXXX")
    defer { free(template) }
    guard let template, mkdtemp(template) != nil else {
      throw LabError("cannot create a directory in \(base)")
    }
    let directory = String(cString: template)
    // Users other than root must be able to read the scripts in this directory.
    chmod(directory, 0o755)
    let network = Network(
      kind: kind, directory: directory, prefix: "\(namePrefix)\(getpid())-\(number)-")
    if ProcessInfo.processInfo.environment["LAB_KEEP"] == nil {
      Reaper.shared.watch(.directory, directory)
    }
    guard kind == .namespaces else { return network }
    try await network.addNamespace(network.switchNamespace)
    try await network.ip(network.switchNamespace, "link set br0 up")
    return network
  }

  /// Creates a network for the duration of `body`, then removes it and everything that runs on it.
  /// - Throws: the error of creating the network, or of `body`.
  public static func temporary<Value>(
    _ kind: Kind = .namespaces, _ body: (Network) async throws -> Value
  ) async throws -> Value {
    let network = try await create(kind)
    do {
      let value = try await body(network)
      await network.close()
      return value
    } catch {
      Postmortem.keep()
      await network.close()
      throw error
    }
  }

  /// Writes a new cluster key or token to a file in ``directory``, and returns the file's path.
  /// - Throws: ``LabError`` if the file cannot be written.
  @discardableResult
  public func makeKey(_ name: String = "key") throws -> String {
    let path = directory + "/" + name
    let secret = Data((0..<32).map { _ in UInt8.random(in: 0...255) }).base64EncodedString()
    guard
      FileManager.default.createFile(
        atPath: path, contents: Data((secret + "\n").utf8), attributes: [.posixPermissions: 0o600])
    else { throw LabError("\(path) cannot be written") }
    return path
  }

  /// Adds a node with an address of its own.
  /// - Parameter name: letters and digits, unique in this network.
  /// - Throws: ``LabError`` if no address is left or ip(8) fails, as for a name that is in use.
  public func node(_ name: String) async throws -> Node {
    let number = state.withLock { state -> Int in
      state.hostCount += 1
      return state.hostCount
    }
    let address = try reserveAddress()
    let port = "h\(number)"
    guard kind == .namespaces else {
      return Node(network: self, name: name, address: address, namespace: nil, port: port)
    }
    let namespace = prefix + name
    try await addNamespace(namespace)
    try await ip(
      switchNamespace,
      "link add \(port) type veth peer name eth0 netns \(namespace)",
      "link set \(port) master br0 up")
    try await ip(
      namespace, "link set eth0 master br0 up", "link set br0 up", "addr add \(address)/16 dev br0")
    return Node(network: self, name: name, address: address, namespace: namespace, port: port)
  }

  /// Adds `count` nodes whose names are `name` and a number, starting at 1.
  /// - Throws: the errors of ``node(_:)``.
  public func nodes(_ name: String, _ count: Int) async throws -> [Node] {
    var nodes: [Node] = []
    for index in 0..<count { nodes.append(try await node("\(name)\(index + 1)")) }
    return nodes
  }

  /// Reserves an unused address, so that a configuration can name it before its guest is booted.
  /// - Parameter node: the node in whose ``Node/guestRange`` the address lies, if any.
  /// - Throws: ``LabError`` after 250 addresses.
  public func reserveAddress(beside node: Node? = nil) throws -> String {
    let number = state.withLock { state -> Int in
      state.lastAddress += 1
      return state.lastAddress
    }
    guard number <= Network.addressLimit else {
      throw LabError("a network has \(Network.addressLimit) addresses at most")
    }
    return "\(subnet).\(node?.number ?? "0").\(number)"
  }

  /// Makes ``close()`` kill a process that runs on loopback.
  func adopt(_ process: ChildProcess) {
    guard kind == .loopback else { return }
    state.withLock { $0.processes = $0.processes.filter(\.isRunning) + [process] }
  }

  /// The kernel's settings below /proc/sys/net for each namespace, as far as the kernel has them.
  /// IPv6's background traffic would distort the interface counters. Netfilter for bridged traffic
  /// is expensive and serves no purpose here.
  private static let kernelSettings = [
    "ipv6/conf/all/disable_ipv6": "1", "ipv6/conf/default/disable_ipv6": "1",
    "bridge/bridge-nf-call-arptables": "0", "bridge/bridge-nf-call-iptables": "0",
    "bridge/bridge-nf-call-ip6tables": "0",
  ]

  /// Adds a namespace with a loopback interface and the bridge `br0`.
  private func addNamespace(_ name: String) async throws {
    Reaper.shared.watch(.namespace, name)
    state.withLock { $0.namespaces.append(name) }
    try await ChildProcess.check(["ip", "netns", "add", name])
    try await ip(name, "link set lo up", "link add br0 type bridge")
    try await Network.inside(name) {
      for (path, value) in Network.kernelSettings {
        try? value.write(toFile: "/proc/sys/net/" + path, atomically: false, encoding: .utf8)
      }
    }
  }

  /// Runs commands of ip(8) in a namespace, up to the first that fails.
  func ip(_ namespace: String, _ lines: String...) async throws {
    try await ChildProcess.check(
      ["sh", "-c", #"printf '%s\n' "$@" | ip -n "$0" -batch -"#, namespace] + lines)
  }

  /// Runs `body` on a thread that has entered a namespace.
  static func inside<Value: Sendable>(
    _ namespace: String, _ body: @escaping @Sendable () throws -> Value
  ) async throws -> Value {
    try await onThread {
      let descriptor = open("/run/netns/\(namespace)", O_RDONLY | O_CLOEXEC)
      guard descriptor >= 0 else { throw LabError("namespace \(namespace) is gone") }
      defer { Glibc.close(descriptor) }
      guard Sockets.enterNetwork(descriptor) else {
        throw LabError("namespace \(namespace): \(String(cString: strerror(errno)))")
      }
      // Waking the caller can start a thread of a pool, which inherits this thread's namespace.
      defer {
        let original = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC)
        _ = Sockets.enterNetwork(original)
        Glibc.close(original)
      }
      return try body()
    }
  }

  /// Kills all processes on the network, and removes the network and its directory.
  public func close() async {
    Postmortem.forget(self)
    let namespaces = state.withLock { state -> [String] in
      defer { state.namespaces = [] }
      return state.namespaces
    }
    let processes = state.withLock { $0.processes }
    for process in processes { process.send(SIGKILL, toGroup: true) }
    // Use a detached task, so that cleanup also happens if the caller was cancelled.
    await Task.detached {
      for process in processes { _ = await process.exit(within: .seconds(10)) }
      for namespace in namespaces { await Network.remove(namespace) }
    }.value
    Network.removeDirectory(directory)
  }

  deinit {
    for namespace in state.withLock({ $0.namespaces }) {
      Reaper.shared.remove(.namespace, namespace)
    }
    Network.removeDirectory(directory)
  }

  private static func removeDirectory(_ directory: String) {
    guard ProcessInfo.processInfo.environment["LAB_KEEP"] == nil else { return }
    try? FileManager.default.removeItem(atPath: directory)
    Reaper.shared.forget(.directory, directory)
  }

  private static func remove(_ namespace: String) async {
    let pids = (try? await ChildProcess.check(["ip", "netns", "pids", namespace])) ?? ""
    for pid in pids.split(whereSeparator: \.isWhitespace).compactMap({ pid_t($0) }) {
      kill(pid, SIGKILL)
    }
    _ = try? await ChildProcess.check(["ip", "netns", "del", namespace])
    Reaper.shared.forget(.namespace, namespace)
  }

  /// Removes namespaces left by programs that have exited, in case their reaper was killed too.
  public static func removeLeftovers() async {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: "/run/netns")) ?? []
    for name in names where name.hasPrefix(namePrefix) {
      let words = name.dropFirst(namePrefix.count).split(separator: "-")
      guard let pid = words.first.flatMap({ pid_t($0) }), pid != getpid() else { continue }
      if kill(pid, 0) != 0 && errno == ESRCH { await remove(name) }
    }
  }
}
