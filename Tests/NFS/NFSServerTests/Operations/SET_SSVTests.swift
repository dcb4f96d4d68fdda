import NFSv4
import Testing

@Suite struct SET_SSVTests {
  @Test("SET_SSV fails with NFS4ERR_INVAL because no client uses SP4_SSV")
  func refused() throws {
    let client = try TestClient(TestServer())
    let arguments = SET_SSV4args(ssv: [1], digest: [1])
    #expect(status { try client.run(SET_SSV.self, arguments) } == .NFS4ERR_INVAL)
  }
}
