import ClusterWire
import Linux
import NFSv4
import Placement
import Settings
import Support

/// Computes what an MDS would have done for each captured call, had the nodes mounted their peers.
///
/// The rules follow docs/internals/coherence.md. The prices are averages of real daemons, which
/// `Tools/bench assess` checks. Loads that are not ranges are those of the likeliest case, with
/// `serve.private` and otherwise the default settings.
struct LoadModel {
  /// The sizes of the tables.
  struct Limits {
    var files = 390_000
    var blocks = 780_000
    var nodes = 1 << 16
  }

  private struct Node {
    var reader: ClusterCache.Reader
    /// A score that tells a job from an idle mount. A lookup adds 1, and a READ or a change 10.
    var activity = 0
    /// The number of handles that it has used although no captured reply has returned them.
    var unseenHandleCount = 0
    var latestFile: Call.FileKey?
    var latestSeconds: Double
    var hasMounted = false
    var hadMountedEarlier = false
  }

  private enum Price {
    /// Half of the cost of a referral to a peer, because Linux sends two mount calls.
    static let mount = Load(bytes: 8000, requests: 21)
    /// A busy peer's reports and renewals in one second.
    static let second = Load(bytes: 3000, requests: 3)
    /// A directory's object, its name and a lease.
    static let directory = Load(bytes: 4000, requests: 2)
    /// What an entry adds to a directory's object, in bytes.
    static let entryBytes: Double = 90
    /// A lock and an unlock, and the calls that the peer relays because of them.
    static let hiddenLock: Span = .calls(0...6)
    /// The locks of one of SQLite's transactions.
    static let hiddenTransaction: Span = .calls(0...12)
    /// An open and a close that a client has saved with a write delegation.
    static let hiddenOpen: Span = .calls(0...2.2)
    /// The further opens of a file that the MDS gets until it has delegated the file too.
    static let reopens: Span = .calls(0...3)
    /// A peer's requests for the right to store a private file, which many files can share.
    static let permit: Span = .calls(0...0.3)
    /// The factors by which the cost of a relayed call, and that of maintenance, can be off.
    static let relayError: ClosedRange<Double> = 0.95...1.05
    static let maintenanceError: ClosedRange<Double> = 0.55...1.3
    /// A block's manifest and headers.
    static let blockBytes = 400.0
    /// What TLS and the MDS's verdict add to a call that a peer relays.
    static let relayBytes = 250.0
    /// What a COMPOUND and its session add to a call of NFSv3.
    static let compoundBytes = 150.0
    /// The FETCHes for a block. The MDS redirects some, and read-ahead joins a file's later ones.
    static func fetches(ofBlock index: UInt64) -> Double { index < 16 ? 1.25 : 0.45 }
  }

  /// Files up to this size travel in bundles.
  private static let bundledFileBytes: UInt64 = UInt64(DirectoryObject.Pack.fileLimitBytes)
  /// With layouts, the MDS itself serves a file up to this size.
  private static let firstReadBytes: UInt64 = UInt64(Policy().effective(\.firstReadBytes))
  /// For how long after a change peers serve no data of a file.
  private static let settlingSeconds: Double = Double(SettlingClock.settlingNanoseconds) / 1e9
  /// For how long they serve none of its attributes. This is an estimate, because the MDS waits
  /// longer each time that the file changes again.
  private static let busySeconds = 60.0
  /// After this time without calls on files, a peer is idle. Its renewals are then left out, so
  /// that the result does not depend on how long the capture goes on after the job.
  private static let idleSeconds = 5.0
  /// The activity from which a host counts as running a job. Mounting alone stays below it.
  private static let leastActivity = 50
  /// A node that uses more unseen handles has another mount from before the capture.
  private static let unseenHandleLimit = 50
  /// After a pause of this length, a file counts as opened again. NFSv3 has no OPEN, so the next
  /// READ stands for one.
  private static let reopenSeconds = 10.0

  private(set) var withoutPeers = Load()
  private(set) var timeline = Timeline()
  private(set) var files: FileTable
  private(set) var cache: ClusterCache
  /// The load of each server without peers.
  private(set) var servers = BoundedCache<IPAddress, Load>(capacity: 256)
  /// As ``ClusterCache/repeated`` and ``ClusterCache/shared``, for the calls on metadata.
  private var repeatedMetadata = Load()
  private var sharedMetadata = Load()
  /// The server's load in each deployment, with and without `serve.private`.
  private var costs: [Deployment: Span] = [:]
  private var defaultCosts: [Deployment: Span] = [:]
  private var filer: FilerModel = FilerModel()
  private var smallFiles: SmallFiles = SmallFiles()
  private var largeFiles: [Deployment: LargeFiles] = [:]
  /// What is being done for the current call.
  private var handling: Handling = Handling()
  private var relayed: [Reason: Load] = [:]
  private var nodes: BoundedCache<IPAddress, Node>
  /// When each node has last read each file, and when each part of a changing file was last read.
  private var readAt: BoundedCache<Int, Double> = BoundedCache(capacity: 65_536)

