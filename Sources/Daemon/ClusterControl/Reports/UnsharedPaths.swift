import AdminAPI
import NFSv4
import Support

/// Counts the calls and bytes that peers have left to the MDS, by file or directory.
struct UnsharedPaths: Sendable {
  private struct Key: Hashable {
    let handle: NfsFh4
    let route: SharingTable.Route
  }

  private struct Counts {
    var calls = 0
    var bytes = 0

    static func + (a: Self, b: Self) -> Self {
      Self(calls: a.calls + b.calls, bytes: a.bytes + b.bytes)
    }
  }

  private struct Entry {
    let path: String
    var current = Counts()
    var previous = Counts()
  }

  /// The counts cover the current period and the one before it.
  private static let period = Duration.seconds(150)
  /// A path is listed if it has at least one part in this many of the calls or the bytes.
  private static let parts = 10

  private var entries = BoundedCache<Key, Entry>(capacity: 4096)
  private var periodEnd = Instant.zero

  var count: Int { entries.count }

  /// Counts a call.
  /// - Parameter path: as clients see it. It is needed only for the first call on an object.
  /// - Returns: false if the call was not counted for lack of `path`.
  mutating func add(_ route: SharingTable.Route, on handle: NfsFh4, at path: String?, bytes: Int)
    -> Bool
  {
    let key = Key(handle: handle, route: route)
    guard var entry = entries[key] ?? path.map({ Entry(path: $0) }) else { return false }
    entry.current = entry.current + Counts(calls: 1, bytes: bytes)
    entries[key] = entry
    return true
  }

  /// Forgets the oldest counts. Call it about once a second.
  mutating func tick(now: Instant) {
    guard now >= periodEnd else { return }
    periodEnd = now + Self.period
    entries.removeAll { $0.value.current.calls == 0 }
    for key in entries.map(\.key) {
      entries.update(key) { $0.previous = exchange(&$0.current, with: Counts()) }
    }
  }

  /// Returns the paths at or below `top` that cause the most traffic, largest first. Files that
  /// cause little by themselves count for the nearest directory in which they add up to enough.
  func largest(below top: String) -> [SharingDocument.Path] {
    struct Place: Hashable {
      var names: [Substring]
      let route: SharingTable.Route
    }
    let prefix = top.split(separator: "/")
    var levels: [Int: [Place: Counts]] = [:]
    var total = Counts()
    for (key, entry) in entries {
      let place = Place(names: entry.path.split(separator: "/"), route: key.route)
      guard place.names.starts(with: prefix) else { continue }
      let counts = entry.current + entry.previous
      levels[place.names.count, default: [:]].merge([place: counts], uniquingKeysWith: +)
      total = total + counts
    }
    func share(_ counts: Counts) -> Double {
      max(
        Double(counts.calls) / Double(max(1, total.calls)),
        Double(counts.bytes) / Double(max(1, total.bytes)))
    }
    var found: [(share: Double, row: SharingDocument.Path)] = []
    while let depth = levels.keys.max(), let level = levels.removeValue(forKey: depth) {
      for (var place, counts) in level {
        if share(counts) * Double(Self.parts) >= 1 {
          let row = SharingDocument.Path(
            path: "/" + place.names.joined(separator: "/"), reason: place.route.rawValue,
            calls: counts.calls, bytes: counts.bytes, advice: place.route.advice)
          found.append((share(counts), row))
        } else if depth > prefix.count {
          place.names.removeLast()
          levels[depth - 1, default: [:]].merge([place: counts], uniquingKeysWith: +)
        }
      }
    }
    return found.sorted { ($0.share, $1.row.path) > ($1.share, $0.row.path) }.map(\.row)
  }
}
