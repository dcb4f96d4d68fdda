import NFSServer
import NFSState
import NFSv4
import NIOCore
import Placement
import Support
import Synchronization
import Testing

/// Delegations, layouts and grants end when they are not needed, and never block an OPEN.
@Suite struct RecallableStateTests {
  private typealias State = MetadataState<Int>

  /// A client that shares its address with a peer, and answers all callbacks immediately.
  private struct Node {
    static let client: Clientid4 = 1
    static let peer: Clientid4 = 2

    var state: State
    var now = Instant.seconds(1)

    init(_ configure: (inout StateLimits) -> Void = { _ in }) throws {
      var limits = StateLimits()
      configure(&limits)
      state = State(instance: 1, limits: limits)
      for clientid in [Self.client, Self.peer] {
        state.index.clients.add(clientid, from: [10, 0, 0, 1])
      }
      _ = try state.register(
        clientid: Self.peer, name: "peer", addresses: [.tcp("10.0.0.1.8.1")],
        hosts: [[10, 0, 0, 1]], locality: Locality(), now: now)
    }

    func file(_ number: Int) -> NfsFh4 { NfsFh4(ByteBuffer(integer: UInt64(number))) }

    @discardableResult
    mutating func open(
      _ number: Int, owner: UInt8 = 1, capacity: OpenCapacity = .needed
    ) throws(Nfsstat4) -> Stateid4 {
      try state.open(
        file(number), owner: StateOwner4(clientid: Self.client, owner: [owner]), access: 1, deny: 0,
        openFile: 1, covers: 1, opener: .none, capacity: capacity)
    }

    mutating func grant(_ number: Int, under stateid: Stateid4) throws {
      let ranked = Ranking.ranked(
        state.devices.candidates, for: ClientLocation(address: [10, 0, 0, 1], locality: Locality()))
      _ = try state.layoutget(
        file(number), stateid: stateid, clientid: Self.client, ranked: ranked, isInOpen: true,
        now: now)
      _ = try state.proxyOpen(
        file(number), stateid: stateid, reader: Self.client, server: Self.peer, change: 1)
    }

    mutating func lock(
      _ number: Int, under opened: Stateid4, isReclaim: Bool = false
    ) throws(Nfsstat4) {
      let owner = StateOwner4(clientid: Self.client, owner: [1])
      let locker = Locker4.openOwner(
        OpenToLockOwner4(openSeqid: 0, openStateid: opened, lockSeqid: 0, lockOwner: owner))
      let file = file(number)
      let held = try state.locks.lockState(
        for: locker, clientid: Self.client, file: file, isReclaim: isReclaim, opens: state.opens,
        delegations: state.delegations, in: &state.index)
      guard
        state.locks.hasCapacityForLock(
          on: file, clientid: Self.client, isReclaim: isReclaim, delegations: state.delegations,
          in: &state.index)
      else {
        throw .NFS4ERR_DELAY
      }
      _ = state.locks.recordLock(
        try LockRequest(type: .READ_LT, offset: 0, length: 1), held.lock.stateid.other,
        in: &state.index)
    }

    mutating func close(_ number: Int, _ stateid: Stateid4) throws -> [MetadataDirective] {
      try state.close(stateid, clientid: Self.client, file: file(number)).1
    }

    /// Opens a file, reads it through the peer and closes it.
    mutating func read(_ number: Int) throws {
      let opened = try open(number)
      let delegation = state.delegations.delegate(
        file(number), change: 1, to: Self.client, in: &state.index)
      try grant(number, under: delegation?.stateid ?? opened)
      try answer(try close(number, opened))
    }

    mutating func tick() throws {
      now += .seconds(1)
      try answer(state.revokeOverdue(now: now, lease: .seconds(90)).directives)
    }

    mutating func answer(_ directives: [MetadataDirective]) throws {
      for directive in directives {
        switch directive {
        case .revokeGrants(let revocation):
          try answer(state.settled(revocation: revocation.id, now: now))
        case .recallDelegation(let held):
          try answer(try state.delegreturn(held.stateid, clientid: held.clientid, file: held.file))
        case .recallLayout(let layout): try answer(state.layoutGone(layout.stateid.other))
        default: break
        }
      }
    }
  }

  @Test("a peer's delegation ends when the revocation of its last grant is acknowledged")
  func lastGrant() throws {
    var node = try Node()
    let (first, second) = (try node.open(1), try node.open(1, owner: 2))
    for opened in [first, second] { try node.grant(1, under: opened) }
    let revocations = [try node.close(1, first), try node.close(1, second)]
    try node.answer(revocations[0])
    #expect(node.state.delegations.count == 1)
    try node.answer(revocations[1])
    #expect(node.state.delegations.count == 0 && node.state.delegations.fileCount == 0)
  }

  @Test("a grant issued while a revocation is in flight keeps the peer's delegation")
  func overlappingGrant() throws {
    var node = try Node()
    let first = try node.open(1)
    try node.grant(1, under: first)
    let revocation = try node.close(1, first)
    let second = try node.open(1)
    try node.grant(1, under: second)
    try node.answer(revocation)
    let reaction = node.state.contentChanged(node.file(1), change: 2, now: node.now)
    #expect(reaction.map(\.kind).contains("grants"))
  }

