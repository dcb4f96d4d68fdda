import Settings
import Testing

@Suite struct TLSSettingsTests {
  private static let site = "ca_file: /ca, cert_file: /crt, key_file: /key"

  private func mds(tls: String) throws -> TLSSettings {
    try NodeSettings.read(Array("\(Minimal.mds)\ntls: {\(tls)}".utf8), file: "mds.yml").tls
  }

  @Test("joining is allowed unless it is switched off or the site has its own CA")
  func joining() throws {
    let allowed = try ["", "join: false", Self.site].map { try mds(tls: $0).allowsJoining }
    #expect(allowed == [true, false, false])
  }

  @Test("incomplete, contradictory and invalid settings are refused")
  func refused() {
    for tls in [
      "cert_file: /crt", Self.site + ", join: true", "certificate_lifetime: 1s", "names: [a b]",
    ] {
      #expect(throws: ConfigurationError.self) { try mds(tls: tls) }
    }
  }
}
