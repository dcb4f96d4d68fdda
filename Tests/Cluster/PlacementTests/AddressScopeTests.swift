import Placement
import Support
import Testing

@Suite struct AddressScopeTests {
  private static let loopback6: [UInt8] = Array(repeating: 0, count: 15) + [1]
  private static let linkLocal6: [UInt8] = [0xfe, 0x80] + Array(repeating: 1, count: 14)
  private static let global6: [UInt8] = [0xfd] + Array(repeating: 1, count: 15)

  private func isChosen(_ address: [UInt8], for client: [UInt8]) -> Bool {
    let candidate = Candidate(id: 1, addresses: [HostAddress(address)], locality: Locality())
    let location = ClientLocation(address: HostAddress(client), locality: Locality())
    return Ranking.best([candidate], for: location) != nil
  }

  @Test("a loopback address is chosen only for a client that uses loopback")
  func loopback() {
    #expect(isChosen([127, 0, 0, 1], for: [127, 0, 0, 2]))
    #expect(!isChosen([127, 0, 0, 1], for: [10, 0, 0, 1]))
    #expect(isChosen(Self.loopback6, for: Self.loopback6))
    #expect(!isChosen(Self.loopback6, for: Self.global6))
  }

  @Test("a link-local address is chosen only for a link-local IPv4 client")
  func linkLocal() {
    #expect(isChosen([169, 254, 0, 1], for: [169, 254, 0, 2]))
    #expect(!isChosen([169, 254, 0, 1], for: [10, 0, 0, 1]))
    #expect(!isChosen(Self.linkLocal6, for: Self.linkLocal6))
  }

  @Test("an address of unexpected length is classified without trapping")
  func lengths() {
    for count in 0...17 { _ = HostAddress(Array(repeating: 0, count: count)).scope }
  }
}
