import Availability
import ClusterWire
import Support
import TestSupport
import Testing

@testable import PeerCache
@testable import ScriptedNFS
@testable import TestBlocks

@Suite(.timeLimit(.minutes(1))) struct CacheRulesTests {
  private static let file = FileID(hashing: ScriptedServer.handle.bytes)

  private func answer(_ rules: UInt64, forbidden: [UInt64] = []) -> KEEP1res {
    KEEP1res(rules: rules, forbidden: forbidden, exports: [Self.file.export])
  }

  /// Runs `body` while a peer with one cached block enforces the cache rules.
  private func keeping(
    _ script: ScriptedServer.Script, interval: Duration,
    _ body: (RunningExchange) async throws -> Void
  ) async throws {
    var script = script
    script.content = Array(repeating: 1, count: 1000)
    try await RunningExchange.with(script) { running in
      _ = try await running.fetch(0)
      running.exchange.store.flush()
      let rules = CacheRules(
        exchange: running.exchange, threads: running.threads, logger: quiet, interval: interval)
      let task = Task { try await rules.run() }
      try await body(running)
      task.cancel()
      _ = await task.result
    }
  }

  @Test("nothing is evicted while the rules are unknown or change during the scan")
  func changing() async throws {
    var script = ScriptedServer.Script()
    // The rules are unknown, then known, then changed by the time the peer checks its files.
    script.keepAnswers = [answer(0), answer(5), answer(6, forbidden: [Self.file.high])]
    try await keeping(script, interval: .milliseconds(1)) { running in
      let server = running.server
      let store = running.exchange.store
      await eventually { server.seen.withLock { $0.keeps.count >= 6 } }
      let asked = server.seen.withLock { $0.keeps.prefix(6) }
      func held(_ rules: UInt64) -> KEEP1args {
        KEEP1args(rules: rules, export: Self.file.export, files: [Self.file.high])
      }
      #expect(
        asked == [
          KEEP1args(rules: 0, files: []), KEEP1args(rules: 0, files: []), held(5),
          // The peer starts over, and this time the rules stay the same.
          KEEP1args(rules: 0, files: []), held(1), KEEP1args(rules: 1, files: []),
        ])
      #expect(store.contains(running.key(0)))
      server.script.withLock { $0.forbidden = [Self.file.high] }
      await eventually { !store.contains(running.key(0)) }
    }
  }

  @Test("a private block that arrives after both scans of the cache is evicted")
  func lateArrival() async throws {
    var script = ScriptedServer.Script()
    script.forbidden = [Self.file.high]
    script.hasPrivateFiles = true
    try await keeping(script, interval: .milliseconds(1)) { running in
      let exchange = running.exchange
      let key = running.key(0)
      // The second scan follows the first after twelve polls.
      await eventually { running.server.seen.withLock { $0.keeps.count >= 30 } }
      #expect(!exchange.store.contains(key))
      let block = try await running.fetch(0)
      #expect(block.source == .mds)
      await eventually {
        !exchange.store.contains(key) && !exchange.memory.contains(key)
          && exchange.held.recentBlock(key) == nil
      }
    }
  }

  @Test("a block needs its own check only if earlier rules may have allowed it")
  func settled() async throws {
    try await RunningExchange.with(ScriptedServer.Script()) { running in
      let gate = running.exchange.gate
      let before = MonotonicClock.now()
      gate.recordCached(Self.file, requestedAt: before)
      #expect(gate.takeUnchecked() == [])
      var rules = answer(2)
      rules.privateExports = rules.exports
      gate.update(rules)
      gate.recordCached(Self.file, requestedAt: MonotonicClock.now() + .seconds(300))
      #expect(gate.takeUnchecked() == [])
      gate.recordCached(Self.file, requestedAt: before)
      #expect(gate.takeUnchecked() == [Self.file])
      #expect(gate.takeUnchecked() == [])
    }
  }

  @Test("a forbidden block is evicted even if only the memory cache has it")
  func memoryOnly() async throws {
    try await keeping(ScriptedServer.Script(), interval: .milliseconds(1)) { running in
      let exchange = running.exchange
      let key = running.key(0)
      exchange.store.remove(key)
      exchange.state.withLock { _ = $0.holdings.remove(key) }
      running.server.script.withLock { $0.forbidden = [Self.file.high] }
      await eventually { !exchange.memory.contains(key) }
    }
  }

  @Test("a failed poll of the MDS is retried without waiting for the poll interval")
  func silence() async throws {
    var script = ScriptedServer.Script()
    script.keepRefusals = 2
    try await keeping(script, interval: .seconds(3600)) { running in
      await eventually { running.server.seen.withLock { $0.keeps.count >= 3 } }
    }
  }
}
