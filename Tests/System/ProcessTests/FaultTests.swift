import Foundation
import Glibc
import Lab
import LabTraits
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Faults", .timeLimit(.minutes(3)))
  struct FaultTests {
    @Test(
      "a full, failing or slow cache disk causes no failed READ and no wrong data", .needs("gcc"),
      arguments: FaultyMachine.Fault.allCases)
    func disk(fault: FaultyMachine.Fault) async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let machine = try await FaultyMachine(cluster)
      cluster.peer.prefix = machine.prefix
      var peer = try await cluster.peer.start { $0.cache.memoryBytes = 0 }
      if fault == .reads || fault == .slow {
        try await cluster.stranger.inside { try PeerReader(cluster, owner: "a").readWhole() }
        try await peer.waitUntilLargeIsOnDisk()
        // Even without a memory cache, a peer keeps its newest blocks in memory until it restarts.
        await peer.kill()
        peer = try await cluster.peer.start()
      }
      try machine.begin(fault)
      for owner in ["b", "c"] {
        try await cluster.stranger.inside { try PeerReader(cluster, owner: owner).readWhole() }
      }
      if fault == .reads {
        #expect(try await peer.metric("fetched_data_bytes_total") > 0, "no disk read failed")
      }
      if fault == .writes || fault == .full {
        // The peer batches blocks briefly before it writes them.
        try await eventually("the peer bypasses its disk and logs that") {
          try await peer.peerDetail().cache.pass_through
            && peer.logTail.contains("cache")
        }
      }
      try machine.end(fault)
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "d").readWhole() }
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("a peer fetches blocks again after bit flips or truncation in its cache files")
    func damage() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      var peer = try await cluster.peer.start()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "a").readWhole() }
      try await peer.waitUntilLargeIsOnDisk()
      await peer.kill()
      for file in try cluster.corruptCacheFiles() {
        try file.truncate(atOffset: try file.seekToEnd() * 9 / 10)
        try file.close()
      }
      peer = try await cluster.peer.start()
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "b").readWhole() }
      #expect(try await peer.peerDetail().cache.corrupt > 0)
      #expect(mds.isRunning)
    }

    enum Cut: CaseIterable, Sendable {
      case fromPeer, fromMDS, both, hangingMDS
    }

    /// The cases run concurrently because they mostly wait for leases to expire.
    @Test("a partitioned peer serves no stale data once the MDS has admitted a writer")
    func cuts() async throws {
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for cut in Cut.allCases { tasks.addTask { try await Self.write(during: cut) } }
        try await tasks.waitForAll()
      }
    }

    private static func write(during cut: Cut) async throws {
      let (cluster, mds) = try await Cluster.startMDS {
        $0.export.isWritable = true
        $0.leaseSeconds = 5
      }
      chmod(cluster.exportPath + "/large", 0o666)
      let peer = try await cluster.peer.start()
      let (started, refused, written) = (Flag(), Flag(), Flag())
      async let reading = cluster.stranger.inside {
        try OldByteReader(cluster: cluster).read(
          started: started, refused: refused, written: written)
      }
      // Stop the reader even if the writer fails.
      defer { written.set() }
      try await eventually("the client reads from the peer") { started.isSet }
      if cut == .fromPeer || cut == .both { try await cluster.peerNode.forget(cluster.mdsNode) }
      if cut == .fromMDS || cut == .both { try await cluster.mdsNode.forget(cluster.peerNode) }
      if cut == .hangingMDS { mds.stop() }
      // The writer runs on the MDS's node, so the partition does not affect it. It waits while the
      // MDS is paused, which lasts until the peer stops serving.
      async let writing: Void = cluster.mdsNode.inside {
        defer { written.set() }
        try RawClient(to: cluster.mdsNode.address, seconds: 90)
          .overwrite("large", with: [1, 2, 3, 4])
      }
      if cut == .hangingMDS {
        // Keep the MDS paused until the lease has expired by the peer's own clock.
        try await eventually("the peer stops serving") { refused.isSet }
        mds.resume()
      }
      try await writing
      let end = try await reading
      #expect(end.oldCount > 0, "\(cut)")
      #expect(end.staleCount == 0, "\(cut)")
      if cut == .fromPeer || cut == .both { try await cluster.peerNode.remember(cluster.mdsNode) }
      if cut == .fromMDS || cut == .both { try await cluster.mdsNode.remember(cluster.peerNode) }
      try await eventually("the peer is back", within: .seconds(40)) {
        try await peer.peerDetail().registered
      }
      // The peer's lease may be about to expire, so retry after a refusal or a disconnect.
      let now = try await cluster.stranger.inside { try firstReply(cluster) }
      #expect(now == [1, 2, 3, 4], "\(cut)")
    }

    /// The supervisor is frozen too, so the peer is not killed and its connections stay open.
    @Test("a peer that was frozen for longer than its lease serves no stale data on resuming")
    func frozen() async throws {
      let (cluster, mds, peer) = try await Cluster.start {
        $0.export.isWritable = true
        $0.leaseSeconds = 5
      }
      chmod(cluster.exportPath + "/large", 0o666)
      let (started, written, sent) = (Flag(), Flag(), Flag())
      async let isStale = cluster.stranger.inside {
        defer { sent.set() }
        return try isServedOldData(cluster, started: started, after: written, sent: sent)
      }
      defer { written.set() }
      try await eventually("the client has read from the peer") { started.isSet }
      peer.stop()
      try await cluster.mdsNode.inside {
        try RawClient(to: cluster.mdsNode.address, seconds: 90)
          .overwrite("large", with: [1, 2, 3, 4])
      }
      written.set()
      try await eventually("a READ waits at the peer") { sent.isSet }
      peer.resume()
      #expect(try await !isStale)
      #expect(mds.isRunning)
    }

    /// `ChangeWatchTests` covers how a detected change is handled. This test checks that the MDS
    /// detects it and notifies the peers. The delay depends on the machine, so the timeouts only
    /// catch events that never happen.
    @Test("the MDS detects a local change to a file, and peers stop serving the old data")
    func changedLocally() async throws {
      let (cluster, mds, peer) = try await Cluster.start { $0.leaseSeconds = 5 }
      try await cluster.stranger.inside {
        let reader = try PeerReader(cluster, owner: "reader")
        let old = try reader.read(count: 4)
        let file = try FileHandle(
          forUpdating: URL(fileURLWithPath: cluster.exportPath + "/large"))
        try file.write(contentsOf: [1, 2, 3, 4])
        let end = ContinuousClock.now + .seconds(20)
        while (try? reader.read(count: 4)) == old {
          guard ContinuousClock.now < end else { throw LabError("the data is still stale") }
          usleep(10_000)
        }
        // A process that has the file open could change it undetected, so peers do not serve it
        // until it is closed.
        let late = try PeerReader(cluster, owner: "late")
        #expect(throws: (any Error).self) { try late.read(count: 4) }
        try file.close()
        // The peer may still be returning its state for the old version. Also, a client that
        // forgets its layouts gets no new ones for a while.
        #expect(try firstReply(cluster) == [1, 2, 3, 4])
      }
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("setting the clock forward or back by an hour has no effect", .needs("gcc"))
    func clocks() async throws {
      async let ahead: Void = Self.setClock(seconds: 3600)
      async let back: Void = Self.setClock(seconds: -3600)
      _ = try await (ahead, back)
    }

    private static func setClock(seconds: Int) async throws {
      let cluster = try await Cluster.create()
      let machine = try await FaultyMachine(cluster)
      cluster.mds.prefix = machine.prefix
      cluster.peer.prefix = machine.prefix
      let mds = try await cluster.mds.start { $0.leaseSeconds = 5 }
      let peer = try await cluster.peer.start()
      let start = try await peer.status().uptimeSeconds
      try await cluster.withBystander(at: .mds) {
        try machine.setClock(seconds: seconds)
        try await eventually("the lease time plus one second has passed") {
          try await peer.status().uptimeSeconds >= start + 6
        }
      }
      #expect(try await peer.peerDetail().registered)
      #expect(mds.isRunning)
      #expect(!peer.logTail.contains("trying again") && !peer.logTail.contains("lost"))
      try await cluster.stranger.inside { try PeerReader(cluster, owner: "a").readWhole() }
    }
  }
}

