import Dispatch
import FilerClients
import Logging
import NIOPosix
import Settings
import Synchronization
import Telemetry

/// Asks the followed filers for this node's rights, on a thread that may wait for them.
final class RightsFinder: Sendable {
  /// What is known, in the terms of the MDS and of a `RoutePolicy`.
  struct Result: Sendable {
    var areas: [RightsCall.Area] = []
    /// By pseudo path.
    var outcomes: [String: RightsProbe.Outcome] = [:]
    var hosts: [String: String] = [:]

    var findings: [String: RightsCall.Finding] { outcomes.compactMapValues(\.finding) }

    /// - Parameter admitting: the exports that the MDS serves to this node; nil to assume all.
    func offers(admitting: [String]?) -> [RoutePolicy.Offer] {
      let outermost: [String: String] = Dictionary(
        areas.map { ($0.export, $0.path) }, uniquingKeysWith: min)
      return areas.map { area in
        let rest: Substring = area.path.dropFirst(outermost[area.export]?.count ?? 0)
        let refusal: String? =
          admitting?.contains(area.export) == false
          ? "the MDS does not serve it to this node; see 'p2pnfs status' there" : nil
        return RoutePolicy.Offer(
          host: area.host, path: area.path, pseudo: (area.export + "/" + rest).normalizedPath,
          obstacle: area.obstacle
            ?? (area.witnesses.isEmpty ? "the MDS has not reached it yet" : nil) ?? outcomes[
              area.export]?.obstacle ?? refusal)
      }
    }
  }

  private let probes = Mutex<[String: RightsProbe]>([:])
  private let addresses = Mutex<[String: (found: [String], at: Int)]>([:])
  private let queue = DispatchQueue(label: "p2pnfs.RightsFinder")

  func find(in areas: [RightsCall.Area]) async -> Result {
    await withCheckedContinuation { continuation in
      queue.async { continuation.resume(returning: self.ask(areas)) }
    }
  }

  private func ask(_ areas: [RightsCall.Area]) -> Result {
    var result = Result(areas: areas)
    let filers: [String: [RightsCall.Area]] = Dictionary(grouping: areas, by: \.host)
    for (host, own) in filers {
      let outcomes: [String: RightsProbe.Outcome] = probes.withLock { probes in
        probes = probes.filter { filers[$0.key] != nil }
        let logger = Logger(label: "rights") { _ in SwiftLogNoOpLogHandler() }
        let probe: RightsProbe =
          probes[host]
          ?? RightsProbe(
            group: MultiThreadedEventLoopGroup.singleton, problems: ProblemTracker(logger: logger))
        probes[host] = probe
        return probe.refresh(own)
      }
      result.outcomes.merge(outcomes) { first, _ in first }
      for address in resolve(host) { result.hosts[address] = host }
    }
    return result
  }

  /// A name may rotate through the addresses of a filer, so earlier ones are kept too.
  private func resolve(_ host: String) -> [String] {
    addresses.withLock { addresses in
      let known: [String] = addresses[host]?.found ?? []
      guard AdoptionFiles.now - (addresses[host]?.at ?? -60) >= 60 else { return known }
      let fresh: [String] = LocalHost.resolve(host).map(\.description)
      let found = Array((fresh + known.filter { !fresh.contains($0) }).prefix(256))
      addresses[host] = (found, AdoptionFiles.now)
      return found
    }
  }
}
