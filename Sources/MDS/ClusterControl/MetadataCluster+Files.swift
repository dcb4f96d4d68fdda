import Accounts
import AdminAPI
import AdminServer
import Availability
import ClusterWire
import Coherence
import Exports
import Linux
import NFSServer
import NFSState
import NFSv4
import ONCRPC
import Origin
import Placement
import Settings
import Support
import VFS

/// Admin requests that access files. They may block on disk I/O.
extension MetadataCluster {
  private struct Found {
    var object: ExportedObject
    var version: ContentVersion
    /// Why peers may not cache the file; nil if they may.
    var refusal: String?
    /// The bundles that contain the file, if peers serve it from one.
    var bundles: [ObjectName]
  }

  private func object(_ path: String) throws(AdminRefusal) -> ExportedObject {
    try FileSelection.object(at: path, in: service.operations.fileSystem).object
  }

  private func find(_ object: ExportedObject, at path: String) throws(AdminRefusal) -> Found {
    guard object.type == .NF4REG else { throw .invalid("\(path): not a regular file") }
    do throws(Nfsstat4) {
      let version = try service.operations.fileSystem.version(of: object)
      let isSmall = version.size <= DirectoryObject.Pack.fileLimitBytes
      return Found(
        object: object, version: version,
        refusal: service.operations.refusal(object, version, under: service.serveRules),
        bundles: isSmall ? bundles(of: object, at: path) : [])
    } catch {
      throw .absent("\(path): \(error)")
    }
  }

  /// Returns the bundles that have a file, according to its directory's object.
  private func bundles(of file: ExportedObject, at path: String) -> [ObjectName] {
    let names = path.split(separator: "/")
    guard file.isMetadataServedByPeers, let name = names.last,
      let parent = try? object("/" + names.dropLast().joined(separator: "/"))
    else { return [] }
    return service.blocks.directories?.packs.bundles(of: Array(name.utf8), in: parent.handle) ?? []
  }

  package func refresh(_ path: String) async throws(AdminRefusal) {
    try await Refresh(service: service, threads: threads).run(path)
  }

  // MARK: Holders

  private struct Holding {
    var blockBytes: Int
    var blockCount: Int
    var holders: [BlockHolder]
    var total: Int { holders.reduce(0) { $0 + $1.blocks.count } }
  }

  /// Returns which peers hold which blocks of a file, at the block size with the most cached
  /// blocks. A peer that has a bundle with the file counts as holding all of them.
  private func holding(_ found: Found) -> Holding? {
    let all = BlockOrigin.blockSizes.compactMap { blockBytes -> Holding? in
      let file = BlockFile(
        handle: found.object.handle, change: found.version.change, size: found.version.size,
        blockBytes: blockBytes)
      let count = file.blockCount
      guard count > 0 else { return nil }
      let run = BlockRun(first: 0, last: count - 1)
      let bundled = holdersOfBundle(of: found, blockBytes: blockBytes)
      let holders =
        service.origin.withExchange { $0.availability.holders(of: file.version, run) }
        .filter { !bundled.contains($0.member) }
        + bundled.map { BlockHolder(member: $0, blocks: BlockBitmap(run)) }
      return Holding(blockBytes: blockBytes, blockCount: Int(count), holders: holders)
    }
    return all.max { $0.total < $1.total }.flatMap { $0.holders.isEmpty ? nil : $0 }
  }

  private func holdersOfBundle(of found: Found, blockBytes: Int) -> Set<MemberID> {
    let holders = found.bundles.flatMap { name in
      let file = BlockFile(.named(name), change: name.low, size: 1, blockBytes: blockBytes)
      let key = BlockKey(version: file.version, index: 0)
      return service.origin.withExchange { $0.availability.holders(of: key) }
    }
    return Set(holders)
  }

