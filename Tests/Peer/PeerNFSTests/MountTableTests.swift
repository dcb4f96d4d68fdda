import ClusterWire
import Foundation
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Telemetry
import TestSupport
import Testing
import VFS

@testable import PeerNFS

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
      caller: Caller(
        principal: .none, address: [127, 0, 0, 1], isPrivileged: true, transport: .tls))
    let session = MountClient.Session(
      id: Sessionid4(high: clientid, low: 1), minorversion: 2, channel: channel)
    _ = store.withTable { $0.add(session, of: client) }
  }

  private static let caller = Caller(
    principal: .sys(uid: 1, gid: 2, gids: [3]), address: [127, 0, 0, 1], isPrivileged: true,
    transport: .plain)
  private static let sender = Sender(caller)
  private static let source = ObjectName(.directory, directory: handle, high: 1, low: 0)
  private var context: Call.Context { Self.context(of: 1) }

  private static func context(of clientid: Clientid4, by caller: Caller = caller) -> Call.Context {
    let context = Call.Context(Sender(caller))
    context.clientid = clientid
    context.set(handle)
    return context
  }

  private var isPinned: Bool { store.withTable { $0.pinCount > 0 } }

  private func open(_ key: MountOpen.Key = key, byteCount: Int = 1) throws -> Stateid4? {
    let entry = DirectoryObject.Entry(
      name: [1], cookie: 3, handle: key.handle, attributes: Fattr4())
    let pin = Pin(
      file: try #require(ListedFile(entry, .init(.init(id: 1)), in: Self.source)),
      slices: [ByteBuffer(repeating: 1, count: byteCount)], access: .READ, since: .zero,
      region: .init(export: 0, label: 7))
    return store.withTable { $0.open(key, by: Self.sender, pinning: pin) }
  }

  private func openForLong(byteCount: Int) throws -> Stateid4? {
    defer { store.withTable { $0.savePins(openedBefore: .zero) } }
    return try open(byteCount: byteCount)
  }

  /// - Returns: whether the MDS has to be told.
  @discardableResult
  private func close(_ stateid: Stateid4?) throws -> Bool {
    try store.withTable { try $0.close(stateid ?? .invalid, listedIn: Self.source, context) } != nil
  }

  /// Runs a PROXY_REOPEN, and `meanwhile` before its reply.
  private func reopen(
    _ verdict: PROXY_REOPEN4resok.ReopenStatus = .done, change: Changeid4 = 1, now: Instant = .zero,
    meanwhile: () throws -> Void = {}
  ) throws {
    let sent = try #require(store.withTable { $0.send(Self.key) })
    try meanwhile()
    var result = PROXY_REOPEN4resok.Result(verdict)
    if [.done, .overwritten].contains(verdict) { result.other = Self.mds(0).other }
    result.change = change
    _ = store.withTable { $0.settle(sent, by: result, now: now) }
  }

  private func relayOpen(_ reply: Stateid4, reads: Bool = true) -> Stateid4 {
    store.withTable { $0.opened(Self.key, as: reply, reads: reads, by: Self.sender) }
  }

  private func translate(_ stateid: Stateid4?) -> String {
    do {
      return "\(try store.withTable { try $0.translate(stateid ?? .invalid, context) })"
    } catch Detour.park(.reopening) {
      return "reopen"
    } catch {
      return "\(error)"
    }
  }

  /// Returns the store of the next process, and the size of the file that it finds.
  private func restart(in directory: String) throws -> (store: MountStore, fileBytes: Int) {
    let byteCount = try Data(contentsOf: URL(filePath: directory + "/mounts.records")).count
    let next = MountStore()
    next.restore("mounts", in: directory, problems: ProblemTracker(logger: quiet))
    return (next, byteCount)
  }

  @Test("the seqid rises by one with each OPEN, whether the peer or the MDS answers")
  func seqids() throws {
    let stateids = [try open(), try open(), relayOpen(Self.mds(1)), relayOpen(Self.mds(2))]
    #expect(stateids.map(\.?.seqid) == [1, 2, 3, 4])
    #expect(Set(stateids.map(\.?.other)).count == 1)
    #expect(translate(stateids[3]) == "\(Self.mds(2))")
    // The MDS must see that a CLOSE has been overtaken by an OPEN.
    #expect(translate(stateids[2]) == "\(Self.mds(1))")
    #expect(translate(stateids[1]) == "\(Self.mds(PROXY_REOPEN.seqid))")
    #expect(translate(stateids[0]).contains("OLD_STATEID"))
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
    try reopen()
    let reopened = Self.mds(afterOpenForWriting ? 1 : PROXY_REOPEN.seqid)
    #expect(translate(stateid) == "\(reopened)" && !isPinned)
    #expect(relayOpen(Self.mds(afterOpenForWriting ? 2 : 1)).seqid == (stateid?.seqid ?? 0) + 1)
  }

  @Test("the MDS hears of a close only if it may have the open, and changes wait for that")
  func closing() throws {
    var withheld: [UInt64] { store.withTable { $0.withhold { _ in false } } }
    #expect(try !close(open()) && withheld.isEmpty)
    let stateid = try open()
    try reopen { try close(stateid) }
    // A further brief open does not hide the close.
    #expect(try close(open()) && withheld == [Self.source.key])
    try reopen()
    #expect(withheld.isEmpty)
  }

  @Test("an overwritten version is pinned until anything newer matters", arguments: 0..<6)
  func overwritten(event: Int) throws {
    _ = try open()
    for _ in 0..<2 { try reopen(.overwritten) }
    #expect(try isPinned && open() == nil)
    switch event {
    case 0, 1: store.withTable { $0.show(event == 0 ? nil : 1, of: Self.handle, to: 1) }
    case 2: _ = relayOpen(Self.mds(1), reads: false)
    case 3: try reopen(.overwritten, change: 2)
    case 4:
      let other = MountOpen.Key(clientid: 1, owner: [8], handle: Self.handle)
      let settled = MountOpen(key: other, stateid: Self.mds(1, 2), opener: Self.sender)
      store.withTable { $0.apply(.open(other, settled)) }
      try reopen(.overwritten)
    default: try reopen(.overwritten, now: .zero + Pin.overwrittenLifetime)
    }
    #expect(!isPinned)
  }

  @Test("a user who has lost the permission keeps a pin only for a limited time")
  func refused() throws {
    _ = try open()
    try reopen(.refused)
    #expect(isPinned)
    try reopen(.refused, now: .zero + Pin.overwrittenLifetime)
    #expect(!isPinned)
  }

  @Test(
    "the MDS copies no file that the client reads from a pin",
    arguments: [PROXY_REOPEN4resok.ReopenStatus.overwritten, .gone, .refused])
  func copy(verdict: PROXY_REOPEN4resok.ReopenStatus) throws {
    let stateid = try #require(try open())
    try reopen(verdict)
    let context = context
    context.asked = [Self.key]
    let result = Result {
      try store.withTable { try $0.translate(stateid, for: .OP_COPY, context) }
    }
    #expect("\(result)".contains("XDEV"))
  }

  @Test("a pin is hidden from another client, address or kind of port")
  func foreign() throws {
    _ = try open()
    try reopen(.gone)
    var callers = [Caller](repeating: Self.caller, count: 4)
    callers[2].isPrivileged = false
    callers[3].address = [10, 0, 0, 1]
    let found = zip(callers, [1, 2, 1, 1] as [Clientid4]).map { caller, clientid in
      store.withTable { $0.pinned(Self.handle, for: Self.context(of: clientid, by: caller)) != nil }
    }
    #expect(found == [true, false, false, false])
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

  @Test("a pin does not hide a write that a restarted MDS has acknowledged")
  func writtenAfterRestart() throws {
    _ = try open()
    add(client: 2)
    var key = Self.key
    key.clientid = 2
    let sent = try #require(store.withTable { $0.reclaim(key) == nil ? nil : $0.send(key) })
    var result = PROXY_REOPEN4resok.Result(.overwritten)
    result.other = Self.mds(0).other
    _ = store.withTable { $0.settle(sent, by: result, now: .zero) }
    #expect(!isPinned)
  }

  @Test(
    "a pin does not hide a write that was acknowledged while the peer had only other leases",
    arguments: [false, true], [PROXY_REOPEN4resok.ReopenStatus.overwritten, .gone])
  func writtenWithoutLease(hasLease: Bool, verdict: PROXY_REOPEN4resok.ReopenStatus) throws {
    _ = try open()
    try reopen(verdict) {
      store.withTable { table in
        table.outdateUnconfirmedPins(now: .zero) { hasLease || $1.label != 7 ? .seconds(5) : .zero }
      }
    }
    #expect(isPinned == (hasLease || verdict == .gone))
  }

  @Test("a pin does not hide a write that has outwaited a slow reopen", arguments: [4, 6])
  func slowReopen(seconds: Int) throws {
    _ = try open()
    try reopen(.overwritten) {
      store.withTable { table in
        table.outdateUnconfirmedPins(now: .zero) { _, _ in .seconds(5) }
        table.outdateUnconfirmedPins(now: .seconds(seconds)) { _, _ in nil }
      }
    }
    #expect(isPinned == (seconds < 5))
  }

  @Test("a random history keeps the invariants and leaves nothing behind", arguments: 1...10)
  func randomHistory(seed: Int) throws {
    var random = SplitMix64(seed: UInt64(seed))
    var context = context
    var requests: [MountTable.Sent] = []
    let verdicts: [PROXY_REOPEN4resok.ReopenStatus] = [
      .done, .overwritten, .gone, .refused, .undecided,
    ]
    for _ in 0..<500 {
      let clientid = context.clientid
      let keys = [7, 8].map { MountOpen.Key(clientid: clientid, owner: [$0], handle: Self.handle) }
      let key = keys[.random(in: keys.indices, using: &random)]
      switch Int.random(in: 0..<16, using: &random) {
      case 0..<4: _ = try open(key)
      case 4..<7:
        let stateid = store.withTable { $0.opens[key]?.stateid } ?? .invalid
        _ = try? store.withTable { try $0.close(stateid, listedIn: Self.source, context) }
      case 7..<9: if let sent = store.withTable({ $0.send(key) }) { requests.append(sent) }
      case 9..<12:
        guard let sent = requests.popLast() else { continue }
        var result = PROXY_REOPEN4resok.Result(verdicts.randomElement(using: &random) ?? .done)
        if result.verdict == .done || result.verdict == .overwritten {
          result.other = Self.mds(0, UInt64(sent.key.owner[0])).other
        }
        _ = store.withTable { $0.settle(sent, by: result, now: .zero) }
      case 12:
        let stateid = Self.mds(1, UInt64(key.owner[0]))
        let reads = Bool.random(using: &random)
        _ = store.withTable { $0.opened(key, as: stateid, reads: reads, by: Self.sender) }
      case 13: store.withTable { $0.show(nil, of: Self.handle, to: clientid) }
      case 14: _ = store.withTable { $0.reclaim(key) }
      default:
        // The MDS restarts.
        requests = []
        add(client: clientid + 1)
        context = Self.context(of: clientid + 1)
      }
      for key in keys { store.withTable { $0.assertInvariants(of: key) } }
    }
    store.withTable { $0.apply(.client(context.clientid, nil)) }
    #expect(store.withTable { $0.snapshot.isEmpty })
  }

  @Test("pinned bytes are bounded, and a close frees them")
  func pins() throws {
    let first = try #require(try open(byteCount: MountTable.pinLimitBytes))
    let other = MountOpen.Key(clientid: 1, owner: [8], handle: Self.handle)
    #expect(try open(other) == nil)
    try close(first)
    #expect(try open(other) != nil)
  }

  @Test("the next process has the same table, from a file that does not grow")
  func restored() throws {
    try withTemporaryDirectory { directory in
      store.restore("mounts", in: directory, problems: ProblemTracker(logger: quiet))
      for _ in 0..<200 { try close(openForLong(byteCount: 100_000)) }
      let stateid = try openForLong(byteCount: 3)
      let (next, fileBytes) = try restart(in: directory)
      #expect(fileBytes < 300_000)
      #expect(next.withTable { $0.clients } == store.withTable { $0.clients })
      let restored = next.withTable { $0.send(Self.key) }
      #expect(restored?.open?.opener == Self.sender && restored?.open?.stateid == stateid)
      #expect(restored?.open?.isOutdated == true)
      #expect(restored?.pin?.data == ByteBuffer(repeating: 1, count: 3))
      #expect(next.withTable { $0.unsettled.count } == 1)
    }
  }

  @Test("a recent open is stored without its file, which the next process seeks in its cache")
  func recentOpen() throws {
    try withTemporaryDirectory { directory in
      store.restore("mounts", in: directory, problems: ProblemTracker(logger: quiet))
      let stateid = try open(byteCount: 5000)
      let (next, fileBytes) = try restart(in: directory)
      #expect(fileBytes < 5000)
      #expect(next.withTable { $0.unloadedPins.map(\.key) } == [Self.key])
      next.withTable { $0.loadPin(Self.key, nil) }
      next.withTable { $0.assertInvariants(of: Self.key) }
      let restored = try #require(next.withTable { $0.send(Self.key) })
      #expect(restored.open?.stateid == stateid && restored.pin == nil)
    }
  }

  @Test("a pin that stands in for its file is stored at once")
  func standIn() throws {
    try withTemporaryDirectory { directory in
      store.restore("mounts", in: directory, problems: ProblemTracker(logger: quiet))
      _ = try open(byteCount: 5000)
      try reopen(.gone)
      let pin = try restart(in: directory).store.withTable { $0.send(Self.key)?.pin }
      #expect(pin?.data == ByteBuffer(repeating: 1, count: 5000))
    }
  }

  @Test("the contents of a closed file are erased, and their space is given back")
  func erasure() throws {
    try withTemporaryDirectory { directory in
      store.restore("mounts", in: directory, problems: ProblemTracker(logger: quiet))
      let keys = (0..<8).map { MountOpen.Key(clientid: 1, owner: [$0], handle: Self.handle) }
      let stateids = try keys.map { try open($0, byteCount: 1 << 20) }
      store.withTable { $0.savePins(openedBefore: .zero) }
      let file = URL(filePath: directory + "/mounts.records")
      try #require(try Data(contentsOf: file).count > 8 << 20)
      for stateid in stateids { try close(stateid) }
      #expect(try Data(contentsOf: file).firstRange(of: Data(repeating: 1, count: 8)) == nil)
      store.maintain()
      #expect(try Data(contentsOf: file).count < 5000)
    }
  }

  /// One record of each kind, by format. Never change a released sample.
  private static let samples = [
    2: """
    cDJwbW91AAIAAAAEAAAAAQAAAAAAAAABAAAAAQAAAAAAAAABAAAAAAAAAAUAAAAEbm9kZQAAAAAAAAAAAAAABH8AAAEA
    AAABAAAAAQAAAAAAAAAAAAAAAQAAAAAAAAABAAAAAAAAAAYAAAACAAAAAAAAEAAAACAAAAAIAAAAAAgAAAAQAAAAAAAA
    AAIAAAAAAAAAAQAAAAEHAAAAAAAABGZpbGUAAAABAAAAAwAAAAAAAAAKAAAACQAAAAEAAAAYAAAAAAAAAAAAAAABAAAA
    AgAAAAEAAAADAAAABH8AAAEAAAABAAAAAQAAAAAAAAAAAAAAAQAAAAAAAAALAAAACQAAAAIAAAAAAAAAAAAAAAEAAAAB
    AAAAAAAAAAwAAAADAAAAAAAAAAEAAAABBwAAAAAAAARmaWxlAAAAAQAAAAAAAAABAAAAAAAAAAEAAAABAAAAAQAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAABGZpbGUAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAENFkaXIAAAACAAAAAAAAAAMAAAAAAAAABAAAAAEAAAADYWJjAAAAAAQAAAAAAAAAAQAAAAEHAAAAAAAA
    BGZpbGUAAAABAAAAAQAAABDRZGlyAAAAAgAAAAAAAAADAAAAAAAAAAQ=
    """,
    3: """
    cDJwbW91AAMAAAAAAAAAAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAABAAAAAAAAAAAAAAAA
    AAAAfAAAAAEAAAAAAAAAAQAAAAEAAAAAAAAAAQAAAAAAAAAFAAAABG5vZGUAAAAAAAAAAAAAAAR/AAABAAAAAQAAAAEA
    AAAAAAAAAAAAAAEAAAAAAAAAAQAAAAAAAAAGAAAAAgAAAAAAABAAAAAgAAAACAAAAAAIAAAAEAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAQAAAAAAAAAAAAAAAAAAAJQAAAACAAAAAAAAAAEAAAAB
    BwAAAAAAAARmaWxlAAAAAQAAAAMAAAAAAAAACgAAAAkAAAABAAAAGAAAAAAAAAAAAAAAAQAAAAIAAAABAAAAAwAAAAR/
    AAABAAAAAQAAAAEAAAAAAAAAAAAAAAEAAAAAAAAACwAAAAkAAAACAAAAAAAAAAAAAAABAAAAAQAAAAAAAAAMAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAEAAAAAAAAAAAAAAAAAAACcAAAABQAAAAAAAAABAAAAAQcAAAAAAAAEZmlsZQAAAAEAAAAE
    AmRpcgAAAAIAAAAAAAAAAwAAAAAAAAAEAAAAAAAAAAEAAAABAAAAAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAABGZpbGUAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAABAAAAAQAAAANhYmMAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAABAAAA
    AAAAAAAAAAAAAAAAQAAAAAYAAAAAAAAAAQAAAAEHAAAAAAAABGZpbGUAAAABAAAAAQAAAAQCZGlyAAAAAgAAAAAAAAAD
    AAAAAAAAAAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
    """,
  ]

  @Test("a table of each format is restored", arguments: [2, 3], [1, 2])
  func sample(format: Int, restarts: Int) throws {
    let text = try #require(Self.samples[format])
    let sample = try #require(Data(base64Encoded: text, options: .ignoreUnknownCharacters))
    try withTemporaryDirectory { directory in
      // A process can be killed between writing a journal and removing the records.
      try Data().write(to: URL(filePath: directory + "/mounts.records"))
      try sample.write(to: URL(filePath: directory + (format == 2 ? "/mounts" : "/mounts.records")))
      if restarts == 2 { _ = try restart(in: directory) }
      let next = try restart(in: directory).store
      #expect(try FileManager.default.contentsOfDirectory(atPath: directory) == ["mounts.records"])
      let table = next.withTable { $0 }
      let open = try #require(table.opens[Self.key])
      #expect(table.clients[1]?.sessions.map(\.id) == [Sessionid4(high: 1, low: 6)])
      #expect(open.opener.caller.principal == Self.caller.principal)
      #expect(open.stateid == Self.mds(3, 10))
      #expect(open.localCount == 2 && open.verdict == .overwritten && open.statedChange == 12)
      #expect(table.unsettled.count == 1)
      #expect(next.withTable { $0.send(Self.key)?.pin?.data } == ByteBuffer(string: "abc"))
      // The previous release reads what a peer leaves when it stops.
      next.handOver()
      #expect(try FileManager.default.contentsOfDirectory(atPath: directory) == ["mounts"])
      let journal = try Data(contentsOf: URL(filePath: directory + "/mounts"))
      let released = Data(base64Encoded: Self.samples[2] ?? "", options: .ignoreUnknownCharacters)
      #expect(journal == released)
    }
  }

  @Test("a table that cannot be written is reported, and a missing one is written again")
  func unwritable() throws {
    try withTemporaryDirectory { directory in
      let problems = ProblemTracker(logger: quiet)
      let path = directory + "/missing/mounts.records"
      store.restore("mounts", in: directory + "/missing", problems: problems)
      #expect(try open() != nil)
      store.maintain()
      #expect(problems.active.map(\.kind) == ["mount_table_unwritable"])
      try FileManager.default.createDirectory(
        atPath: directory + "/missing", withIntermediateDirectories: false)
      for _ in 0..<2 {
        store.maintain()
        try FileManager.default.removeItem(atPath: path)
      }
    }
  }
}
