import ClusterWire
import Coherence
import NFSv4
import Support
import VFS

/// Decides which directory objects of far storage a peer loads or has checked before a call needs
/// them.
///
/// A program that lists a directory often enters its subdirectories next. Each listing allows a few
/// of them to be prefetched. A program that lists most of what was loaded for it is a walker, and
/// soon has the rest of its tree in flight. The peer loads only what the listing user may read,
/// according to the MDS's verdicts. At a filer, each directory needs one of its own.
package struct Lookahead: Sendable {
  /// What to ask for in the background.
  package enum Request: Hashable, Sendable {
    /// `finish` must follow.
    case load(ObjectName)
    /// The same, but only if the MDS admits the user to the directory's class.
    case admit(ObjectName, permissionClass: UInt64, Caller)
    case check(ObjectName, since: Instant)
  }

  private struct Candidate: Sendable {
    let directory: NfsFh4
    let part: UInt32
    let caller: Caller
    /// Its class, if it is remote and the user has no verdict on it yet.
    var undecidedClass: UInt64?
    /// Whether its parent has only been loaded, and not listed.
    var isDeep = false
  }

  /// The number of prefetches that the first listing allows, and that each further one adds. Higher
  /// values get ahead of a walker sooner, and waste more on a program that lists a directory to
  /// search it.
  private static let credits = (first: 16, further: 4, limit: 64)
  /// The MDS gives one peer no more threads than this.
  private static let loadLimit = 24
  private static let candidateLimit = 1024
  /// After this time without a listing, the walk has ended.
  private static let pause = Duration.seconds(3)

  /// The directories that may be prefetched, with the likeliest one last.
  private var candidates: [Candidate] = []
  private var loading: [ObjectName: Caller] = [:]
  private var checks: [Request] = []
  private var credit = 0
  /// The directories of this walk.
  private var counts = (listed: 0, loaded: 0)
  private var listed: (name: ObjectName, at: Instant)?
  private var groups = CheckGroups()
  private var names = BoundedCache<UInt64, ObjectName>(capacity: 4096)

  package init() {}

  package var count: Int { candidates.count + loading.count + groups.count + names.count }

  /// Records that a user lists a part of a directory.
  package mutating func recordListing(
    of directory: Directory, by caller: Caller, _ cache: inout DirectoryCache, now: Instant
  ) {
    let previous = exchange(&listed, with: (directory.name, now))
    let isNew = previous.map { now - $0.at > Self.pause } ?? true
    guard isNew || previous?.name != directory.name else { return }
    if isNew {
      candidates = []
      counts = (0, 0)
    }
    counts.listed += 1
    credit = isNew ? Self.credits.first : min(credit + Self.credits.further, Self.credits.limit)
    candidates += successors(of: directory, for: caller, &cache, now: now).reversed()
    candidates.removeFirst(max(0, candidates.count - Self.candidateLimit))
  }

  /// Returns the following pages of a directory, and then its subdirectories.
  private func successors(
    of directory: Directory, for caller: Caller, _ cache: inout DirectoryCache, now: Instant
  ) -> [Candidate] {
    var pages: [Candidate] = []
    if case .found(let head) = cache.directory(directory.handle, now: now) {
      pages = (0...UInt32(head.pages.count)).dropFirst(Int(directory.name.part) + 1).prefix(4).map {
        Candidate(directory: directory.handle, part: $0, caller: caller)
      }
    }
    let below = directory.entries.filter {
      $0.type == .NF4DIR && $0.flags.contains(.stable)
        && !cache.demand.isLarge($0.handle, byteCount: $0.size)
    }
    return pages
      + below.sorted { $0.name.lexicographicallyPrecedes($1.name) }.compactMap { entry in
        var candidate = Candidate(directory: entry.handle, part: 0, caller: caller)
        let known = entry.permissions.value
        if let verdict = cache.verdict(on: known.id, for: caller, now: now) {
          return verdict.admission == .granted ? candidate : nil
        }
        guard entry.permissions.isRemote, known.access == 0 else {
          return known.isPublic ? candidate : nil
        }
        candidate.undecidedClass = known.id
        return candidate
      }
  }

  /// Records that a call has used a remote directory, or waits for its check. The directory is
  /// checked again when two thirds of `revalidate_seconds` have passed.
  /// - Parameter isMDSFar: whether the peer must ask for each directory of a group. Otherwise the
  ///   MDS checks the group, and a later request costs the peer no long round trip.
  package mutating func recordUse(
    of name: ObjectName, isWaiting: Bool, isMDSFar: Bool, _ cache: inout DirectoryCache,
    now: Instant
  ) {
    guard isWaiting || renew(name, after: 2 / 3, &cache, now: now) else {
      guard isMDSFar, cache[revalidationOf: name] != nil else { return }
      names[name.key] = name
      _ = groups.recordUse(of: name.key, isDue: false, now: now)
      return
    }
    guard isMDSFar else { return }
    names[name.key] = name
    let others = groups.recordUse(of: name.key, isDue: true, now: now).compactMap { names[$0] }
      .filter { cache[revalidationOf: $0]?.isDue(after: 1 / 3, now: now) == true }
    for other in others.prefix(groups.allow(others.count)) {
      renew(other, after: 1 / 3, &cache, now: now)
    }
  }

  @discardableResult
  private mutating func renew(
    _ name: ObjectName, after share: Double, _ cache: inout DirectoryCache, now: Instant
  ) -> Bool {
    guard cache[revalidationOf: name]?.isDue(after: share, now: now) == true,
      cache.paysToCheck(name),
      let since = cache[revalidationOf: name]?.beginRenewal(now: now)
    else { return false }
    checks.append(.check(name, since: since))
    return true
  }

  /// Records that a load has ended, whether or not the cache has the object now.
  package mutating func finish(
    _ name: ObjectName, isMDSFar: Bool, _ cache: inout DirectoryCache, now: Instant
  ) {
    guard let caller = loading.removeValue(forKey: name),
      case .found(let directory) = cache.directory(name.directory, part: name.part, now: now)
    else { return }
    if isMDSFar, renew(name, after: 0, &cache, now: now) {
      names[name.key] = name
      groups.expect(name.key, now: now)
    }
    let room = Self.candidateLimit - candidates.count
    let below = successors(of: directory, for: caller, &cache, now: now).prefix(room).reversed().map
    {
      Candidate(
        directory: $0.directory, part: $0.part, caller: caller, undecidedClass: $0.undecidedClass,
        isDeep: true)
    }
    candidates.insert(contentsOf: below, at: 0)
  }

  /// Returns what to ask for now.
  package mutating func takeRequests(_ cache: inout DirectoryCache, now: Instant) -> [Request] {
    var requests = exchange(&checks, with: [])
    while credit > 0, loading.count < Self.loadLimit, let next = candidates.last,
      !next.isDeep || counts.loaded <= 2 * counts.listed
    {
      candidates.removeLast()
      guard case .missing(let name) = cache.directory(next.directory, part: next.part, now: now),
        loading.updateValue(next.caller, forKey: name) == nil
      else { continue }
      credit -= 1
      counts.loaded += 1
      requests.append(
        next.undecidedClass.map { .admit(name, permissionClass: $0, next.caller) } ?? .load(name))
    }
    return requests
  }

  /// Call it about once a second.
  package mutating func expire(now: Instant) {
    if let time = listed?.at, now - time > Self.pause, loading.isEmpty { candidates = [] }
    groups.expire(now: now)
    names.expire(unusedFor: .seconds(900), now: now)
  }
}
