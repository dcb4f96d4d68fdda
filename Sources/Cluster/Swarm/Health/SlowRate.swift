/// What counts as slow, both when peers bypass a member and when the MDS names one.
public enum SlowRate {
  /// A rate is slow below the usual one divided by this.
  public static let factor: Double = 3
  /// Faster links count as this many bytes per second, which a healthy disk or thread can supply.
  public static let linkLimit: Double = 500e6
}
