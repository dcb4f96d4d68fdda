/// The memory limits of a ``AvailabilityView``.
public struct AvailabilityLimits: Hashable, Sendable {
  /// The maximum number of members tracked. Further members are ignored until one is removed.
  public var members = 1024
  /// The memory limit for all claims, checked after every message. The default holds 500,000 fully
  /// cached versions. Above it, versions are evicted until a sixteenth is free: small files on one
  /// member go first, and large files that many members hold in full go last.
  public var totalBytes = 128 << 20
  /// The memory limit for one member's claims, counted as if it shared no bitmaps. Further claims
  /// are ignored and earlier ones are kept.
  public var memberBytes = 96 << 20
  /// The maximum number of runs in one claim, which bounds the time to apply a delta. The default
  /// covers 64 GiB in blocks of 256 KiB in the worst pattern. Runs do not limit the file size.
  public var runsPerClaim = 1 << 17

  /// Creates the default limits.
  public init() {}
}
