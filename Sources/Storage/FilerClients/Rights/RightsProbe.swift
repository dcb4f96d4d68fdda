import Exports
import NFSv4
import NIOCore
import ONCRPC
import Support
import Telemetry

/// Asks one filer what it allows this host, with a client of its own. All methods block.
package final class RightsProbe {
  /// What this host knows about an export of the MDS.
  package struct Outcome: Hashable, Sendable {
    /// Nil while the rights are unknown.
    package var finding: RightsCall.Finding?
    /// Why this host must keep its direct mounts of the export.
    package var obstacle: String?
  }

  private let group: any EventLoopGroup
  private let problems: ProblemTracker
  private var client: (any FilerClient)?
  /// When the filer last admitted this host to none of its exports.
  private var refusedAt: Instant?
  private var known: [String: AreaRights] = [:]
  /// When each area was last asked about, whether or not the filer has replied.
  private var askedAt: [String: (time: Instant, witnesses: [Witness])] = [:]
  private var doubtedAt: [String: Instant] = [:]
  /// The exports that have had a finding.
  private var settled: Set<String> = []
  private var failure = "the filer has not been asked yet"

  package init(group: any EventLoopGroup, problems: ProblemTracker) {
    self.group = group
    self.problems = problems
  }

  deinit { client?.shutDown(keepsLocks: false) }

  /// Asks about the areas that have changed or are due. Call it about once a second.
  /// - Returns: the outcome for each export of the MDS.
  package func refresh(_ areas: [RightsCall.Area]) -> [String: Outcome] {
    let paths = Set(areas.map(\.path))
    known = known.filter { paths.contains($0.key) }
    askedAt = askedAt.filter { paths.contains($0.key) }
    doubtedAt = doubtedAt.filter { paths.contains($0.key) }
    settled.formIntersection(areas.map(\.export))
    let usable: [RightsCall.Area] = areas.filter { !$0.witnesses.isEmpty }
    let now: Instant = MonotonicClock.now()
    let changed: [RightsCall.Area] = usable.filter { askedAt[$0.path]?.witnesses != $0.witnesses }
    let due: [RightsCall.Area] = usable.compactMap { area in
      askedAt[area.path].flatMap { $0.witnesses == area.witnesses ? (area, $0.time) : nil }
    }.filter { now - $0.1 >= RightsCall.interval }.sorted { $0.1 < $1.1 }
      .prefix(RightsCall.areasPerSecond).map(\.0)
    for area in changed + due {
      askedAt[area.path] = (MonotonicClock.now(), area.witnesses)
      do throws(StorageError) {
        var rights: AreaRights = known[area.path] ?? AreaRights()
        try rights.update(by: area.witnesses, with: try connect(to: usable))
        if !isDoubtful(rights, of: area, among: usable) { known[area.path] = rights }
      } catch {
        // The others come first next time, because only this one may be offline.
        failure = error.description
        known[area.path]?.fail()
        break
      }
    }
    return Dictionary(grouping: areas, by: \.export).mapValues(outcome)
  }

  /// Whether a refusal may only mean that a nested export, or a user's entry in an ACL, has been
  /// removed. It would affect all of the node's jobs, so the MDS first gets time to notice that.
  private func isDoubtful(
    _ found: AreaRights, of area: RightsCall.Area, among areas: [RightsCall.Area]
  ) -> Bool {
    let mayBeRemoved: Bool =
      !found.rights.isAdmitted && areas.contains { $0.export == area.export && $0.path < area.path }
    let restsOnACL: Bool =
      found.rights.keepsUsers == false && known[area.path]?.rights.keepsUsers == true
      && area.witnesses.allSatisfy { $0.grantee != nil || !$0.favorsMember }
    guard mayBeRemoved || restsOnACL else {
      doubtedAt[area.path] = nil
      return false
    }
    let since: Instant = doubtedAt[area.path] ?? MonotonicClock.now()
    doubtedAt[area.path] = since
    return MonotonicClock.now() - since < RightsCall.interval
      + .seconds(5 + areas.count / RightsCall.areasPerSecond)
  }

  private func outcome(of all: [RightsCall.Area]) -> Outcome {
    // The MDS cannot show a nested export that it may not use, so that does not limit the others.
    let areas: [RightsCall.Area] = all.filter { $0.obstacle == nil }
    let found = areas.compactMap { area in known[area.path].map { (area: area, known: $0) } }
    let isWhole: Bool = found.count == areas.count
    // A new nested export must not hold up the jobs in the rest.
    guard let first = found.first, isWhole || settled.contains(first.area.export),
      !first.known.isOutdated
    else { return Outcome(obstacle: "this node's rights are unknown, because \(failure)") }
    settled.insert(first.area.export)
    let rights: NodeRights = found.reduce(first.known.rights) { $0.common(with: $1.known.rights) }
    var obstacle: String? = rights.difference
    if let other = found.first(where: { $0.known.rights.exceeds(rights) }) {
      obstacle = "this node has more rights in \(other.area.path) than in the rest of the export"
    }
    let questions = Set(found.flatMap(\.known.rights.openQuestions))
    let isCurrent: Bool = found.allSatisfy { $0.known.covers($0.area.witnesses) }
    let finding = RightsCall.Finding(
      rights: rights, epoch: isCurrent && !questions.isEmpty ? first.area.epoch : 0,
      openQuestions: Witness.Kind.allCases.filter(questions.contains))
    return Outcome(finding: finding, obstacle: obstacle)
  }

  /// - Returns: nil if the filer admits this host to none of the areas.
  private func connect(to areas: [RightsCall.Area]) throws(StorageError) -> (any FilerClient)? {
    guard client == nil, let first = areas.first,
      refusedAt.map({ MonotonicClock.now() - $0 >= RightsCall.interval }) ?? true
    else { return client }
    let version = FilerAddress.Version(rawValue: first.version)
    // Each attempt takes a reserved port, so only a few paths have their turn.
    for path in (version == .v3 ? [] : ["/"]) + areas.map(\.path).shuffled().prefix(16) {
      // Under the name of the kernel's client, the probe would end that client's opens and locks.
      let options = FilerOptions(
        address: FilerAddress(host: first.host, path: path, version: version),
        clientName: "p2pnfs rights \(UInt64.random(in: 0...(.max)))", group: group,
        readTimeout: .seconds(5), problems: problems)
      do throws(StorageError) {
        client = try options.connect()
        return client
      } catch {
        if error.cause == .outage { throw error }
      }
    }
    refusedAt = MonotonicClock.now()
    return nil
  }
}
