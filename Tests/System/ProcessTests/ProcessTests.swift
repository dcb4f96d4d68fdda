import Foundation
import Glibc
import Lab
import LabTraits
import Synchronization
import Testing

/// Tests how real daemons start, reload and stop, and how they handle invalid configurations,
/// hostile clients and faults.
@Suite("Processes", .serialized, .needsNamespaces, .explainsFailures, CleanupTrait())
enum ProcessTests {}

/// Removes the clusters of each test when the test ends, whether or not it has thrown.
struct CleanupTrait: SuiteTrait, TestTrait, TestScoping {
  private struct Step: Sendable { let run: @Sendable () async -> Void }
  private final class Steps: Sendable { let all = Mutex<[Step]>([]) }

  @TaskLocal private static var steps: Steps?

  var isRecursive: Bool { true }

  /// Runs `step` when the current test ends, before the steps that were added earlier.
  static func add(_ step: @escaping @Sendable () async -> Void) throws {
    guard let steps else { throw LabError("the suite needs a CleanupTrait") }
    steps.all.withLock { $0.append(Step(run: step)) }
  }

  func provideScope(
    for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
  ) async throws {
    let steps = Steps()
    var failure: (any Error)?
    do { try await Self.$steps.withValue(steps) { try await function() } } catch { failure = error }
    if failure != nil { Postmortem.keep() }
    for step in steps.all.withLock({ $0 }).reversed() { await step.run() }
    if let failure { throw failure }
  }
}

/// File descriptors of this process.
enum Descriptors {
  /// Raises the limit to `wanted`, as far as the hard limit allows. Child processes inherit it.
  /// - Returns: the resulting limit.
  @discardableResult
  static func raiseLimit(to wanted: rlim_t = 32_768) -> rlim_t {
    var limit = rlimit()
    getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    guard limit.rlim_cur < wanted else { return limit.rlim_cur }
    var raised = rlimit(rlim_cur: wanted, rlim_max: max(wanted, limit.rlim_max))
    if setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &raised) == 0 { return wanted }
    raised = rlimit(rlim_cur: min(wanted, limit.rlim_max), rlim_max: limit.rlim_max)
    return setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &raised) == 0
      ? raised.rlim_cur : limit.rlim_cur
  }
}
