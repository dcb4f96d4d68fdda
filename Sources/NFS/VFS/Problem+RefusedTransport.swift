import NIOCore
import Telemetry

extension Problem.Kind {
  public static let transportRefused = Problem.Kind(
    "transport_refused", summary: "refused a request because of the export's 'xprtsec' option",
    remedy: "mount with an xprtsec value that the export lists; see 'p2pnfs tls --help'")
}

extension ProblemTracker {
  /// Reports that a request was refused because of the protection of its connection.
  /// - Parameter target: what the caller tried to use.
  public func reportTransport(of caller: Caller, using target: String) {
    logger.audit(.transportRefused, by: caller, object: target)
    let address = try? SocketAddress(packedIPAddress: ByteBuffer(bytes: caller.address), port: 0)
    let used = (caller.transport ?? .plain).rawValue
    report(
      Problem(
        .transportRefused, subject: "client \(address?.ipAddress ?? "unknown")",
        detail: "\(target) does not accept xprtsec=\(used)"))
  }
}
