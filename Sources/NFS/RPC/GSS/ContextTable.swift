import Support

/// The RPCSEC_GSS contexts of a server, by handle. Clients rarely destroy theirs.
///
/// A host that has captured the call that creates a context can repeat it. A new context is
/// therefore *pending* until it has verified a call, and can displace only other pending ones. A
/// client whose context was evicted creates another, without asking the KDC.
struct ContextTable<Context: Sendable>: Sendable {
  private var pending: Pool
  private var established: Pool

  init(pendingLimit: Int = 4096, establishedLimit: Int = 65_536) {
    pending = Pool(entries: BoundedCache(capacity: pendingLimit))
    established = Pool(entries: BoundedCache(capacity: establishedLimit))
  }

  subscript(handle: UInt128) -> Context? {
    (established.entries[handle] ?? pending.entries[handle])?.context
  }

  mutating func add(_ context: Context, as handle: UInt128, of principal: [UInt8]) {
    // Active Directory issues tickets for any capitalization of a name.
    let owner = String(decoding: principal, as: UTF8.self).lowercased().hashValue
    _ = pending.insert(Entry(context: context, owner: owner), as: handle)
  }

  /// Records that a context has verified a call.
  /// - Returns: the established context that had to be evicted for it.
  mutating func confirm(_ handle: UInt128) -> Context? {
    guard !established.use(handle), let entry = pending.remove(handle) else { return nil }
    return established.insert(entry, as: handle)?.context
  }

  mutating func remove(_ handle: UInt128) {
    pending.remove(handle)
    established.remove(handle)
  }

  /// Removes the contexts that are no longer used. Most tickets last for less than a day.
  mutating func expire(now: Instant) {
    pending.expire(unusedFor: .seconds(300), now: now)
    established.expire(unusedFor: .seconds(86_400), now: now)
  }

  var tableSizes: [TableSize] {
    [
      TableSize("gss_contexts", established.entries.count),
      TableSize("gss_pending_contexts", pending.entries.count),
    ]
  }

  private struct Entry {
    let context: Context
    /// A hash of the principal, with a seed that is secret to this process.
    let owner: Int
    var usedAt = Instant.zero
  }

  /// A full pool evicts the least recently used context of the principal that has the most. But
  /// while none has more than a quarter of the pool, contexts that have long been idle go first.
  private struct Pool {
    var entries: BoundedCache<UInt128, Entry>
    /// The handles of each owner that has any.
    var handles: [Int: BoundedCache<UInt128, Bool>] = [:]
    var now = Instant.zero

    /// - Returns: whether the pool has this context.
    mutating func use(_ handle: UInt128) -> Bool {
      guard var entry = entries[handle] else { return false }
      entry.usedAt = now
      entries[handle] = entry
      handles[entry.owner, default: BoundedCache(capacity: .max)][handle] = true
      return true
    }

    /// - Returns: the entry that was evicted.
    mutating func insert(_ entry: Entry, as handle: UInt128) -> Entry? {
      let victim = entries.count < entries.capacity ? nil : victim(for: entry.owner)
      let evicted = victim.flatMap { remove($0) }
      entries[handle] = entry
      _ = use(handle)
      return evicted
    }

    private func victim(for owner: Int) -> UInt128? {
      let largest = handles.values.max { $0.count < $1.count }
      // Idle contexts go first, so that a user who works on many hosts can have more than others.
      if (largest?.count ?? 0) <= entries.capacity / 4, let oldest = entries.oldest,
        now - oldest.value.usedAt > .seconds(600)
      {
        return oldest.key
      }
      let own = handles[owner]
      return (own?.count == largest?.count ? own : largest)?.oldest?.key
    }

    @discardableResult
    mutating func remove(_ handle: UInt128) -> Entry? {
      guard let entry = entries.removeValue(forKey: handle) else { return nil }
      handles[entry.owner]?[handle] = nil
      if handles[entry.owner]?.isEmpty == true { handles[entry.owner] = nil }
      return entry
    }

    mutating func expire(unusedFor age: Duration, now: Instant) {
      self.now = now
      while let oldest = entries.oldest, now - oldest.value.usedAt > age { remove(oldest.key) }
      // This frees the memory.
      if entries.isEmpty { entries.removeAll() }
    }
  }
}
