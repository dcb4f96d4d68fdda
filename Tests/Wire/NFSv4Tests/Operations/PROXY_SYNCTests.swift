import NFSv4
import Testing

@Suite struct PROXY_SYNCTests {
  @Test("arguments match the protocol's XDR definition")
  func arguments() {
    var request = PROXY_SYNC4args(
      epoch: 1 << 32 | 2, position: 3, state: .accepting, leases: [.init(export: 5, label: 6)])
    request.withheld = [8]
    request.used = [9]
    expectWire(
      request, [1, 2, 0, 3, 2, 1, 0, 8, 1, 0, 9, 1, 5, 6, 0],
      [Corruption(4, 3, .badValue("psa_state"))])
  }

  @Test("results match the protocol's XDR definition")
  func results() {
    let entry = PROXY_SYNC4resok.Entry(key: 7 << 32 | 8, number: 3)
    var reply = PROXY_SYNC4resok(
      epoch: 2, position: 3, leaseSeconds: 90, exports: [5, 6], entries: [entry])
    reply.leases = [.init(.init(export: 6, label: 9), seconds: 4)]
    reply.horizonSeconds = 120
    reply.mountAddress = [127, 80, 1, 2]
    expectWire(reply, [0, 2, 0, 3, 90, 2, 5, 6, 1, 7, 8, 0, 3, 1, 6, 9, 4, 4, 0x7f50_0102, 120])
  }
}
