import Foundation
import InProcessCluster
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RawNFS
import TestSupport
import Testing

@testable import PeerNFS

/// Calls of a mount that the peer passes to the MDS. The export /rw is writable.
@Suite struct RelayTests {
  private func withMount(_ body: (InProcessCluster, RawClient) throws -> Void) async throws {
    var configuration = InProcessCluster.Configuration()
    configuration.exports = [("rw", "rw", "access: rw"), ("env", "env", "serve: {metadata: true}")]
    try await InProcessCluster.with(configuration) { cluster in
      let client = try RawClient(connect(to: cluster.peers[0]))
      client.credential = AuthsysParms(uid: geteuid(), gid: getegid()).credential
      try body(cluster, client)
    }
  }

  private func connect(to node: InProcessNode) throws -> RawConnection {
    try RawConnection(to: node.address, port: UInt16(node.port), fromReservedPort: false)
  }

  @Test("a change that is retried after a restart of the peer happens once")
  func exactlyOnce() async throws {
    try await withMount { cluster, client in
      let directory = try client.lookup("rw")
      var builder = CompoundBuilder(minorversion: 2)
      builder.append(
        SEQUENCE.self,
        SEQUENCE4args(
          sessionid: client.session.id, sequenceid: 1, slotid: 1, highestSlotid: 1, cachethis: true)
      )
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(REMOVE.self, REMOVE4args(target: Array("file".utf8)))
      let request = builder.finish()
      let path = cluster.directory.path + "/rw/file"
      var connection = client.connection
      for attempt in 0..<3 {
        try Data().write(to: URL(fileURLWithPath: path))
        if attempt == 2 {
          try cluster.peers[0].restart()
          connection = try connect(to: cluster.peers[0])
        }
        let reply = try connection.results(
          of: connection.compoundCall(request, as: client.credential))
        #expect(try CompoundResults(reply).status == .NFS4_OK)
        #expect(FileManager.default.fileExists(atPath: path) == (attempt > 0))
      }
    }
  }

  @Test("only the MDS refuses a change in a session that has ended, also after a peer's restart")
  func endedSession() async throws {
    try await withMount { cluster, first in
      let directory = try first.lookup("rw")
      let peer = cluster.peers[0]
      try cluster.mds.restart()
      #expect(try nfsStatus { try first.lookup("rw") } == .NFS4ERR_BADSESSION)
      for restarts in [false, true] {
        if restarts { try peer.restart() }
        let client = RawClient(try connect(to: peer), sharing: first)
        let before = try peer.counter("mount_forwarded_calls")
        let status = try nfsStatus {
          try client.perform(REMOVE.self, REMOVE4args(target: Array("file".utf8)), on: directory)
        }
        #expect(status == .NFS4ERR_BADSESSION)
        #expect(try peer.counter("mount_forwarded_calls") == before + 1)
      }
    }
  }

  @Test("an idle client learns of a restart of the MDS from its next renewal")
  func idleClient() async throws {
    try await withMount { cluster, client in
      _ = try client.lookup("rw")
      // For this long, the peer renews the client's lease by itself, and would notice the restart.
      sleep(PROXY_SYNC.shortLeaseSeconds + 1)
      try cluster.mds.restart()
      #expect(try nfsStatus { try client.compound { _ in } } == .NFS4ERR_BADSESSION)
    }
  }

  @Test("the connections of a session share one to the MDS, until they carry file data")
  func severalConnections() async throws {
    try await withMount { cluster, first in
      try cluster.put([1], at: "rw/file")
      let file = try first.open("rw/file", access: OPEN4.SHARE_ACCESS_WRITE)
      // Probes and the peer's other connections can add a few at any time.
      let threshold = try cluster.mds.metric("connections ") + 8
      var clients = [first]
      func write(_ byteCount: Int) throws {
        for _ in 0..<16 {
          let client = RawClient(try connect(to: cluster.peers[0]), sharing: clients[0])
          client.credential = first.credential
          try client.write(file, [UInt8](repeating: 2, count: byteCount))
          clients.insert(client, at: 0)
        }
      }
      try write(100)
      #expect(try cluster.mds.metric("connections ") < threshold)
      try write(128 << 10)
      try cluster.wait(for: "further connections") {
        try cluster.mds.metric("connections ") > threshold
      }
      withExtendedLifetime(clients) {}
    }
  }

