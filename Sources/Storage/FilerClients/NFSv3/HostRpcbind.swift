import Exports
import NIOCore
import Telemetry

/// The entry for NFS over TCP in the rpcbind of the MDS's host (RFC 1833 §3). Each call blocks.
package struct HostRpcbind: Sendable {
  /// What rpcbind says about NFS.
  package enum Entry: Equatable, Sendable {
    /// rpcbind does not reply.
    case unknown
    case vacant
    /// The port of NFSv4, or else that of another version.
    case port(Int)
  }

  private static let nfs = NFSv3Program(name: "NFS", number: NFSv3Program.nfs.number, version: 4)

  private let host: NFSv3Host

  package init(group: any EventLoopGroup, problems: ProblemTracker) {
    let options = FilerOptions(
      address: FilerAddress(host: "localhost", path: "/"), clientName: "", group: group,
      problems: problems)
    host = NFSv3Host(options, options.environment)
  }

  /// Asks for the current entry.
  package func lookUp() -> Entry {
    do {
      return .port(try host.port(of: Self.nfs))
    } catch NFSv3Link.Failure.refused {
      return .vacant
    } catch {
      return .unknown
    }
  }

  /// Registers NFSv4 at a port, or removes the entry for nil.
  /// - Returns: whether rpcbind has done so. It never replaces an entry.
  package func register(port: Int?) -> Bool {
    (try? host.register(Self.nfs, over: .tcp, port: port)) == true
  }
}
