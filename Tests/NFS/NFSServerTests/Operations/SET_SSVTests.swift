import NFSv4
import Testing

@Suite struct SET_SSVTests {
  @Test("SET_SSV fails with NFS4ERR_INVAL because no client uses SP4_SSV")
  func refused() throws {
    let stage = try Stage()
    let request = stage.client.request { $0.append(bare: .OP_SET_SSV) }
    #expect(try stage.reply(request, operationCount: 2).status == .NFS4ERR_INVAL)
  }
}
