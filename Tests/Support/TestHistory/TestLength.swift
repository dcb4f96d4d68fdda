import Foundation

/// How long the randomized and the slow tests run, as the environment says.
public enum TestLength {
  /// Whether tests take their long form, which `Tools/test --long` selects.
  public static var isLong: Bool { number("P2PNFS_TEST_LONG") == 1 }

  /// The seeds of one test case: P2PNFS_TEST_SEED, or else 1. With P2PNFS_TEST_SECONDS, the default
  /// is random, and consecutive seeds follow until that time has passed.
  public static var seeds: some Sequence<UInt64> {
    let seconds = number("P2PNFS_TEST_SECONDS") ?? 0
    let first = number("P2PNFS_TEST_SEED") ?? (seconds > 0 ? .random(in: 2..<1 << 32) : 1)
    let end = ContinuousClock.now + .seconds(seconds)
    return sequence(first: first) { .now < end ? $0 + 1 : nil }.lazy.map { seed in
      // A crash would not report its seed.
      if seconds > 0 { FileHandle.standardError.write(Data("starting seed \(seed)\n".utf8)) }
      return seed
    }
  }

  private static func number(_ name: String) -> UInt64? {
    ProcessInfo.processInfo.environment[name].flatMap { UInt64($0) }
  }
}
