import NFSv4
import Support
import Testing

@testable import PeerNFS

@Suite struct MountSessionTests {
  @Test("a reply that was overtaken does not hide that the MDS has revoked state")
  func overtakenReply() {
    let channel = ChannelAttrs4(
      requestBytes: 4096, replyBytes: 4096, cachedBytes: 4096, operations: 8, slots: 8)
    let session = MountSession(
      .init(id: Sessionid4(high: 1, low: 1), minorversion: 2, channel: channel), of: 1)
    let early = MonotonicClock.now() - .milliseconds(1)
    for flags in [.RECALLABLE_STATE_REVOKED, []] as [Seq4Status] {
      session.confirm(sentAt: early, lease: .seconds(90), flags: flags, isAdmitted: true)
      #expect(!session.mayAnswer(at: early))
    }
    session.confirm(sentAt: MonotonicClock.now(), lease: .seconds(90), flags: [], isAdmitted: true)
    #expect(session.mayAnswer(at: early))
  }
}
