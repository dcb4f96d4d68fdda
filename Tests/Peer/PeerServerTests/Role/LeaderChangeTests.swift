import NFSv4
import Synchronization
import Testing

@testable import ScriptedNFS

@Suite(.timeLimit(.minutes(1))) struct LeaderChangeTests {
  private static let routed = ScriptedServer.routedHandle

  private static func script(epoch: UInt64) -> ScriptedServer.Script {
    var script = ScriptedServer.Script()
    script.content = [1, 2, 3]
    script.epoch = epoch
    script.leaseSeconds = 90
    return script
  }

  private static func standby(epoch: UInt64) -> ScriptedServer {
    var script = Self.script(epoch: epoch)
    script.refusesConnections = true
    script.cookie = 99
    return ScriptedServer(script: script)
  }

  private static func wait(until condition: () -> Bool) async throws {
    while !condition() { try await Task.sleep(for: .milliseconds(10)) }
  }

  @Test("a peer serves a frozen leader's layouts until it completes its reclaim at the next one")
  func retainsLayouts() async throws {
    let next = Self.standby(epoch: 6)
    try await RunningPeer.with(Self.script(epoch: 5), standby: next) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 3).bytes == [1, 2, 3])
      peer.server.script.withLock { $0.isFrozen = true }
      next.script.withLock {
        $0.refusesConnections = false
        $0.holdsRegistration = true
      }
      try await Self.wait { next.heldCount > 0 }
      #expect(try await reader.read(Self.routed, offset: 0, count: 3).bytes == [1, 2, 3])
      let hasCompleted = next.count(.OP_RECLAIM_COMPLETE) > 0
      #expect(!hasCompleted)
      next.release()
      try await Self.wait { next.count(.OP_RECLAIM_COMPLETE) > 0 }
      #expect(try await reader.read(Self.routed, offset: 0, count: 3).status == .NFS4ERR_STALE)
    }
  }

  @Test("a peer does not use an MDS with a lower epoch", arguments: [0, 4] as [UInt64])
  func rejectsLowerEpoch(epoch: UInt64) async throws {
    let other = Self.standby(epoch: epoch)
    try await RunningPeer.with(Self.script(epoch: 5), standby: other) { peer in
      peer.server.script.withLock { $0.isFrozen = true }
      other.script.withLock { $0.refusesConnections = false }
      try await Self.wait { other.seen.withLock { $0.trustCount >= 2 || !$0.steps.isEmpty } }
      let steps = other.seen.withLock { $0.steps }
      #expect(steps.isEmpty)
      other.script.withLock { $0.epoch = 6 }
      try await Self.wait { other.seen.withLock { $0.registrations > 0 } }
    }
  }
}