  @Test("the MDS's callbacks reach the client")
  func callback() async throws {
    try await withMount { cluster, client in
      try Data([1]).write(to: URL(fileURLWithPath: cluster.directory.path + "/rw/file"))
      var open = client.opening("file")
      open.shareAccess = OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_READ_DELEG
      let directory = try client.lookup("rw")
      guard case .read = try client.perform(OPEN.self, open, on: directory).delegation else {
        Issue.record("the client got no delegation")
        return
      }
      let writer = try RawClient(connect(to: cluster.mds))
      writer.credential = client.credential
      #expect(try nfsStatus { try writer.open("rw/file", access: 2) } == .NFS4ERR_DELAY)
      let record = try #require(try client.connection.receiveRecord())
      guard case .call(let call) = try RPCMessage(record: record) else {
        Issue.record("the client got a reply instead of a callback")
        return
      }
      #expect(call.proc == NFS4.CB_COMPOUND)
    }
  }

  @Test("draining ends the grants of a mount, although its files stay open")
  func drain() async throws {
    try await withMount { cluster, client in
      try Data([1]).write(to: URL(fileURLWithPath: cluster.directory.path + "/rw/file"))
      let file = try client.open("rw/file")
      let peer = cluster.peers[0]
      try cluster.wait(for: "a grant") {
        try client.read(file.handle, file.stateid) == [1]
          && peer.status().detail["grants"] == .int(1)
      }
      try peer.drain()
      try cluster.wait(for: "its end") { try peer.status().detail["grants"] == .int(0) }
      #expect(try client.read(file.handle, file.stateid) == [1])
    }
  }

  @Test("a file that is open at the MDS is read from the cache, until another client writes it")
  func grant() async throws {
    try await withMount { cluster, client in
      try Data([1]).write(to: URL(fileURLWithPath: cluster.directory.path + "/rw/file"))
      let file = try client.open("rw/file")
      let arguments = READ4args(stateid: file.stateid, offset: 0, count: 10)
      func read() throws -> [UInt8] {
        try client.perform(READ.self, arguments, on: file.handle).data.flatMap(\.readableBytesView)
      }
      try cluster.wait(for: "the peer to serve the READ") {
        try read() == [1] && cluster.peers[0].counter("reads") > 0
      }
      // Linux reads with READ_PLUS where it was built with that option.
      let before = try cluster.peers[0].counter("reads")
      for offset in [0, 1] as [UInt64] {
        let plus = READ_PLUS4args(stateid: file.stateid, offset: offset, count: 10)
        let reply = try client.perform(READ_PLUS.self, plus, on: file.handle)
        #expect(reply.eof && reply.contents.count == 1 - Int(offset))
      }
      #expect(try cluster.peers[0].counter("reads") == before + 2)
      let writer = try RawClient(connect(to: cluster.mds))
      writer.credential = client.credential
      try cluster.wait(for: "the write") {
        try nfsStatus { try writer.overwrite("rw/file", with: [2]) } == .NFS4_OK
      }
      #expect(try read() == [2])
    }
  }

  @Test("a read lock keeps a file's READs at the peer, and can become a write lock")
  func readLock() async throws {
    try await withMount { cluster, client in
      try cluster.put([1], at: "rw/file")
      func lock(_ type: NfsLockType4, _ file: RawClient.File) throws {
        let owner = StateOwner4(clientid: 0, owner: [1])
        let arguments = LOCK4args(type, under: file.stateid, owner: owner, length: 1)
        _ = try client.perform(LOCK.self, arguments, on: file.handle)
      }
      let file = try client.open("rw/file")
      try lock(.READ_LT, file)
      try cluster.wait(for: "the peer to serve the READ") {
        try client.read(file.handle, file.stateid) == [1] && cluster.peers[0].counter("reads") > 0
      }
      try cluster.wait(for: "the write lock") {
        try nfsStatus { try lock(.WRITE_LT, client.open("rw/file", access: 3)) } == .NFS4_OK
      }
    }
  }

  @Test("the properties of a file system are the MDS's, and one call fetches all of them")
  func properties() async throws {
    try await withMount { cluster, client in
      let direct = try RawClient(connect(to: cluster.mds))
      let handles = try ["rw", "env"].map { try client.lookup($0) }
      try cluster.wait(for: "the peer to relay one call for each file system") {
        let before = try cluster.peers[0].counter("mount_forwarded_calls")
        for handle in handles {
          for number in [FATTR4.MAXNAME, FATTR4.MAXFILESIZE, FATTR4.TIME_DELTA] {
            let arguments = GETATTR4args(attrRequest: Bitmap4(attributes: [number]))
            let replies = try [client, direct].map {
              try $0.perform(GETATTR.self, arguments, on: handle).objAttributes
            }
            #expect(replies[0] == replies[1])
          }
        }
        return try cluster.peers[0].counter("mount_forwarded_calls") == before + handles.count
      }
    }
  }

