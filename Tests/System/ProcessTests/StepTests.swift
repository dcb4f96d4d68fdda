import Foundation
import Lab
import Synchronization
import Testing

/// Injects faults between a request and its reply. The suite mostly waits, so it runs in parallel
/// with the others.
@Suite("Faults at every step", .timeLimit(.minutes(4)))
struct StepTests {
  enum Fault: String, CaseIterable, Sendable {
    case peerKilled, peerStopped, peerCutOff, mdsKilled, mdsStopped, clientGone
  }

  /// An MDS and a peer that can fail and recover.
  private actor Site {
    let cluster: Cluster
    private var mds: Daemon
    private var peer: Daemon

    init(_ fault: Fault) async throws {
      cluster = try await Cluster.create()
      for step in Step.allCases {
        let path = cluster.exportPath + "/" + step.rawValue
        try Data(count: 1 << 20).write(to: URL(fileURLWithPath: path))
        chmod(path, 0o666)
      }
      mds = try await cluster.startMDS(Self.configuration(cluster))
      peer = try await cluster.startPeer()
    }

    private static func configuration(_ cluster: Cluster) -> String {
      cluster.mds(access: "rw", more: "lease_seconds: 5")
    }

    func strike(_ fault: Fault) async throws {
      switch fault {
      case .peerKilled: await peer.kill()
      case .peerStopped: peer.stop()
      case .peerCutOff: try await cluster.peerNode.forget(cluster.mdsNode)
      case .mdsKilled: await mds.kill()
      case .mdsStopped: mds.stop()
      case .clientGone: break
      }
    }

    func repair(_ fault: Fault) async throws {
      if [.peerStopped, .peerCutOff, .mdsStopped].contains(fault) {
        try await Task.sleep(for: .seconds(2))
      }
      switch fault {
      case .peerKilled: peer = try await cluster.startPeer()
      case .peerStopped: peer.resume()
      case .peerCutOff: try await cluster.peerNode.remember(cluster.mdsNode)
      case .mdsKilled: mds = try await cluster.startMDS(Self.configuration(cluster))
      case .mdsStopped: mds.resume()
      case .clientGone: break
      }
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
          throw ProcessTestError("version \(read.version) was read after \(least) was written")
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
          let site = try await Site(fault)
          for step in Step.allCases {
            do {
              try await Self.try(fault, at: step, site)
            } catch {
              throw ProcessTestError("\(fault) at \(step): \(error)")
            }
          }
          await site.cluster.close()
        }
      }
      try await tasks.waitForAll()
    }
  }

  private static func `try`(_ fault: Fault, at step: Step, _ site: Site) async throws {
    let cluster = site.cluster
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
    try await site.strike(fault)
    moment.end()
    try await site.repair(fault)
    try await writing
    try await eventually("the written version is read", within: .seconds(40)) {
      progress.seen.load(ordering: .sequentiallyConsistent) == 1
    }
    progress.isOver.set()
    try await reading
  }
}
