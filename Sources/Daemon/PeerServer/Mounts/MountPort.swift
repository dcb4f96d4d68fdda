import NIOCore
import RPC
import Telemetry

extension Problem.Kind {
  static let mountPortUnavailable = Problem.Kind(
    "mount_port_unavailable",
    summary: "cannot listen on port 2049, so this node's clients send metadata calls to the MDS",
    remedy: "stop the other NFS server on this node, or give the peer an address of its own")
}

/// Makes the peer reachable on port 2049 while an export has `serve.metadata`. Linux follows a
/// referral only to that port.
struct MountPort: Sendable {
  static let number = 2049

  let lease: DirectoryLease
  let client: MetadataClient
  let problems: ProblemTracker
  /// The port of the peer's `listen` address.
  let listeningPort: Int?
  let listen: @Sendable (_ port: Int) async throws -> RPCListener

  /// Runs until the task is cancelled.
  func run() async throws {
    if listeningPort == Self.number { return lease.setAccepting(true) }
    while true {
      // Bind only while the MDS is up, because it may be the one that needs the port.
      guard lease.exports?.isEmpty == false, client.isRegistered, client.session.connection != nil
      else {
        try await Task.sleep(for: .milliseconds(250))
        continue
      }
      let listener: RPCListener
      do {
        listener = try await listen(Self.number)
      } catch {
        problems.report(
          Problem(.mountPortUnavailable, subject: "port \(Self.number)", detail: "\(error)"),
          for: .seconds(15))
        try await Task.sleep(for: .seconds(10))
        continue
      }
      lease.setAccepting(true)
      while !Task.isCancelled { try? await Task.sleep(for: .seconds(3600)) }
      return await listener.close()
    }
  }
}
