import Exports
import FilerClients
import NFSv4
import NIOCore
import ONCRPC
import Settings
import Support
import Telemetry

/// Finds the exports of one followed filer, and the witnesses of each. All methods block.
final class FilerSurvey {
  /// An export of the filer.
  private struct Area {
    var clients: [String]
    /// In how many lists in a row it was missing.
    var absences = 0
    /// Whether the MDS could use it at some time, on its own or within another.
    var isOffered = false
    var obstacle: String?
    var fsid: Fsid4?
    var witnesses: [(witness: Witness, fsid: Fsid4?)] = []
    var checkedAt: Instant?

    var gaps: Set<Witness.Kind> {
      Set(Witness.Kind.allCases).subtracting(witnesses.flatMap(\.witness.kinds))
    }

    /// Keeps two objects of each kind, because one may be removed or have an ACL.
    mutating func consider(_ found: FileAttributes, grantee: Witness.Grantee? = nil) {
      guard let handle = found.filehandle,
        !witnesses.contains(where: { $0.witness.handle == handle && $0.witness.grantee == grantee }
        ),
        witnesses.isEmpty
          || (grantee?.kinds ?? Witness.kinds(of: found)).contains(where: { kind in
            let same = witnesses.map(\.witness).filter { $0.kinds.contains(kind) }
            // Only objects of two users show that root is not mapped to one of them.
            return same.count < 2
              || same.count == 2 && same[0].hasOwners(of: same[1])
                && !same[0].hasOwners(of: Witness(handle, found))
          })
      else { return }
      witnesses.append((Witness(handle, found, grantee: grantee), found.fsid))
    }
  }

  /// mountd lists nothing while its server is being restarted, so one list removes no export.
  private static let absenceLimit = 3
  /// The most directories in which one search looks. Other witnesses come from the nodes' calls.
  private static let searchLimit = 8
  /// The most new exports that one round examines.
  private static let newLimit = 256
  private static let root = AuthsysParms(uid: 0, gid: 0)

  let entry: ExportSettings
  private let filer: FilerSettings
  private let grants: NodeGrants
  private let group: any EventLoopGroup
  private let problems: ProblemTracker
  private var client: (any FilerClient)?
  private var areas: [String: Area]
  private var listedAt: Instant?
  private var epochs: [String: UInt32] = [:]
  private var repliedAt: Instant = MonotonicClock.now()
  /// Whether a check has got no reply since then.
  private var hasFailed = false

  /// - Parameter offered: the clients of each export that an earlier run has offered.
  init(
    _ entry: ExportSettings, _ filer: FilerSettings, offered: [String: [String]],
    grants: NodeGrants, group: any EventLoopGroup, problems: ProblemTracker
  ) {
    self.entry = entry
    self.filer = filer
    self.grants = grants
    self.group = group
    self.problems = problems
    areas = offered.mapValues { Area(clients: $0, isOffered: true) }
  }

  deinit { client?.shutDown(keepsLocks: false) }

  /// The clients of each export that the MDS could use.
  var offered: [String: [String]] { areas.filter(\.value.isOffered).mapValues(\.clients) }

  /// The filer's name if it has stopped replying. One failure may only be one export's.
  var silentFiler: String? {
    hasFailed && MonotonicClock.now() - repliedAt > RightsCall.interval * 2 ? filer.host : nil
  }

  /// What the nodes need to find their rights.
  var published: [RightsCall.Area] {
    areas.sorted { $0.key < $1.key }.map { path, area in
      let outer: String = outer(of: path)
      var result = RightsCall.Area(
        host: filer.host, version: filer.version?.rawValue ?? "", path: path,
        export: pseudo(of: outer))
      result.obstacle = area.obstacle
      result.witnesses = area.witnesses.map(\.witness).filter { !$0.replies.isEmpty }
      result.epoch = epochs[outer] ?? 0
      return result
    }
  }

  private func pseudo(of path: String) -> String { (entry.pseudo + path).normalizedPath }

  /// The outermost usable export that contains a path, or else that path.
  private func outer(of path: String) -> String {
    let parents: [String] = Array(sequence(first: path) { $0 == "/" ? nil : $0.parentPath })
    return parents.last { areas[$0]?.isOffered == true } ?? path
  }

