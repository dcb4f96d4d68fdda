import NFSSessions
import NFSState
import NFSv4
import Support
import TestSupport
import Testing

/// Checks random histories of clients and restarts against a model that tracks what each client
/// believes it holds, and whether it has really held that without interruption.
@Suite struct RecoveryHistoryTests {
  /// The model: one file that is held exclusively or shared, clients that come and go, a server
  /// that can be killed between any two steps, and a disk whose writes sometimes fail.
  private struct World {
    static let lease = Duration.seconds(90)

    enum Held { case shared, alone }

    struct Client {
      /// The state that the client believes it holds. It is cleared when the client learns of its
      /// loss.
      var belief: Held?
      /// Whether another client was granted conflicting state, known to this client or not.
      var isLost = false
      /// Whether the running server has revoked the state.
      var isRevoked = false
      /// Whether the server revoked the state and was then killed, without the client knowing of
      /// either.
      var isUntold = false
      /// Whether the client has contacted the server since its start.
      var isKnown = false
      var hasCompleted = false
      var lastSeen = Instant.zero
    }

    var random: SplitMix64
    var now = Instant.zero
    var clients = [Client](repeating: Client(), count: 4)
    var disk: [ReclaimKey: ReclaimRecord] = [:]
    /// The state that the running server has granted, by client.
    var granted: [Int: Held] = [:]
    var ledger: ReclaimLedger
    var reclaims = 0
    var failures: [String] = []

    init(seed: UInt64) {
      random = SplitMix64(seed: seed)
      ledger = ReclaimLedger(history: ReclaimHistory(), leaseSeconds: 90, now: .zero)
    }

    func key(_ client: Int) -> ReclaimKey { ReclaimKey(ownerid: [UInt8(client)], uid: 0) }

    mutating func store() -> Bool {
      let (changes, last) = ledger.takeQueued()
      guard Int.random(in: 0..<5, using: &random) != 0 else {
        ledger.requeue(changes)
        return false
      }
      for change in changes {
        switch change {
        case .put(let record): disk[record.key] = record
        case .remove(let key): disk[key] = nil
        }
      }
      ledger.stored(upTo: last)
      return true
    }

    mutating func step() {
      now += .seconds(Int.random(in: 0...20, using: &random))
      expire()
      ledger.advance(now: now)
      let client = Int.random(in: 0..<clients.count, using: &random)
      switch Int.random(in: 0..<20, using: &random) {
      case 0: restart()
      case 1: _ = store()
      case 2: revoke(client)
      case 3..<8: visit(client) { $0.reclaim(client) }
      case 8..<11: visit(client) { $0.complete(client) }
      case 11..<14: visit(client) { $0.acquire(client, .shared) }
      case 14..<17: visit(client) { $0.acquire(client, .alone) }
      case 17: visit(client) { $0.release(client) }
      default: visit(client) { _ in }
      }
    }

    mutating func restart() {
      granted = [:]
      for index in clients.indices {
        clients[index].isKnown = false
        clients[index].hasCompleted = false
        clients[index].isUntold = clients[index].isUntold || clients[index].isRevoked
        clients[index].isRevoked = false
      }
      ledger = ReclaimLedger(
        history: ReclaimHistory(records: Array(disk.values), leaseSeconds: 90), leaseSeconds: 90,
        now: now)
    }

    mutating func expire() {
      for (index, client) in clients.enumerated()
      where client.isKnown && now - client.lastSeen > Self.lease {
        clients[index].isKnown = false
        clients[index].hasCompleted = false
        clients[index].isRevoked = false
        granted[index] = nil
        ledger.gone(key(index))
      }
    }

    mutating func revoke(_ client: Int) {
      guard granted[client] != nil else { return }
      granted[client] = nil
      clients[client].isRevoked = true
      ledger.revoked(key(client))
    }