  func fileMap(_ path: String) throws(AdminRefusal) -> FileMapDocument {
    let (top, real) = try FileSelection.object(at: path, in: service.operations.fileSystem)
    guard top.type != .NF4DIR else { return treeMap(of: top, at: real) }
    let found = try find(top, at: real)
    var map = FileMapDocument(
      path: path, sizeBytes: found.version.size, change: found.version.change,
      isServable: found.refusal == nil, reason: found.refusal)
    guard let holding = holding(found) else { return map }
    map.blockBytes = holding.blockBytes
    map.blockCount = holding.blockCount
    var covered = BlockBitmap()
    let servers = servers()
    for holder in holding.holders {
      covered.formUnion(holder.blocks)
      map.holders.append(
        FileMapDocument.Holder(
          holder.member, servers[holder.member], blockCount: holder.blocks.count,
          runs: holder.blocks.runs.prefix(FileMapDocument.runLimit).map {
            [Int($0.first), Int($0.last)]
          }))
    }
    map.coveredBlocks = covered.count
    map.holders.sort { ($1.blockCount, $0.name) < ($0.blockCount, $1.name) }
    return map
  }

  /// Returns the total blocks and bytes that each peer caches for the files below a directory.
  private func treeMap(of top: ExportedObject, at path: String) -> FileMapDocument {
    var map = FileMapDocument(path: path, sizeBytes: 0, change: 0, isServable: true, reason: nil)
    var tree = FileMapDocument.Tree()
    var held = [MemberID: (blocks: Int, bytes: Int)]()
    var (directories, files) = (Set<NfsFh4>(), Set<NfsFh4>())
    tree.isComplete = service.operations.fileSystem.paths.walk(top, path: path, seen: &directories)
    {
      guard let object = try? $0.get(), object.type == .NF4REG,
        files.insert(object.handle).inserted,
        let found = try? find(object, at: $1)
      else { return true }
      map.sizeBytes &+= found.version.size
      guard let holding = holding(found) else { return files.count < JobTable.fileLimit }
      func bytes(_ blocks: BlockBitmap) -> Int {
        let padding = holding.blockCount * holding.blockBytes - Int(found.version.size)
        let hasLast = blocks.contains(UInt32(holding.blockCount - 1))
        return blocks.count * holding.blockBytes - (hasLast ? padding : 0)
      }
      tree.coveredBytes += bytes(
        holding.holders.reduce(into: BlockBitmap()) { $0.formUnion($1.blocks) })
      for holder in holding.holders {
        let sum = held[holder.member] ?? (0, 0)
        held[holder.member] = (sum.blocks + holder.blocks.count, sum.bytes + bytes(holder.blocks))
      }
      return files.count < JobTable.fileLimit
    }
    tree.fileCount = files.count
    let servers = servers()
    map.tree = tree
    map.holders = held.map { member, sum in
      var holder = FileMapDocument.Holder(member, servers[member], blockCount: sum.blocks, runs: [])
      holder.bytes = sum.bytes
      return holder
    }.sorted { $0.name < $1.name }
    return map
  }

  /// Returns the data servers by member ID.
  private func servers() -> [MemberID: RegisteredDataServer] {
    let servers = service.operations.withState { Array($0.devices.servers.values) }
    return Dictionary(servers.map { ($0.member, $0) }) { first, _ in first }
  }

  // MARK: Explaining the choice of a peer

