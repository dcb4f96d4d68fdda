import Support

extension MetadataOperations {
  /// Releases cache entries that are no longer used. Call it about once a second.
  public func expireCaches(now: Duration) {
    listings.withLock { $0.expire(now: now) }
    rankings.withLock { $0.expire(now: now) }
  }
}
