import Support

/// How old the cached state of a filer may be that the current thread acts on.
package enum Freshness: Sendable {
  /// A second; while the filer is out of reach, `revalidate_seconds`.
  case standard
  /// `revalidate_seconds`, for a peer's request about an object that it already knows. Each READ
  /// still confirms its version.
  case forPeers
  /// Whatever the filer has said since this time, however long the work takes.
  case since(Instant)

  @TaskLocal package static var current = Freshness.standard
}
