/// A dictionary with a fixed capacity that evicts the least recently used entry when it is full.
///
/// Lookup, insertion and removal take constant time. Iteration runs from the least to the most
/// recently used entry and does not depend on hash values, so simulations stay reproducible.
///
/// Writing an entry or calling ``use(_:)`` counts as a use; reading through a subscript does not.
/// Store only what can be recomputed or lost: any insertion may evict another entry.
public struct BoundedCache<Key: Hashable, Value> {
  /// An entry and its neighbours in a doubly linked list, as indices into `nodes`.
  @usableFromInline struct Node {
    @usableFromInline let key: Key
    @usableFromInline var value: Value
    @usableFromInline var older = -1
    @usableFromInline var newer = -1
    /// The value of `clockSeconds` at the last use.
    @usableFromInline var usedAt: Int64 = 0

    @inlinable init(key: Key, value: Value) {
      self.key = key
      self.value = value
    }
  }

  /// The maximum number of entries, at least 1.
  public let capacity: Int
  @usableFromInline var nodes: [Node] = []
  @usableFromInline var indices: [Key: Int] = [:]
  @usableFromInline var oldestIndex = -1
  @usableFromInline var newestIndex = -1
  /// The time of the last call of `expire`. Using an entry therefore reads no clock.
  @usableFromInline var clockSeconds: Int64 = 0

  /// Creates an empty cache. Memory is allocated as entries are added.
  @inlinable public init(capacity: Int) { self.capacity = Swift.max(1, capacity) }

  /// The number of entries.
  @inlinable public var count: Int { nodes.count }

  /// Whether the cache has no entries.
  @inlinable public var isEmpty: Bool { nodes.isEmpty }

  /// The entry that would be evicted next.
  @inlinable public var oldest: Element? {
    oldestIndex < 0 ? nil : (nodes[oldestIndex].key, nodes[oldestIndex].value)
  }

  /// The value for a key. Assigning nil removes the entry.
  @inlinable public subscript(key: Key) -> Value? {
    get { index(of: key).map { nodes[$0].value } }
    set {
      if let newValue { insert(newValue, forKey: key) } else { removeValue(forKey: key) }
    }
  }

  /// The value for a key, or a default. A mutation happens in place and inserts the key if needed.
  @inlinable public subscript(key: Key, default initial: @autoclosure () -> Value) -> Value {
    get { self[key] ?? initial() }
    _modify {
      if let index = index(of: key) { promote(index) } else { insert(initial(), forKey: key) }
      yield &nodes[newestIndex].value
    }
  }

  /// Returns the value for a key and marks it as the most recently used.
  @discardableResult @inlinable public mutating func use(_ key: Key) -> Value? {
    guard let index = index(of: key) else { return nil }
    promote(index)
    return nodes[index].value
  }

  /// Inserts or replaces a value and marks it as the most recently used.
  /// - Returns: the entry that was evicted to stay within the capacity, if any.
  @discardableResult @inlinable
  public mutating func insert(_ value: Value, forKey key: Key) -> Element? {
    if let index = index(of: key) {
      nodes[index].value = value
      promote(index)
      return nil
    }
    let evicted = count == capacity ? removeOldest() : nil
    indices[key] = nodes.count
    nodes.append(Node(key: key, value: value))
    nodes[nodes.count - 1].usedAt = clockSeconds
    linkAsNewest(nodes.count - 1)
    return evicted
  }

  /// Removes an entry and returns its value.
  @discardableResult @inlinable public mutating func removeValue(forKey key: Key) -> Value? {
    guard let index = indices.removeValue(forKey: key) else { return nil }
    unlink(index)
    // The last node moves into the gap, which keeps the array dense.
    let last = nodes.count - 1
    if index != last {
      nodes.swapAt(index, last)
      indices[nodes[index].key] = index
      connect(older: nodes[index].older, newer: index)
      connect(older: index, newer: nodes[index].newer)
    }
    return nodes.removeLast().value
  }

  /// Removes and returns the least recently used entry.
  @discardableResult @inlinable public mutating func removeOldest() -> Element? {
    guard let oldest else { return nil }
    removeValue(forKey: oldest.key)
    return oldest
  }

  /// Removes the entries that match a predicate. Takes time proportional to `count`.
  @inlinable public mutating func removeAll(where shouldRemove: (Element) -> Bool) {
    for entry in filter(shouldRemove) { removeValue(forKey: entry.key) }
  }

  /// Removes all entries and releases their memory.
  @inlinable public mutating func removeAll() {
    nodes = []
    indices = [:]
    oldestIndex = -1
    newestIndex = -1
  }

  /// Removes the entries that have not been used for `age`, and frees the memory of a cache that
  /// becomes empty. Call it about once a second: a use is dated to the preceding call.
  /// - Parameter now: a monotonic clock that starts near zero.
  @inlinable public mutating func expire(unusedFor age: Duration = .seconds(30), now: Instant) {
    clockSeconds = now.sinceOrigin.components.seconds
    let cutoff = clockSeconds - age.components.seconds
    while oldestIndex >= 0, nodes[oldestIndex].usedAt < cutoff { removeOldest() }
    if isEmpty { removeAll() }
  }

  /// Changes a value in place, if there is one. This does not count as a use.
  @inlinable public mutating func update(_ key: Key, _ body: (inout Value) -> Void) {
    if let index = index(of: key) { body(&nodes[index].value) }
  }

  /// Calls tend to come from the same caller and concern the same file, so this compares the most
  /// recent key before it hashes.
  @inlinable func index(of key: Key) -> Int? {
    guard newestIndex >= 0 else { return nil }
    return nodes[newestIndex].key == key ? newestIndex : indices[key]
  }

  @inlinable mutating func promote(_ index: Int) {
    nodes[index].usedAt = clockSeconds
    guard index != newestIndex else { return }
    unlink(index)
    linkAsNewest(index)
  }

  @inlinable mutating func unlink(_ index: Int) {
    connect(older: nodes[index].older, newer: nodes[index].newer)
  }

  @inlinable mutating func linkAsNewest(_ index: Int) {
    connect(older: newestIndex, newer: index)
    connect(older: index, newer: -1)
  }

  /// Makes two nodes neighbours. The index -1 stands for an end of the list.
  @inlinable mutating func connect(older: Int, newer: Int) {
    if older < 0 { oldestIndex = newer } else { nodes[older].newer = newer }
    if newer < 0 { newestIndex = older } else { nodes[newer].older = older }
  }
}

extension BoundedCache: Sequence {
  /// A key and its value.
  public typealias Element = (key: Key, value: Value)

  /// Yields the entries from the least to the most recently used.
  public struct Iterator: IteratorProtocol {
    @usableFromInline let nodes: [Node]
    @usableFromInline var index: Int

    @inlinable init(nodes: [Node], index: Int) {
      self.nodes = nodes
      self.index = index
    }

    /// The next more recently used entry.
    @inlinable public mutating func next() -> (key: Key, value: Value)? {
      guard index >= 0 else { return nil }
      let node = nodes[index]
      index = node.newer
      return (node.key, node.value)
    }
  }

  /// An iterator that starts at the least recently used entry.
  @inlinable public func makeIterator() -> Iterator { Iterator(nodes: nodes, index: oldestIndex) }
}

extension BoundedCache.Node: Sendable where Key: Sendable, Value: Sendable {}
extension BoundedCache: Sendable where Key: Sendable, Value: Sendable {}
