import Synchronization

/// The current configuration of a running daemon, which is replaced on reload.
///
/// A component that can apply changes at run time registers its keys with `onChange`. Changes to
/// all other keys require a restart.
public final class LiveSettings: Sendable {
  /// Applies new settings. If it throws, that component keeps its previous ones.
  public typealias Adoption = @Sendable (NodeSettings) throws -> Void
  /// Like `Adoption`, but also called when the registered keys have not changed.
  public typealias Review = @Sendable (NodeSettings, _ isChanged: Bool) throws -> Void

  private struct State {
    /// The settings at startup, which stay in effect for keys that require a restart.
    let started: NodeSettings
    /// The most recently applied settings, which are in effect for all other keys.
    var adopted: NodeSettings
    var reviews: [(keys: Set<String>, review: Review)] = []
    /// Whether some components have applied later settings than `adopted`.
    var isPartial = false
  }

  private let state: Mutex<State>

  /// Creates the live configuration from the settings that the daemon starts with.
  public init(_ settings: NodeSettings) {
    state = Mutex(State(started: settings, adopted: settings))
  }

  /// The most recent settings that were loaded and applied successfully.
  public var settings: NodeSettings { state.withLock { $0.adopted } }

  /// The values in effect, in the form of `NodeSettings.values`. Changes that require a restart are
  /// not included.
  public var valuesInUse: [String: String] {
    let (started, adopted, live) = state.withLock { state in
      (
        state.started.values, state.adopted.values,
        state.reviews.reduce(into: Set<String>()) { $0.formUnion($1.keys) }
      )
    }
    let isLive = { (name: String) in
      live.contains(String(name.prefix { $0.isLetter || $0 == "_" }))
    }
    return started.filter { !isLive($0.key) }.merging(adopted.filter { isLive($0.key) }) { $1 }
  }

  /// Registers `adopt` to be called when one of these top-level keys changes. Callbacks run in
  /// registration order.
  public func onChange(of keys: Set<String>, _ adopt: @escaping Adoption) {
    onReload(of: keys) { settings, isChanged in
      if isChanged { try adopt(settings) }
    }
  }

  /// Registers `review` to be called on every reload, in registration order. Use it when a key
  /// refers to something, such as a directory, that can change while the key stays the same.
  public func onReload(of keys: Set<String>, _ review: @escaping Review) {
    state.withLock { $0.reviews.append((keys, review)) }
  }

  /// Applies the parts of `next` that can change at run time. Must not be called concurrently.
  /// - Returns: the keys that were applied, and the keys that differ from the startup configuration
  ///   but require a restart.
  /// - Throws: the error of the first callback that failed. The others have run even so.
  public func replace(with next: NodeSettings) throws -> (adopted: [String], waiting: [String]) {
    let (started, before, reviews) = state.withLock { ($0.started, $0.adopted, $0.reviews) }
    let live = reviews.reduce(into: Set<String>()) { $0.formUnion($1.keys) }
    let changed = next.keysChanged(since: before).filter(live.contains)
    let wasPartial = state.withLock { $0.isPartial }
    let results = reviews.map { keys, review in
      Result { try review(next, wasPartial || !keys.isDisjoint(with: changed)) }
    }
    state.withLock { $0.isPartial = true }
    for result in results { try result.get() }
    state.withLock {
      $0.adopted = next
      $0.isPartial = false
    }
    return (changed, next.keysChanged(since: started).filter { !live.contains($0) })
  }
}
