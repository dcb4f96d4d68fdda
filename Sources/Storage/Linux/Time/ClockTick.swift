/// For how long two changes of an object can get the same ctime, on a disk or at a filer.
///
/// Whatever is read within that time may be out of date although the ctime stays the same.
package enum ClockTick {
  /// The bound for timestamps with fractions of a second. A tick takes at most 10 ms on Linux and
  /// 16 ms on Windows.
  @inlinable package static var fineNanoseconds: Int64 { 20_000_000 }

  /// The bound for timestamps in whole seconds. FAT counts in steps of two.
  @inlinable package static var coarseSeconds: Int64 { 2 }

  /// Returns the bound for a ctime. One without nanoseconds may stem from a clock that has none.
  package static func limit(forNanoseconds nanoseconds: UInt32) -> Duration {
    nanoseconds == 0 ? .seconds(coarseSeconds) : .nanoseconds(fineNanoseconds)
  }
}