  @Test("a refused grant leaves the peer no delegation")
  func refusedGrant() throws {
    var node = try Node { $0.grantsPerServer = 0 }
    let opened = try node.open(1)
    #expect(status { try node.grant(1, under: opened) } == .NFS4ERR_PNFS_NO_LAYOUT)
    #expect(node.state.delegations.count == 0)
    let reached = node.state.index.clients.takeReachedLimits()
    #expect(reached == [.peerReads: Node.client])
  }

  @Test("a peer serves 2,000 files within the descriptor budget and leaks no state")
  func descriptorBudget() throws {
    var node = try Node { $0.delegatedFiles = 200 }
    for number in 0..<2000 { try node.read(number) }
    #expect(node.state.delegations.fileCount == 200)
    #expect(node.state.index.clients.limitHits[.delegatedFiles] == 1800)
    try node.answer(node.state.drop(client: Node.client, now: node.now))
    #expect(node.state.index.clients.chargedCount == 0 && node.state.delegations.fileCount == 0)
  }

  @Test("the limit on a client's delegations does not apply to a peer")
  func clientLimit() throws {
    var node = try Node { $0.delegationsPerClient = 3 }
    for number in 0..<10 { try node.read(number) }
    for number in 10..<20 { try node.grant(number, under: try node.open(number)) }
    #expect(node.state.index.clients.holdings(of: Node.client).delegations == 3)
    #expect(node.state.index.clients.holdings(of: Node.peer).delegations == 13)
  }

  @Test("recallable state does not count against a host's opens while descriptors are scarce")
  func scarceDescriptors() throws {
    let isScarce = Atomic<Bool>(false)
    let share: @Sendable () -> Int? = { isScarce.load(ordering: .relaxed) ? 3 : nil }
    var node = try Node { $0.scarceShare = share }
    for number in 0..<100 { try node.read(number) }
    isScarce.store(true, ordering: .relaxed)
    for number in 100..<103 { try node.grant(number, under: try node.open(number)) }
    #expect(status { try node.open(103) } == .NFS4ERR_DELAY)
    // Opens that replace delegations need no descriptors, so the client can return them all.
    for number in 90..<100 { try node.open(number, capacity: .exchanged) }
    try node.tick()
    #expect(node.state.index.clients.holdings(of: Node.client).delegations == 50)
    #expect(!node.state.delegations.hasDelegation(node.file(0), clientid: Node.client))
    for _ in 0..<6 { try node.tick() }
    #expect(node.state.index.clients.holdings(of: Node.client).delegations == 0)
  }

  @Test("a client can set the locks it has cached under a delegation while descriptors are scarce")
  func cachedLocks() throws {
    let isScarce = Atomic<Bool>(false)
    let share: @Sendable () -> Int? = { isScarce.load(ordering: .relaxed) ? 0 : nil }
    var node = try Node { $0.scarceShare = share }
    let plain = try node.open(1)
    try node.read(2)
    isScarce.store(true, ordering: .relaxed)
    let exchanged = try node.open(2, capacity: .exchanged)
    try node.lock(2, under: exchanged)
    #expect(status { try node.lock(1, under: plain) } == .NFS4ERR_DELAY)
  }

  @Test("opens and locks are reclaimed, and a locked file is locked again, with scarce descriptors")
  func scarceReclaims() throws {
    var node = try Node { $0.scarceShare = { 0 } }
    let opened = try node.open(1, capacity: .reclaimed)
    try node.lock(1, under: opened, isReclaim: true)
    try node.lock(1, under: opened)
    #expect(status { try node.open(2) } == .NFS4ERR_DELAY)
  }

  @Test("opens fail after three minutes at a limit, and are delayed again once one has succeeded")
  func openTimeout() throws {
    var node = try Node { $0.scarceShare = { 1 } }
    try node.tick()
    let opened = try node.open(1)
    for _ in 0..<180 {
      #expect(status { try node.open(2) } == .NFS4ERR_DELAY)
      try node.tick()
    }
    #expect(status { try node.open(2) } == .NFS4ERR_SERVERFAULT)
    _ = try node.close(1, opened)
    try node.open(2)
    #expect(status { try node.open(3) } == .NFS4ERR_DELAY)
    // A refusal from long ago does not count towards the timeout.
    for _ in 0..<200 { try node.tick() }
    #expect(status { try node.open(3) } == .NFS4ERR_DELAY)
  }

  @Test("a delegation is reclaimed after a restart although new ones are withheld")
  func reclaim() throws {
    var node = try Node { $0.delegatedFiles = 0 }
    let file = node.file(1)
    let new = node.state.delegations.delegate(
      file, change: 1, to: Node.client, in: &node.state.index)
    let reclaimed = node.state.delegations.delegate(
      file, change: 1, to: Node.client, for: .reclaim, in: &node.state.index)
    #expect(new == nil && reclaimed != nil)
  }

  @Test("a long-lived client keeps getting layouts and grants, and none has to be recalled")
  func layoutTurnover() throws {
    let server = TestServer(policy: {
      $0.delegationsPerClient = 5
      $0.rememberedLimit = 450
    })
    let peer = try server.addPeer()
    let client = try TestClient(server)
    for number in 0..<300 {
      let file = server.tree.add("file\(number)")
      let opened = try client.open(file).stateid
      try peer.proxyOpen(try client.layout(file, opened).routed(), opened, for: client)
      _ = try client.close(file, opened)
      #expect(!server.acknowledge().map(\.kind).contains("layout"))
    }
    let (count, hits) = server.operations.withState {
      ($0.layouts.count, $0.index.clients.limitHits)
    }
    #expect(count == 5 && hits[.peerReads] == nil)
  }
}
