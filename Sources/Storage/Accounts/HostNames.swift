import Glibc
import NFSv4
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let hostLookupFailed = Problem.Kind(
    "host_lookup_failed", summary: "cannot look up a host or a netgroup for an export's clients",
    remedy: "run 'getent hosts' or 'getent netgroup' with it on the MDS host; repair the name "
      + "service, or correct the entry")
}

/// The cached names, addresses and netgroups of client hosts. No method blocks.
public final class HostNames: Sendable {
  /// A question to the name service. Addresses are in their text form, and names in lower case.
  public enum Question: Hashable, Sendable {
    case addresses(of: String)
    /// The name and the aliases that an address claims. Its owner can forge them.
    case names(of: String)
    /// The hosts of a netgroup. An empty name stands for all hosts.
    case members(of: String)

    fileprivate var subject: String {
      switch self {
      case .addresses(let name): "host \(name)"
      case .names(let address): "client \(address)"
      case .members(let group): "netgroup \(group)"
      }
    }
  }

  /// Stands among the members of a netgroup for those of a nested group that is unavailable.
  static let unknownMembers = "(unknown)"

  private let cache: NameCache<Question, Set<String>>
  private let problems: ProblemTracker

  /// - Parameter lookup: returns nil if the name service fails. It may block.
  public init(
    problems: ProblemTracker, metrics: MetricRegistry, now: @escaping @Sendable () -> Instant,
    lookup: @escaping @Sendable (Question) -> Set<String>? = SystemHosts.lookUp
  ) {
    let lookups = metrics.counter("host_lookups", "Lookups of clients' names and of netgroups.")
    let failures = metrics.counter("host_lookup_failures", "Host lookups that have failed.")
    // A long lifetime carries known hosts through an outage, and delays a removal during one.
    let limits = NameCache<Question, Set<String>>.Limits(
      entries: 65_536, pending: 65_536, threads: 32, refresh: .seconds(60),
      lifetime: .seconds(3600), failureLifetime: .seconds(3600), wait: .zero)
    self.problems = problems
    cache = NameCache(
      limits: limits, problems: problems, failure: .hostLookupFailed, now: now,
      subject: { $0.subject },
      lookup: { question in
        lookups.add(1)
        let result = Self.verified(question, lookup)
        if result == nil { failures.add(1) }
        return result
      })
  }

  /// Keeps only those names of an address that resolve to it.
  private static func verified(_ question: Question, _ lookup: (Question) -> Set<String>?)
    -> Set<String>?
  {
    guard var result = lookup(question) else { return nil }
    guard case .names(let address) = question else { return result }
    for name in result {
      guard let addresses = lookup(.addresses(of: name)) else { return nil }
      if !addresses.contains(address) { result.remove(name) }
    }
    return result
  }

  private func ask(_ question: Question) -> Resolution<Set<String>> {
    do throws(Nfsstat4) {
      return try cache.value(for: question).map { .known($0) } ?? .failed
    } catch {
      return .pending
    }
  }

  /// Keeps the result for a configured name ready, and reports what is missing from it.
  public func check(_ question: Question) {
    guard let result = ask(question).value else { return }
    if case .addresses(let name) = question, result.isEmpty { report(name, "no such host") }
    if case .members(let group) = question, result.contains(Self.unknownMembers) {
      report("@" + group, "a netgroup within it is unavailable")
    }
    if case .members(let group) = question, result.isEmpty {
      report("@" + group, "the netgroup is unknown or empty, so the entry matches no host")
    }
  }

  private func report(_ entry: String, _ detail: String) {
    problems.report(
      Problem(.hostLookupFailed, subject: "entry \(entry)", detail: detail), for: .seconds(15))
  }

  /// Whether a host name resolves to an address.
  public func host(_ address: String, isNamed name: String) -> Resolution<Bool> {
    ask(.addresses(of: name)).then { .known($0.contains(address)) }
  }

  /// Whether a name of an address matches a pattern in lower case.
  public func host(_ address: String, matches wildcard: String) -> Resolution<Bool> {
    ask(.names(of: address)).then { .known($0.contains { fnmatch(wildcard, $0, 0) == 0 }) }
  }

  /// Whether a netgroup lists an address, one of its names, or such a name without its domain.
  public func host(_ address: String, isIn netgroup: String) -> Resolution<Bool> {
    let names = ask(.names(of: address))
    return ask(.members(of: netgroup)).then { members in
      if members.contains("") || members.contains(address) { return .known(true) }
      guard !members.isEmpty else { return .known(false) }
      return names.then { names in
        if names.contains(where: members.contains) { return .known(true) }
        // Any domain can have a host of that name, so the short name must resolve to it too.
        let short = names.map { String($0.prefix { $0 != "." }) }.filter(members.contains).min()
        let unlisted: Resolution<Bool> =
          members.contains(Self.unknownMembers) ? .failed : .known(false)
        guard let short else { return unlisted }
        return ask(.addresses(of: short)).then { addresses in
          guard addresses.isEmpty else {
            return addresses.contains(address) ? .known(true) : unlisted
          }
          // The kernel's server takes the host for a member, and the group may restrict it.
          report("@" + netgroup, "its member \(short) does not resolve; list the full name")
          return .failed
        }
      }
    }
  }

  /// Replaces every result, even by a failure. Unlike the other methods it blocks, for up to two
  /// seconds, so that a working name service makes no client wait.
  public func invalidate() { cache.invalidate(after: .seconds(2)) }

  /// Discards the results that are not being used, and so not refreshed either.
  public func expire() { cache.expire(unusedFor: .seconds(30)) }

  /// The number of lookups that are queued or running.
  public var pendingCount: Int { cache.pendingCount }

  /// The number of entries in each table.
  public var tableSizes: [TableSize] {
    [TableSize("host_names", cache.count), TableSize("host_lookups", pendingCount)]
  }
}
