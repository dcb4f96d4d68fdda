import ClusterRPC
import ClusterWire
import Foundation
import Glibc
import Lab
import NFSv4
import NIOCore
import NIOPosix
import NIOSSL
import NodeIdentity
import ONCRPC
import RPC
import RawNFS
import Support
import Synchronization
import XDR

/// A compromised node: it has a valid certificate, and a test decides what it sends.
///
/// The synchronous methods block, and connect from the calling thread's network namespace.
struct RogueMember: Sendable {
  /// Returns the results of a call, or nil for PROC_UNAVAIL. An error closes the connection.
  typealias Handler = @Sendable (RPCCall) throws -> ByteBuffer?

  /// A listening socket.
  final class Listener: Sendable {
    fileprivate let isClosed = Flag()
    fileprivate let endedTLS = Mutex(0)

    /// The number of TLS connections that have ended.
    var endedTLSCount: Int { endedTLS.withLock { $0 } }

    /// Stops accepting connections. Open ones end at their next call.
    func close() { isClosed.set() }
  }

  let credentials: NodeCredentials
  let identity: MemberIdentity
  let node: Node

  init(_ credentials: NodeCredentials, on node: Node) throws {
    guard let identity = credentials.local else { throw LabError("no node certificate") }
    self.credentials = credentials
    self.identity = identity
    self.node = node
  }

  /// Joins the cluster, by default from its third host.
  static func join(
    _ cluster: Cluster, on node: Node? = nil, name: String = "rogue", key: [UInt8] = Cluster.key
  ) async throws -> RogueMember {
    try await join(
      mds: cluster.mdsNode.address, from: node ?? cluster.stranger, name: name, key: key)
  }

  static func join(
    mds address: String, from node: Node, name: String = "rogue", key: [UInt8] = Cluster.key
  ) async throws -> RogueMember {
    // The group's thread inherits the node's network namespace.
    let group = try await node.inside { MultiThreadedEventLoopGroup(numberOfThreads: 1) }
    defer { group.shutdownGracefully { _ in } }
    let client = JoinClient(host: address, port: 2049, keys: [key], group: group)
    let credentials = try await LoopExecutor(group).run { try await client.join(name: name) }
    return try RogueMember(credentials, on: node)
  }

  private func context(for use: TLSUse) throws -> NIOSSLContext {
    guard let context = credentials.context(for: use) else {
      throw LabError("no TLS configuration for \(use)")
    }
    return context
  }

  // MARK: Calling

  func connect(
    to address: String, port: UInt16 = 2049, fromReservedPort: Bool = false
  ) throws -> RawConnection {
    try RawConnection(
      to: address, port: port, tls: context(for: .callMember), fromReservedPort: fromReservedPort)
  }

  /// Returns whether a daemon replies to this member.
  func isAccepted(by daemon: Daemon) async throws -> Bool {
    try await node.inside {
      let connection = try connect(to: daemon.node.address)
      return try (try? connection.call(.NULL)) != nil || !connection.isClosedByOtherSide()
    }
  }

  /// Connects and creates an NFS session.
  func client(of address: String, owner: String? = nil) throws -> RawClient {
    try RawClient(try connect(to: address), owner: owner)
  }

  /// Returns a client whose calls this member relays to the MDS.
  func relayedClient(of mds: String, at address: HostAddress) throws -> RawClient {
    let connection = try connect(to: mds)
    let reply = try connection.call(.RELAY, RELAY1args(address: address, isPrivileged: true).xdr)
    guard try Nfsstat4(xdr: reply.results) == .NFS4_OK else { throw LabError("RELAY was refused") }
    return try RawClient(connection)
  }

  /// Returns a truthful registration, unless `address` is not the node's.
  func registration(at address: String? = nil) -> REGISTER_DS4args {
    var arguments = RawClient.registration(at: address ?? node.address)
    arguments.member = identity.id.rawValue
    arguments.name = Array(identity.name.utf8)
    return arguments
  }

  // MARK: Listening

  /// Accepts connections with and without TLS, and replies to NULL and IDENTIFY by itself.
  /// - Parameter handler: runs on a thread for each connection, in the node's namespace.
  func listen(port: UInt16 = 2049, _ handler: @escaping Handler) async throws -> Listener {
    let listener = Listener()
    try await node.inside {
      let listening = socket(AF_INET, TLSTunnel.streamType, 0)
      var isOn: Int32 = 1
      setsockopt(listening, SOL_SOCKET, SO_REUSEADDR, &isOn, 4)
      let bound = try SocketAddress(ipAddress: "0.0.0.0", port: Int(port))
        .withSockAddr { Glibc.bind(listening, $0, socklen_t($1)) }
      guard bound == 0, Glibc.listen(listening, 16) == 0 else {
        throw LabError("cannot listen on port \(port): errno \(errno)")
      }
      Thread.detachNewThread {
        var wanted = pollfd(fd: listening, events: Int16(POLLIN), revents: 0)
        while !listener.isClosed.isSet {
          guard poll(&wanted, 1, 100) > 0 else { continue }
          let accepted = accept(listening, nil, nil)
          guard fcntl(accepted, F_SETFD, FD_CLOEXEC) == 0 else { continue }
          Thread.detachNewThread { try? serve(accepted, of: listener, handler) }
        }
        Glibc.close(listening)
      }
    }
    return listener
  }

  private func serve(_ socket: Int32, of listener: Listener, _ handler: Handler) throws {
    var first: UInt8 = 0
    let isTLS = recv(socket, &first, 1, Int32(MSG_PEEK)) == 1 && first == 0x16
    defer { if isTLS { listener.endedTLS.withLock { $0 += 1 } } }
    let descriptor =
      try isTLS ? TLSTunnel.open(over: socket, context(for: .acceptMember), isServer: true) : socket
    let connection = RawConnection(descriptor: descriptor, address: "a caller")
    while let record = try connection.receiveRecord(), !listener.isClosed.isSet {
      guard case .call(let call) = try RPCMessage(record: record) else { continue }
      let results = try ownResults(of: call) ?? handler(call)
      let status: RPCReplyStatus = results == nil ? .procUnavail : .success
      var encoder = XDREncoder()
      status.encode(xid: call.xid, to: &encoder)
      var reply = encoder.finishContiguous()
      reply.writeImmutableBuffer(results ?? ByteBuffer())
      connection.sendRecord(reply)
    }
  }

  private func ownResults(of call: RPCCall) -> ByteBuffer? {
    guard call.proc != 0 else { return ByteBuffer() }
    guard call.prog == BlockProtocol.program, call.proc == BlockProtocol.Procedure.IDENTIFY.rawValue
    else { return nil }
    var results = IDENTIFY1res(member: identity.id, boot: registration().verifier).xdr
    results.writeImmutableBuffer(call.arguments)
    return results
  }
}
