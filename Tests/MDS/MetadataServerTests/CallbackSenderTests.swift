import Logging
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import Synchronization
import TestSupport
import Testing
import XDR

@testable import MetadataServer
@testable import NFSServer
@testable import NFSSessions
@testable import NFSState

/// A client's end of a backchannel, with replies supplied by the test.
private final class ScriptedPath: CallbackPath {
  enum Reply {
    /// The statuses of CB_SEQUENCE and of the callback operation.
    case statuses(Nfsstat4, Nfsstat4)
    case failure(any Error)
  }

  /// A recorded call: its slot, sequence ID and operation number.
  struct Call: Equatable {
    var slotid: UInt32
    var sequenceid: UInt32
    var opnum: UInt32
  }

  private let loop: any EventLoop
  private let state = Mutex<(replies: [Reply], calls: [Call])>(([], []))

  /// The reply to use once the scripted replies are exhausted.
  private let last: Reply

  init(_ loop: any EventLoop, _ replies: [Reply], last: Reply) {
    self.loop = loop
    self.last = last
    state.withLock { $0.replies = replies }
  }

  var calls: [Call] { state.withLock { $0.calls } }

  func call(
    program: UInt32, version: UInt32, procedure: UInt32, credential: OpaqueAuth,
    arguments: ByteBuffer, payload: [ByteBuffer], timeout: TimeAmount
  ) -> EventLoopFuture<ByteBuffer> {
    var decoder = XDRDecoder(arguments)
    guard (try? CbCompoundArguments(from: &decoder)) != nil, (try? decoder.uint32()) != nil,
      let sequence = try? CB_SEQUENCE4args(from: &decoder), let opnum = try? decoder.uint32()
    else { return loop.makeFailedFuture(XDRError.truncated) }
    let answer = state.withLock { state -> Reply in
      state.calls.append(
        Call(slotid: sequence.slotid, sequenceid: sequence.sequenceid, opnum: opnum))
      return state.replies.isEmpty ? last : state.replies.removeFirst()
    }
    switch answer {
    case .failure(let error): return loop.makeFailedFuture(error)
    case .statuses(let first, let second):
      var encoder = XDREncoder()
      (first == .NFS4_OK ? second : first).encode(to: &encoder)
      encoder.count(0)
      encoder.count(first == .NFS4_OK ? 2 : 1)
      encoder.uint32(CB_SEQUENCE.opnum.rawValue)
      first.encode(to: &encoder)
      if first == .NFS4_OK {
        CB_SEQUENCE4resok(
          sessionid: sequence.sessionid, sequenceid: sequence.sequenceid,
          slotid: sequence.slotid, highestSlotid: 1, targetHighestSlotid: 1
        ).encode(to: &encoder)
        encoder.uint32(opnum)
        second.encode(to: &encoder)
      }
      return loop.makeSucceededFuture(encoder.finishContiguous())
    }
  }
}

/// A callback sender with one client, whose clock is advanced by the test.
private final class Bench: Sendable {
  let sessions: SessionService
  let clientid: Clientid4
  let path: ScriptedPath
  let settled: AsyncStream<CallbackOutcome>
  let sender: CallbackSender
  let clock: Mutex<NIODeadline>
  let isConnected = Atomic<Bool>(true)

  init(
    _ replies: [ScriptedPath.Reply] = [],
    last: ScriptedPath.Reply = .statuses(.NFS4_OK, .NFS4_OK)
  ) throws {
    let loop = MultiThreadedEventLoopGroup.singleton.any()
    let sessions = SessionService(
      identity: ServerIdentity(
        owner: ServerOwner4(minorId: 0, majorId: [1]), scope: [], roles: .USE_PNFS_MDS,
        implementation: nil, instance: 1, leaseSeconds: 90),
      now: { .zero }, hasState: { _ in false }, onDropped: { _ in })
    let channel = ChannelAttrs4(
      headerpadsize: 0, maxrequestsize: 4096, maxresponsesize: 4096, maxresponsesizeCached: 0,
      maxoperations: 2, maxrequests: 2, rdmaIrd: nil)
    let made = sessions.withTable { table in
      Result { () throws(Nfsstat4) -> Clientid4 in
        var random = SystemRandomNumberGenerator()
        let client = try table.exchangeId(
          EXCHANGE_ID4args(
            clientowner: ClientOwner4(verifier: 1, ownerid: [1]), flags: [], stateProtect: .none,
            clientImplId: nil), principal: .none, address: [], now: .zero, isPrivileged: true)
        _ = try table.createSession(
          CREATE_SESSION4args(
            clientid: client.clientid, sequence: client.sequenceid, flags: .CONN_BACK_CHAN,
            foreChanAttrs: channel, backChanAttrs: channel, cbProgram: 1, secParms: [.none]),
          minorversion: 1, principal: .none, connection: 5, now: .zero, random: &random)
        return client.clientid
      }
    }
    let path = ScriptedPath(loop, replies, last: last)
    let (settled, source) = AsyncStream<CallbackOutcome>.makeStream()
    let shared = Shared()
    sender = CallbackSender(
      sessions: sessions, layoutType: .NFSV4_1_FILES, loop: loop,
      logger: quiet,
      // Other tests share the event loop.
      now: { shared.bench?.clock.withLock { $0 } ?? .now() }, retryDelay: .milliseconds(1),
      connection: { _ in shared.bench?.isConnected.load(ordering: .relaxed) == true ? path : nil },
      settle: { source.yield($1) })
    clientid = try made.get()
    self.sessions = sessions
    self.path = path
    self.settled = settled
    clock = Mutex(.now())
    shared.set(self)
  }

