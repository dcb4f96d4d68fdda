import AdminAPI
import NFSv4
import Support
import Telemetry

extension Problem.Kind {
  static let exportNotShared = Self(
    "export_not_shared", summary: "the MDS serves most of an export's reads or calls by itself",
    remedy: "do what each reason says; project and home directories need 'serve: {metadata: true, "
      + "private: true}', a reload of the MDS and new mounts")
}

/// Counts where the calls and reads of each export were served in the last five minutes.
struct SharingTable: Sendable {
  /// Who served a call, and why. The raw values include those of a peer's `RelayReason`.
  enum Route: String, Sendable {
    case peer, change
    /// The MDS knows no reason. The summary divides these calls among the reasons of the peers.
    case relayed
    case noMetadata = "no_metadata"
    case directMount = "direct_mount"
    case `private`, kerberos
    case noPeer = "no_peer"
    case notCacheable = "not_cacheable"
    case smallFile = "small_file"
    case noDirectory = "no_directory"
    case noLease = "no_lease"
    case largeFile = "large_file"
    case loneReader = "lone_reader"
    case openAtMDS = "open_at_mds"
    case changed, permissions, operation, draining, fallback, revalidation
    /// Finer kinds of `change` and `relayed`, which only `UnsharedPaths` uses.
    case write, lock, open, lookup
    /// The kinds of FETCH, which only `UnsharedPaths` uses.
    case notCached = "not_cached"
    case peersFailed = "peers_failed"
    case sparse, listing, redirected

    var advice: String {
      switch self {
      case .peer, .change, .operation, .openAtMDS, .largeFile, .kerberos: "only the MDS can answer"
      case .open: "opens of large files, or for writing; peers still serve the data"
      case .write: "only the MDS changes files; keep logs and scratch files on the node"
      case .lock: "only the MDS grants locks; open the file read-only, or switch locking off"
      case .lookup: "names and attributes that are new or keep changing, or a new mount"
      case .notCached: "no peer had the data: it is new, or the caches are too small"
      case .peersFailed: "a peer did not deliver the data in time; run p2pnfs peers"
      case .sparse: "small parts of large files, which no other node has read"
      case .listing: "no peer had the directory: it is new, or it keeps changing"
      case .redirected: "the MDS only named a peer that has the data"
      case .revalidation:
        "the filer is asked after each lock, for a few names of a large directory, and always if "
          + "revalidate_seconds is 0"
      case .noMetadata: "set serve.metadata"
      case .directMount: "mount again, on a node with a peer"
      case .private: "set serve.private"
      case .noPeer: "start a peer, or check serve.peers and localities"
      case .notCacheable: "just changed, or see serve.include, serve.exclude and serve.max_size"
      case .smallFile: "lower placement.min_file_bytes"
      case .loneReader: "peers take over at the second reader; see placement.direct_load"
      case .changed: "files that are being written cannot be shared"
      case .permissions: "run p2pnfs why with --user"
      case .noDirectory, .fallback, .relayed: "run p2pnfs why with --client"
      case .noLease, .draining: "run p2pnfs status on the nodes"
      }
    }
  }

  /// The settings of an export that decide what is reported.
  struct Export {
    var id: UInt32
    var path: String
    /// The reasons that its present settings and mounts rule out, so that their counts are
    /// outdated.
    var cured: Set<Route> = []
    /// The reasons that make a problem, unlike those that an operator has chosen or cannot change.
    var avoidable: Set<Route> = [.noMetadata, .directMount, .private, .noPeer]
  }

  private struct Key: Hashable {
    let export: UInt32
    let route: Route
    /// Whether a peer has given this reason for calls that the MDS has counted too.
    var isReported = false
  }

  private typealias Counts = (calls: Int, bytes: Int)

  /// The least avoidable traffic that makes a problem: about half of one large Python import.
  private static let least: Counts = (2000, 32 << 20)
  private static let period = Duration.seconds(30)
  private static let periodCount = 10

  /// The clients that have caused `directMount` and still have a lease, by export.
  var directClients: [UInt32: Set<Clientid4>] = [:]
  private var current: [Key: Counts] = [:]
  private var earlier: [[Key: Counts]] = []
  private var periodEnd = Instant.zero

  var count: Int {
    (earlier.map(\.count) + directClients.values.map(\.count)).reduce(current.count, +)
  }

