import Exports
import NFSv4
import ONCRPC
import Support

/// This host's rights to one export of a filer, and the few calls that keep them up to date.
struct AreaRights {
  private typealias Evidence = [(witness: Witness, replies: Witness.Replies)]

  /// How often all witnesses are asked about, although the checks show no change.
  private static let examinationInterval = Duration.seconds(300)

  private(set) var rights = NodeRights.refused
  private var witnesses: [Witness] = []
  /// Those of them about which the filer has replied at some time.
  private var examined: Set<Witness> = []
  /// The kinds of the others, which had changed or were gone.
  private var skipped: Set<Witness.Kind> = []
  private var checks: [(witness: Witness, caller: Witness.Caller, reply: UInt32)] = []
  /// The last result of `isReadOnly`, if that was needed.
  private var wasReadOnly: Bool?
  private var examinedAt: Instant?
  /// When a new directory last showed what the filer makes of root.
  private var rootProbedAt: Instant = .zero
  private var failedAt: Instant?

  /// Whether the filer has not replied for too long.
  var isOutdated: Bool { failedAt.map { MonotonicClock.now() - $0 > RightsCall.lifetime } ?? false }

  /// Whether these witnesses can show nothing that the rights lack.
  func covers(_ current: [Witness]) -> Bool {
    let missed: Set<Witness.Kind> = skipped.union(
      current.filter { !witnesses.contains($0) }.flatMap(\.kinds))
    return missed.isDisjoint(with: rights.openQuestions)
  }

  mutating func fail() { failedAt = failedAt ?? MonotonicClock.now() }

  /// It blocks.
  /// - Parameter client: nil if the filer admits this host to nothing.
  /// - Throws: if the filer does not reply.
  mutating func update(by current: [Witness], with client: (any FilerClient)?) throws(StorageError)
  {
    if let client, current == witnesses, isUnchanged(client) {
      failedAt = nil
      return
    }
    var evidence: Evidence? = nil
    if let client { evidence = try Self.examine(current, with: client) }
    guard let client, let evidence else {
      self = AreaRights()
      return
    }
    let mayWrite: Bool = evidence.contains { Self.mayModify($0.replies) }
    wasReadOnly = mayWrite ? nil : Self.isReadOnly(current[0], client)
    let previous: NodeRights = rights
    rights.update(with: evidence, isReadOnly: wasReadOnly == true)
    // New witnesses are frequent in a scratch directory, and say nothing about the anonymous user.
    if rights.keepsRoot == false, previous.keepsRoot == false, current != witnesses,
      previous.anonymous != nil, MonotonicClock.now() - rootProbedAt < Self.examinationInterval
    {
      rights.anonymous = previous.anonymous
    } else if rights.keepsRoot != true,
      let owner = Self.owner(ofDirectoryMadeBy: .root, evidence, client)
    {
      rights.keepsRoot = rights.keepsRoot ?? (owner.uid == 0)
      rights.anonymous = owner.uid == 0 ? nil : owner
      rootProbedAt = MonotonicClock.now()
    }
    rights.keepsUsers =
      rights.keepsUsers
      ?? Self.owner(ofDirectoryMadeBy: .stranger, evidence, client).map {
        $0.uid == Witness.strangerID
      }
    // The witnesses that are gone may be those that have shown a restriction.
    if evidence.count < current.count {
      if previous.mayWrite == false { rights.mayWrite = rights.mayWrite ?? false }
      if previous.keepsUsers == false { rights.keepsUsers = rights.keepsUsers ?? false }
    }
    examined = examined.intersection(current).union(evidence.map(\.witness))
    skipped = Set(current.filter { !examined.contains($0) }.flatMap(\.kinds))
    checks = Self.checks(from: evidence)
    (witnesses, examinedAt, failedAt) = (current, MonotonicClock.now(), nil)
  }

  private func isUnchanged(_ client: any FilerClient) -> Bool {
    guard let examinedAt, MonotonicClock.now() - examinedAt < Self.examinationInterval,
      skipped.isEmpty
    else {
      return false
    }
    return checks.allSatisfy { witness, caller, reply in
      let result = client.access(to: [witness.handle], as: witness.credential(of: caller))[0]
      return (try? result.get())?.0.intersection(Witness.rights).rawValue == reply
    } && wasReadOnly.map { $0 == Self.isReadOnly(witnesses[0], client) } ?? true
  }

  /// - Returns: nil if the filer refuses the export's directory.
  private static func examine(_ witnesses: [Witness], with client: any FilerClient)
    throws(StorageError) -> Evidence?
  {
    var evidence: Evidence = []
    for witness in witnesses {
      do throws(Nfsstat4) {
        let (replies, attributes) = try client.examine(witness)
        if attributes.map(witness.matches) ?? true { evidence.append((witness, replies)) }
      } catch {
        guard [.NFS4ERR_STALE, .NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_WRONGSEC].contains(error)
        else { throw StorageError("the filer does not reply to this node (\(error))") }
        // Any other witness may just have been removed.
        if witness == witnesses[0] { return nil }
      }
    }
    return evidence
  }

  private static func mayModify(_ replies: some Sequence<UInt32>) -> Bool {
    replies.contains { $0 & Access4.MODIFY.rawValue != 0 }
  }

  private static var unusedName: [UInt8] {
    Array(".p2pnfs-probe-\(UInt64.random(in: 0...(.max)))".utf8)
  }

  /// Removes a name that does not exist. That also works where only an ACL lets a user write.
  private static func isReadOnly(_ directory: Witness, _ client: any FilerClient) -> Bool {
    do throws(Nfsstat4) {
      _ = try client.remove(
        unusedName, in: directory.handle, isDirectory: false,
        as: directory.credential(of: .stranger))
      return false
    } catch {
      return error == .NFS4ERR_ROFS
    }
  }

  /// Creates and removes a directory, for a right that only the owner of a new object can show, as
  /// in an empty scratch directory.
  private static func owner(
    ofDirectoryMadeBy caller: Witness.Caller, _ evidence: Evidence, _ client: any FilerClient
  ) -> NodeRights.Owner? {
    let open = evidence.first { $0.witness.isDirectory && mayModify([$0.replies[caller.rawValue]]) }
    guard let directory = open?.witness else { return nil }
    let (name, user) = (unusedName, directory.credential(of: caller))
    var attributes = FileAttributes()
    attributes.mode = 0o700
    guard
      let made = try? client.makeNode(
        .dir, named: name, in: directory.handle, attributes: attributes, as: user)
    else { return nil }
    _ = try? client.remove(name, in: directory.handle, isDirectory: true, as: user)
    let found = Witness(directory.handle, made.attributes)
    // A setgid directory passes on its own group.
    let isInherited: Bool = found.gid == directory.gid && found.uid != directory.uid
    return NodeRights.Owner(uid: found.uid, gid: isInherited ? 65534 : found.gid)
  }

  /// Chooses the questions whose replies would change with the rights.
  private static func checks(from evidence: Evidence) -> [(
    witness: Witness, caller: Witness.Caller, reply: UInt32
  )] {
    let questions = evidence.flatMap { entry in Witness.Caller.allCases.map { (entry, $0) } }
    let tests: [(Witness, Witness.Replies, Witness.Caller) -> Bool] = [
      { mayModify([$1[$2.rawValue]]) },
      { $2 == .member && Witness.advantage(of: .member, in: $1) != 0 },
      { $2 == .root && $0.kinds.contains(.rootReads) },
      { $2 == .root && !$0.kinds.isDisjoint(with: [.rootWrites, .userReads, .userWrites]) },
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
