import Exports
import Logging
import NFSServer
import NFSSessions
import Origin
import RPC
import Support
import Telemetry

/// The parts of a running MDS that an operator's requests inspect and control.
package protocol ServerParts: Sendable {
  var sessions: SessionService { get }
  var operations: MetadataOperations<ExportTree> { get }
  var serveRules: ServeRules { get }
  var blocks: BlockExport { get }
  var origin: BlockOrigin { get }
  var sharing: SharingMonitor { get }
  var kerberos: GSSServer { get }
  var problems: ProblemTracker { get }
  var logger: Logger { get }
  /// The NFS address that the server announces in gossip; nil before the first registration.
  var announcedAddress: String? { get }

  /// Sets the version of the protocol with which the server calls peers.
  func setProtocolVersion(_ version: UInt32)

  /// Sets the handler for peers that leave the cluster gracefully.
  func onLeave(_ body: @escaping @Sendable (_ member: MemberID) -> Void)
}