  /// - Parameter export: a configured export, which bounds the table.
  mutating func add(_ route: Route, export: UInt32, calls: Int = 0, bytes: Int = 0) {
    add(Key(export: export, route: route), calls: calls, bytes: bytes)
  }

  private mutating func add(_ key: Key, calls: Int, bytes: Int) {
    guard calls > 0 || bytes > 0 else { return }
    let old = current[key] ?? (0, 0)
    // Peers' counts are not trusted, and sums over all periods and routes must not overflow.
    current[key] = (min(old.calls + calls, 1 << 52), min(old.bytes + bytes, 1 << 52))
  }

  /// Adds the growth of a peer's counters.
  mutating func add(_ counts: PeerReport.ExportCounts) {
    add(.peer, export: counts.id, calls: counts.calls, bytes: counts.readBytes)
    for (name, calls) in counts.relayed {
      let route = Route(rawValue: name) ?? .fallback
      guard route != .private else { continue }
      add(Key(export: counts.id, route: route, isReported: true), calls: calls, bytes: 0)
    }
  }

  /// Forgets the oldest counts. Call it about once a second.
  mutating func tick(now: Instant) {
    guard now >= periodEnd else { return }
    earlier = earlier.suffix(Self.periodCount - 1) + [exchange(&current, with: [:])]
    periodEnd = now + Self.period
  }

  /// Returns the shares of each export that was used, and its problem if most of its calls or reads
  /// reach the MDS for avoidable reasons.
  func summary(of exports: [Export]) -> [(document: SharingDocument, problem: Problem?)] {
    let sums = earlier.reduce(current) { $0.merging($1) { ($0.0 + $1.0, $0.1 + $1.1) } }
    let byExport = Dictionary(grouping: sums, by: \.key.export)
    return exports.sorted { $0.path < $1.path }.compactMap { export in
      let rows = Self.routes(byExport[export.id] ?? []).filter { !export.cured.contains($0.key) }
      var document = SharingDocument(id: export.id, path: export.path)
      document.calls = rows.reduce(0) { $0 + $1.value.calls }
      document.readBytes = rows.reduce(0) { $0 + $1.value.bytes }
      var avoidable: Counts = (0, 0)
      for (route, counts) in rows where route != .peer {
        let reason = SharingDocument.Reason(
          name: route.rawValue, calls: Double(counts.calls) / Double(max(1, document.calls)),
          bytes: Double(counts.bytes) / Double(max(1, document.readBytes)), advice: route.advice
        )
        if route == .change {
          document.changes = reason.calls
        } else {
          document.reasons.append(reason)
        }
        guard export.avoidable.contains(route) else { continue }
        avoidable = (avoidable.calls + counts.calls, avoidable.bytes + counts.bytes)
      }
      document.reasons.sort { ($0.calls + $0.bytes, $0.name) > ($1.calls + $1.bytes, $1.name) }
      let isProblem =
        avoidable.calls > max(Self.least.calls, document.calls / 2)
        || avoidable.bytes > max(Self.least.bytes, document.readBytes / 2)
      return rows.isEmpty ? nil : (document, isProblem ? Self.problem(document, export) : nil)
    }
  }

  /// Returns an export's counts, with the relayed calls divided in the ratio that peers report.
  private static func routes(_ rows: [(key: Key, value: Counts)]) -> [Route: Counts] {
    let counted = rows.filter { !$0.key.isReported }.map { ($0.key.route, $0.value) }
    var routes = Dictionary(uniqueKeysWithValues: counted)
    let reported = rows.filter(\.key.isReported)
    let total = Double(reported.reduce(0) { $0 + $1.value.calls })
    guard total > 0, let relayed = routes.removeValue(forKey: .relayed) else { return routes }
    for (key, counts) in reported {
      let calls = Int((Double(relayed.calls) * Double(counts.calls) / total).rounded())
      if calls > 0 { routes[key.route, default: (0, 0)].calls += calls }
    }
    return routes
  }

  private static func problem(_ document: SharingDocument, _ export: Export) -> Problem {
    let names = export.avoidable.map(\.rawValue)
    let parts = document.reasons.filter { names.contains($0.name) && $0.calls + $0.bytes >= 0.01 }
      .map { reason in
        let (bytes, calls) = (Int(100 * reason.bytes + 0.5), Int(100 * reason.calls + 0.5))
        return "\(reason.name), \(bytes)% of bytes and \(calls)% of calls: \(reason.advice)"
      }
    return Problem(.exportNotShared, subject: export.path, detail: parts.joined(separator: "; "))
  }
}
