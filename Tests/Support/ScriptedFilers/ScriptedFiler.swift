import Dispatch
import NIOPosix
import RPC
import TestSupport

/// An NFS server on loopback, with a ``ScriptedTree`` and switches for its quirks and faults.
protocol ScriptedFiler: AnyObject, RPCService {
  init()

  var port: Int { get set }

  /// Reads or changes the file system.
  @discardableResult
  func withTree<Value>(_ body: (inout ScriptedTree) throws -> Value) rethrows -> Value

  /// Sets whether it closes connections instead of running their calls.
  func setCutOff(_ isCutOff: Bool)

  /// Forgets all clients and their locks, and changes the write verifier.
  func restart(hasGrace: Bool)
}

extension ScriptedFiler {
  /// Runs a test against a new filer, on a thread that may block.
  /// - Parameter hosts: the addresses at which it listens, all on one port.
  static func run(on hosts: [String] = ["127.0.0.1"], _ body: @Sendable (Self) throws -> Void)
    async throws
  {
    try await serve(on: hosts) { filer in
      try await onOwnThread { Result { try body(filer) } }.get()
    }
  }

  /// Like `run`, for a test that must not block.
  static func serve(on hosts: [String] = ["127.0.0.1"], _ body: (Self) async throws -> Void)
    async throws
  {
    let filer = Self()
    var listeners: [RPCListener] = []
    for host in hosts {
      listeners.append(
        try await RPCListener.bind(
          host: host, port: filer.port, group: MultiThreadedEventLoopGroup.singleton,
          service: filer, limits: RPCConnectionLimits(), connectionLimit: 256, logger: quiet))
      filer.port = listeners[0].localAddress?.port ?? 0
    }
    var failure: (any Error)?
    do { try await body(filer) } catch { failure = error }
    for listener in listeners { await listener.close() }
    if let failure { throw failure }
  }
}

/// Runs blocking code outside Swift's cooperative pool. It stays in its task, so `#expect` works.
func onOwnThread<Value: Sendable>(_ body: @Sendable () -> Value) async -> Value {
  await withTaskExecutorPreference(OwnThread()) { body() }
}

private final class OwnThread: TaskExecutor {
  private let queue = DispatchQueue(label: "test")

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}
