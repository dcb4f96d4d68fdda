import Accounts
import Settings
import Support
import Synchronization

/// Matches hosts against the lists of clients that have names, wildcards or netgroups.
///
/// A host keeps its options until `review` changes them. Peers cache what follows from the options,
/// so every change must lead to the same revocations as a reload.
final class NamedClients: Sendable {
  typealias Match = Resolution<[ClientOptions]>

  /// The matches of one export, until the next reload.
  final class Matcher: Sendable {
    private let list: ClientList
    private let names: HostNames
    private let matches = TableLock(BoundedCache<HostAddress, Match>(capacity: 65_536))
    private let hasEvicted = Atomic<Bool>(false)
    fileprivate let hasNewHosts = Atomic<Bool>(false)
    fileprivate let export: UInt32

    fileprivate init(_ list: ClientList, export: UInt32, names: HostNames, now: Instant) {
      self.list = list
      self.export = export
      self.names = names
      matches.withLock { $0.expire(now: now) }
    }

    fileprivate var count: Int { matches.withLock { $0.count } }

    /// Returns a host's options. Never blocks.
    func match(_ address: HostAddress) -> Match {
      if let known = matches.withLock({ $0.use(address) }) { return known }
      let match = evaluate(address)
      // Nothing has to be revoked from other hosts, so they cannot fill the table.
      guard match.value?.isEmpty == false else { return match }
      return matches.withLock { matches in
        if let known = matches[address] { return known }
        hasNewHosts.store(true, ordering: .relaxed)
        if matches.insert(match, forKey: address) != nil {
          hasEvicted.store(true, ordering: .relaxed)
        }
        return match
      }
    }

    private func evaluate(_ address: HostAddress) -> Match {
      let text = IPAddress(bytes: address)?.description ?? ""
      return list.options(of: address) { pattern in
        switch pattern {
        case .name(let name): names.host(text, isNamed: name)
        case .wildcard(let wildcard): names.host(text, matches: wildcard)
        case .netgroup(let group): names.host(text, isIn: group)
        case .range, .everyone: .failed
        }
      }
    }

    /// - Returns: whether a host has lost the options that it had.
    fileprivate func review(keeping hosts: Set<HostAddress>, now: Instant) -> Bool {
      // A use is dated to the last `expire`, which is long ago if the process was suspended.
      matches.withLock { $0.expire(unusedFor: now.sinceOrigin, now: now) }
      for host in hosts { _ = match(host) }
      // This reports a mistake in a name before any client has arrived.
      for (pattern, _) in list.hosts {
        if case .name(let name) = pattern { names.check(.addresses(of: name)) }
        if case .netgroup(let group) = pattern { names.check(.members(of: group)) }
      }
      let known = matches.withLock { matches in
        matches.expire(unusedFor: .seconds(300), now: now)
        return Array(matches)
      }
      var isChanged = hasEvicted.exchange(false, ordering: .relaxed)
      for (address, previous) in known where evaluate(address) != previous {
        matches.withLock { $0[address] = nil }
        isChanged = true
      }
      return isChanged
    }
  }

  /// A matcher lives as long as the definition of its export.
  private struct Reference {
    weak var matcher: Matcher?
  }

  let names: HostNames
  private let now: @Sendable () -> Instant
  private let references = Mutex<[Reference]>([])
  private var matchers: [Matcher] { references.withLock { $0.compactMap(\.matcher) } }

  init(names: HostNames, now: @escaping @Sendable () -> Instant) {
    self.names = names
    self.now = now
  }

  /// Whether no export needs the name service.
  var isUnused: Bool { matchers.isEmpty }

  func matcher(for list: ClientList, export: UInt32) -> Matcher {
    let matcher = Matcher(list, export: export, names: names, now: now())
    references.withLock { $0 = $0.filter { $0.matcher != nil } + [Reference(matcher: matcher)] }
    return matcher
  }

  /// Starts the lookups for a host that has connected, so that its first request need not wait.
  func prepare(for host: HostAddress) {
    for matcher in matchers { _ = matcher.match(host) }
  }

  /// Applies the name service's latest results, and has the old ones refreshed.
  /// - Parameter hosts: the clients and peers, whose matches are kept even if they are idle.
  /// - Returns: the exports in which a host has lost the options that it had.
  func review(keeping hosts: Set<HostAddress>) -> Set<UInt32> {
    Set(matchers.filter { $0.review(keeping: hosts, now: now()) }.map(\.export))
  }

  /// Whether a host has been admitted since the last call. It may be a peer that was left out.
  func takeNewHosts() -> Bool {
    matchers.count { $0.hasNewHosts.exchange(false, ordering: .relaxed) } > 0
  }

  var tableSizes: [TableSize] {
    names.tableSizes + [TableSize("client_matches", matchers.reduce(0) { $0 + $1.count })]
  }
}
