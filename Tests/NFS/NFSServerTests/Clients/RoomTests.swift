import NFSServer
import NFSState
import NFSv4
import NIOCore
import TestSupport
import Testing
import VFS

/// Tests the limit on the total state of all clients.
@Suite struct RoomTests {
  private typealias State = MetadataState<Int>

  private func state(_ remembered: Int) -> State {
    var limits = StateLimits()
    limits.remembered = remembered
    return State(instance: 1, limits: limits)
  }

  private func file(_ number: Int) -> NfsFh4 { NfsFh4(ByteBuffer(integer: UInt64(number))) }

  @discardableResult
  private func open(
    _ state: inout State, _ number: Int, by clientid: Clientid4, capacity: OpenCapacity = .needed
  ) throws(Nfsstat4) -> Stateid4 {
    try state.open(
      file(number), owner: StateOwner4(clientid: clientid, owner: [1]), access: 1, deny: 0,
      openFile: 1, covers: 1, opener: .none, capacity: capacity)
  }

  @Test("one host with 1,000 clients cannot deny opens and delegations to other hosts")
  func greedy() throws {
    var state = state(9000)
    for clientid in 1...1000 as ClosedRange<Clientid4> {
      state.index.clients.add(clientid, from: [10, 0, 0, 1])
      for number in 0..<scaled(10, full: 100) {
        _ = state.delegations.delegate(file(number), change: 1, to: clientid, in: &state.index)
      }
    }
    // A host that is alone may be a cluster behind NAT, so its share is half. This is four fifths
    // of what is free; the rest is reserved for layouts and grants.
    #expect(state.delegations.count == 4001)
    while (try? open(&state, state.opens.count, by: 1000)) != nil {}
    #expect(state.opens.count == 4500)
    state.index.clients.add(2000, from: [10, 0, 0, 2])
    for number in 0..<300 { try open(&state, number, by: 2000) }
    // The first host has to return delegations, which makes space for those of the second.
    for second in 1...10 {
      let asked = state.revokeOverdue(now: .seconds(second), lease: .seconds(90)).directives
      for case .recallDelegation(let held) in asked {
        state.delegations.remove(held.stateid.other, in: &state.index)
      }
    }
    for number in 0..<300 {
      try #require(
        state.delegations.delegate(file(number), change: 1, to: 2000, in: &state.index) != nil)
    }
  }

  @Test("a host near its memory share can open files and has old delegations recalled")
  func oldestRecalled() throws {
    var state = state(9000)
    state.index.clients.add(1, from: [10, 0, 0, 1])
    var held: [StateidOther] = []
    while let delegation = state.delegations.delegate(
      file(held.count), change: 1, to: 1, in: &state.index)
    {
      held.append(delegation.stateid.other)
    }
    // Delegations that were already returned are skipped.
    for other in held.prefix(3) { state.delegations.remove(other, in: &state.index) }
    while state.delegations.delegate(file(5000 + held.count), change: 1, to: 1, in: &state.index)
      != nil
    { held.append(held[0]) }
    #expect(throws: Never.self) { try open(&state, 2, by: 1) }
    let asked = state.revokeOverdue(now: .seconds(1), lease: .seconds(90)).directives
    let recalled = asked.compactMap { directive -> StateidOther? in
      guard case .recallDelegation(let delegation) = directive else { return nil }
      return delegation.stateid.other
    }
    #expect(recalled == Array(held[3..<259]))
    // A client may reopen a file before it returns the delegation.
    #expect(throws: Never.self) { try open(&state, 4, by: 1, capacity: .exchanged) }
    for other in recalled { state.delegations.remove(other, in: &state.index) }
    #expect(throws: Never.self) { try open(&state, 1, by: 1) }
    #expect(state.revokeOverdue(now: .seconds(2), lease: .seconds(90)).directives.isEmpty)
  }

  @Test("while descriptors are scarce, only hosts below their share can open files")
  func scarce() throws {
    var limits = StateLimits()
    limits.scarceShare = { 3 }
    var state = State(instance: 1, limits: limits)
    state.index.clients.add(1, from: [10, 0, 0, 1])
    state.index.clients.add(2, from: [10, 0, 0, 2])
    for number in 0..<3 { try open(&state, number, by: 1) }
    #expect(status { _ = try open(&state, 3, by: 1) } == .NFS4ERR_DELAY)
    #expect(state.delegations.delegate(file(3), change: 1, to: 1, in: &state.index) == nil)
    try open(&state, 3, by: 2)
  }

  @Test("all client state is counted, and released with its client")
  func counted() throws {
    let server = TestServer()
    let file = server.tree.add("file", mode: 0o666)
    let peer = try server.addPeer(address: [10, 0, 0, 9])
    let client = try TestClient(server)
    let other = try TestClient(server, "other", address: [10, 0, 0, 2])
    let count = { server.operations.withState { $0.index.clients.chargedCount } }
    let open = try client.open(file).stateid
    // The count includes the open and the delegation.
    #expect(count() == 2)
    let routed = try client.layout(file, open).routed()
    #expect(count() == 3)
    // This adds the grant and the data server's delegation.
    try peer.proxyOpen(routed, open, for: client)
    #expect(count() == 5)
    // This adds a lock owner and its two ranges.
    let locked = try client.lock(file, under: open, .READ_LT, at: 0, count: 1)
    try client.lock(file, with: locked, .READ_LT, at: 2, count: 1)
    #expect(count() == 8)
    let theirs = try other.open(file, access: 1).stateid
    let before = count()
    server.tree.lockLocally(file, LockRange(offset: 5, count: 5))
    for _ in 0..<2 {
      #expect(status { try other.lock(file, under: theirs, .READW_LT) } == .NFS4ERR_DENIED)
    }
    #expect(count() == before + 1)
    for client in [client, other, peer] {
      server.send(
        server.operations.withState { $0.drop(client: client.clientid, now: server.now) })
    }
    #expect(count() == 0)
  }

  @Test("OPEN does not create a file if the limit on opens has been reached")
  func creation() throws {
    let server = TestServer()
    var limits = StateLimits()
    limits.opensPerClient = 100
    server.operations.withState { $0 = MetadataState(instance: 0x0a0b_0c0d, limits: limits) }
    server.tree.change(try server.tree.root()) { $0.mode = 0o777 }
    let client = try TestClient(server)
    let held = server.tree.add("held")
    let file = try server.tree.open(held, for: client.caller)
    try server.operations.withState { state throws(Nfsstat4) in
      for number in 0..<100 as Range<UInt64> {
        _ = try state.open(
          held.handle,
          owner: StateOwner4(
            clientid: client.clientid, owner: withUnsafeBytes(of: number) { Array($0) }),
          access: 1, deny: 0, openFile: file, covers: 1, opener: client.caller.principal)
      }
    }
    #expect(status { try client.create("new", .guarded(Fattr4())) } == .NFS4ERR_DELAY)
    #expect(server.tree.named("new") == nil)
    server.operations.withState { state in
      let owner = StateOwner4(clientid: client.clientid, owner: Array(repeating: 0, count: 8))
      if let open = state.opens.existing(held.handle, owner: owner, in: &state.index) {
        _ = try? state.close(open.stateid, clientid: client.clientid, file: held.handle)
      }
    }
    #expect(status { try client.create("new", .guarded(Fattr4())) } == .NFS4_OK)
    // The slot that was reserved for the open is not counted twice.
    #expect(server.operations.withState { $0.opens.count } == 100)
  }
}