extension Node {
  /// Drops all packets to another node. Packets from that node still arrive.
  func forget(_ other: Node) async throws {
    try await run(["ip", "route", "add", "blackhole", other.address + "/32"])
  }

  func remember(_ other: Node) async throws {
    try await run(["ip", "route", "del", "blackhole", other.address + "/32"])
  }
}

/// Returns the first bytes of `large` that the peer serves to a new client.
private func firstReply(_ cluster: Cluster) throws -> [UInt8]? {
  var bytes: [UInt8]?
  try blockUntil("the peer serves a new client") {
    bytes = try? PeerReader(cluster).read(count: 4)
    return bytes != nil
  }
  return bytes
}

/// Reads the start of `large` from a peer, and again once `written` is set.
/// - Returns: whether the second reply has the data of the first.
private func isServedOldData(
  _ cluster: Cluster, started: Flag, after written: Flag, sent: Flag
) throws -> Bool {
  let reader = try PeerReader(cluster, owner: "reader")
  let old = try reader.read(count: 64)
  started.set()
  while !written.isSet { usleep(1_000) }
  let client = reader.atPeer
  let request = client.request(slot: 0) {
    $0.append(PUTFH.self, PUTFH4args(object: reader.handle))
    $0.append(READ.self, READ4args(stateid: reader.stateid, offset: 0, count: 64))
  }
  client.connection.sendRecord(client.call(request).record)
  sent.set()
  return try client.connection.receiveRecord()?.readableBytesView.suffix(64).elementsEqual(old)
    ?? false
}

/// Reads the same range from a peer until the peer refuses or the data changes.
private struct OldByteReader {
  struct End: Sendable {
    var oldCount = 0
    /// The number of READs that were sent after the write and returned old data.
    var staleCount = 0
  }

  let cluster: Cluster

  func read(started: Flag, refused: Flag, written: Flag) throws -> End {
    let reader = try PeerReader(cluster, owner: "reader")
    let old = Array(Cluster.large.prefix(4))
    var end = End()
    while true {
      let isWritten = written.isSet
      guard let bytes = try? reader.read(count: 4) else {
        // A real client would now read from the MDS.
        refused.set()
        if isWritten { return end }
        usleep(5_000)
        continue
      }
      guard bytes == old else { return end }
      if isWritten {
        end.staleCount += 1
        return end
      }
      end.oldCount += 1
      started.set()
      usleep(2_000)
    }
  }
}
