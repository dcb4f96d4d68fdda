import AdminAPI
import NFSv4
import ONCRPC
import Support

/// Counts the calls and bytes that peers have left to the MDS, by path, reason and user.
///
/// The recently used objects have exact counts. Those of others move up to their directories,
/// the smallest first, so that the sums stay right and a scan of many files is found too.
struct UnsharedPaths: Sendable {
  /// The sender of a call.
  enum User: Hashable {
    case id(UInt32)
    case principal([UInt8])

    init?(_ principal: RPCPrincipal) {
      switch principal {
      case .none: return nil
      case .sys(let uid, _, _): self = .id(uid)
      case .kerberos(let principal): self = .principal(principal.name)
      }
    }

    var text: String {
      switch self {
      case .id(let uid): "\(uid)"
      case .principal(let name): String(decoding: name, as: UTF8.self)
      }
    }
  }

  /// What calls have used, why peers did not serve them, and who has sent them.
  struct Key: Hashable {
    let handle: NfsFh4
    let route: SharingTable.Route
    var user: User?
  }

  private struct Place: Hashable {
    var names: [Substring]
    var route = SharingTable.Route.peer
    var user: User?
  }

  private struct Counts {
    var calls = 0
    var bytes = 0

    static func + (a: Self, b: Self) -> Self {
      Self(calls: a.calls + b.calls, bytes: a.bytes + b.bytes)
    }

    /// Returns the larger of its shares of the calls and of the bytes.
    func share(of total: Counts) -> Double {
      max(Double(calls) / Double(max(1, total.calls)), Double(bytes) / Double(max(1, total.bytes)))
    }
  }

  /// The counts of the current period and of the one before it.
  private struct Window {
    var current = Counts()
    var previous = Counts()
    var sum: Counts { current + previous }

    static func + (a: Self, b: Self) -> Self {
      Self(current: a.current + b.current, previous: a.previous + b.previous)
    }
  }

  private static let evictedLimit = 1024
  /// Evicted counts keep this many names of their path, which limits the work of moving them up.
  private static let evictedDepth = 8
  private static let userLimit = 100

  private let period: Duration
  private var entries = BoundedCache<Key, (path: String, window: Window)>(capacity: 4096)
  private var evicted: [Place: Window] = [:]
  /// When the two periods began.
  private var began: (current: Instant, previous: Instant)

  /// - Parameter period: the counts cover one to two such periods.
  init(period: Duration = .seconds(150), now: Instant = .zero) {
    self.period = period
    began = (now, now)
  }

  var count: Int { entries.count + evicted.count }

  /// Adds to the counts of an object.
  /// - Parameter path: as clients see it. It is needed only for the first call with a key.
  /// - Returns: false if nothing was counted for lack of `path`.
  mutating func add(_ key: Key, at path: String?, calls: Int = 1, bytes: Int) -> Bool {
    guard var entry = entries[key] ?? path.map({ (path: $0, window: Window()) }) else {
      return false
    }
    entry.window.current = entry.window.current + Counts(calls: calls, bytes: bytes)
    guard let (old, value) = entries.insert(entry, forKey: key) else { return true }
    let names = Array(value.path.split(separator: "/").prefix(Self.evictedDepth))
    evicted.merge(
      [Place(names: names, route: old.route, user: old.user): value.window], uniquingKeysWith: +)
    if evicted.count > Self.evictedLimit { compact() }
    return true
  }

  /// Moves the smallest counts up until half of the room is free. At the root they lose their user.
  private mutating func compact() {
    let total = evicted.values.reduce(Counts()) { $0 + $1.sum }
    while evicted.count > Self.evictedLimit / 2 {
      let sorted = evicted.sorted { $0.value.sum.share(of: total) > $1.value.sum.share(of: total) }
      for (var place, _) in sorted.dropFirst(Self.evictedLimit / 4) {
        guard let window = evicted.removeValue(forKey: place) else { continue }
        if place.names.popLast() == nil { place.user = nil }
        evicted[place] = evicted[place, default: Window()] + window
      }
    }
  }

  /// Forgets the oldest counts. Call it about once a second.
  mutating func tick(now: Instant) {
    guard now - began.current >= period else { return }
    began = (now, began.current)
    func aged(_ window: Window) -> Window? {
      window.current.calls + window.current.bytes > 0 ? Window(previous: window.current) : nil
    }
    evicted = evicted.compactMapValues(aged)
    entries.removeAll { aged($0.value.window) == nil }
    for key in entries.map(\.key) {
      entries.update(key) { $0.window = Window(previous: $0.window.current) }
    }
  }

