import NFSv4
import Support
import Testing

@Suite struct PROXY_ASTests {
  @Test("arguments match the protocol's XDR definition")
  func arguments() {
    expectWire(
      PROXY_AS4args(address: [10, 0, 0, 7], isPrivileged: true, transport: .mtls),
      [4, 0x0a00_0007, 1, 3], [Corruption(3, 4, .badEnumeration(type: "xprtsec4", value: 4))])
    expectWire(PROXY_AS4args(address: [], isPrivileged: false), [0, 0, 0])
  }
}
