import Exports
import FilerClients
import Logging
import NIOPosix
import Settings
import Telemetry

/// Says which exports of a failover cluster need fencing, because their storage would accept a late
/// change from a previous leader.
enum FencingCheck {
  private static let remedy =
    "reset a leader's host that is frozen or cut off before it returns; see the failover guide"

  /// Probes each filer once.
  static func findings(_ exports: [ExportSettings]) async -> [Finding] {
    var findings: [Finding] = exports.filter { $0.filer == nil }.map {
      Finding(.advice, "failover of \($0.pseudo) needs fencing: it has no filer", remedy: remedy)
    }
    var probed: Set<FilerAddress> = []
    for address in exports.compactMap(\.filer).map(address) where probed.insert(address).inserted {
      findings.append(await finding(for: address))
    }
    return findings
  }

  private static func address(of filer: FilerSettings) -> FilerAddress {
    var address = FilerAddress(
      host: filer.host, path: "/",
      version: filer.version.flatMap { FilerAddress.Version(rawValue: $0.rawValue) },
      port: filer.port)
    address.tls = filer.caFile.map {
      .init(ca: $0, certificate: filer.certificateFile, key: filer.keyFile)
    }
    return address
  }

  private static func finding(for address: FilerAddress) async -> Finding {
    // Under the name of a running MDS, the probe would end that server's opens and locks.
    let options = FilerOptions(
      address: address, clientName: "p2pnfs doctor \(UInt64.random(in: 0...(.max)))",
      group: MultiThreadedEventLoopGroup.singleton,
      problems: ProblemTracker(logger: Logger(label: "doctor") { _ in SwiftLogNoOpLogHandler() }))
    let subject = "failover in front of \(address.host)"
    do {
      let obstacle = try await NIOThreadPool.singleton.runIfActive { try options.obstacleToFence() }
      guard let obstacle else {
        return Finding(.good, "\(subject) needs no fencing: the filer refuses a previous leader")
      }
      return Finding(.advice, "\(subject) needs fencing: \(obstacle)", remedy: remedy)
    } catch {
      return Finding(
        .advice, "\(subject) needs fencing until a probe succeeds: \(error)", remedy: remedy)
    }
  }
}
