import ClusterWire
import NFSv4
import NIOCore
import PeerDirectories
import Settings
import Support

/// Computes what an MDS in front of the server would have asked of it for each captured call.
///
/// The rules follow docs/internals/filers.md. The prices are those of Linux's server with NFSv4.2,
/// which `Tools/bench assess` checks. The low ends allow for a server at which the MDS reads a file
/// without opening it.
struct FilerModel {
  /// What a node knows about directories.
  private final class Node {
    var demand: ListingDemand = ListingDemand()
    var points: NodePoints = NodePoints()
    var pointCount: Int = 0
    /// When it has last had each directory listed.
    var listedAt: BoundedCache<Call.FileKey, Double> = BoundedCache(capacity: 4096)
  }

  private enum Price {
    /// Finding a directory, and asking for the rights to it.
    static let directory: Span = .calls(2.5...4)
    /// One entry of a listing.
    static let entry: Span = Span(Load(bytes: 260.0, requests: 0.004), times: 0.7...1.4)
    /// The first READ of a file, with the delegation and the rights that it needs.
    static let file: Span = .calls(1.4...3.2)
    /// The further questions about rights to a file that is too large for a pack.
    static let ownRights: Span = .calls(0...3)
    /// The attributes that the MDS asks for along with a relayed call.
    static let attributes: Span = Span(Load(bytes: 200.0, requests: 0), times: 0...1)
    /// Opening a file at the server. That can take a lookup and a question about rights too.
    static let open: Span = .calls(1...3)
    /// The same if the MDS may trust nothing that it has cached.
    static let checkedOpen: Span = .calls(1.5...4)
    /// The lock and the unlock around the READ of a record, with their open and close.
    static let lockedRead: Span = .calls(0...2.5)
    /// An open with a lock and an unlock.
    static let lockedOpen: Span = .calls(0...8)
    /// The locks of one of SQLite's transactions, and the checks that follow them.
    static let hiddenTransaction: Span = .calls(0...22)
    /// A lock and an unlock that a client has taken under a write delegation.
    static let hiddenLock: Span = .calls(0...9)
    /// An open and a close that a client has saved with a write delegation.
    static let hiddenOpen: Span = .calls(0...2.5)
    /// The opens that a read delegation hides. Each that reaches the MDS takes a question about
    /// rights. A capture says nothing about their number, so the output names this limit.
    static let reopens: Span = .calls(0...10)
    /// The COMMIT that Linux sends along with a COPY, and the open of the file that is copied.
    static let copy: Span = .calls(0...2)
    /// A byte of data with its share of a READ.
    static let byte: Span = Span(
      least: Load(bytes: 1.0, requests: 1e-6), most: Load(bytes: 1.02, requests: 2e-6))
  }

  /// Only this many nodes are followed. Each further one is assumed to decide like one of them.
  private static let nodeLimit: Int = 64
  /// The number of locks from which a node is expected to go on taking them.
  private static let steadyPointCount: Int = 4
  private static let checkSeconds: Double = Double(ExportSettings.defaultRevalidateSeconds)

  private var nodes: [Node] = []
  /// When the MDS has last sent each kind of call on each file.
  private var relayedAt: BoundedCache<Int, Double> = BoundedCache(capacity: 65_536)
  /// When the server has last listed each directory.
  private var listedAt: BoundedCache<Call.FileKey, Double> = BoundedCache(capacity: 65_536)