  /// Does what is due. Call it about once a second.
  func advance() {
    let now: Instant = MonotonicClock.now()
    if listedAt.map({ now - $0 >= RightsCall.interval }) ?? true {
      listedAt = now
      list()
    }
    var next: [String: UInt32] = [:]
    var urgent: [String] = []
    let members: [String: [String]] = Dictionary(grouping: areas.keys.sorted(), by: outer)
    for (outer, paths) in members {
      let (candidates, epoch) = grants.takeCandidates(in: pseudo(of: outer))
      next[outer] = epoch
      for candidate in candidates {
        let found: FileAttributes = candidate.attributes
        let path: String = paths.first { areas[$0]?.fsid == found.fsid } ?? outer
        // The first witness must be the directory itself.
        if areas[path]?.witnesses.isEmpty == false {
          areas[path]?.consider(found, grantee: Witness.Grantee(candidate))
        }
        if !urgent.contains(path) { urgent.append(path) }
      }
    }
    urgent += areas.filter { $0.value.checkedAt == nil }.keys.sorted().prefix(Self.newLimit)
    let due: [String] = areas.compactMap { path, area in area.checkedAt.map { (path, $0) } }
      .filter { now - $0.1 >= RightsCall.interval }.sorted { $0.1 < $1.1 }
      .prefix(RightsCall.areasPerSecond).map(\.0)
    for path in urgent + due {
      // The others come first next time, because only this one may be offline.
      guard check(path) else {
        hasFailed = true
        break
      }
    }
    epochs = epochs.filter { members[$0.key] != nil }
    for (outer, paths) in members {
      let witnesses = paths.lazy.flatMap { self.areas[$0]?.witnesses ?? [] }
      guard areas[outer]?.witnesses.isEmpty == false,
        witnesses.allSatisfy({ !$0.witness.replies.isEmpty })
      else { continue }
      epochs[outer] = next[outer]
      var gaps: NodeGrants.Gaps = [nil: areas[outer]?.gaps ?? []]
      for area in paths.reversed().compactMap({ areas[$0] }) where area.fsid != nil {
        gaps[area.fsid] = area.gaps
      }
      grants.setGaps(gaps, in: pseudo(of: outer))
    }
  }

  private func options(for path: String) -> FilerOptions {
    let version = filer.version.flatMap { FilerAddress.Version(rawValue: $0.rawValue) }
    // Under the name of an export, the survey would end that export's opens and locks.
    return FilerOptions(
      address: FilerAddress(host: filer.host, path: path, version: version),
      clientName: "p2pnfs survey \(UInt64.random(in: 0...(.max)))", group: group,
      readTimeout: .seconds(5), problems: problems)
  }

  private func list() {
    func report(_ detail: String) {
      let problem = Problem(.filerNotFollowed, subject: filer.host, detail: detail)
      problems.report(problem, for: RightsCall.interval * 2)
    }
    guard let list = options(for: "/").listExports() else {
      return report("its mountd does not reply, so its last list of exports stays in force")
    }
    let listed = Dictionary(list.map { ($0.key.normalizedPath, $0.value) }) { $0 + $1 }
    for (path, area) in areas where listed[path] == nil {
      areas[path]?.absences += 1
      // A directory that still works is kept, because its clients would get ESTALE.
      guard area.absences >= Self.absenceLimit, area.obstacle != nil || outer(of: path) != path
      else { continue }
      // The exports within it start anew, under the limits for those that lie within no other.
      for inner in areas.keys where outer(of: inner) == path { areas[inner]?.isOffered = false }
      areas[path] = nil
    }
    for (path, clients) in listed.sorted(by: { $0.key < $1.key }) {
      guard areas[path] != nil || areas.count < RightsCall.areaLimit else {
        return report("it has more than \(RightsCall.areaLimit) exports")
      }
      areas[path, default: Area(clients: [])].clients = clients
      areas[path]?.absences = 0
    }
  }

  /// Asks the filer about the witnesses of an export, and looks for others if some have changed.
  /// - Returns: false if the filer does not reply.
  private func check(_ path: String) -> Bool {
    guard var area = areas[path] else { return true }
    area.checkedAt = MonotonicClock.now()
    areas[path] = area
    do throws(StorageError) {
      if !area.isOffered, outer(of: path) == path { try checkNewExport(path) }
      let count: Int = area.witnesses.count
      try examine(&area)
      if count == 0 || area.witnesses.count < count {
        try search(&area, at: path)
        try examine(&area)
      }
      area.obstacle = nil
      area.isOffered = true
      (repliedAt, hasFailed) = (MonotonicClock.now(), false)
    } catch {
      guard error.cause != .outage else { return false }
      area.obstacle = error.description
      area.witnesses = []
    }
    areas[path] = area
    return true
  }