  /// - Parameter path: the path of `target`, without links.
  func choice(of target: ExportedObject, at path: String, client: IPAddress) throws(AdminRefusal)
    -> ChoiceDocument
  {
    let restriction = restriction(ofClientsAt: client.host)
    let location = service.operations.selector.location(
      of: client.host, isRestricted: restriction != nil)
    let usesKerberos = KerberosExplainer(service, client: client).isUsed(for: target)
    let explainer = MountExplainer(service: service, usesKerberos: usesKerberos)
    if target.type == .NF4DIR {
      return explainer.choice(
        ofDirectory: target, at: path, client: client, place: location.locality.words)
    }
    let found = try find(target, at: path)
    let limit = distanceLimit(of: client, restriction)
    let (servers, candidates, hysteresis) = service.operations.withState { state in
      (
        Array(state.devices.servers.values),
        usesKerberos ? state.devices.kerberosCandidates : state.devices.candidates,
        state.devices.clientHysteresis
      )
    }
    let mayServe = found.object.definition?.isPeerAllowed
    let isTrusted = service.serveRules.peersTrusted(with: found.object, readBy: client.host)
    let permitted = candidates.filter {
      let address = $0.addresses.first ?? []
      return mayServe?(address) != false && isTrusted?(address) != false
    }
    let allowed = Set(permitted.map(\.id))
    let ranked = Ranking.ranked(permitted, for: location, hysteresis: hysteresis)
    let held = Dictionary(
      (holding(found)?.holders ?? []).map { ($0.member, $0.blocks.count) }
    ) { first, _ in first }
    let order = Dictionary(uniqueKeysWithValues: ranked.enumerated().map { ($1.id, $0) })
    let sorted = servers.sorted {
      (order[$0.id] ?? .max, $0.name, $0.id) < (order[$1.id] ?? .max, $1.name, $1.id)
    }
    var document = ChoiceDocument(
      path: path, client: "\(client)", place: location.locality.words, choice: "mds",
      reason: "no peer is registered")
    document.candidates = sorted.map { server in
      let distance = Ranking.distance(from: location, to: server.candidate)
      var excluded = Self.exclusion(of: server, isInReach: distance != nil, of: client)
      if excluded == nil, usesKerberos, !server.acceptsKerberos {
        excluded = "it has no usable keytab or no reverse DNS name"
      }
      if excluded == nil, !allowed.contains(server.id) {
        excluded = "the export's 'serve.peers' does not include it"
      }
      if excluded == nil, let distance, distance > location.maxDistance { excluded = limit }
      return ChoiceDocument.Candidate(
        name: server.name, address: server.addressText,
        distance: distance?.words ?? "-",
        excluded: excluded,
        queueSeconds: server.queueSeconds, isOverloaded: server.isOverloaded,
        heldBlocks: held[server.member] ?? 0)
    }
    document.mount = explainer.mount(of: found.object, client: client)
    if !found.object.isExported(to: location.address) {
      document.reason = MountExplainer.notExported
      document.choice = "none"
    } else if let refusal = found.refusal {
      document.reason = "the file is read from the metadata server: \(refusal)"
    } else if let best = ranked.first, let server = servers.first(where: { $0.id == best.id }) {
      document.choice = server.addressText
      document.reason = Self.reason(document.candidates)
      LoneReaderExplainer(service: service)
        .explain(found.object.handle, found.version, client: client.host, in: &document)
    } else if permitted.contains(where: { Ranking.distance(from: location, to: $0) != nil }) {
      document.reason = "no peer is near enough: \(limit)"
    } else if !servers.isEmpty {
      document.reason =
        candidates.isEmpty || !allowed.isEmpty
        ? "no registered peer can be chosen now"
        : "the export's 'serve.peers' includes no registered peer"
    }
    return document
  }

  /// - Parameter ids: a uid, a gid and further gids.
  func rights(of ids: [UInt32], to target: ExportedObject, at path: String, client: IPAddress)
    throws(AdminRefusal) -> String
  {
    let isDirectory = target.type == .NF4DIR
    let parent = "/" + path.split(separator: "/").dropLast().joined(separator: "/")
    let usesKerberos = KerberosExplainer(service, client: client).isUsed(for: target)
    // With Kerberos, root on a client has the machine's principal, which maps to no user.
    let uid = ids[0]
    let claimed = Array(ids[1...])
    guard let gids = usesKerberos ? (uid == 0 ? [] : NameService.systemGroups(of: uid)) : claimed
    else { return "uid \(uid) cannot be checked now: the MDS's name service fails" }
    let principal = gids.first.map { RPCPrincipal.sys(uid: uid, gid: $0, gids: Array(gids[1...])) }
    var caller = Caller.server(for: client.host)
    caller.principal = principal ?? RPCPrincipal.none
    let verdict = MountExplainer(service: service, usesKerberos: usesKerberos).rights(
      of: caller, to: target, in: isDirectory ? target : try object(parent), client: client,
      refusal: isDirectory ? nil : try find(target, at: path).refusal)
    let names = Set(gids).sorted().map(String.init)
    let groups = names.prefix(17).joined(separator: ", ") + (names.count > 17 ? " and more" : "")
    return "uid \(uid) (\(gids.isEmpty ? "anonymous" : "groups " + groups)) \(verdict)"
  }

  private func restriction(ofClientsAt address: HostAddress) -> LayoutUsage.Restriction? {
    let clients = service.sessions.withTable { $0.confirmedClients }.filter {
      $0.address == address
    }
    return service.operations.withState { state in
      clients.compactMap { state.layoutUsage[$0.clientid]?.restriction }.first
    }
  }