  /// Returns the server's load for a call, if peers may serve its file and if they may not.
  /// - Parameter key: the file or directory that the call is about.
  mutating func costs(
    of call: Call, _ handling: Handling, on key: Call.FileKey?, in files: FileTable, by node: Int
  ) -> (served: Span, unserved: Span) {
    // Mounts with Kerberos stay on the server.
    guard !call.usesKerberos else { return (Span(call.load), Span(call.load)) }
    while nodes.count <= min(node, Self.nodeLimit - 1) { nodes.append(Node()) }
    let file: FileTable.File = files[key]
    let now: Instant = Self.instant(call.seconds)
    if call.mayLock, call.hasSucceeded, node < Self.nodeLimit {
      nodes[node].points.record(in: nil, now: now)
      nodes[node].pointCount += 1
    }
    // While a node keeps taking locks, the MDS checks each file that it uses.
    let isChecked: Bool = nodes[node % Self.nodeLimit].points[0].map { $0 > now } == true
    let isSteady: Bool = nodes[node % Self.nodeLimit].pointCount >= Self.steadyPointCount
    var hidden: Span = handling.opens && file.mayHideLocks ? Price.lockedOpen : .zero
    if file.mayHideLocks, file.isRecord(call.range) { hidden += Price.lockedRead }
    // The writer of a large file loses its pages if its last WRITE overtakes the others.
    if call.kind == .write, !file.isSmall || call.byteCount > PROXY_REOPEN.fileLimitBytes {
      hidden += Span(call.load, times: 0...1)
    }
    if call.createsJournal { hidden += Price.hiddenTransaction }
    hidden += handling.writerSavings.reads + Price.hiddenOpen * handling.writerSavings.openCount
    if call.kind == .delegationReturn, file.version > 0, isSteady { hidden += Price.hiddenLock }
    let relayed: Span = relayed(call, isChecked: isChecked, opens: handling.opens)
    let unserved: Span = relayed + hidden + (call.hasReadDelegation ? Price.reopens : .zero)
    guard !handling.isRelayed else { return (unserved, unserved) }
    var served: Span = hidden
    if isChecked {
      if call.kind != .read { served = unserved }
      if call.kind == .read, handling.opens { served += Price.checkedOpen }
      // After few locks, the checks may end before the job gets here.
      if !isSteady { served.least = .zero }
    } else if let directory = call.kind == .read ? file.parent : handling.directory {
      let listing: Span? = use(directory, files[directory], for: call, by: node)
      served += listing ?? (call.kind == .read ? .zero : relayed)
    }
    if call.kind == .read { served += Self.read(call, handling, of: file, isChecked: isChecked) }
    return (served, unserved)
  }

  /// Returns the cost of the data of a READ that a peer answers.
  private static func read(
    _ call: Call, _ handling: Handling, of file: FileTable.File, isChecked: Bool
  ) -> Span {
    // Without a delegation, a lock ends the file's version, and so does the passing of time. The
    // peer then fetches the pages around a record again.
    if file.isLocked && file.isOpenForWriting { return Span(call.load, times: 0.9...1.02) }
    var cost: Span = Price.byte * handling.fetchedBytes
    if let fetch = handling.largeFetches[.filer] { cost = Self.cost(of: fetch) }
    if handling.isFirstFetch {
      cost += Price.file
      if file.size ?? 0 > DirectoryObject.Pack.fileLimitBytes { cost += Price.ownRights }
    }
    let mayLock: Bool = file.isLocked || file.mayHideLocks
    if mayLock || file.isOpenForWriting || isChecked {
      let bytes: Double = call.load.bytes * (mayLock && file.isRecord(call.range) ? 4.5 : 1)
      cost.most = Load(
        bytes: max(cost.most.bytes, bytes), requests: max(cost.most.requests, 1))
    }
    return handling.opens && !file.isSmall ? cost + Price.open : cost
  }

  private static func cost(of fetch: LargeFiles.Fetch) -> Span {
    let (least, most) = fetch.byteRange
    let data: Span = Span(least: Price.byte.least * least, most: Price.byte.most * most)
    // What a client waits for is a READ of its own, whereas prefetched blocks share one.
    return fetch.bytes > fetch.prefetchedBytes ? data + .calls(0.6...1.1) : data
  }