  init(_ limits: Limits = Limits()) {
    files = FileTable(capacity: limits.files)
    cache = ClusterCache(capacity: limits.blocks)
    nodes = BoundedCache(capacity: limits.nodes)
    for deployment in Deployment.allCases {
      largeFiles[deployment] = LargeFiles(in: deployment, capacity: limits.blocks)
    }
  }

  /// The nodes that run a job, unlike those that only keep a mount or monitor the server.
  private var activeNodes: [Node] {
    let least = max(Self.leastActivity, (nodes.map(\.value.activity).max() ?? 0) / 100)
    return nodes.map(\.value).filter { $0.activity >= least }
  }
  var nodeCount: Int { activeNodes.count }
  var earlierMountCount: Int { activeNodes.count(where: \.hadMountedEarlier) }

  /// The load of the calls that peers serve from what a node has used before.
  var served: Load { cache.repeated + repeatedMetadata }
  /// The load of the first uses of what several nodes have used.
  var shared: Load { cache.shared + sharedMetadata }

  /// The MDS's load with peers.
  var withPeers: Load { remaining.values.reduce(Load(), +) }

  /// The same by reason.
  var remaining: [Reason: Load] {
    relayed.merging(
      [.firstCopy: cache.readAgain, .readOnce: cache.fetched - cache.readAgain], uniquingKeysWith: +
    )
  }

  mutating func add(_ call: Call) {
    let load = call.load
    withoutPeers += load
    servers[call.server, default: Load()] += load
    handling = Handling()
    var (node, maintenance) = track(call)
    handling.maintenance = handling.cost
    files.learn(from: call)
    let subject = call.kind == .open ? call.entries.first?.file ?? call.file : call.file
    let cost = cost(of: call, on: subject, by: &node.reader)
    nodes[call.client] = node
    var savings: DelegatedWriter.Savings = DelegatedWriter.Savings()
    files.update(call.hasDelegation ? call.entries.first?.file ?? call.file : call.file) {
      savings = $0.writer.add(call)
    }
    handling.writerSavings = savings
    addCosts(of: call, on: subject, by: Int(node.reader.id))
    files.update(subject) {
      $0.withoutPeers += load
      $0.withPeers += cost
    }
    timeline.add(.init(withoutPeers: load, withPeers: cost + maintenance), at: call.seconds)
  }

  /// Returns the least and the most load of the server in a deployment.
  func cost(in deployment: Deployment, servesPrivate: Bool) -> Span {
    var cost: Span = (servesPrivate ? costs : defaultCosts)[deployment] ?? .zero
    if deployment == .server {
      cost.most.bytes += Double(files.unlistedEntryCount) * Price.entryBytes
    }
    return cost
  }

  private mutating func addCosts(of call: Call, on key: Call.FileKey?, by node: Int) {
    let file: FileTable.File = files[key]
    let isPrivate: Bool = !handling.isRelayed && key.map(files.isPrivate) == true
    var hidden: Span = handling.opens && file.mayHideLocks ? Price.hiddenLock : .zero
    if file.mayHideLocks, file.isRecord(call.range) { hidden += .calls(0...1) }
    if call.createsJournal { hidden += Price.hiddenTransaction }
    hidden += handling.writerSavings.reads + Price.hiddenOpen * handling.writerSavings.openCount
    let reopens: Span = call.hasReadDelegation ? Price.reopens : .zero
    if handling.isRelayed { handling.cost += reopens }
    if isPrivate, handling.isFirstFetch { handling.cost += Price.permit }
    let relayed: Span = Span(Self.relayed(call), times: Price.relayError)
    let all: [Deployment: (served: Span, unserved: Span)] = [
      .server: (handling.cost + hidden, handling.maintenance + relayed + reopens + hidden),
      .filer: filer.costs(of: call, handling, on: key, in: files, by: node),
    ]
    let needsPrivate: Bool = isPrivate || files[handling.directory].hidesNames
    for (deployment, cost) in all {
      costs[deployment, default: .zero] += cost.served
      defaultCosts[deployment, default: .zero] += needsPrivate ? cost.unserved : cost.served
    }
  }