  @Test("a client can use neither the peer's operations nor the peer's slot")
  func reserved() async throws {
    try await withMount { _, client in
      let file = try client.lookup("env")
      let reopen = PROXY_REOPEN4args(entries: [])
      let results = try client.compound {
        $0.append(PUTFH.self, PUTFH4args(object: file))
        $0.append(PROXY_REOPEN.self, reopen)
      }
      #expect(results.status == .NFS4ERR_PERM)
      #expect(client.session.slots.count == 63)
      client.session.slots.append(0)
      let reply = try client.connection.results(of: client.call(client.request(slot: 63) { _ in }))
      #expect(try CompoundResults(reply).status == .NFS4ERR_BADSLOT)
    }
  }

  @Test("a session that is created after a SEQUENCE works like any other")
  func createdInSession() async throws {
    try await withMount { _, client in
      let parameters = RawClient.parameters(ClientOwner4(verifier: 1, ownerid: [2]))
      var results = try client.compound {
        $0.append(EXCHANGE_ID.self, parameters.exchangeId)
        $0.append(PUTROOTFH.self, Void4())
      }
      let exchanged = try results.next(EXCHANGE_ID.self)
      _ = try results.next(PUTROOTFH.self)
      #expect(!exchanged.flags.contains(.USE_PNFS_MDS))
      let arguments = parameters.createSession(exchanged.clientid, sequence: exchanged.sequenceid)
      results = try client.compound { $0.append(CREATE_SESSION.self, arguments) }
      let created = try results.next(CREATE_SESSION.self)
      #expect(created.foreChanAttrs.maxrequests == 63)
      let first = SEQUENCE4args(
        sessionid: created.sessionid, sequenceid: 1, slotid: 0, highestSlotid: 0, cachethis: false)
      _ = try client.alone(SEQUENCE.self, first)
    }
  }

  @Test("while the MDS is away, a quarter of the slots is freed, and the rest waits for its return")
  func stalled() async throws {
    try await withMount { cluster, client in
      _ = try client.lookup("env")
      try cluster.mds.stop()
      for slot in client.session.slots.indices {
        let request = client.request(slot: slot) { $0.append(PUTROOTFH.self, Void4()) }
        client.connection.sendRecord(client.call(request).record)
      }
      func statuses(_ count: Int) throws -> Set<Nfsstat4> {
        try Set(
          (0..<count).map { _ in
            let record = try #require(try client.connection.receiveRecord())
            guard case .reply(let reply) = try RPCMessage(record: record) else { return .NFS4_OK }
            return try CompoundResults(reply.results).status
          })
      }
      #expect(try statuses(16) == [.NFS4ERR_DELAY])
      try cluster.mds.start()
      #expect(try statuses(47) == [.NFS4ERR_BADSESSION])
    }
  }

