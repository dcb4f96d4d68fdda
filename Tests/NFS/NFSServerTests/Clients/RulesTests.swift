import NFSServer
import NFSv4
import Testing

/// Tests rule changes while data servers are serving, and eviction by an operator.
@Suite struct RulesTests {
  private let server = TestServer()
  private let peer: TestClient
  private let client: TestClient
  private let files: [MemoryTree.Object]
  private var opens: [Stateid4] = []
  private var routed: [NfsFh4] = []

  init() throws {
    peer = try server.addPeer(uid: 0, address: [10, 0, 0, 9])
    client = try TestClient(server, back: false)
    files = [server.tree.add("allowed"), server.tree.add("forbidden")]
    for file in files {
      let open = try client.open(file).stateid
      opens.append(open)
      routed.append(try client.layout(file, open).routed())
      try peer.proxyOpen(routed[opens.count - 1], open, for: client)
    }
    _ = server.directives()
  }

  @Test("a file newly excluded from serving loses its layouts, grants and peer delegations")
  func forbidden() throws {
    server.tree.change(files[1]) { $0.isServed = false }
    server.operations.revoker.rulesChanged()
    let said = server.acknowledge()
    let layouts = said.compactMap { directive -> NfsFh4? in
      if case .recallLayout(let layout) = directive { return layout.file }
      return nil
    }
    #expect(layouts == [files[1].handle])
    let delegations = said.compactMap { directive -> NfsFh4? in
      if case .recallDelegation(let held) = directive { return held.file }
      return nil
    }
    #expect(delegations == [files[1].handle])
    #expect(Dictionary(grouping: said, by: \.kind)["grants"]?.count == 1)
    #expect(server.operations.withState { $0.grants.count } == 0)
    // Files that are still allowed are granted again on request.
    try peer.proxyOpen(routed[0], opens[0], for: client)
    #expect(
      status { try peer.proxyOpen(routed[1], opens[1], for: client) } == .NFS4ERR_PNFS_NO_LAYOUT)
    #expect(status { try client.layout(files[1], opens[1]) } == .NFS4ERR_LAYOUTUNAVAILABLE)
  }

  @Test("in an export with unchanged rules, only grants that are now forbidden end")
  func otherExport() throws {
    server.operations.revoker.rulesChanged(in: [])
    #expect(server.directives().isEmpty)
    server.tree.change(files[1]) { $0.isServed = false }
    server.operations.revoker.rulesChanged(in: [])
    #expect(server.operations.withState { $0.grants.count } == 1)
    server.operations.revoker.rulesChanged(in: [files[0].exportID])
    #expect(server.operations.withState { $0.grants.count } == 0)
  }

  @Test("a peer's delegation on a private file is recalled if its export's rules change")
  func privateFile() {
    server.tree.change(files[1]) { $0.isPrivate = true }
    server.operations.revoker.rulesChanged(in: [])
    #expect(server.directives().isEmpty)
    server.operations.revoker.rulesChanged(in: [files[1].exportID])
    let recalled = server.acknowledge().compactMap { directive -> NfsFh4? in
      if case .recallDelegation(let held) = directive { return held.file }
      return nil
    }
    #expect(recalled == [files[1].handle])
  }

  @Test("a client that loses access to an export loses its layouts; others keep theirs")
  func shutOut() throws {
    let other = try TestClient(server, "other", address: [10, 0, 0, 2], back: false)
    try other.layout(files[0], try other.open(files[0]).stateid)
    server.tree.refusedAddress.withLock { $0 = client.caller.address }
    server.operations.revoker.rulesChanged()
    let clients = server.directives().compactMap { directive -> Clientid4? in
      if case .recallLayout(let layout) = directive { return layout.clientid }
      return nil
    }
    #expect(clients == [client.clientid, client.clientid])
    #expect(server.operations.withState { $0.grants.count } == 0)
  }

  @Test("a peer that loses access to all exports is unregistered")
  func excludedPeer() {
    server.tree.refusedAddress.withLock { $0 = peer.caller.address }
    server.operations.revoker.rulesChanged()
    #expect(server.droppedClients == [peer.clientid])
    #expect(server.operations.withState { $0.devices.servers.isEmpty })
  }

  @Test("a peer that may not serve an export gets neither layouts nor grants for it")
  func forbiddenPeer() throws {
    let other = try TestClient(server, "other peer", uid: 0, address: [10, 0, 0, 8])
    try other.register(8)
    server.tree.refusedPeer.withLock { $0 = [10, 0, 0, 9] }
    let file = server.tree.add("new")
    let open = try client.open(file).stateid
    let layout = try client.layout(file, open)
    let chosen = server.operations.withState { state in
      state.layouts.countsByDataServer.filter { $0.value == 1 }.keys.compactMap {
        state.devices.servers[$0]?.clientid
      }
    }
    #expect(chosen == [other.clientid])
    try other.proxyOpen(try layout.routed(), open, for: client)
    // The rule also applies to the address that the peer connects from.
    server.tree.refusedPeer.withLock { $0 = other.caller.address }
    #expect(
      status { try other.proxyOpen(try layout.routed(), open, for: client) }
        == .NFS4ERR_PNFS_NO_LAYOUT)
  }

  @Test("evicting an address fences its clients first and then drops all their state")
  func evicted() throws {
    let other = try TestClient(server, "other", address: [10, 0, 0, 2])
    try other.open(files[0])
    #expect(server.operations.revoker.evict(clientsAt: client.caller.address) == 1)
    // The data server is notified first.
    #expect(server.directives().first?.kind == "all grants")
    #expect(server.droppedClients == [client.clientid])
    #expect(status { _ = try client.flags() } == .NFS4ERR_BADSESSION)
    #expect(server.operations.withState { $0.opens.count } == 1)
    #expect(server.operations.revoker.evict(clientsAt: [1, 2, 3, 4]) == 0)
  }
}
