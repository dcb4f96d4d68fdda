import ClusterRPC
import Foundation
import Logging
import MetadataServer
import NFSClient
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import PeerServer
import RPC
import RawNFS
import Settings

/// An MDS and a peer that run until the process exits, and a second member that the fuzzer plays.
/// The ports are fixed, because Tools/fuzz provides a private network namespace.
struct FuzzCluster {
  /// The daemon that a connection goes to, and whether it presents the member's certificate.
  struct Route: Hashable {
    var toPeer: Bool
    var asMember: Bool
  }

  static let host = "127.0.0.1"
  /// The size of the file named "file" in each export.
  static let fileBytes = 600_000
  private static let ports = (mds: 2048, peer: 2049)
  private static let keys: [[UInt8]] = [Array(0..<32)]
  private static let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
  private static let logger = Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() }

  let credentials: NodeCredentials

  init(in scratch: String) throws {
    signal(SIGPIPE, SIG_IGN)
    let directory = "\(scratch)/\(getpid())"
    for export in ["ro", "rw", "meta"].map({ "\(directory)/\($0)" }) {
      try FileManager.default.createDirectory(atPath: export, withIntermediateDirectories: true)
      try Data(repeating: 7, count: Self.fileBytes).write(to: URL(filePath: export + "/file"))
      try FileManager.default.createSymbolicLink(atPath: export + "/link", withDestinationPath: "x")
    }
    let open = "clients: [127.0.0.0/8], secure: false, squash: none"
    try Self.start(
      """
      role: mds
      listen: \(Self.host):\(Self.ports.mds)
      state_dir: \(directory)/state
      exports:
        - {path: \(directory)/ro, pseudo: /ro, serve: {metadata: false}, \(open)}
        - {path: \(directory)/rw, pseudo: /rw, access: rw, serve: {metadata: false}, \(open)}
        - {path: \(directory)/meta, pseudo: /meta, serve: {metadata: true}, \(open)}
        - {path: \(directory)/ro, pseudo: /krb5, sec: krb5, \(open)}
      kerberos: {keytab: \(directory)/absent}
      """)
    try Self.start(
      """
      role: peer
      mds: \(Self.host):\(Self.ports.mds)
      listen: \(Self.host):\(Self.ports.peer)
      cache: {path: \(directory)/cache, bytes: 64MiB, memory_bytes: 16MiB, free_space_floor: 0}
      """)
    credentials = try Self.group.any().makeFutureWithTask {
      try await JoinClient(
        host: Self.host, port: Self.ports.mds, keys: Self.keys, group: Self.group
      )
      .join(name: "fuzzer")
    }.wait()
    // Peers serve a file only once it has been unchanged for a while.
    sleep(3)
  }

  func connect(_ route: Route) throws -> RawConnection {
    let port = UInt16(route.toPeer ? Self.ports.peer : Self.ports.mds)
    guard route.asMember, let tls = credentials.context(for: .callMember) else {
      return try RawConnection(to: Self.host, port: port, fromReservedPort: false)
    }
    return try RawConnection(to: Self.host, port: port, tls: tls, fromReservedPort: false)
  }

  /// Returns a client that has just restarted.
  func client(_ route: Route) throws -> RawClient {
    let owner = ClientOwner4(
      verifier: .random(in: 1...(.max)), ownerid: Array("fuzzer \(route.asMember)".utf8))
    var parameters = SessionParameters(owner: owner, minorversion: 2)
    parameters.foreChannel = ChannelAttrs4(
      requestBytes: 1 << 20, replyBytes: 1 << 20, cachedBytes: 4096, operations: 32, slots: 2)
    let connection = try connect(route)
    connection.setTimeout(.seconds(60))
    let client = try RawClient(connection, parameters: parameters)
    try client.completeReclaims()
    return client
  }

  /// Starts a daemon and waits until it serves.
  private static func start(_ configuration: String) throws {
    let text = """
      \(configuration)
      admin: {listen: "\(host):0"}
      gossip: {listen: "\(host):0", key_file: /unused}
      """
    let settings = try NodeSettings.read(Array(text.utf8), file: "/fuzz.yml")
    let ready = group.any().makePromise(of: Void.self)
    let onReady: @Sendable (String) -> Void = { _ in ready.succeed() }
    ready.completeWithTask {
      let ring = KeyRing(keys)
      switch settings {
      case .mds(let mds):
        try await MetadataRole(settings: mds, keys: ring, logger: logger, onReady: onReady).run()
      case .peer(var peer):
        peer.isPortProtected = true
        try await PeerRole(settings: peer, keys: ring, logger: logger, onReady: onReady).run()
      }
    }
    try ready.futureResult.wait()
  }
}
