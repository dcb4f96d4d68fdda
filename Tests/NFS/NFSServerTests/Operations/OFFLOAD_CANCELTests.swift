import NFSv4
import Testing

@Suite struct OFFLOAD_CANCELTests {
  private func cancel(
    _ stateid: Stateid4, _ client: TestClient, on file: MemoryTree.Object?
  ) throws {
    try client.run(OFFLOAD_CANCEL.self, OFFLOAD_CANCEL4args(stateid: stateid), on: file)
  }

  @Test("the stateid must identify the client's own copy to the current file")
  func unknown() throws {
    let copy = try LongCopy()
    let (client, target) = (copy.client, copy.target)
    for stateid: Stateid4 in [copy.writing, .anonymous, .current, .invalid] {
      #expect(status { try cancel(stateid, client, on: target) } == .NFS4ERR_BAD_STATEID)
    }
    let stateid = try copy.begin()
    let other = try TestClient(copy.server, "other")
    #expect(status { try cancel(stateid, other, on: target) } == .NFS4ERR_BAD_STATEID)
    #expect(status { try cancel(stateid, client, on: copy.source) } == .NFS4ERR_BAD_STATEID)
    #expect(status { try cancel(stateid, client, on: nil) } == .NFS4ERR_BAD_STATEID)
    copy.server.copySlices()
    #expect(copy.content == "0123456789abcdef")
  }

  @Test("a cancelled copy writes nothing more and sends no CB_OFFLOAD")
  func waiting() throws {
    let copy = try LongCopy()
    let stateid = try copy.begin()
    copy.server.copySlices(1)
    try cancel(stateid, copy.client, on: copy.target)
    copy.server.copySlices()
    #expect(copy.content == "0123et")
    #expect(copy.notices().isEmpty)
    #expect(
      status { try cancel(stateid, copy.client, on: copy.target) } == .NFS4ERR_BAD_STATEID)
  }

  @Test("cancelling waits for the slice in progress, which is the last one written")
  func busy() throws {
    let copy = try LongCopy()
    let stateid = try copy.begin()
    let answer = copy.copySlice { try cancel(stateid, copy.client, on: copy.target) }
    #expect(answer == .NFS4ERR_DELAY)
    copy.server.copySlices()
    #expect(copy.content == "0123et")
    try cancel(stateid, copy.client, on: copy.target)
    #expect(copy.notices().isEmpty)
  }
}