  /// Returns a call's node, and what its peer has cost since its previous call.
  private mutating func track(_ call: Call) -> (node: Node, maintenance: Load) {
    var node =
      nodes[call.client] ?? Node(reader: .init(id: Int32(nodes.count)), latestSeconds: call.seconds)
    let elapsed = max(0, call.seconds - node.latestSeconds)
    node.latestSeconds += elapsed
    node.hasMounted = node.hasMounted || call.kind == .mount
    if call.kind != .mount, let key = call.file, !files.contains(key) {
      node.unseenHandleCount += 1
    }
    if call.isOnEarlierConnection || !node.hasMounted && call.file != nil
      || node.unseenHandleCount > Self.unseenHandleLimit
    {
      node.hadMountedEarlier = true
    }
    switch call.kind {
    case .mount, .other: break
    case .lookup, .attributes: if call.file != node.latestFile { node.activity += 1 }
    default: node.activity += 10
    }
    node.latestFile = call.file ?? node.latestFile
    let activeSeconds = call.kind == .other ? 0 : min(elapsed, Self.idleSeconds)
    return (node, relay(Price.second * activeSeconds, .maintenance))
  }

  private mutating func relay(_ load: Load, _ reason: Reason) -> Load {
    relayed[reason, default: Load()] += load
    handling.cost += Span(
      load, times: reason == .maintenance ? Price.maintenanceError : Price.relayError)
    return load
  }

  private static func relayed(_ call: Call) -> Load {
    let added = Price.relayBytes + (call.isVersion3 ? Price.compoundBytes : 0)
    return Load(bytes: Double(call.byteCount) + added, requests: 1)
  }

  private mutating func cost(
    of call: Call, on key: Call.FileKey?, by node: inout ClusterCache.Reader
  ) -> Load {
    let load = Self.relayed(call)
    let file = files[key]
    handling.isRelayed = true
    handling.opens = call.kind == .open
    switch call.kind {
    case .mount: return relay(load + Price.mount, .maintenance)
    case .other: return relay(load, .maintenance)
    case .write: return relay(load, .changes)
    case .lock: return relay(load, .locks)
    case .changeName:
      // NFSv4 also closes a file that it has created.
      let isFile = call.isVersion3 && call.entries.first?.attributes.isDirectory == false
      return relay(isFile ? load + Load.call : load, .changes)
    case .read: return key.map { read(call, of: $0, by: &node) } ?? .zero
    case .delegationReturn:
      // The MDS grants no write delegations.
      guard file.version == 0 || call.usesKerberos else { return .zero }
    case .open, .close, .list, .lookup, .attributes: break
    }
    if call.usesKerberos { return relay(load, .kerberos) }
    // A directory in which names are being created still answers for its older files.
    let object = call.kind == .lookup ? call.entries.first?.file ?? key : key
    if call.seconds - files[object].changedAt < Self.busySeconds { return relay(load, .changing) }
    if [.open, .close, .delegationReturn].contains(call.kind), !file.isDirectory {
      if call.isForWriting { return relay(load + Load.call, .locks) }
      if !file.isSmall { return relay(load, .largeOpens) }
    }
    recordMetadataUse(of: object, in: call, by: node.id)
    handling.isRelayed = false
    let isInside = file.isDirectory || call.kind == .list || call.kind == .lookup
    handling.directory = isInside ? key : file.parent
    let loaded: Load = loadDirectory(handling.directory, by: &node)
    let listed: Load = loadEntries(of: call, by: &node)
    handling.cost += Span(loaded + listed, times: 0.7...1.1)
    if loaded != .zero { files.update(handling.directory) { $0.isFetched = true } }
    return loaded + listed
  }

  private mutating func recordMetadataUse(of key: Call.FileKey?, in call: Call, by node: Int32) {
    let load = call.load
    let file = files[key]
    var firstUse = file.firstUse ?? FirstUse(by: node)
    let since = file.firstUse == nil ? call.seconds : file.firstUsedAt
    let isRepeated = node != firstUse.node || call.seconds - since > Self.reopenSeconds
    if isRepeated { repeatedMetadata += load }
    sharedMetadata += firstUse.add(isRepeated ? .zero : load, by: node)
    files.update(key) {
      $0.firstUse = firstUse
      // The pages of a long listing are one use.
      $0.firstUsedAt = call.kind == .list && !isRepeated ? call.seconds : since
    }
  }

  private mutating func loadDirectory(_ key: Call.FileKey?, by node: inout ClusterCache.Reader)
    -> Load
  {
    guard let key else { return .zero }
    let object = ClusterCache.Key(file: key, version: 0, index: -1)
    return cache.read(1, of: object, by: &node, load: .zero, loading: 1) { _ in Price.directory }
  }

  /// Returns what a page of a large directory's listing adds to the directory's object.
  private mutating func loadEntries(of call: Call, by node: inout ClusterCache.Reader) -> Load {
    let bytes = call.load.bytes * call.compressedShare - Price.directory.bytes
    guard call.kind == .list, bytes > 0, let first = call.entries.first else { return .zero }
    let page = ClusterCache.Key(file: first.file, version: 0, index: -2)
    return cache.read(1, of: page, by: &node, load: .zero, loading: 1) { _ in
      Load(bytes: bytes, requests: 0)
    }
  }