  private final class Shared: Sendable {
    private struct Weak: Sendable { weak var bench: Bench? }
    private let held = Mutex(Weak())
    var bench: Bench? { held.withLock { $0.bench } }
    func set(_ bench: Bench) { held.withLock { $0.bench = bench } }
  }

  func pass(_ time: TimeAmount) { clock.withLock { $0 = $0 + time } }

  /// Returns a directive that recalls one of the client's delegations.
  /// - Parameter isEarly: whether the reply that grants the delegation is still in flight, so that
  ///   the client may not know it yet.
  func recall(isEarly: Bool = false) throws -> MetadataDirective {
    var state = MetadataState<Int>(instance: 1)
    let file = NfsFh4(ByteBuffer(integer: UInt64(1)))
    _ = state.delegations.delegate(file, change: 1, to: clientid, in: &state.index)
    if isEarly {
      state.delegations.recordGrantingCall(of: file, clientid: clientid, by: CallID(try request(1)))
    }
    return try #require(state.contentChanged(file, change: 2, now: .zero).first)
  }

  /// Starts a request from the client in its first slot.
  @discardableResult
  func request(_ sequenceid: UInt32) throws -> SlotTicket {
    let session = try #require(sessions.withTable { $0.client(clientid)?.sessions.first })
    let verdict = try sessions.withTable { table in
      Result { () throws(Nfsstat4) in
        try table.sequence(
          SEQUENCE4args(
            sessionid: session, sequenceid: sequenceid, slotid: 0, highestSlotid: 0,
            cachethis: false),
          fingerprint: 1, operationCount: 1, requestBytes: 100, connection: 5, now: .zero)
      }
    }.get()
    guard case .run(let ticket, _) = verdict else { throw Nfsstat4.NFS4ERR_SERVERFAULT }
    sessions.withTable { $0.completeSequence(ticket, reply: []) }
    return ticket
  }

  var revocation: MetadataDirective {
    .revokeGrants(ProxyRevocation(id: 1, server: clientid, reader: 9, stateids: nil))
  }

  /// Waits for the outcomes of the next `count` callbacks.
  func outcomes(_ count: Int) async -> [String] {
    var all: [String] = []
    for await outcome in settled {
      switch outcome {
      case .replied(let status): all.append("\(status)")
      case .abandoned: all.append("abandoned")
      }
      if all.count == count { break }
    }
    return all
  }
}

private let revoke = NfsCbOpnum4.OP_CB_PROXY_REVOKE.rawValue