  /// Returns the cost of a call that the MDS carries out itself.
  private mutating func relayed(_ call: Call, isChecked: Bool, opens: Bool) -> Span {
    let subject: Int = [call.kind.hashValue, call.file, call.entries.first?.file].hashValue
    let age: Double = call.seconds - (relayedAt[subject] ?? -.infinity)
    // The MDS keeps attributes and names for a short time, and nodes share its opens.
    let isRepeated: Bool = !isChecked && age < REVALIDATE1args.cacheTime.inSeconds
    if !isRepeated { relayedAt[subject] = call.seconds }
    let same: Span = Span(call.load) + Price.attributes
    switch call.kind {
    case .other, .delegationReturn: return .zero
    case .mount: return .calls(0...2)
    case .open where isChecked: return Price.checkedOpen
    case .open: return isRepeated ? .calls(0.2...1) : Price.open
    case .close: return .calls(isRepeated ? 0.2...0.7 : 0.7...1)
    // The names of failed lookups are not known, so they may all differ.
    case .lookup where !call.hasSucceeded:
      return Span(call.load, times: (isRepeated ? 0 : 0.8)...1.2)
    case .lookup, .attributes, .list:
      return Span(call.load, times: isRepeated ? 0...0.5 : 0.8...1.5)
    case .lock: return same + .calls(0...0.7)
    case .changeName: return same + .calls(0...(isChecked ? 6 : 2))
    case .write where call.copies: return same + Price.copy
    case .read, .write: return same + .calls(0...0.1) + (opens ? Price.open : .zero)
    }
  }

  /// Returns what it costs to answer a call from a directory's object; nil if the peer relays it.
  private mutating func use(
    _ key: Call.FileKey, _ directory: FileTable.File, for call: Call, by id: Int
  ) -> Span? {
    let node: Node = nodes[id % Self.nodeLimit]
    func isCurrent(_ time: Double?) -> Bool {
      guard let time, call.seconds - time < Self.checkSeconds else { return false }
      return node.points[0].map { $0 <= Self.instant(time) } != false
    }
    let count: Int = directory.entryCount
    guard count <= REVALIDATE1args.entryLimit, call.kind != .delegationReturn else { return nil }
    let handle: NfsFh4 = Self.handle(of: key)
    let now: Instant = Self.instant(call.seconds)
    let isAnswered: Bool = isCurrent(node.listedAt[key])
    if id < Self.nodeLimit {
      node.demand.expire(now: now)
      // From a size that is not in whole blocks, it would learn a ratio to the estimated entries.
      node.demand.recordSize((directory.size ?? 0) & ~511, of: handle)
      if call.kind == .list { node.demand.recordListing(of: handle, now: now) }
      node.demand.recordCall(on: handle, arrival: now, isAnswered: isAnswered, isFar: false)
    }
    guard !isAnswered else { return .zero }
    // A file is closed where it was opened.
    guard call.kind != .close else { return node.listedAt[key] == nil ? nil : .zero }
    guard node.demand.pays(for: handle) else { return nil }
    if id < Self.nodeLimit {
      node.demand.charge(count, to: handle)
      node.listedAt[key] = call.seconds
    }
    let previous: Double? = listedAt[key]
    guard !isCurrent(previous) else { return .zero }
    listedAt[key] = call.seconds
    let listing: Span = .calls(1...1) + Price.entry * Double(count)
    // How often a directory is listed again depends on how long the job takes with peers.
    guard previous == nil else { return Span(least: listing.least * 0.5, most: listing.most * 2) }
    return listing + Price.directory
  }

  private static func instant(_ seconds: Double) -> Instant {
    Instant(sinceOrigin: .seconds(min(max(seconds, 0), 1e15)))
  }

  /// Returns a filehandle that `ListingDemand` takes for one of a filer's directories.
  private static func handle(of key: Call.FileKey) -> NfsFh4 {
    var bytes: ByteBuffer = ByteBuffer(repeating: 3, count: 30)
    bytes.writeInteger(key)
    return NfsFh4(bytes)
  }
}
