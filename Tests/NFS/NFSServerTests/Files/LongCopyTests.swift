import NFSServer
import NFSv4
import Testing

/// Tests asynchronous copies, which continue after the reply to COPY.
@Suite struct LongCopyTests {
  private let copy: LongCopy
  private var server: TestServer { copy.server }

  init() throws { copy = try LongCopy() }

  @Test("COPY replies immediately, and CB_OFFLOAD reports the result and write verifier")
  func whole() throws {
    let answer = try copy.ask()
    #expect(answer.response.count == 0)
    #expect(answer.requirements == CopyRequirements4(consecutive: true, synchronous: false))
    #expect(copy.content == "target")
    server.copySlices(3)
    #expect(copy.content == "0123456789ab")
    #expect(copy.notices().isEmpty)
    server.copySlices()
    #expect(copy.content == "0123456789abcdef")
    let commit = COMMIT4args(offset: 0, count: 0)
    let verifier = try copy.client.run(COMMIT.self, commit, on: copy.target).writeverf
    let notices = copy.notices()
    #expect(notices.map(\.stateid) == [answer.response.callbackId])
    #expect(notices.map(\.file) == [copy.target.handle])
    let response = WriteResponse4(
      callbackId: nil, count: 16, committed: .UNSTABLE4, writeverf: verifier)
    #expect(notices.map(\.outcome) == [.ok(response)])
    #expect(answer.response.writeverf == verifier)
  }

  @Test("data loss during a copy is detectable because it reports its initial verifier")
  func loss() throws {
    let previous = try copy.ask().response.writeverf
    server.copySlices(1)
    server.tree.losses.add(1, ordering: .relaxed)
    server.copySlices()
    guard case .ok(let response) = copy.notices().first?.outcome else {
      Issue.record("it failed")
      return
    }
    #expect(response.writeverf == previous)
    let commit = COMMIT4args(offset: 0, count: 0)
    #expect(try copy.client.run(COMMIT.self, commit, on: copy.target).writeverf != previous)
  }

  @Test("a client that needs a synchronous copy or has no backchannel gets a partial copy")
  func foreground() throws {
    let deaf = try LongCopy(back: false)
    for answer in [
      try copy.ask(isSynchronous: true), try copy.ask(by: .anonymous), try deaf.ask(),
    ] {
      #expect(answer.response.callbackId == nil && answer.response.count == 10)
      #expect(answer.requirements.synchronous)
    }
  }

  @Test("a repeated COPY request joins the copy that is already running")
  func again() throws {
    let stateid = try copy.begin()
    server.copySlices(1)
    #expect(try copy.begin() == stateid)
    server.copySlices()
    #expect(copy.notices().map(\.stateid) == [stateid])
  }

  @Test("beyond the limit, copies are partial until earlier results are acknowledged")
  func bound() throws {
    let replies = try (0..<17).map { try copy.ask(to: $0 * 16).response }
    #expect(replies.compactMap(\.callbackId).count == 16)
    #expect(replies.last?.count == 10)
    server.copySlices()
    #expect(try copy.ask(to: 1000).response.callbackId == nil)
    for notice in copy.notices() {
      server.operations.recalls.callbackCompleted(.notifyCopy(notice), .replied(.NFS4_OK))
    }
    #expect(try copy.ask(to: 1000).response.callbackId != nil)
  }

  @Test("a disk error is reported with the bytes copied; a transient one as a short copy")
  func failure() throws {
    for failure in [Nfsstat4.NFS4ERR_NOSPC, .NFS4ERR_DELAY] {
      let verifier = try copy.ask().response.writeverf
      server.copySlices(1)
      server.tree.change(copy.target) { $0.changeFailure = failure }
      server.copySlices()
      server.tree.change(copy.target) { $0.changeFailure = nil }
      let partly = WriteResponse4(
        callbackId: nil, count: 4, committed: .UNSTABLE4, writeverf: verifier)
      let expected: OffloadInfo4 =
        failure == .NFS4ERR_DELAY ? .ok(partly) : .failed(failure, bytesCopied: 4)
      let notice = try #require(copy.notices().first)
      #expect(notice.outcome == expected)
      server.operations.recalls.callbackCompleted(.notifyCopy(notice), .replied(.NFS4_OK))
    }
  }

  @Test("a copy stops when the client loses access to the export or write access")
  func rights() throws {
    _ = try copy.begin()
    server.copySlices(1)
    server.tree.refusedAddress.withLock { $0 = copy.client.caller.address }
    server.copySlices()
    server.tree.refusedAddress.withLock { $0 = nil }
    #expect(copy.notices().map(\.outcome) == [.failed(.NFS4ERR_ACCESS, bytesCopied: 4)])
    let both = try copy.client.open(copy.target, access: 1).stateid
    _ = try copy.ask(to: 16, by: both)
    let narrow = OPEN_DOWNGRADE4args(
      openStateid: both, seqid: 0, shareAccess: 1, shareDeny: 0)
    try copy.client.run(OPEN_DOWNGRADE.self, narrow, on: copy.target)
    server.copySlices()
    #expect(copy.notices().map(\.outcome) == [.failed(.NFS4ERR_BAD_STATEID, bytesCopied: 0)])
  }

  @Test("a file stays closed to readers while an expired client's last slice is written")
  func gone() throws {
    _ = try copy.begin()
    let (server, target) = (server, copy.target.handle)
    var isClosed = false
    _ = copy.copySlice {
      server.pass(.seconds(91))
      server.sessions.expire()
      isClosed = server.operations.withState { $0.index.files.isClosedToReaders(target) }
    }
    #expect(isClosed)
    server.copySlices()
    #expect(copy.content == "0123et")
    #expect(copy.notices().isEmpty)
    #expect(server.operations.withState { $0.isEmpty })
  }

  @Test("CB_OFFLOAD is retried for as long as the client exists")
  func unanswered() throws {
    let stateid = try copy.begin()
    server.copySlices()
    for outcome: CallbackOutcome in [.abandoned, .abandoned, .replied(.NFS4_OK)] {
      let notice = try #require(copy.notices().first)
      #expect(notice.stateid == stateid)
      server.operations.recalls.callbackCompleted(.notifyCopy(notice), outcome)
    }
    #expect(copy.notices().isEmpty)
  }
}
