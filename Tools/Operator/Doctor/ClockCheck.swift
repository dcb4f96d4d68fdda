import CLinux

/// Checks that the system clock is synchronized. Leases do not depend on it, but file timestamps
/// and the comparison of logs across nodes do.
public enum ClockCheck {
  /// Returns the kernel's clock synchronization status.
  public static func findings() -> [Finding] {
    findings(isSynchronized: clinux_clock_is_synchronized() != 0)
  }

  static func findings(isSynchronized: Bool) -> [Finding] {
    [
      isSynchronized
        ? Finding(.good, "the clock is synchronized")
        : Finding(
          .advice, "the clock is not synchronized, so log timestamps will differ between nodes",
          remedy: "timedatectl set-ntp true, or install chrony")
    ]
  }
}