  private func checkNewExport(_ path: String) throws(StorageError) {
    let served: [String] = offered.keys.filter { outer(of: $0) == $0 }
    // Its filehandles depend on the path of the export.
    if let inner = served.filter({ $0.isWithin(path) }).min() {
      throw StorageError("it contains \(inner), which the MDS has served first")
    }
    guard served.count < RightsCall.exportLimit,
      pseudo(of: path).utf8.count <= RightsCall.pathLimitBytes
    else {
      throw StorageError(
        "the MDS follows at most \(RightsCall.exportLimit) exports that lie within no other, "
          + "with paths of up to \(RightsCall.pathLimitBytes) bytes")
    }
  }

  private func examine(_ area: inout Area) throws(StorageError) {
    guard let client else { return }
    let others: Set<Fsid4?> = Set(areas.values.compactMap(\.fsid)).subtracting([area.fsid])
    var kept: [(witness: Witness, fsid: Fsid4?)] = []
    for (index, (witness, fsid)) in area.witnesses.enumerated() where !others.contains(fsid) {
      do throws(Nfsstat4) {
        let (replies, attributes) = try client.examine(witness)
        var present: Witness =
          attributes.map { Witness(witness.handle, $0, grantee: witness.grantee) } ?? witness
        present.replies = present.hasOwners(of: witness) ? replies : try client.examine(present).0
        // The ACL no longer names the grantee.
        if witness.grantee != nil, witness.favorsMember, !present.favorsMember { continue }
        if index == 0 || !present.kinds.isEmpty { kept.append((present, fsid)) }
      } catch {
        guard error != .NFS4ERR_DELAY else { throw StorageError("no reply", .outage) }
        if index == 0 { break }
      }
    }
    area.witnesses = kept
  }

  /// Finds an export's directory, and lists the first directories in it.
  private func search(_ area: inout Area, at path: String) throws(StorageError) {
    let handle: NfsFh4 =
      if let known = area.witnesses.first { known.witness.handle } else { try find(path) }
    let reply = client?.attributes(of: [handle], as: Self.root)[0]
    if case .failure(.NFS4ERR_DELAY)? = reply { throw StorageError("no reply", .outage) }
    guard let client, var top = try? reply?.get() else {
      throw StorageError("the filer does not show \(path)")
    }
    top.filehandle = handle
    area.fsid = top.fsid
    area.consider(top)
    var directories: [FileAttributes] = [top]
    for index in 0..<Self.searchLimit where index < directories.count {
      guard let directory = directories[index].filehandle else { continue }
      // A squashed root may not list a private directory.
      let owner: AuthsysParms = Witness(directory, directories[index]).owner
      let page = try? client.readDirectory(directory, after: 0, verifier: 0, as: owner)
      for found in (page?.entries ?? []).map(\.attributes) where found.fsid == top.fsid {
        area.consider(found)
        if found.type == .NF4DIR { directories.append(found) }
      }
    }
  }

  private func find(_ path: String) throws(StorageError) -> NfsFh4 {
    let reached: FileAttributes? = try walk(to: path)
    // A session for each of thousands of nested exports would use up the reserved ports.
    if filer.version != .v3, let handle = reached?.filehandle { return handle }
    let connected: any FilerClient = try options(for: path).connect()
    let handle: NfsFh4 = connected.facts.root
    let top = try? connected.attributes(of: [handle], as: Self.root)[0].get()
    if client == nil { client = connected } else { connected.shutDown(keepsLocks: false) }
    // With NFSv3, a lookup finds the directory that another file system covers.
    guard reached == nil || reached?.fsid == top?.fsid && reached?.fileid == top?.fileid else {
      throw StorageError("NFSv3 does not show \(path) within the export that contains it")
    }
    return handle
  }

  /// Looks up a nested export as a client of the outer one does; nil for an outer export.
  private func walk(to path: String) throws(StorageError) -> FileAttributes? {
    let outer: String = outer(of: path)
    guard outer != path else { return nil }
    guard let client, var directory = areas[outer]?.witnesses.first?.witness else {
      throw StorageError("the MDS cannot use \(outer), which contains it")
    }
    var found: FileAttributes?
    for name in path.dropFirst(outer.count).split(separator: "/") {
      do throws(Nfsstat4) {
        let user: AuthsysParms = directory.credential(of: .member)
        let next = try client.lookup(Array(name.utf8), in: directory.handle, as: user).attributes
        (directory, found) = (Witness(next.filehandle ?? directory.handle, next), next)
      } catch {
        let cause: StorageError.Cause = error == .NFS4ERR_DELAY ? .outage : .other
        throw StorageError("the MDS cannot look up \(path) at the filer: \(error)", cause)
      }
    }
    return found
  }
}

extension Problem.Kind {
  static let filerNotFollowed = Self(
    "filer_not_followed", summary: "the MDS cannot follow all exports of a filer",
    remedy: "check that 'showmount -e' works on the MDS, or export single directories instead")
}
