import ClusterWire
import NFSv4
import NIOCore
import NIOPosix
import NodeIdentity
import ONCRPC
import RPC
import Support
import Synchronization
import TestPKI
import TestSupport
import Testing

@testable import ClusterRPC

/// The remote end of a link, whose replies are scripted.
final class ScriptedCallee: RPCService {
  typealias Reply = @Sendable (RPCCall, RPCConnection) -> Void

  /// The number of connections accepted.
  let opened = Atomic<Int>(0)
  private let answer: Reply

  init(_ answer: @escaping Reply) { self.answer = answer }

  func opened(_ connection: RPCConnection) { opened.wrappingAdd(1, ordering: .relaxed) }
  func closed(_ connection: RPCConnection) {}
  func received(_ call: RPCCall, on connection: RPCConnection) { answer(call, connection) }
}

@Suite(.timeLimit(.minutes(1))) struct BlockLinksTests {
  /// Runs `body` with links that expect `member` at a callee's address.
  private func withCallee(
    _ answer: @escaping ScriptedCallee.Reply = Self.right,
    credentials: NodeCredentials? = TestPKI.shared.credentials(id: 2), as member: MemberID = 2,
    silenceLimit: TimeAmount = BlockLinks.silenceLimit,
    _ body: (BlockLinks, ScriptedCallee) async throws -> Void
  ) async throws {
    let callee = ScriptedCallee(answer)
    let group = MultiThreadedEventLoopGroup.singleton
    let listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: group, service: callee, limits: RPCConnectionLimits(),
      connectionLimit: 100, security: credentials, logger: quiet)
    let links = BlockLinks(
      local: 1, security: TestPKI.shared.credentials(id: 1), group: group,
      silenceLimit: silenceLimit,
      logger: quiet)
    links.setAddress(member, ("127.0.0.1", try #require(listener.localAddress?.port)))
    try await body(links, callee)
    links.close()
    await listener.close()
  }

  /// Replies correctly to STATUS.
  private static let right: ScriptedCallee.Reply = { call, connection in
    answer(call, connection)
  }

  private static func answer(_ call: RPCCall, _ connection: RPCConnection) {
    connection.reply(xid: call.xid, .success, results: [STATUS1res(isQueued: true).xdr])
  }

  /// Sends STATUS.
  private func ask(
    _ links: BlockLinks, _ member: MemberID = 2, timeout: TimeAmount = .seconds(30)
  ) async -> Result<ByteBuffer, LinkError> {
    await withCheckedContinuation { done in
      links.call(member, .STATUS, Void4(), timeout: timeout) { done.resume(returning: $0) }
    }
  }

  /// Sends STATUS and returns the reply body.
  private func answer(of links: BlockLinks) async throws -> ByteBuffer? {
    try await ask(links).get()
  }

  private func failure(_ result: Result<ByteBuffer, LinkError>) -> LinkError? {
    if case .failure(let error) = result { error } else { nil }
  }

  @Test("an unresponsive connection is closed, and the next call opens a new one")
  func silent() async throws {
    let first = Mutex<ConnectionID?>(nil)
    let silent: ScriptedCallee.Reply = { call, connection in
      let isFirst = first.withLock { first in
        first = first ?? connection.id
        return first == connection.id
      }
      if !isFirst { Self.answer(call, connection) }
    }
    try await withCallee(silent, silenceLimit: .milliseconds(50)) { links, _ in
      #expect(failure(await ask(links, timeout: .milliseconds(100))) == .timedOut)
      let replied = try await answer(of: links)
      #expect(replied != nil)
    }
  }

  @Test("both connections to a member are opened in advance, once, and used by calls")
  func keptOpen() async throws {
    try await withCallee { links, callee in
      for _ in 1...2 { links.keepOpen(to: [2]) }
      while callee.opened.load(ordering: .relaxed) < 2 { await Task.yield() }
      let replied = try await answer(of: links)
      #expect(replied != nil && links.count == 2)
      #expect(callee.opened.load(ordering: .relaxed) == 2)
    }
  }

  @Test("an idle connection is closed unless it is kept open, but not before its calls end")
  func idle() async throws {
    let held = Mutex<(RPCCall, RPCConnection)?>(nil)
    @Sendable func hold(_ call: RPCCall, _ connection: RPCConnection) {
      held.withLock { $0 = (call, connection) }
    }
    try await withCallee(hold) { links, _ in
      async let reply = answer(of: links)
      while held.withLock({ $0 == nil }) { await Task.yield() }
      let (call, connection) = try #require(held.withLock { $0 })
      links.expire(now: .now() + BlockLinks.idleLimit * 2)
      #expect(links.count == 0)
      Self.answer(call, connection)
      #expect(try await reply != nil)
      try await connection.channel.closeFuture.get()
      links.keepOpen(to: [2])
      links.expire(now: .now() + BlockLinks.idleLimit * 2)
      #expect(links.count == 2)
    }
  }

  @Test("a rejected call fails but leaves its connection open")
  func refused() async throws {
    let statuses: [RPCReplyStatus] = [.procUnavail, .garbageArgs, .authError(.AUTH_TOOWEAK)]
    let count = Mutex(0)
    let refuse: ScriptedCallee.Reply = { call, connection in
      let place = count.withLock { count in
        defer { count += 1 }
        return count
      }
      guard place < statuses.count else { return Self.answer(call, connection) }
      connection.reply(xid: call.xid, statuses[place])
    }
    try await withCallee(refuse) { links, callee in
      for _ in statuses { #expect(await failure(ask(links)) == .refused) }
      let answer = try await answer(of: links)
      #expect(answer == STATUS1res(isQueued: true).xdr)
      #expect(callee.opened.load(ordering: .relaxed) == 1)
    }
  }

  @Test("a call that times out fails but leaves its connection open")
  func timeout() async throws {
    let isFirst = Atomic<Bool>(true)
    let ignore: ScriptedCallee.Reply = { call, connection in
      if isFirst.exchange(false, ordering: .relaxed) { return }
      Self.answer(call, connection)
    }
    try await withCallee(ignore) { links, callee in
      #expect(await failure(ask(links, timeout: .milliseconds(100))) == .timedOut)
      let answer = try await answer(of: links)
      #expect(answer != nil)
      #expect(callee.opened.load(ordering: .relaxed) == 1)
    }
  }

  @Test("the next call reopens a broken connection")
  func broken() async throws {
    let isFirst = Atomic<Bool>(true)
    let hangUp: ScriptedCallee.Reply = { call, connection in
      if isFirst.exchange(false, ordering: .relaxed) { return connection.close() }
      Self.answer(call, connection)
    }
    try await withCallee(hangUp) { links, callee in
      #expect(await failure(ask(links)) == .unreachable)
      // The call may fail before the links have noticed the closed connection.
      while await failure(ask(links)) == .unreachable {}
      #expect(callee.opened.load(ordering: .relaxed) == 2)
    }
  }

  /// Splits every call and replies in reverse order, with a block filled with the offset.
  private struct Splitter: MemberCallHandler {
    let count: Int

    static func block(_ offset: Int) -> ByteBuffer {
      ByteBuffer(repeating: UInt8(offset), count: 256 << 10)
    }

    func received(_ call: MemberCall) {
      for (offset, part) in call.split(count).enumerated().reversed() {
        part.reply([Self.block(offset)])
      }
    }

    func closed(_ connection: RPCConnection) {}
  }

  private typealias Part = (offset: Int, result: Result<ByteBuffer, LinkError>)

  /// Makes one call to a `Splitter` and returns the completions in their order of arrival.
  private func parts(_ count: Int, split: Int, from member: MemberID = 2) async throws -> [Part] {
    let calls = BlockCalls(handler: Splitter(count: split))
    let answer: ScriptedCallee.Reply = { calls.received($0, on: $1) }
    let (stream, source) = AsyncStream<Part>.makeStream()
    var all: [Part] = []
    try await withCallee(answer) { links, _ in
      links.call(member, .FETCH, Void4(), replyCount: count, timeout: .seconds(30)) {
        source.yield((offset: $0, result: $1))
      }
      for await part in stream.prefix(count) { all.append(part) }
    }
    return all
  }

  @Test("each block of a split call arrives at its offset, in a buffer of about its size")
  func severalReplies() async throws {
    let all = try await parts(32, split: 32)
    #expect(all.map(\.offset) == Array((0..<32).reversed()))
    for (offset, result) in all {
      let block = try result.get()
      #expect(block == Splitter.block(offset))
      // The pool rounds up to whole pages, and may reuse a buffer that is an eighth larger.
      #expect(block.storageCapacity - block.readableBytes < block.readableBytes / 4)
    }
  }

  @Test("a call cannot be split into no replies or too many", arguments: [0, 33])
  func invalidSplit(count: Int) async throws {
    let errors = try await parts(2, split: count).map { failure($0.result) }
    #expect(errors == [.refused, .refused])
  }

  @Test("every reply of a call to an unreachable member fails")
  func severalUnreachable() async throws {
    let all = try await parts(3, split: 3, from: 4)
    #expect(all.map(\.offset) == [0, 1, 2])
    for part in all { #expect(failure(part.result) == .unreachable) }
  }

  /// Checks that calls to `member` fail without reaching a callee that has these credentials.
  private func expectNoCall(to member: MemberID, _ credentials: NodeCredentials?) async throws {
    try await withCallee(credentials: credentials, as: member) { links, _ in
      #expect(await failure(ask(links, member)) == .unreachable)
      #expect(links.count == 0)
    }
  }

  @Test("no call is sent to a callee without a valid certificate")
  func unproven() async throws {
    try await expectNoCall(to: 2, nil)
    try await expectNoCall(to: 1, TestPKI.shared.foreign())
    try await expectNoCall(to: 2, TestPKI.shared.credentials(id: 2, lifetime: .seconds(-3600)))
  }

  @Test("no call is sent to a peer that listens in place of another peer or of the MDS")
  func wrongMember() async throws {
    try await expectNoCall(to: 2, TestPKI.shared.credentials(id: 3))
    try await expectNoCall(to: BlockLinks.originLink, TestPKI.shared.credentials(id: 3))
  }

  @Test("an address at which another member listens is skipped for the next one")
  func nextAddress() async throws {
    let right = ScriptedCallee(Self.right)
    let wrong = ScriptedCallee { _, _ in Issue.record("the wrong member got a call") }
    var listeners: [RPCListener] = []
    for (callee, id) in [(wrong, MemberID(3)), (right, MemberID(2))] {
      listeners.append(
        try await RPCListener.bind(
          host: "127.0.0.1", port: 0, group: MultiThreadedEventLoopGroup.singleton, service: callee,
          limits: RPCConnectionLimits(), connectionLimit: 100,
          security: TestPKI.shared.credentials(id: id), logger: quiet))
    }
    try await withCallee { links, _ in
      links.setAddresses(
        2, listeners.map { HostPort(host: "127.0.0.1", port: $0.localAddress?.port ?? 0) })
      #expect(await failure(ask(links)) == nil)
      #expect(right.opened.load(ordering: .relaxed) == 1)
    }
    for listener in listeners { await listener.close() }
  }

  @Test("calls beyond the limit fail immediately while a connection is being opened")
  func waitingLimit() async throws {
    let silent = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .bind(host: "127.0.0.1", port: 0).get()
    defer { silent.close(promise: nil) }
    let port = try #require(silent.localAddress?.port)
    try await withCallee { links, _ in
      links.setAddress(2, ("127.0.0.1", port))
      let failures = Mutex<[LinkError]>([])
      let call = {
        links.call(2, .STATUS, Void4(), timeout: .seconds(30)) { result in
          if case .failure(let error) = result { failures.withLock { $0.append(error) } }
        }
      }
      for _ in 0..<BlockLinks.waitingLimit { call() }
      #expect(failures.withLock { $0.isEmpty })
      call()
      #expect(failures.withLock { $0 } == [.tooManyCalls])
      links.close()
      let unreachable = failures.withLock { $0.count { $0 == .unreachable } }
      #expect(unreachable == BlockLinks.waitingLimit)
    }
  }
}
