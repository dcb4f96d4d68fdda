import NFSv4
import Testing

@Suite struct PROXY_DELEGATETests {
  @Test("arguments match the protocol's XDR definition")
  func arguments() {
    var arguments = PROXY_DELEGATE4args(clientid: 5)
    arguments.recallsAll = true
    arguments.returned = [StateidOther(high: 2, low: 3)]
    arguments.files = [.init(NfsFh4(bytes([9])), change: 6)]
    expectWire(
      arguments, [0, 5, 1, 1, 0, 2, 3, 0, 0, 0, 1, 4, 9, 0, 6],
      [Corruption(10, 257, .tooLong(claimed: 257, limit: 256))])
  }

  @Test("results match the protocol's XDR definition")
  func results() {
    let stateid = Stateid4(seqid: 1, other: StateidOther(high: 2, low: 3))
    var results = PROXY_DELEGATE4resok(stateids: [nil, stateid])
    (results.epoch, results.position) = (4, 5)
    expectWire(
      results, [2, 0, 1, 1, 0, 2, 3, 0, 4, 0, 5],
      [Corruption(0, 257, .tooLong(claimed: 257, limit: 256))])
  }
}