@Suite(.timeLimit(.minutes(1))) struct CallbackSenderTests {
  @Test("a callback completes with the status of its reply, even an error")
  func replied() async throws {
    let bench = try Bench([.statuses(.NFS4_OK, .NFS4ERR_NOMATCHING_LAYOUT)])
    bench.sender.issue([bench.revocation])
    #expect(await bench.outcomes(1) == ["NFS4ERR_NOMATCHING_LAYOUT"])
    bench.sender.issue([bench.revocation])
    #expect(await bench.outcomes(1) == ["NFS4_OK"])
    #expect(bench.path.calls.map(\.sequenceid) == [1, 2])
  }

  @Test("deferred revocations share callbacks, and go with an urgent one or after a delay")
  func deferred() async throws {
    let bench = try Bench([])
    func revocation(_ number: UInt64, isDeferrable: Bool = true) -> MetadataDirective {
      .revokeGrants(
        ProxyRevocation(
          id: number, server: bench.clientid, reader: number % 3,
          stateids: [Stateid4(seqid: 1, other: StateidOther(high: number, low: 1))],
          isDeferrable: isDeferrable))
    }
    bench.sender.issue((1..<200).map { revocation($0) } + [revocation(200, isDeferrable: false)])
    #expect(await bench.outcomes(200) == Array(repeating: "NFS4_OK", count: 200))
    #expect(bench.path.calls.count == 2)
    bench.sender.issue([revocation(201), revocation(202)])
    #expect(await bench.outcomes(2) == ["NFS4_OK", "NFS4_OK"])
    #expect(bench.path.calls.count == 3)
  }

  @Test("a callback that gets NFS4ERR_DELAY is retried with a new sequence ID")
  func delay() async throws {
    let bench = try Bench([
      .statuses(.NFS4_OK, .NFS4ERR_DELAY), .statuses(.NFS4_OK, .NFS4ERR_DELAY),
    ])
    bench.sender.issue([bench.revocation])
    #expect(await bench.outcomes(1) == ["NFS4_OK"])
    #expect(bench.path.calls.map(\.sequenceid) == [1, 2, 3])
  }

  @Test("a refused CB_SEQUENCE does not consume the sequence ID")
  func sequenceRefused() async throws {
    let bench = try Bench([.statuses(.NFS4ERR_DELAY, .NFS4_OK)])
    bench.sender.issue([bench.revocation])
    #expect(await bench.outcomes(1) == ["NFS4_OK"])
    #expect(bench.path.calls.map(\.sequenceid) == [1, 1])
  }

  @Test("a callback that may have arrived is resent unchanged under the same sequence ID")
  func uncertain() async throws {
    let bench = try Bench([.failure(ChannelError.eof), .statuses(.NFS4_OK, .NFS4_OK)])
    bench.sender.issue([bench.revocation, try bench.recall()])
    #expect(await bench.outcomes(2) == ["NFS4_OK", "NFS4_OK"])
    let first = try #require(bench.path.calls.first)
    let again = bench.path.calls.filter {
      $0.slotid == first.slotid && $0.sequenceid == first.sequenceid
    }
    #expect(again == [first, first])
    #expect(first.opnum == revoke)
  }

  @Test("a retry that gets RETRY_UNCACHED_REP is resent with the next sequence ID")
  func uncachedRetry() async throws {
    let bench = try Bench([
      .failure(ChannelError.eof), .statuses(.NFS4ERR_RETRY_UNCACHED_REP, .NFS4_OK),
    ])
    bench.sender.issue([bench.revocation])
    #expect(await bench.outcomes(1) == ["NFS4_OK"])
    #expect(bench.path.calls.map(\.sequenceid) == [1, 1, 2])
  }

  @Test("a recall that may have overtaken OPEN's reply is tried three times")
  func overtaken() async throws {
    let denial = ScriptedPath.Reply.statuses(.NFS4_OK, .NFS4ERR_BAD_STATEID)
    var bench = try Bench([denial, denial])
    bench.sender.issue([try bench.recall()])
    #expect(await bench.outcomes(1) == ["NFS4_OK"])
    bench = try Bench([denial, denial, denial])
    bench.sender.issue([try bench.recall()])
    #expect(await bench.outcomes(1) == ["NFS4ERR_BAD_STATEID"])
    #expect(bench.path.calls.count == 3)
  }

  @Test("BAD_STATEID is not final until the client has the reply that grants the delegation")
  func earlyRecall() async throws {
    let denial = ScriptedPath.Reply.statuses(.NFS4_OK, .NFS4ERR_BAD_STATEID)
    let bench = try Bench(last: denial)
    bench.sender.issue([try bench.recall(isEarly: true)])
    while bench.path.calls.count < 10 { await Task.yield() }
    // Reusing the slot shows that the client has received the reply.
    try bench.request(2)
    #expect(await bench.outcomes(1) == ["NFS4ERR_BAD_STATEID"])
  }

  @Test("without a connection, a callback waits and is abandoned after a lease")
  func noConnection() async throws {
    let bench = try Bench()
    bench.isConnected.store(false, ordering: .relaxed)
    bench.sender.issue([bench.revocation])
    bench.pass(.seconds(89))
    #expect(bench.path.calls.isEmpty)
    bench.isConnected.store(true, ordering: .relaxed)
    #expect(await bench.outcomes(1) == ["NFS4_OK"])
    bench.sessions.withTable { _ = $0.connectionClosed(5) }
    bench.sender.issue([bench.revocation])
    bench.pass(.seconds(90))
    #expect(await bench.outcomes(1) == ["abandoned"])
  }

  @Test("an unanswered callback is abandoned after a lease, which frees its slot")
  func abandoned() async throws {
    let bench = try Bench(last: .failure(ChannelError.eof))
    bench.sender.issue([bench.revocation])
    bench.pass(.seconds(91))
    #expect(await bench.outcomes(1) == ["abandoned"])
    let calls = bench.path.calls
    #expect(calls.allSatisfy { $0 == calls.first })
    let tickets = bench.sessions.withTable { table in
      (0..<2).compactMap { _ in table.takeBackSlot(bench.clientid) }
    }
    #expect(tickets.count == 2)
  }

  @Test("callbacks beyond the number of slots are queued and sent in order")
  func many() async throws {
    let bench = try Bench()
    bench.sender.issue(Array(repeating: bench.revocation, count: 50))
    #expect(await bench.outcomes(50) == Array(repeating: "NFS4_OK", count: 50))
    #expect(bench.path.calls.count == 50)
    #expect(bench.path.calls.allSatisfy { $0.slotid < 2 })
  }

  @Test("queued callbacks are dropped when their client is gone")
  func forgotten() async throws {
    let bench = try Bench()
    bench.sessions.withTable { _ = $0.connectionClosed(5) }
    bench.sender.issue([bench.revocation])
    bench.sender.forget([bench.clientid])
    #expect(bench.path.calls.isEmpty)
  }
}