  private mutating func read(_ call: Call, of key: Call.FileKey, by node: inout ClusterCache.Reader)
    -> Load
  {
    let load = Self.relayed(call)
    var file = files[key]
    guard call.seconds - file.changedAt >= Self.settlingSeconds else {
      // A file on the MDS's own disk settles sooner once it is closed, so one copy may suffice.
      let part: Int = [key, Int(file.version), Int(clamping: call.range.lowerBound)].hashValue
      if exchange(&readAt[part], with: call.seconds) != nil {
        handling.cost.least -= load * Price.relayError.lowerBound
      }
      return relay(load, .changing)
    }
    handling.isRelayed = false
    let size = max(file.size ?? .max, call.range.upperBound)
    file.size = size
    let useKey = [key, Int(node.id)].hashValue
    let isOpen = call.seconds - (readAt[useKey] ?? -.infinity) > Self.reopenSeconds
    readAt[useKey] = call.seconds
    handling.opens = isOpen && call.isVersion3
    var cost = Load()
    if call.usesKerberos {
      guard size > Self.firstReadBytes else { return relay(load, .kerberos) }
      // The client gets and returns a layout, and the peer asks for the file.
      if isOpen { cost += relay(Load.call * 2, .kerberos) }
    }
    if isOpen, call.isVersion3, !file.isSmall {
      cost += relay(Load.call * 2, .largeOpens)
    }
    guard !call.range.isEmpty else { return cost }
    let blockBytes = ClusterCache.blockBytes
    for deployment in Deployment.allCases where !file.isSmall {
      handling.largeFetches[deployment] = largeFiles[deployment]?.read(
        call.range, of: [key, Int(file.version)].hashValue, size: size, by: Int(node.id))
    }
    let isSparse: Bool = handling.largeFetches[.server]?.isSparse == true
    var fetched: Load = Load()
    for index in ClusterCache.blocks(of: file.isSmall ? 0..<size : call.range) {
      let whole = ClusterCache.pages(of: 0..<size, inBlock: index)
      let pages = ClusterCache.pages(of: call.range, inBlock: index)
      let part = call.range.clamped(to: index * blockBytes..<(index + 1) * blockBytes)
      let today =
        call.load * (Double(part.count) / Double(call.range.count))
      let block = ClusterCache.Key(file: key, version: file.version, index: Int(index))
      let isBundled = size <= Self.bundledFileBytes && !call.usesKerberos
      fetched += cache.read(
        pages, of: block, by: &node, load: today, loading: isSparse ? pages : whole
      ) { count in
        let bytes = Double(min(size, UInt64(count) * ClusterCache.pageBytes))
        var isRequested: Bool = true
        if isBundled {
          (isRequested, handling.unread) = smallFiles.fetch(
            file, bytes: bytes, compressedShare: call.compressedShare, in: files)
        }
        let share: Double = isRequested ? 1 : 0
        handling.fetchedBytes += bytes
        return Load(
          bytes: bytes * call.compressedShare + Price.blockBytes * share,
          requests: isSparse ? 1 : Price.fetches(ofBlock: index) * share)
      }
    }
    addFetch(fetched, for: call, of: key)
    return cost + fetched
  }

  /// Records how far the cost of a READ's fetches can be off.
  private mutating func addFetch(_ load: Load, for call: Call, of key: Call.FileKey) {
    var file: FileTable.File = files[key]
    let bytes: Double = handling.fetchedBytes
    // Until a second node arrives, the MDS sends a large file's reader a copy that no peer keeps.
    var direct: Double = 0
    if bytes == 0 {
      direct = min(file.directBytes, Double(call.range.count))
      file.directBytes -= direct
    } else if file.size ?? 0 >= LoneReaders.fileBytes {
      file.directBytes += bytes
    }
    handling.isFirstFetch = bytes > 0 && !exchange(&file.isFetched, with: true)
    files.update(key) { [file] in $0 = file }
    let large: LargeFiles.Fetch? = handling.largeFetches[.server]
    let sent: (least: Double, most: Double) = large?.byteRange ?? (bytes, bytes)
    let mostRequests: Double =
      load.requests * (file.isSmall ? 1.2 : 1) + (large?.extraRequests ?? 0)
    // How well bytes compress shows only when they are read, so the others count in full.
    let needed: Double = large?.neededBytes ?? bytes
    let read: Double = load.bytes + (needed - bytes) * call.compressedShare
    let (least, most): (Double, Double) = (read + sent.least - needed, read + sent.most - needed)
    handling.cost += Span(
      least: Load(bytes: least * 0.95, requests: load.requests * (file.isSmall ? 0.7 : 0.35)),
      most: Load(
        bytes: most * 1.03 + direct + handling.unread.bytes * handling.unread.compressedShare,
        requests: mostRequests + direct / Double(1 << 20)))
  }
}
