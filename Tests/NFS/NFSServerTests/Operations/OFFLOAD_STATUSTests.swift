import NFSv4
import Testing

@Suite struct OFFLOAD_STATUSTests {
  private let copy: LongCopy

  init() throws { copy = try LongCopy() }

  private func look(
    _ stateid: Stateid4, as client: TestClient? = nil
  ) throws -> OFFLOAD_STATUS4resok {
    try (client ?? copy.client).run(
      OFFLOAD_STATUS.self, OFFLOAD_STATUS4args(stateid: stateid), on: copy.target)
  }

  @Test("the stateid must identify the client's own copy to the current file")
  func unknown() throws {
    for stateid: Stateid4 in [copy.writing, .anonymous, .current, .invalid] {
      #expect(status { _ = try look(stateid) } == .NFS4ERR_BAD_STATEID)
    }
    let stateid = try copy.begin()
    let other = try TestClient(copy.server, "other")
    #expect(status { _ = try look(stateid, as: other) } == .NFS4ERR_BAD_STATEID)
    let arguments = OFFLOAD_STATUS4args(stateid: stateid)
    #expect(
      status { try copy.client.run(OFFLOAD_STATUS.self, arguments) } == .NFS4ERR_BAD_STATEID)
  }

  @Test("a copy's progress and result are reported until CB_OFFLOAD is acknowledged")
  func progress() throws {
    let stateid = try copy.begin()
    #expect(try look(stateid) == OFFLOAD_STATUS4resok(count: 0, complete: nil))
    copy.server.copySlices(3)
    #expect(try look(stateid) == OFFLOAD_STATUS4resok(count: 12, complete: nil))
    copy.server.copySlices()
    #expect(try look(stateid) == OFFLOAD_STATUS4resok(count: 16, complete: .NFS4_OK))
    for notice in copy.notices() {
      copy.server.operations.recalls.callbackCompleted(.notifyCopy(notice), .replied(.NFS4_OK))
    }
    #expect(status { _ = try look(stateid) } == .NFS4ERR_BAD_STATEID)
  }
}