  @Test("a lone reader's READ that the MDS never serves leaves no window for others to wait for")
  func lostDirectRead() async throws {
    try await withMount { cluster, client in
      let peer = cluster.peers[0]
      let windows = #"table_entries{table="mount_unavailable_files"}"#
      try cluster.put([1], at: "rw/file")
      try #require(truncate(cluster.directory.path + "/rw/file", 64 << 20) == 0)
      let directory = try client.lookup("rw")
      var file = (handle: try client.lookup("rw/file"), stateid: Stateid4.anonymous)
      // An OPEN that declines a delegation would count as O_DIRECT.
      var open = client.opening("file")
      open.shareAccess = OPEN4.SHARE_ACCESS_READ
      try cluster.wait(for: "a window") {
        file.stateid = try client.walk([], from: directory) {
          $0.append(OPEN.self, open)
          $0.append(GETFH.self, Void4())
        } read: { results throws(CompoundError) in
          try results.next(OPEN.self).stateid
        }
        return try peer.metric(windows) == 1
      }
      try cluster.mds.stop()
      let request = client.request(slot: 0) {
        $0.append(PUTFH.self, PUTFH4args(object: file.handle))
        $0.append(READ.self, READ4args(stateid: file.stateid, offset: 0, count: 1))
      }
      client.connection.sendRecord(client.call(request).record)
      var hasClosed = false
      try cluster.wait(for: "the READ to take its place") {
        hasClosed = try peer.metric(windows) == 0
        return try hasClosed
          || peer.metric(#"mount_relayed_calls_total{reason="lone_reader"}"#) == 1
      }
      try cluster.mds.start()
      let reply = try #require(try client.connection.receiveRecord())
      // After an early close, the READ tries the cache, whose failure counts in the same gauge.
      #expect(try hasClosed || peer.metric(windows) == 0, "\(reply)")
    }
  }

  @Test("a stalled change on a new connection keeps its slot, because the MDS may have run it")
  func stalledRetry() async throws {
    try await withMount { cluster, first in
      let directory = try first.lookup("rw")
      try cluster.mds.stop()
      let client = RawClient(try connect(to: cluster.peers[0]), sharing: first)
      let calls = client.session.slots.indices.map { slot in
        client.call(
          client.request(slot: slot) {
            guard slot < 62 else { return $0.append(PUTROOTFH.self, Void4()) }
            $0.append(PUTFH.self, PUTFH4args(object: directory))
            $0.append(REMOVE.self, REMOVE4args(target: Array("file".utf8)))
          })
      }
      for call in calls { client.connection.sendRecord(call.record) }
      let reply = try #require(try client.connection.receiveRecord())
      #expect(reply.getInteger(at: reply.readerIndex) == calls.last?.xid)
    }
  }

  @Test("an outage cuts a client off unless all its mounts of the peer are known to be hard")
  func softMounts() throws {
    try withTemporaryDirectory { directory in
      let mounts = [(1, "hard"), (2, "hard"), (2, "softerr"), (3, "soft"), (40, "hard")].map {
        "mds:/env /mnt nfs4 rw,\($1),clientaddr=127.80.0.4,addr=127.80.0.\($0) 0 0\n"
      }
      let path = directory + "/mounts"
      try Data(mounts.joined().utf8).write(to: URL(fileURLWithPath: path))
      let results = (1...4).map { Relay.mayHaveSoftMount(of: "127.80.0.\($0)", in: path) }
      #expect(results == [false, true, true, true])
    }
  }

  @Test("a call whose length is not a multiple of four is relayed")
  func unaligned() async throws {
    try await withMount { _, client in
      let call = client.call(client.request(slot: 0) { $0.append(PUTROOTFH.self, Void4()) })
      var record = call.record
      record.writeInteger(UInt8(0))
      client.connection.sendRecord(record)
      _ = try #require(try client.connection.receiveRecord())
    }
  }

  @Test("a WRITE's stateid is replaced without a copy of its data")
  func translated() throws {
    func arguments(seqid: UInt32) -> ByteBuffer {
      var builder = CompoundBuilder(minorversion: 2)
      let stateid = Stateid4(seqid: seqid, other: Stateid4.anonymous.other)
      let data = ByteBuffer(repeating: 1, count: 1 << 20)
      builder.append(
        WRITE.self, WRITE4args(stateid: stateid, offset: 0, stable: .UNSTABLE4, data: data))
      return builder.finish()
    }
    func end(of bytes: ByteBuffer?) -> Int? {
      bytes?.withUnsafeReadableBytes { Int(bitPattern: $0.baseAddress) + $0.count }
    }
    let received = arguments(seqid: 1)
    var compound = Forwarding(received)
    try compound.translate { stateid, _ in Stateid4(seqid: 2, other: stateid.other) }
    #expect(compound.pieces.joined() == arguments(seqid: 2))
    #expect(end(of: compound.pieces.last) == end(of: received))
  }

  @Test("a data server's session is replaced by the MDS's when its client mounts the peer")
  func dataServerFirst() async throws {
    try await withMount { cluster, _ in
      var parameters = RawClient.parameters(ClientOwner4(verifier: 1, ownerid: [1]))
      parameters.exchangeFlags = .USE_PNFS_DS
      let connection = try connect(to: cluster.peers[0])
      let first = try RawClient(connection, parameters: parameters)
      #expect(try nfsStatus { try first.lookup("env") } == .NFS4ERR_BADSESSION)
      _ = try RawClient(connection, parameters: parameters).lookup("env")
    }
  }

  @Test("a mount recovers at a peer that has forgotten it and serves no metadata any more")
  func withoutMetadata() async throws {
    var configuration = InProcessCluster.Configuration()
    configuration.exports = [("rw", "rw", "access: rw")]
    try await InProcessCluster.with(configuration) { cluster in
      let root = try RawClient(connect(to: cluster.mds)).lookup("rw")
      let connection = try connect(to: cluster.peers[0])
      let first = try RawClient(connection, owner: "mount")
      #expect(try nfsStatus { try first.change(of: root) } == .NFS4ERR_BADSESSION)
      _ = try RawClient(connection, owner: "mount").change(of: root)
    }
  }
}
