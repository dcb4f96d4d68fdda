import Logging
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Testing

@testable import ClusterRPC
@testable import NFSClient
@testable import PeerNFS
@testable import ScriptedNFS

@Suite(.serialized, .timeLimit(.minutes(1))) struct PeerRoleTests {
  private static let routed = ScriptedServer.routedHandle

  /// Returns a script whose file is compressible and slightly longer than four blocks.
  private static func script() -> ScriptedServer.Script {
    var script = ScriptedServer.Script()
    script.content = (0..<(4 * 65536 + 1000)).map { UInt8(truncatingIfNeeded: $0 / 7 ^ $0 >> 9) }
    return script
  }

  @Test("a client reads correct data through a peer")
  func reads() async throws {
    let script = Self.script()
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(reader.roles.intersection(.MASK_PNFS) == [.USE_PNFS_DS, .USE_NON_PNFS])
      let (status, bytes, eof) = try await reader.read(Self.routed, offset: 100, count: 262_144)
      #expect(status == .NFS4_OK)
      #expect(bytes == Array(script.content[100..<262_244]))
      #expect(!eof)
      let rest = try await reader.read(Self.routed, offset: 262_000, count: 65_536)
      #expect(rest.bytes == Array(script.content[262_000...]))
      #expect(rest.eof)
      let behind = try await reader.read(Self.routed, offset: 1 << 40, count: 4096)
      #expect(behind.status == .NFS4_OK && behind.bytes.isEmpty && behind.eof)
      let asked = peer.server.seen.withLock { $0.proxyOpens }
      #expect(asked.count == 1)
      #expect(asked.first?.fh == Self.routed)
      #expect(asked.first?.client.ownerid == Array("client".utf8))
      // No block was fetched twice.
      let blocks = peer.server.seen.withLock { $0.blocks }
      #expect(Set(blocks).count == blocks.count)
    }
  }

  @Test("hot blocks still return correct data after they move to zero-copy pages")
  func inDemand() async throws {
    let script = Self.script()
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      for offset in stride(from: 0, to: 3000, by: 101) {
        let read = try await reader.read(Self.routed, offset: UInt64(offset), count: 1 << 20)
        #expect(read.bytes == Array(script.content[offset...]))
      }
    }
  }

  @Test("each principal and each stateid needs its own grant")
  func separateGrants() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      _ = try await reader.read(Self.routed, offset: 0, count: 10, uid: 1)
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4ERR_ACCESS }
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10, uid: 2).status == .NFS4ERR_ACCESS)
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4ERR_BAD_STATEID }
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10, uid: 1, stateid: 9).status
          == .NFS4ERR_PNFS_NO_LAYOUT)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10, uid: 1).status == .NFS4_OK)
    }
  }

  @Test("a READ in a batch is never served under the grant of the previous READ")
  func together() async throws {
    let script = Self.script()
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      for uid: UInt32 in 1...2 {
        _ = try await reader.read(Self.routed, offset: 0, count: 10, uid: uid)
      }
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4ERR_ACCESS }
      let uids: [UInt32] = [1, 1, 3, 1, 2, 2, 3, 3, 2]
      let expected = uids.enumerated().map { place, uid -> Result<[UInt8], Nfsstat4> in
        let bytes = Array(script.content[(100 * place)...].prefix(100))
        return uid == 3 ? .failure(.NFS4ERR_ACCESS) : .success(bytes)
      }
      #expect(try await reader.readTogether(Self.routed, uids: uids) == expected)
    }
  }

  @Test("a filehandle from another registration is STALE, and a short one is BADHANDLE")
  func cookies() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      var old = ByteBuffer(integer: ScriptedServer.cookie + 1)
      old.writeString("handle")
      #expect(
        try await reader.read(NfsFh4(old), offset: 0, count: 10).status == .NFS4ERR_STALE)
      let short = NfsFh4(ByteBuffer(integer: ScriptedServer.cookie))
      #expect(try await reader.read(short, offset: 0, count: 10).status == .NFS4ERR_BADHANDLE)
    }
  }

  @Test("operations that a data server does not support fail with NFS4ERR_NOTSUPP")
  func otherOperations() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      let root = try await reader.status { $0.append(PUTROOTFH.self, Void4()) }
      #expect(root == .NFS4ERR_NOTSUPP)
      let get = try await reader.status { $0.append(GETFH.self, Void4()) }
      #expect(get == .NFS4ERR_NOTSUPP)
      // Minor version 2 is served too.
      reader.session.state.withLock { $0.machine.parameters.minorversion = 2 }
      let two = try await reader.status { $0.append(GETFH.self, Void4()) }
      #expect(two == .NFS4ERR_NOTSUPP)
    }
  }

  @Test("no data is served under a grant after CB_PROXY_REVOKE is acknowledged")
  func revoked() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4ERR_EXPIRED }
      let answer = try await peer.server.callback(
        CB_PROXY_REVOKE.self,
        CB_PROXY_REVOKE4args(
          clientid: ScriptedServer.readerID, all: true, stateids: []))
      #expect(answer == .NFS4_OK)
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4ERR_PNFS_NO_LAYOUT)
    }
  }

  @Test("a recall ends the file's grants and returns the delegation")
  func recalled() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4ERR_PNFS_NO_LAYOUT }
      let answer = try await peer.server.callback(
        CB_RECALL.self,
        CB_RECALL4args(
          stateid: ScriptedServer.delegation, truncate: false,
          fh: ScriptedServer.handle))
      #expect(answer == .NFS4_OK)
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4ERR_PNFS_NO_LAYOUT)
      await eventually { peer.server.seen.withLock { !$0.returnedDelegations.isEmpty } }
      #expect(
        peer.server.seen.withLock { $0.returnedDelegations } == [ScriptedServer.delegation])
    }
  }

  @Test("a revocation that overtakes the reply of PROXY_OPEN wins")
  func overtaken() async throws {
    var script = Self.script()
    script.holdsProxyOpen = true
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      async let read = reader.read(Self.routed, offset: 0, count: 10)
      await eventually { peer.server.heldCount > 0 }
      _ = try await peer.server.callback(
        CB_PROXY_REVOKE.self,
        CB_PROXY_REVOKE4args(
          clientid: ScriptedServer.readerID, all: false,
          stateids: [ScriptedServer.proxyStateid]))
      peer.server.release()
      #expect(try await read.status == .NFS4ERR_PNFS_NO_LAYOUT)
    }
  }

  @Test("a READ fails with NFS4ERR_PNFS_NO_LAYOUT instead of hanging on a stalled MDS")
  func slowGrant() async throws {
    var script = Self.script()
    script.holdsProxyOpen = true
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4ERR_PNFS_NO_LAYOUT)
      peer.server.release()
      await eventually { peer.server.seen.withLock { $0.proxyOpens.count >= 1 } }
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
    }
  }

  @Test("blocks whose digest is wrong are never served")
  func wrongBytes() async throws {
    var script = Self.script()
    script.corruption = .digest
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4ERR_PNFS_NO_LAYOUT)
      #expect(peer.server.seen.withLock { $0.blocks.filter { $0 == 0 }.count } > 1)
      peer.server.script.withLock { $0.corruption = nil }
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
    }
  }

  @Test("a file's grants end when the MDS reports that its version is gone")
  func versionGone() async throws {
    var script = Self.script()
    // Use one block, so that no prefetch gets a second, later report that the version is gone.
    script.content = Array(script.content.prefix(1000))
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      peer.server.script.withLock { $0.takeAnswer = .gone }
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4ERR_PNFS_NO_LAYOUT)
      peer.server.script.withLock { $0.takeAnswer = nil }
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      #expect(peer.server.seen.withLock { $0.proxyOpens.count } == 2)
    }
  }

  @Test("if the MDS refuses a block, the client is redirected to the MDS")
  func refusedBlock() async throws {
    var script = Self.script()
    script.content = Array(script.content.prefix(1000))
    script.takeAnswer = .refused
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(
        try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4ERR_PNFS_NO_LAYOUT)
      #expect(peer.server.seen.withLock { $0.blocks } == [0])
    }
  }

  @Test("without a memory cache, fetched blocks are served from disk")
  func fromDisk() async throws {
    let script = Self.script()
    try await RunningPeer.with(script, memoryBytes: 0) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      for _ in 0..<3 {
        let read = try await reader.read(Self.routed, offset: 0, count: 65_536)
        #expect(read.bytes == Array(script.content[..<65_536]))
      }
      #expect(peer.server.seen.withLock { $0.blocks.filter { $0 == 0 }.count } == 1)
    }
  }

  @Test("blocks that the export rules no longer allow are evicted from RAM and disk")
  func forbidden() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      let file = FileID(hashing: ScriptedServer.handle.bytes)
      peer.server.script.withLock { $0.forbidden = [file.high] }
      // After the eviction, the block has to be fetched again.
      while peer.server.seen.withLock({ $0.blocks.filter { $0 == 0 }.count }) == 1 {
        #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      }
    }
  }

  @Test("a peer reconnects with the same session and registration")
  func reconnects() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      let previous = peer.server.seen.withLock { $0.connections.values.map { $0 } }
      for connection in previous where connection.id != reader.connection.id { connection.close() }
      await eventually {
        peer.server.seen.withLock { seen in
          seen.connections.keys.contains { id in
            !previous.contains { $0.id == id }
              && seen.steps.contains(.init(opnum: .OP_BIND_CONN_TO_SESSION, connection: id))
          }
        }
      }
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      _ = try await reader.read(Self.routed, offset: 0, count: 10, stateid: 2)
      #expect(peer.server.seen.withLock { $0.registrations } == 1)
      #expect(peer.server.seen.withLock { $0.proxyOpens.count } == 2)
    }
  }

  @Test("a revocation neither waits for an unread reply nor discards it")
  func unreadReply() async throws {
    var script = Self.script()
    script.content = [UInt8](repeating: 7, count: 1 << 20)
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      let channel = reader.connection.channel
      let whole = UInt32(script.content.count)
      try await channel.setOption(.socketOption(.so_rcvbuf), value: 64 << 10).get()
      #expect(try await reader.read(Self.routed, offset: 0, count: whole).status == .NFS4_OK)
      try await channel.setOption(.autoRead, value: false).get()
      let heardBytes = reader.connection.lastHeard?.byteCount
      async let late = reader.read(Self.routed, offset: 0, count: whole)
      // One more read from the socket receives the start of the reply.
      channel.read()
      await eventually { reader.connection.lastHeard?.byteCount != heardBytes }
      let answer = try await peer.server.callback(
        CB_PROXY_REVOKE.self,
        CB_PROXY_REVOKE4args(clientid: ScriptedServer.readerID, all: true, stateids: []))
      #expect(answer == .NFS4_OK)
      try await channel.setOption(.autoRead, value: true).get()
      #expect(try await late.status == .NFS4_OK)
    }
  }

  @Test("after the MDS loses the session, the peer creates a new one and drops old grants")
  func sessionForgotten() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      peer.server.expireClients()
      for connection in peer.server.seen.withLock({ $0.connections.values.map { $0 } }) {
        connection.close()
      }
      await eventually { peer.server.seen.withLock { $0.registrations == 2 } }
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4ERR_BAD_STATEID }
      // The MDS counts a registration before the peer sees it. Until then READs are STALE.
      var status = Nfsstat4.NFS4ERR_STALE
      while status == .NFS4ERR_STALE {
        status = try await reader.read(Self.routed, offset: 0, count: 10).status
      }
      #expect(status == .NFS4ERR_PNFS_NO_LAYOUT)
    }
  }

  @Test(
    "a graceful stop unregisters first and keeps serving, whatever the MDS replies",
    arguments: [Nfsstat4.NFS4_OK, .NFS4ERR_BAD_STATEID])
  func stops(status: Nfsstat4) async throws {
    var script = Self.script()
    script.unregisterStatus = status
    try await RunningPeer.with(script) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      await peer.stop()
      await eventually { peer.server.seen.withLock { $0.unregistrations == 1 } }
      #expect(try await reader.read(Self.routed, offset: 0, count: 10).status == .NFS4_OK)
      // The session is destroyed last.
      await eventually { peer.server.clientCount == 0 }
    }
  }

  @Test(
    "a permanent registration error terminates the peer",
    arguments: [Nfsstat4.NFS4ERR_NOTSUPP, .NFS4ERR_INVAL, .NFS4ERR_MINOR_VERS_MISMATCH])
  func refusedForGood(status: Nfsstat4) async throws {
    var script = Self.script()
    script.registerStatus = status
    await #expect(throws: MetadataClientError.refused(status)) {
      try await RunningPeer.with(script) { _ in }
    }
  }

  @Test("a temporary registration error is retried until the registration succeeds")
  func refusedForNow() async throws {
    var script = Self.script()
    script.registerRefusals = [
      .NFS4ERR_PERM, .NFS4ERR_ACCESS, .NFS4ERR_BADXDR, .NFS4ERR_CB_PATH_DOWN, .NFS4ERR_DELAY,
      .NFS4ERR_SERVERFAULT,
    ]
    try await RunningPeer.with(script) { peer in
      #expect(peer.server.seen.withLock { $0.registrations } == 1)
      let steps = peer.server.seen.withLock { $0.steps }
      let attempts = steps.indices.filter { steps[$0].opnum == .OP_REGISTER_DS }
      let connections = attempts.map { steps[$0].connection }
      #expect(connections.count == 7)
      // The peer reconnects three times, then binds the backchannel and keeps the connection.
      #expect(Set(connections.prefix(4)).count == 4 && Set(connections.suffix(4)).count == 1)
      let bound = ScriptedServer.Step(
        opnum: .OP_BIND_CONN_TO_SESSION, connection: connections[3])
      #expect(steps[attempts[3] + 1] == bound)
    }
  }

  @Test("a peer that the MDS has forgotten registers again and obtains new grants")
  func registrationLost() async throws {
    try await RunningPeer.with(Self.script()) { peer in
      let reader = try await StockReader(port: peer.port, group: peer.group)
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4ERR_PERM }
      // The peer ignores these errors while its registration is recent.
      while peer.server.seen.withLock({ $0.registrations == 1 }) {
        let status = try await reader.read(Self.routed, offset: 0, count: 10).status
        #expect(status == .NFS4ERR_PNFS_NO_LAYOUT || status == .NFS4ERR_STALE)
      }
      peer.server.script.withLock { $0.proxyOpenStatus = .NFS4_OK }
      var status = Nfsstat4.NFS4ERR_STALE
      while status == .NFS4ERR_STALE {
        status = try await reader.read(Self.routed, offset: 0, count: 10).status
      }
      #expect(status == .NFS4_OK)
    }
  }

  @Test("a server without peer support terminates the peer with a specific error")
  func stockServer() async throws {
    var script = Self.script()
    script.registerStatus = .NFS4ERR_OP_ILLEGAL
    await #expect(throws: MetadataClientError.serverKnowsNoPeers) {
      try await RunningPeer.with(script) { _ in }
    }
    script.registerStatus = .NFS4_OK
    script.isStockServer = true
    await #expect(throws: MetadataClientError.serverKnowsNoPeers) {
      try await RunningPeer.with(script) { _ in }
    }
  }
}
