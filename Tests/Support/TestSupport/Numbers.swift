/// A deterministic pseudo-random number generator.
public struct Numbers {
  private var state: UInt64 = 11

  public init() {}

  /// Returns a number from 0 to `limit - 1`.
  public mutating func next(below limit: UInt64) -> UInt64 {
    state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
    return (state >> 33) % limit
  }
}
