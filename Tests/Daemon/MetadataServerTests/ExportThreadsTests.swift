import Dispatch
import NIOPosix
import Synchronization
import Testing
import Support

@testable import MetadataServer

@Suite(.timeLimit(.minutes(1))) struct ExportThreadsTests {
  private final class Clock: Sendable {
    let seconds = Atomic<Int>(0)
    var now: Instant { .seconds(seconds.load(ordering: .relaxed)) }
  }

  private let clock = Clock()
  private let threads: ExportThreads

  init() { threads = ExportThreads(threadCount: 2) { [clock] in clock.now } }

  /// Submits empty work for an export and waits for it to run.
  private func work(at export: UInt64) async -> ExportThreads.Turn {
    await withCheckedContinuation { done in
      threads.submit(export) { done.resume(returning: $0) }
    }
  }

  @Test("hung file systems do not delay work on other exports")
  func dead() async {
    let answer = DispatchSemaphore(value: 0)
    let exports: [UInt64] = [1, 2, 3]
    for _ in 0..<5 {
      for export in exports { threads.submit(export) { _ in answer.wait() } }
    }
    for export: UInt64 in [0, 4, 5, 4] { #expect(await work(at: export) == .now) }
    for _ in 0..<15 { answer.signal() }
    for export in exports { #expect(await work(at: export) == .now) }
    await threads.stop()
  }

  @Test("an export is unresponsive while it has work and completes none")
  func silent() async {
    let answer = DispatchSemaphore(value: 0)
    threads.submit(1) { _ in answer.wait() }
    clock.seconds.store(50, ordering: .relaxed)
    #expect(await work(at: 1) == .now)
    // The thread records its progress only after the work has returned.
    while !threads.silent(for: .zero).isEmpty, !Task.isCancelled { await Task.yield() }
    threads.submit(2) { _ in answer.wait() }
    clock.seconds.store(100, ordering: .relaxed)
    #expect(threads.silent(for: .seconds(50)).isEmpty)
    clock.seconds.store(111, ordering: .relaxed)
    #expect(Set(threads.silent(for: .seconds(60)).map(\.export)) == [1, 2])
    #expect(threads.silent(for: .seconds(60)).allSatisfy { $0.since == .seconds(61) })
    for _ in 0..<2 { answer.signal() }
    await threads.stop()
  }

  @Test("work queued behind the threads of an unresponsive export is deferred")
  func putOff() async {
    let answer = DispatchSemaphore(value: 0)
    let turns = Mutex<[ExportThreads.Turn]>([])
    for _ in 0..<2 { threads.submit(1) { _ in answer.wait() } }
    for _ in 0..<3 { threads.submit(1) { turn in turns.withLock { $0.append(turn) } } }
    threads.rejectWorkOfUnresponsiveExports()
    #expect(turns.withLock { $0 }.isEmpty)
    clock.seconds.store(6, ordering: .relaxed)
    threads.rejectWorkOfUnresponsiveExports()
    #expect(turns.withLock { $0 } == [.silent, .silent, .silent])
    #expect(await work(at: 1) == .silent)
    #expect(await work(at: 2) == .now)
    for _ in 0..<2 { answer.signal() }
    while await work(at: 1) == .silent {}
    await threads.stop()
  }

  @Test("stop() does not wait for unresponsive exports, and cancels later work")
  func stop() async {
    let answer = DispatchSemaphore(value: 0)
    threads.submit(1) { _ in answer.wait() }
    clock.seconds.store(10, ordering: .relaxed)
    await threads.stop()
    #expect(await work(at: 1) == .never)
    #expect(await work(at: 2) == .never)
    answer.signal()
  }
}
