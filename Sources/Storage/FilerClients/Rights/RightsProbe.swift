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

  private struct Knowledge {
    var area: RightsCall.Area
    var rights: NodeRights
    /// The few questions whose replies would change with the rights.
    var checks: [(witness: Witness, caller: Witness.Caller, reply: UInt32)]
    var examinedAt: Instant
    var checkedAt: Instant
  }

  /// The checks miss only a right that the MDS lacks too, which all witnesses show this often.
  private static let examinationInterval = Duration.seconds(300)

  private let group: any EventLoopGroup
  private let problems: ProblemTracker
  private var client: (any FilerClient)?
  private var known: [String: Knowledge] = [:]
  private var repliedAt: Instant?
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
    let usable: [RightsCall.Area] = areas.filter { !$0.witnesses.isEmpty }
    let now: Instant = MonotonicClock.now()
    let changed: [RightsCall.Area] = usable.filter { known[$0.path]?.area != $0 }
    let due: [RightsCall.Area] = known.values.filter { now - $0.checkedAt >= RightsCall.interval }
      .sorted { $0.checkedAt < $1.checkedAt }.prefix(RightsCall.callsPerSecond / 4).map(\.area)
    do {
      for area in changed + due.filter({ !changed.map(\.path).contains($0.path) }) {
        try ask(about: area, among: usable)
        repliedAt = MonotonicClock.now()
      }
    } catch {
      failure = error.description
    }
    return Dictionary(grouping: areas, by: \.export).mapValues(outcome)
  }

  private func outcome(of areas: [RightsCall.Area]) -> Outcome {
    // The MDS cannot show a nested export that it may not use, so that does not limit the others.
    let parts: [Knowledge?] = areas.filter { $0.obstacle == nil }.map { known[$0.path] }
    let found: [Knowledge] = parts.compactMap { $0 }
    guard let first = found.first, let repliedAt,
      MonotonicClock.now() - repliedAt < RightsCall.lifetime
    else { return Outcome(obstacle: "this node's rights are unknown, because \(failure)") }
    let rights: NodeRights = found.reduce(first.rights) { $0.common(with: $1.rights) }
    var obstacle: String? = rights.difference
    if found.count < parts.count {
      obstacle = "this node's rights to an export within it are not known yet"
    } else if let other = found.first(where: { $0.rights.exceeds(rights) }) {
      obstacle = "this node has more rights in \(other.area.path) than in the rest of the export"
    }
    let isCurrent: Bool = found.allSatisfy { $0.area.epoch == first.area.epoch }
    let epoch: UInt32? =
      found.allSatisfy(\.rights.isComplete) ? nil : isCurrent ? first.area.epoch : 0
    return Outcome(finding: RightsCall.Finding(rights: rights, epoch: epoch), obstacle: obstacle)
  }

  private func ask(about area: RightsCall.Area, among areas: [RightsCall.Area]) throws(StorageError)
  {
    let now: Instant = MonotonicClock.now()
    let previous: Knowledge? = known[area.path]
    var next = Knowledge(area: area, rights: .refused, checks: [], examinedAt: now, checkedAt: now)
    guard let client = try connect(to: areas) else {
      known[area.path] = next
      return
    }
    if let previous, previous.area == area, !previous.checks.isEmpty,
      now - previous.examinedAt < Self.examinationInterval,
      previous.checks.allSatisfy({ witness, caller, reply in
        let result = client.access(to: [witness.handle], as: witness.credential(of: caller))[0]
        return (try? result.get())?.0.intersection(Witness.rights).rawValue == reply
      })
    {
      known[area.path]?.checkedAt = now
      return
    }
    var evidence: [(witness: Witness, replies: Witness.Replies)] = []
    for witness in area.witnesses {
      do throws(Nfsstat4) {
        let (replies, attributes) = try client.examine(witness)
        var present: Witness = attributes.map { Witness(witness.handle, $0) } ?? witness
        present.replies = witness.replies
        if present == witness { evidence.append((witness, replies)) }
      } catch {
        guard [.NFS4ERR_STALE, .NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_WRONGSEC].contains(error)
        else { throw StorageError("the filer does not reply to this node (\(error))") }
        // Any other witness may just have been removed.
        guard witness == area.witnesses[0] else { continue }
        known[area.path] = next
        return
      }
    }
    next.rights = previous.flatMap { $0.rights.isAdmitted ? $0.rights : nil } ?? NodeRights()
    next.rights.update(with: evidence)
    complete(&next.rights, by: evidence, with: client)
    next.checks = Self.checks(from: evidence)
    known[area.path] = next
  }

  /// - Returns: nil if the filer admits this host to none of the areas.
  private func connect(to areas: [RightsCall.Area]) throws(StorageError) -> (any FilerClient)? {
    guard client == nil, let first = areas.first else { return client }
    let version = FilerAddress.Version(rawValue: first.version)
    for path in (version == .v3 ? [] : ["/"]) + areas.prefix(RightsCall.exportLimit).map(\.path) {
      // Under the name of the kernel's client, the probe would end that client's opens and locks.
      let options = FilerOptions(
        address: FilerAddress(host: first.host, path: path, version: version),
        clientName: "p2pnfs rights \(UInt64.random(in: 0...(.max)))", group: group,
        readTimeout: .seconds(5), problems: problems)
      do throws(StorageError) {
        client = try options.connect()
        break
      } catch  where error.cause == .outage {
        throw error
      } catch {
        continue
      }
    }
    return client
  }

  /// Creates and removes a directory if only the owner of a new object can show a right, as in an
  /// empty scratch directory.
  private func complete(
    _ rights: inout NodeRights, by evidence: [(witness: Witness, replies: Witness.Replies)],
    with client: any FilerClient
  ) {
    func isKept(_ caller: Witness.Caller) -> Bool? {
      let open = evidence.first {
        $0.witness.isDirectory && $0.replies[caller.rawValue] & Access4.MODIFY.rawValue != 0
      }
      guard let directory = open?.witness else { return nil }
      let name = Array(".p2pnfs-probe-\(UInt64.random(in: 0...(.max)))".utf8)
      let user: AuthsysParms = directory.credential(of: caller)
      var attributes = FileAttributes()
      attributes.mode = 0o700
      guard
        let made = try? client.makeNode(
          .dir, named: name, in: directory.handle, attributes: attributes, as: user)
      else { return nil }
      _ = try? client.remove(name, in: directory.handle, isDirectory: true, as: user)
      return Witness(directory.handle, made.attributes).uid == user.uid
    }
    rights.keepsRoot = rights.keepsRoot ?? isKept(.root)
    rights.keepsUsers = rights.keepsUsers ?? isKept(.stranger)
  }

  private static func checks(from evidence: [(witness: Witness, replies: Witness.Replies)])
    -> [(witness: Witness, caller: Witness.Caller, reply: UInt32)]
  {
    let questions = evidence.flatMap { entry in Witness.Caller.allCases.map { (entry, $0) } }
    let tests: [(Witness, Witness.Replies, Witness.Caller) -> Bool] = [
      { _, replies, caller in replies[caller.rawValue] & Access4.MODIFY.rawValue != 0 },
      { $2 == .member && Witness.advantage(of: .member, in: $1) != 0 },
      { $2 == .root && $0.uid == 0 && Witness.advantage(of: .root, in: $1) != 0 },
      { $2 == .root && Witness.advantage(of: .root, in: $1) != 0 },
      { $0.replies[$2.rawValue] != $1[$2.rawValue] },
    ]
    let found = Set(
      tests.compactMap { test in questions.firstIndex { test($0.witness, $0.replies, $1) } })
    return (found.isEmpty ? Array(questions.indices.prefix(1)) : found.sorted()).map { index in
      let (entry, caller) = questions[index]
      return (entry.witness, caller, entry.replies[caller.rawValue])
    }
  }
}
