import NIOCore

/// Runs asynchronous code on an event loop's thread, and so in that thread's network namespace.
/// NIO creates a socket on the thread that asks for it, whichever loop it is for.
final class LoopExecutor: TaskExecutor {
  private let loop: any EventLoop

  init(_ group: any EventLoopGroup) { loop = group.next() }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }

  func run<Value: Sendable>(
    _ body: @escaping @Sendable () async throws -> Value
  ) async throws -> Value {
    try await Task.detached(executorPreference: self) { try await body() }.value
  }
}
