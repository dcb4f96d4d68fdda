import Foundation
import Lab
import LabTraits
import Synchronization
import Testing

/// Injects faults between a request and its reply.
@Suite(
  "Faults at every step", .timeLimit(.minutes(4)), .needsNamespaces, .explainsFailures,
  CleanupTrait())
struct StepTests {
  enum Fault: String, CaseIterable, Sendable {
    case peerKilled, peerStopped, peerCutOff, mdsKilled, mdsStopped, clientGone
  }

  private static func start() async throws -> Cluster {
    let cluster = try await Cluster.create()
    for step in Step.allCases {
      let path = cluster.exportPath + "/" + step.rawValue
      try Data(count: 1 << 20).write(to: URL(fileURLWithPath: path))
      chmod(path, 0o666)
    }
    try await cluster.mds.start {
      $0.export.isWritable = true
      $0.leaseSeconds = 5
    }
    try await cluster.peer.start()
    return cluster
  }

  private static func strike(_ fault: Fault, _ cluster: Cluster) async throws {
    switch fault {
    case .peerKilled: await cluster.peer.kill()
    case .peerStopped: try cluster.peer.daemon.stop()
    case .peerCutOff: try await cluster.peerNode.forget(cluster.mdsNode)
    case .mdsKilled: await cluster.mds.kill()
    case .mdsStopped: try cluster.mds.daemon.stop()
    case .clientGone: break
    }
  }

  private static func repair(_ fault: Fault, _ cluster: Cluster) async throws {
    if [.peerStopped, .peerCutOff, .mdsStopped].contains(fault) {
      try await Task.sleep(for: .seconds(2))
    }
    switch fault {
    case .peerKilled: try await cluster.peer.start()
    case .peerStopped: try cluster.peer.daemon.resume()
    case .peerCutOff: try await cluster.peerNode.remember(cluster.mdsNode)
    case .mdsKilled: try await cluster.mds.start()
    case .mdsStopped: try cluster.mds.daemon.resume()
    case .clientGone: break
    }
  }

  /// The state that the reader and the writer of one file share.
  private final class Progress: Sendable {
    /// The latest version whose write was acknowledged.
    let written = Atomic<UInt8>(0)
    /// The latest version that was read. `isServed` is set once a peer has served a read.
    let seen = Atomic<Int>(-1)
    let isServed = Flag()
    let isOver = Flag()

    func readOn(_ visit: Visit) throws {
      while !isOver.isSet {
        let least = written.load(ordering: .sequentiallyConsistent)
        guard let read = try visit.read() else { continue }
        guard read.version >= least else {
          throw LabError("version \(read.version) was read after \(least) was written")
        }
        seen.store(Int(read.version), ordering: .sequentiallyConsistent)
        if read.isAtPeer { isServed.set() }
        usleep(1_000)
      }
    }
  }

  @Test("after any fault at any step, no read is stale and readers and writers continue")
  func steps() async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for fault in Fault.allCases {
        tasks.addTask {
          let cluster = try await Self.start()
          for step in Step.allCases {
            do {
              try await Self.try(fault, at: step, cluster)
            } catch {
              throw LabError("\(fault) at \(step): \(error)")
            }
          }
        }
      }
      try await tasks.waitForAll()
    }
  }

  private static func `try`(_ fault: Fault, at step: Step, _ cluster: Cluster) async throws {
    let moment = Moment(step, closesClient: fault == .clientGone)
    let isReaders = [.open, .layout, .read].contains(step)
    let progress = Progress()
    async let reading: Void = cluster.stranger.inside {
      try progress.readOn(
        Visit(
          cluster, file: step.rawValue, owner: "reader of \(step)",
          moment: isReaders ? moment : nil))
    }
    async let writing: Void = cluster.stranger.inside {
      // Wait until the reader has reached its step, or until a peer holds state to recall.
      while isReaders ? !moment.hasCome : !progress.isServed.isSet {
        guard !progress.isOver.isSet else { return }
        usleep(1_000)
      }
      let visit = Visit(
        cluster, file: step.rawValue, owner: "writer of \(step)", moment: isReaders ? nil : moment)
      try visit.write(1, within: .seconds(40))
      progress.written.store(1, ordering: .sequentiallyConsistent)
    }
    defer {
      moment.end()
      progress.isOver.set()
    }
    try await eventually("the client has reached the step") { moment.hasCome }
    try await strike(fault, cluster)
    moment.end()
    try await repair(fault, cluster)
    try await writing
    try await eventually("the written version is read", within: .seconds(40)) {
      progress.seen.load(ordering: .sequentiallyConsistent) == 1
    }
    progress.isOver.set()
    try await reading
  }
}
