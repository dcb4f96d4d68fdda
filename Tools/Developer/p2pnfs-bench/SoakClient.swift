import Lab
import LoadGenerator
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// The progress of the userspace clients of a soak run.
final class SoakTally: Sendable {
  struct Counts {
    /// Completed rounds of open, read and close, for each node.
    var visits = [Int](repeating: 0, count: SoakPlan.nodeCount)
    var servedByMDS = 0
    var longest = Duration.zero

    var total: Int { visits.reduce(0, +) }
  }

  private let state = Mutex(Counts())

  var counts: Counts { state.withLock { $0 } }

  func record(node: Int, isFromPeer: Bool, took: Duration) {
    state.withLock { counts in
      counts.visits[node] += 1
      if !isFromPeer { counts.servedByMDS += 1 }
      counts.longest = max(counts.longest, took)
    }
  }
}

/// An event loop whose thread is in a node's network namespace, as are the sockets it creates.
final class NodeLoop: TaskExecutor {
  let group: MultiThreadedEventLoopGroup

  init(on node: Node) async throws {
    // A thread inherits the network namespace of the thread that creates it.
    group = try await node.inside { MultiThreadedEventLoopGroup(numberOfThreads: 1) }
  }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    group.next().execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}

/// One mount of a userspace pNFS client on a node.
struct SoakClient: Sendable {
  private let client: PnfsClient
  private let node: Int

  init(node: Int, mds: String, loop: NodeLoop) async throws {
    self.node = node
    client = try await PnfsClient.mount(
      ServerAddress(host: mds),
      as: ClientIdentity(name: "soak\(node)", verifier: .random(in: 1...(.max))), group: loop.group,
      socketExecutor: loop,
      logger: Logger(label: "soak") { _ in SwiftLogNoOpLogHandler() })
  }

  func unmount() async { await client.unmount() }

  /// Runs the workers' visits in parallel.
  /// - Throws: if an operation fails or a file has the wrong content.
  func run(_ workers: [[SoakPlan.Visit]], wantsDelegations: Bool, _ tally: SoakTally) async throws {
    try await workers.concurrentMap { visits in
      for visit in visits {
        try Task.checkCancellation()
        let start = ContinuousClock.now
        let isFromPeer = try await read(
          visit.file, wantsDelegation: wantsDelegations && !visit.isDirect)
        tally.record(node: node, isFromPeer: isFromPeer, took: ContinuousClock.now - start)
      }
    }
  }

  /// - Returns: whether a peer served the file.
  private func read(_ number: Int, wantsDelegation: Bool) async throws -> Bool {
    let directory = try await client.directory(
      ["export", SoakPlan.directory(of: number)].map { Array($0.utf8) })
    let file = try await client.open(
      Array(SoakPlan.name(of: number).utf8), in: directory, wantsDelegation: wantsDelegation)
    let reply = try await client.read(file, at: 0, count: UInt32(SoakPlan.fileBytes))
    guard reply.data == ByteBuffer(bytes: SoakPlan.content(of: number)) else {
      throw LabError("wrong content read from \(SoakPlan.path(of: number))")
    }
    try await client.close(file)
    return reply.isFromDataServer
  }
}