  private var places: [(place: Place, counts: Counts)] {
    let exact = entries.map { key, entry -> (Place, Counts) in
      let names = entry.path.split(separator: "/")
      return (Place(names: names, route: key.route, user: key.user), entry.window.sum)
    }
    return exact + evicted.map { ($0.key, $0.value.sum) }
  }

  /// Returns the places that have at least `least` of the calls or the bytes, largest first. One
  /// that has less counts for the nearest directory, down to `depth`, where they add up to that.
  private static func fold(_ places: [(place: Place, counts: Counts)], to depth: Int, least: Double)
    -> [(place: Place, counts: Counts)]
  {
    var levels: [Int: [Place: Counts]] = [:]
    for (place, counts) in places {
      levels[place.names.count, default: [:]].merge([place: counts], uniquingKeysWith: +)
    }
    let total = places.reduce(Counts()) { $0 + $1.counts }
    var found: [(place: Place, counts: Counts)] = []
    while let deepest = levels.keys.max(), let level = levels.removeValue(forKey: deepest) {
      for (var place, counts) in level {
        if counts.share(of: total) >= least {
          found.append((place, counts))
        } else if deepest > depth {
          place.names.removeLast()
          levels[deepest - 1, default: [:]].merge([place: counts], uniquingKeysWith: +)
        }
      }
    }
    return found.sorted {
      ($0.counts.share(of: total), path($1.place.names))
        > ($1.counts.share(of: total), path($0.place.names))
    }
  }

  private static func path(_ names: [Substring]) -> String { "/" + names.joined(separator: "/") }

  /// Returns the paths at or below `top` that cause a tenth of its traffic, largest first.
  func largest(below top: String) -> [SharingDocument.Path] {
    let prefix = top.split(separator: "/")
    let below = places.filter { $0.place.names.starts(with: prefix) }
    return Self.fold(below, to: prefix.count, least: 0.1).map { place, counts in
      SharingDocument.Path(
        path: Self.path(place.names), reason: place.route.rawValue, calls: counts.calls,
        bytes: counts.bytes, advice: place.route.advice)
    }
  }

  /// Returns all counts by user or by directory. A directory with under 2% is added to its parent.
  func document(by grouping: LoadDocument.Grouping, now: Instant) -> LoadDocument {
    typealias Part = (place: Place, counts: Counts)
    let all = places
    let total = all.reduce(Counts()) { $0 + $1.counts }
    func directories(of parts: [Part], least: Double) -> [[Substring]] {
      Self.fold(parts.map { (Place(names: $0.place.names), $0.counts) }, to: 0, least: least)
        .map(\.place.names)
    }
    /// Groups parts, and puts the largest group first.
    func groups<Name: Hashable>(of parts: [Part], by name: (Place) -> Name)
      -> [(name: Name, parts: [Part], sum: Counts)]
    {
      Dictionary(grouping: parts) { name($0.place) }
        .map { (name: $0.key, parts: $0.value, sum: $0.value.reduce(Counts()) { $0 + $1.counts }) }
        .sorted { $0.sum.share(of: total) > $1.sum.share(of: total) }
    }
    func row(_ user: User?, _ names: [Substring], _ parts: [Part]) -> LoadDocument.Row {
      let reasons = groups(of: parts, by: \.route).map { route, _, sum in
        LoadDocument.Reason(
          name: route.rawValue, requests: sum.calls, bytes: sum.bytes, advice: route.advice)
      }
      return LoadDocument.Row(user: user?.text, directory: Self.path(names), reasons: reasons)
    }
    let rows: [LoadDocument.Row]
    switch grouping {
    case .user:
      rows = groups(of: all, by: \.user).prefix(Self.userLimit).map { user, parts, _ in
        row(user, directories(of: parts, least: 0.5).first ?? [], parts)
      }
    case .directory:
      let listed = directories(of: all, least: 0.02).sorted { $0.count > $1.count }
      rows = groups(of: all) { place in listed.first { place.names.starts(with: $0) } ?? [] }
        .map { names, parts, _ in row(nil, names, parts) }
    }
    return LoadDocument(by: grouping, seconds: (now - began.previous).inSeconds, rows: rows)
  }
}
