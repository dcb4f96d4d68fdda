import ClusterRPC
import NIOPosix
import Settings

/// What replies at an NFS address.
enum ServerKind {
  case mds
  /// Another NFS server, such as the kernel's after a site has switched back.
  case other
  /// Nothing, or a metadata server that does not admit this host.
  case unavailable

  init(at server: Endpoint) async {
    let prober = Prober(group: MultiThreadedEventLoopGroup.singleton)
    let address = HostPort(host: server.host, port: server.port)
    do throws(ConnectionFault) {
      _ = try await prober.clientStatus(at: address)
      self = .mds
    } catch {
      self = .unavailable
      // A load balancer without a server behind it also accepts connections.
      if error == .notMember, (try? await prober.ping(address)) != nil { self = .other }
    }
  }
}
