import Support

/// The RPCSEC_GSS contexts of a server, by handle. Clients rarely destroy theirs.
///
/// A host that has captured the call that creates a context can repeat it. A new context is
/// therefore *pending* until it has verified a call, and can displace only other pending ones. A
/// client whose context was evicted creates another, without asking the KDC.
struct ContextTable<Context: Sendable>: Sendable {
  private var pending: BoundedCache<UInt128, Context>
  private var established: BoundedCache<UInt128, Context>

  init(pendingLimit: Int = 4096, establishedLimit: Int = 65_536) {
    pending = BoundedCache(capacity: pendingLimit)
    established = BoundedCache(capacity: establishedLimit)
  }

  subscript(handle: UInt128) -> Context? { established[handle] ?? pending[handle] }

  mutating func add(_ context: Context, as handle: UInt128) { pending[handle] = context }

  /// Records that a context has verified a call.
  /// - Returns: false if an established context had to be evicted for it.
  mutating func confirm(_ handle: UInt128) -> Bool {
    guard established.use(handle) == nil, let context = pending.removeValue(forKey: handle) else {
      return true
    }
    return established.insert(context, forKey: handle) == nil
  }

  mutating func remove(_ handle: UInt128) {
    pending[handle] = nil
    established[handle] = nil
  }

  /// Removes the contexts that are no longer used. Most tickets last for less than a day.
  mutating func expire(now: Instant) {
    pending.expire(unusedFor: .seconds(300), now: now)
    established.expire(unusedFor: .seconds(86_400), now: now)
  }

  var tableSizes: [TableSize] {
    [
      TableSize("gss_contexts", established.count),
      TableSize("gss_pending_contexts", pending.count),
    ]
  }
}
