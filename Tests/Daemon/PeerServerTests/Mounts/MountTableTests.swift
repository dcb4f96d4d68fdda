import ClusterWire
import Foundation
import NFSState
import NFSv4
import NIOCore
import Support
import Telemetry
import TestSupport
import Testing
import VFS

@testable import PeerServer

@Suite struct MountTableTests {
  private static let handle = NfsFh4(ByteBuffer(string: "file"))
  private static let key = MountOpen.Key(clientid: 1, owner: [7], handle: handle)
  private let store = MountStore()

  init() { add(client: 1) }

  private static func mds(_ seqid: UInt32, _ number: UInt64 = 1) -> Stateid4 {
    Stateid4(seqid: seqid, other: StateidOther(high: number, low: 9))
  }

  private func add(client clientid: Clientid4, verifier: Verifier4 = 1) {
    let channel = ChannelAttrs4(
      requestBytes: 4096, replyBytes: 4096, cachedBytes: 4096, operations: 8, slots: 8)
    let client = MountClient(
      clientid: clientid, owner: ClientOwner4(verifier: verifier, ownerid: [1]),
      caller: Caller(principal: .none, address: [127, 0, 0, 1], transport: .tls))
    let session = MountClient.Session(
      id: Sessionid4(high: clientid, low: 1), minorversion: 2, channel: channel)
    _ = store.withTable { $0.add(session, of: client) }
  }

  private func open(_ key: MountOpen.Key = key, byteCount: Int = 1) throws -> Stateid4? {
    let entry = DirectoryObject.Entry(
      name: [1], cookie: 3, handle: key.handle, attributes: Fattr4())
    let name = ObjectName(.directory, directory: key.handle, high: 1, low: 0)
    let assumption = MountOpen.Assumption(
      file: try #require(ListedFile(entry, .init(.init(id: 1)), in: name)),
      contents: FileContents(BlockFile(handle: key.handle, change: 1, size: 1, blockBytes: 4096)),
      openedAt: Nfstime4(seconds: 0, nseconds: 0),
      pinned: ByteBuffer(repeating: 1, count: byteCount))
    return store.withTable {
      $0.open(key, by: .sys(uid: 1, gid: 2, gids: [3]), assuming: assumption)
    }
  }

  private func relayOpen(_ reply: Stateid4, reads: Bool = true) -> Stateid4 {
    store.withTable { $0.opened(Self.key, as: reply, reads: reads, by: .none) }
  }

  private func translate(_ stateid: Stateid4?) -> String {
    do throws(Detour) {
      return "\(try store.translate(stateid ?? .invalid, of: 1))"
    } catch {
      if case .park(.reopening) = error { return "reopen" }
      return "\(error)"
    }
  }

  @Test("the seqid rises by one with each OPEN, whether the peer or the MDS answers")
  func seqids() throws {
    let stateids = [try open(), try open(), relayOpen(Self.mds(1)), relayOpen(Self.mds(2))]
    #expect(stateids.map(\.?.seqid) == [1, 2, 3, 4])
    #expect(Set(stateids.map(\.?.other)).count == 1)
    #expect(translate(stateids[3]) == "\(Self.mds(2))")
    // The MDS must see that a CLOSE has been overtaken by an OPEN.
    #expect(translate(stateids[2]) == "\(Self.mds(1))")
    #expect(translate(stateids[1]).contains("OLD_STATEID"))
    #expect(try open() == nil)
  }

  @Test("a reply that the MDS repeats gives the same stateid")
  func retry() throws {
    _ = try open()
    #expect(relayOpen(Self.mds(1)) == relayOpen(Self.mds(1)))
  }

  @Test("the MDS's stateid passes unchanged if the MDS answers first, also for a new open")
  func relayedFirst() {
    for stateid in [Self.mds(1), Self.mds(2), Self.mds(1, 2)] {
      #expect(relayOpen(stateid) == stateid)
      #expect(translate(stateid) == "\(stateid)")
    }
  }

  @Test("the MDS learns of read access before a call uses it", arguments: [false, true])
  func reopening(afterOpenForWriting: Bool) throws {
    var stateid = try open()
    if afterOpenForWriting { stateid = relayOpen(Self.mds(1), reads: false) }
    #expect(translate(stateid) == "reopen")
    let reopened = Self.mds(afterOpenForWriting ? 2 : 1)
    #expect(store.withTable { $0.reopened(Self.key, as: reopened, isMixed: false) })
    #expect(translate(stateid) == "\(reopened)")
    #expect(relayOpen(Self.mds(reopened.seqid + 1)).seqid == (stateid?.seqid ?? 0) + 1)
  }

  @Test(
    "an open can be reclaimed after the MDS has restarted, but not the client", arguments: [1, 2])
  func reclaim(verifier: Verifier4) throws {
    _ = try open()
    add(client: 2, verifier: verifier)
    var key = Self.key
    key.clientid = 2
    #expect(store.withTable { $0.reclaim(key) }?.seqid == (verifier == 1 ? 1 : nil))
    #expect(store.withTable { Array($0.clients.keys) } == [2])
  }

  @Test("pinned bytes are bounded, and a close frees them")
  func pins() throws {
    let first = try #require(try open(byteCount: MountTable.pinLimitBytes))
    let other = MountOpen.Key(clientid: 1, owner: [8], handle: Self.handle)
    #expect(try open(other) == nil)
    store.withTable { $0.apply(.openEnded(first.other)) }
    #expect(try open(other) != nil)
  }

  @Test("the next process has the same table, from a journal that does not grow")
  func journal() throws {
    try withTemporaryDirectory { directory in
      let (path, problems) = (directory + "/mounts", ProblemTracker(logger: quiet))
      store.restore(from: path, problems: problems)
      for _ in 0..<10_000 {
        let stateid = try #require(try open())
        store.withTable { $0.apply(.openEnded(stateid.other)) }
      }
      _ = try open()
      let stateid = relayOpen(Self.mds(1))
      let saved = try Data(contentsOf: URL(fileURLWithPath: path))
      #expect(saved.count < 400_000)
      // The process was killed in the middle of a further record.
      try (saved + [0, 0, 0, 3, 1]).write(to: URL(fileURLWithPath: path))
      let next = MountStore()
      next.restore(from: path, problems: problems)
      #expect(next.withTable { $0.clients } == store.withTable { $0.clients })
      #expect(next.withTable { $0.opens.values.map(\.opener) } == [.sys(uid: 1, gid: 2, gids: [3])])
      #expect(try next.translate(stateid, of: 1) == Self.mds(1))
    }
  }

  @Test("a journal that cannot be written is reported, and a missing one is written again")
  func unwritable() throws {
    try withTemporaryDirectory { directory in
      let problems = ProblemTracker(logger: quiet)
      store.restore(from: directory + "/missing/mounts", problems: problems)
      #expect(try open() != nil)
      store.maintain()
      #expect(problems.active.map(\.kind) == ["mount_table_unwritable"])
      try FileManager.default.createDirectory(
        atPath: directory + "/missing", withIntermediateDirectories: false)
      store.maintain()
      try FileManager.default.removeItem(atPath: directory + "/missing/mounts")
      store.maintain()
      #expect(FileManager.default.fileExists(atPath: directory + "/missing/mounts"))
    }
  }
}