    /// Simulates a client contacting the server, identifying itself and learning what it has lost.
    mutating func visit(_ index: Int, _ body: (inout World) -> Void) {
      clients[index].lastSeen = now
      clients[index].isKnown = true
      // The client learns of the restart, and relies on no state until it has reclaimed it.
      clients[index].isUntold = false
      // SEQUENCE reports revocations only if the server has not restarted since.
      if clients[index].isRevoked, clients[index].hasCompleted {
        forget(index)
        ledger.acknowledged(key(index))
      }
      body(&self)
    }

    mutating func forget(_ index: Int) {
      clients[index].belief = nil
      clients[index].isLost = false
      clients[index].isRevoked = false
      clients[index].isUntold = false
    }

    mutating func reclaim(_ index: Int) {
      guard let belief = clients[index].belief, granted[index] == nil,
        !clients[index].hasCompleted
      else { return }
      do throws(Nfsstat4) {
        try ledger.grace.admit(.reclaim, by: key(index))
      } catch {
        // The client learns that it holds nothing.
        forget(index)
        return
      }
      guard
        ledger.isStored(ledger.hold(key(index), excludes: belief == .alone ? .opens : .nothing))
          || store()
      else { return }
      reclaims += 1
      if clients[index].isLost {
        failures.append("client \(index) reclaimed state that it had lost")
      }
      let others = granted.filter { $0.key != index }.values
      if belief == .alone ? !others.isEmpty : others.contains(.alone) {
        failures.append("client \(index) reclaimed conflicting state")
      }
      granted[index] = belief
    }

    mutating func complete(_ index: Int) {
      guard !clients[index].hasCompleted else { return }
      clients[index].hasCompleted = true
      // The client gives up any state that it did not reclaim.
      if granted[index] == nil { forget(index) }
      ledger.complete(key(index))
    }

    mutating func acquire(_ index: Int, _ wanted: Held) {
      guard clients[index].hasCompleted, clients[index].belief == nil, granted[index] == nil,
        (try? ledger.grace.admit(wanted == .alone ? .exclude : .share, by: key(index))) != nil
      else { return }
      let change = ledger.hold(key(index), excludes: wanted == .alone ? .opens : .nothing)
      guard ledger.isStored(change) || store() else { return }
      guard wanted == .alone ? granted.isEmpty : !granted.values.contains(.alone) else { return }
      granted[index] = wanted
      clients[index].belief = wanted
      if wanted == .alone,
        clients.contains(where: { $0.isUntold && now - $0.lastSeen < Self.lease })
      {
        failures.append("client \(index) may change data that another client still relies on")
      }
      // Any client that still believes it holds conflicting state has lost it.
      for other in clients.indices where other != index && granted[other] == nil {
        if let belief = clients[other].belief, belief == .alone || wanted == .alone {
          clients[other].isLost = true
        }
      }
    }

    mutating func release(_ index: Int) {
      guard granted[index] != nil else { return }
      granted[index] = nil
      forget(index)
    }
  }

  @Test("no client reclaims revoked or conflicting state in random histories")
  func histories() {
    var reclaims = 0
    let count = scaled(300, full: 2000)
    for seed in 0..<count {
      var world = World(seed: UInt64(seed))
      for _ in 0..<150 where world.failures.isEmpty { world.step() }
      #expect(world.failures.isEmpty, "seed \(seed)")
      reclaims += world.reclaims
    }
    // Without enough reclaims, the test would prove nothing.
    #expect(reclaims > count)
  }

  @Test("the model detects a disk that keeps the records of clients that never returned")
  func control() {
    var found = 0
    for seed in 0..<500 {
      var world = World(seed: UInt64(seed))
      for _ in 0..<150 {
        world.step()
        // Restore the records that should have been removed.
        for index in world.clients.indices where world.clients[index].belief != nil {
          world.disk[world.key(index)] = ReclaimRecord(key: world.key(index))
        }
      }
      if !world.failures.isEmpty { found += 1 }
    }
    #expect(found > 20)
  }
}
