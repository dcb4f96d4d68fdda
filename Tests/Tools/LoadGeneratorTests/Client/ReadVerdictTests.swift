import NFSClient
import NFSv4
import Testing

@testable import LoadGenerator

@Suite struct ReadVerdictTests {
  @Test(
    "each READ status maps to a stock client's reaction",
    arguments: [
      (Nfsstat4.NFS4_OK, ReadVerdict.done), (.NFS4ERR_DELAY, .pause), (.NFS4ERR_GRACE, .pause),
      (.NFS4ERR_PNFS_NO_LAYOUT, .dropLayout), (.NFS4ERR_STALE, .dropLayout),
      (.NFS4ERR_BADHANDLE, .dropLayout), (.NFS4ERR_ACCESS, .dropLayout),
      (.NFS4ERR_IO, .deviceFailed), (.NFS4ERR_BAD_STATEID, .readElsewhere),
      (.NFS4ERR_SERVERFAULT, .readElsewhere),
    ])
  func statuses(status: Nfsstat4, verdict: ReadVerdict) {
    #expect(ReadVerdict(status) == verdict)
  }

  @Test("a lost connection counts as a device failure")
  func disconnected() {
    #expect(ReadVerdict(.disconnected("")) == .deviceFailed)
    #expect(ReadVerdict(.malformed("")) == .deviceFailed)
    #expect(ReadVerdict(.tooManyRequests) == .readElsewhere)
  }
}