  /// Why a client is not sent to peers beyond its maximum distance.
  private func distanceLimit(
    of client: IPAddress, _ restriction: LayoutUsage.Restriction?
  ) -> String {
    if service.operations.selector.isOutsideLocalities(client.host) {
      return "no entry of 'localities' covers the client, so it is not sent to another host"
    }
    if let restriction {
      let seconds = Int(max(.zero, restriction.until - now) / .seconds(1))
      return
        "the client did not arrive at \(Endpoint(restriction.address)?.description ?? "a peer")"
        + ", so it is not sent to another host for \(seconds) more seconds"
    }
    return "placement.max_distance limits the client to the "
      + service.operations.policy.maxDistance.words
  }

  /// Returns why a peer cannot be chosen for a client; nil if it can.
  private static func exclusion(
    of server: RegisteredDataServer, isInReach: Bool, of client: IPAddress
  ) -> String? {
    if !server.isReachable { return "its connection is down" }
    if server.usableAddressIndex == nil {
      let failures = server.probeFailures
      return failures.isEmpty
        ? "its address is being probed" : "unreachable: " + failures.joined(separator: "; ")
    }
    if server.isDraining { return "draining, or unresponsive to the other members" }
    guard !isInReach else { return nil }
    let family = client.isIPv4 ? "IPv4" : "IPv6"
    if server.candidate.addresses.contains(where: { $0.hasSameVersion(as: client.host) }) {
      return "its reachable \(family) addresses are loopback or link-local"
    }
    return "the client uses \(family), and the peer advertises no reachable address of that version"
  }

  /// Explains why the first candidate was chosen.
  private static func reason(_ candidates: [ChoiceDocument.Candidate]) -> String {
    guard let best = candidates.first else { return "" }
    let equals = candidates.filter { $0.excluded == nil && $0.distance == best.distance }
    let nearest = "\(best.name) is the nearest available peer (\(best.distance))"
    guard equals.count > 1 else { return nearest }
    let overloaded = equals.count(where: \.isOverloaded)
    return "\(best.name) is one of \(equals.count) equally near peers (\(best.distance))"
      + (overloaded > 0 ? ", \(overloaded) of them overloaded" : "")
      + "; each client keeps its own choice among them"
  }
}

extension Distance {
  fileprivate var words: String {
    switch self {
    case .sameAddress: "same address"
    case .sameNode: "same node"
    case .sameRack: "same rack"
    case .sameZone: "same zone"
    case .elsewhere: "elsewhere"
    }
  }
}

extension Locality {
  fileprivate var words: String {
    let known = [("zone", zone), ("rack", rack), ("node", node)]
      .compactMap { name, value in value.map { "\(name) \($0)" } }
    return known.isEmpty
      ? "unknown; add its address to 'localities'" : known.joined(separator: ", ")
  }
}

extension FileMapDocument.Holder {
  fileprivate init(
    _ member: MemberID, _ server: RegisteredDataServer?, blockCount: Int, runs: [[Int]]
  ) {
    self.init(
      name: server?.name ?? "\(member)", address: server.map(\.addressText) ?? "?",
      rack: PeerReport.rackName(zone: server?.locality.zone, rack: server?.locality.rack),
      blockCount: blockCount, runs: runs)
  }
}

extension MetadataOperations where FileSystem == ExportTree {
  /// Returns why peers would not get the file. LAYOUTGET's checks come first, in their order.
  fileprivate func refusal(
    _ object: ExportedObject, _ version: ContentVersion, under serveRules: ServeRules
  ) -> String? {
    if !policy.grantsLayouts { return "layouts are disabled ('layouts: none', or no cluster key)" }
    if let reason = FileSelection.exclusion(of: object, under: serveRules) { return reason }
    if version.size < policy.thresholds.minFileBytes {
      return "it is smaller than placement.min_file_bytes"
    }
    if version.size == 0 { return "it is empty" }
    if withState({ $0.index.files.isClosedToPeers(object.handle) }) {
      return "a client is writing it, or has written or locked it and still has it open"
    }
    guard version.isSettled else {
      return "its last change has been known for less than two seconds"
    }
    return fileSystem.shared.obstacle(toReading: object).map {
      $0 == .NFS4ERR_DELAY
        ? "a program on the server has it open for writing"
        : "the MDS could miss a change of its contents; see the problem writers_undetectable"
    }
  }
}
