import Glibc
import NFSClient
import NFSv4
import NIOCore
import Testing

@testable import LoadGenerator
@testable import ScriptedNFS
@testable import ScriptedPNFS

@Suite(.timeLimit(.minutes(1))) struct PnfsClientTests {
  @Test("a READ follows the layout to the data server, with the open stateid and seqid 0")
  func dataServer() async throws {
    try await Pair.with { pair in
      let file = try await pair.open()
      #expect(file.size == 300_000)
      let reply = try await pair.readRight(file, at: 4096, count: 5000)
      #expect(reply.isFromDataServer)
      let read = try #require(pair.dataServer.seen.withLock { $0.reads.first })
      #expect(read.stateid == Stateid4(seqid: 0, other: ScriptedServer.open.other))
      #expect(pair.mds.count(.OP_READ) == 0)
      #expect(pair.mds.count(.OP_LAYOUTGET) == 1)
      #expect(pair.mds.count(.OP_GETDEVICEINFO) == 1)
    }
  }

  @Test("the MDS and the data server see the same owner, and both get RECLAIM_COMPLETE")
  func identity() async throws {
    try await Pair.with { pair in
      _ = try await pair.readRight(try await pair.open())
      let owners = pair.mds.seen.withLock { $0.owners }
      #expect(owners == pair.dataServer.seen.withLock { $0.owners })
      #expect(owners.count == 1)
      #expect(pair.mds.count(.OP_RECLAIM_COMPLETE) == 1)
      #expect(pair.dataServer.count(.OP_RECLAIM_COMPLETE) == 1)
    }
  }

  @Test("READs use a delegation's stateid instead of the open's")
  func delegation() async throws {
    try await Pair.with(.init(grantsDelegation: true)) { pair in
      _ = try await pair.readRight(try await pair.open())
      let read = try #require(pair.dataServer.seen.withLock { $0.reads.first })
      #expect(read.stateid.other == ScriptedServer.delegation.other)
    }
  }

  @Test("after CB_RECALL the client returns the delegation and reads with the open stateid")
  func delegationRecall() async throws {
    try await Pair.with(.init(grantsDelegation: true)) { pair in
      let file = try await pair.open()
      let recall = CB_RECALL4args(
        stateid: ScriptedServer.delegation, truncate: false, fh: ScriptedServer.handle)
      #expect(try await pair.mds.callback(CB_RECALL.self, recall) == .NFS4_OK)
      try await pair.until {
        pair.mds.seen.withLock { $0.returnedDelegations } == [ScriptedServer.delegation]
      }
      _ = try await pair.readRight(file)
      let read = try #require(pair.dataServer.seen.withLock { $0.reads.first })
      #expect(read.stateid.other == ScriptedServer.open.other)
      #expect(try await pair.mds.callback(CB_RECALL.self, recall) == .NFS4ERR_BADHANDLE)
    }
  }

  @Test("recalling an idle layout needs no LAYOUTRETURN, and the next READ gets a new one")
  func layoutRecallWhenIdle() async throws {
    try await Pair.with { pair in
      let file = try await pair.open()
      _ = try await pair.readRight(file)
      #expect(try await pair.mds.recallLayout() == .NFS4ERR_NOMATCHING_LAYOUT)
      let reply = try await pair.readRight(file)
      #expect(reply.isFromDataServer)
      #expect(pair.mds.count(.OP_LAYOUTGET) == 2)
      #expect(pair.mds.seen.withLock { $0.returnedLayouts }.isEmpty)
    }
  }

  @Test("recalling a busy layout gets NFS4_OK, and LAYOUTRETURN follows the last READ")
  func layoutRecallWhenBusy() async throws {
    try await Pair.with(dataServer: .init(holdsReads: true)) { pair in
      let file = try await pair.open()
      async let held = pair.readRight(file)
      try await pair.until { pair.dataServer.heldCount == 1 }
      #expect(try await pair.mds.recallLayout() == .NFS4_OK)
      #expect(pair.mds.seen.withLock { $0.returnedLayouts }.isEmpty)
      pair.dataServer.release()
      _ = try await held
      try await pair.until { pair.mds.seen.withLock { $0.returnedLayouts }.count == 1 }
    }
  }

  @Test("CB_RECALL_ANY and CB_NOTIFY_DEVICEID are answered with NFS4_OK")
  func otherCallbacks() async throws {
    try await Pair.with(.init(grantsDelegation: true)) { pair in
      let file = try await pair.open()
      _ = try await pair.readRight(file)
      var mask = Bitmap4()
      mask.insert(bit: Rca4TypeMask.RDATA_DLG)
      #expect(
        try await pair.mds.callback(
          CB_RECALL_ANY.self, CB_RECALL_ANY4args(objectsToKeep: 0, typeMask: mask)) == .NFS4_OK)
      try await pair.until { pair.mds.seen.withLock { $0.returnedDelegations }.count == 1 }
      let notice = Notify4(
        NotifyDeviceidDelete4(layouttype: .NFSV4_1_FILES, deviceid: ScriptedServer.device))
      #expect(
        try await pair.mds.callback(
          CB_NOTIFY_DEVICEID.self, CB_NOTIFY_DEVICEID4args(changes: [notice])) == .NFS4_OK)
      _ = try await pair.readRight(file)
      #expect(pair.mds.count(.OP_GETDEVICEINFO) == 2)
    }
  }

  @Test(
    "a READ that a data server rejects goes to the MDS, and the next gets a new layout",
    arguments: [Nfsstat4.NFS4ERR_PNFS_NO_LAYOUT, .NFS4ERR_STALE, .NFS4ERR_ACCESS])
  func dropLayout(status: Nfsstat4) async throws {
    try await Pair.with(dataServer: .init(readStatuses: [status])) { pair in
      let file = try await pair.open()
      let first = try await pair.readRight(file)
      #expect(!first.isFromDataServer)
      let second = try await pair.readRight(file)
      #expect(second.isFromDataServer)
      #expect(pair.mds.count(.OP_LAYOUTGET) == 2)
      #expect(pair.mds.seen.withLock { $0.returnedLayouts }.isEmpty)
      #expect(pair.client.counters.refusals == ["\(status)": 1])
    }
  }

  @Test("after NFS4ERR_IO from a data server, the client returns the layout and uses the MDS")
  func deviceFailed() async throws {
    try await Pair.with(dataServer: .init(readStatuses: [.NFS4ERR_IO])) { pair in
      let file = try await pair.open()
      for _ in 0..<3 {
        let reply = try await pair.readRight(file)
        #expect(!reply.isFromDataServer)
      }
      #expect(pair.dataServer.count(.OP_READ) == 1)
      try await pair.until { pair.mds.seen.withLock { $0.returnedLayouts }.count == 1 }
      #expect(pair.mds.count(.OP_LAYOUTGET) == 1)
    }
  }

  @Test("an unknown error keeps the layout, so the next READ tries the data server again")
  func readElsewhere() async throws {
    let script = ScriptedServer.Script(readStatuses: [.NFS4ERR_BAD_STATEID])
    try await Pair.with(dataServer: script) { pair in
      let file = try await pair.open()
      let first = try await pair.readRight(file)
      #expect(!first.isFromDataServer)
      let second = try await pair.readRight(file)
      #expect(second.isFromDataServer)
      #expect(pair.mds.count(.OP_LAYOUTGET) == 1)
    }
  }

  @Test("when a data server dies, READs in flight and later ones go to the MDS")
  func dataServerGone() async throws {
    try await Pair.with(dataServer: .init(holdsReads: true)) { pair in
      let file = try await pair.open()
      async let held = pair.readRight(file)
      try await pair.until { pair.dataServer.heldCount == 1 }
      pair.dataServer.refuse()
      let reply = try await held
      #expect(!reply.isFromDataServer)
      let next = try await pair.readRight(file)
      #expect(!next.isFromDataServer)
    }
  }

  @Test("all READs go to the MDS if the data server refuses connections")
  func nobodyThere() async throws {
    let (descriptor, port) = try Self.silentPort()
    defer { close(descriptor) }
    try await Pair.with(.init(dataServerPort: port)) { pair in
      let file = try await pair.open()
      async let first = pair.readRight(file)
      async let second = pair.readRight(file, at: 2000)
      let replies = try await [first, second]
      #expect(replies.allSatisfy { !$0.isFromDataServer })
    }
  }

  /// Returns a port that is bound but not listening.
  private static func silentPort() throws -> (descriptor: Int32, port: Int) {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let isBound = withUnsafeMutablePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
      }
    }
    try #require(isBound)
    return (descriptor, Int(UInt16(bigEndian: address.sin_port)))
  }

  @Test("a READ is retransmitted on a new connection if the data server is still up")
  func dataServerConnectionLost() async throws {
    try await Pair.with(dataServer: .init(holdsReads: true)) { pair in
      let file = try await pair.open()
      async let held = pair.readRight(file)
      try await pair.until { pair.dataServer.heldCount == 1 }
      pair.dataServer.cut()
      // The retransmission finds its slot still busy, and the original reply is lost.
      try await pair.until { pair.dataServer.seen.withLock { $0.connectionCount } == 2 }
      pair.dataServer.release()
      let reply = try await held
      #expect(reply.isFromDataServer)
    }
  }

  @Test("the client creates a new session if the data server has lost the old one")
  func dataServerSessionLost() async throws {
    try await Pair.with { pair in
      let file = try await pair.open()
      _ = try await pair.readRight(file)
      pair.dataServer.forget()
      let reply = try await pair.readRight(file, at: 1000)
      #expect(reply.isFromDataServer)
      #expect(pair.dataServer.count(.OP_CREATE_SESSION) == 2)
    }
  }

  @Test("a LAYOUTGET that fails with OPEN is retried at the first READ")
  func layoutAskedAgain() async throws {
    try await Pair.with(.init(layoutStatusInOpen: .NFS4ERR_BADLAYOUT)) { pair in
      let reply = try await pair.readRight(try await pair.open())
      #expect(reply.isFromDataServer)
      #expect(pair.mds.count(.OP_LAYOUTGET) == 2)
    }
  }

  @Test("after NFS4ERR_BADLAYOUT, each READ requests a layout and falls back to the MDS")
  func badLayout() async throws {
    try await Pair.with(.init(layoutStatus: .NFS4ERR_BADLAYOUT)) { pair in
      let file = try await pair.open()
      for _ in 0..<2 {
        let reply = try await pair.readRight(file)
        #expect(!reply.isFromDataServer)
      }
      #expect(pair.mds.count(.OP_LAYOUTGET) == 3)
    }
  }

  @Test("after NFS4ERR_LAYOUTUNAVAILABLE, no layout is requested for the file again")
  func layoutUnavailable() async throws {
    try await Pair.with(.init(layoutStatus: .NFS4ERR_LAYOUTUNAVAILABLE)) { pair in
      let file = try await pair.open()
      for _ in 0..<3 {
        let reply = try await pair.readRight(file)
        #expect(!reply.isFromDataServer)
      }
      #expect(pair.mds.count(.OP_LAYOUTGET) == 2)
    }
  }

  @Test("CLOSE returns a return-on-close layout unless a delegation is held")
  func returnOnClose() async throws {
    for grantsDelegation in [false, true] {
      let script = ScriptedServer.Script(returnOnClose: true, grantsDelegation: grantsDelegation)
      try await Pair.with(script) { pair in
        let file = try await pair.open()
        _ = try await pair.readRight(file)
        try await pair.client.close(file)
        #expect(pair.mds.count(.OP_CLOSE) == 1)
        #expect(pair.mds.seen.withLock { $0.returnedLayouts }.count == (grantsDelegation ? 0 : 1))
      }
    }
  }

  @Test("a READ is retried if the MDS delays it or has revoked the delegation")
  func metadataServerRetries() async throws {
    let script = ScriptedServer.Script(
      layoutStatus: .NFS4ERR_LAYOUTUNAVAILABLE, grantsDelegation: true,
      readStatuses: [.NFS4ERR_DELAY, .NFS4ERR_DELEG_REVOKED])
    try await Pair.with(script) { pair in
      _ = try await pair.readRight(try await pair.open())
      let stateids = pair.mds.seen.withLock { $0.reads }.map(\.stateid.other)
      let delegation = ScriptedServer.delegation.other
      #expect(stateids == [delegation, delegation, ScriptedServer.open.other])
    }
  }

  @Test("requests continue in the same session after the MDS connection breaks")
  func metadataServerConnectionLost() async throws {
    try await Pair.with { pair in
      let file = try await pair.open()
      pair.mds.cut()
      try await pair.client.close(file)
      _ = try await pair.open()
      #expect(pair.mds.count(.OP_CREATE_SESSION) == 1)
    }
  }

  @Test("requests fail with stateLost if the MDS has lost the client's state")
  func metadataServerForgets() async throws {
    try await Pair.with { pair in
      let file = try await pair.open()
      pair.mds.forget()
      await #expect(throws: ClientError.stateLost) { try await pair.client.close(file) }
    }
  }

  @Test("after unmount every READ fails")
  func unmounted() async throws {
    try await Pair.with { pair in
      let file = try await pair.open()
      await pair.client.unmount()
      await #expect(throws: ClientError.closed) { try await pair.read(file) }
    }
  }
}

extension Pair {
  /// Sends one READ and verifies its data.
  fileprivate func readRight(
    _ file: PnfsClient.OpenFile, at offset: Int = 0, count: Int = 1000
  ) async throws -> PnfsClient.ReadReply {
    let reply = try await read(file, at: offset, count: count)
    #expect(Array(reply.data.readableBytesView) == Array(Self.content[offset..<offset + count]))
    return reply
  }
}
