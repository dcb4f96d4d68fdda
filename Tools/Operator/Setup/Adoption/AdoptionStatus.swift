import Glibc
import Terminal

/// The route of each mount of a followed filer, as the service has last seen it.
public struct AdoptionStatus: Codable, Equatable, Sendable {
  /// One mount.
  public struct Path: Codable, Equatable, Sendable {
    var path: String
    var source: String
    var route: Route
    /// The route that it is waiting to take.
    var next: Route?
    /// Why it waits, or else why it uses the filer.
    var reason: String?
  }

  /// Why all mounts use the filer for now.
  var bypassed: String?
  var paths: [Path] = []
  private var pid: Int32 = getpid()

  /// - Parameter failures: why each group waits, by its first mount point.
  init(_ policy: RoutePolicy, _ table: AdoptedMount.Table, failures: [String: String]) {
    bypassed = policy.absence
    for group in AdoptedMount.groups(of: table.values.filter { $0.endedAt == nil }) {
      let reasons: [String: String] = policy.reasonsForFiler(in: group)
      for mount in group {
        let reason: String? = reasons[mount.line.directory]
        let wanted: Route = reason == nil ? .peer : .filer
        let isWaiting: Bool = wanted != mount.route
        paths.append(
          Path(
            path: mount.line.directory, source: mount.line.source, route: mount.route,
            next: isWaiting ? wanted : nil,
            reason: isWaiting ? failures[group[0].line.directory] : reason))
      }
    }
    paths.sort { $0.path < $1.path }
  }

  /// Nil on a machine that has adopted nothing, and for users other than root.
  public static func load() -> AdoptionStatus? {
    guard var status: AdoptionStatus = AdoptionFiles.read("status") else { return nil }
    if kill(status.pid, 0) != 0 { status.bypassed = "\(Adoption.unit) is not running" }
    return status
  }

  static var isServiceRunning: Bool {
    (AdoptionFiles.read("status") as AdoptionStatus?).map { kill($0.pid, 0) == 0 } ?? false
  }

  func save() throws {
    if self != AdoptionFiles.read("status") { try AdoptionFiles.write(self, to: "status") }
  }

  /// A table for people.
  public var lines: [String] {
    let rows: [[String]] = paths.map { path in
      let wait: String? = path.next.map {
        "waits to use \($0.name)" + (path.reason.map { ": " + $0 } ?? "")
      }
      let note: String = wait ?? (path.reason == bypassed ? nil : path.reason) ?? ""
      return [path.path, path.source, path.route.rawValue, note]
    }
    return (bypassed.map { ["New mounts use the filer, because \($0)."] } ?? [])
      + (rows.isEmpty
        ? ["Nothing of the filer is mounted."]
        : TextTable.lines([["PATH", "SOURCE", "ROUTE", ""]] + rows, alignedRight: []))
  }
}
