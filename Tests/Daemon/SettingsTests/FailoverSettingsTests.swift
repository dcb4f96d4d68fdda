import Settings
import Testing

@Suite struct FailoverSettingsTests {
  @Test("a failover section shortens the default NFS lease")
  func defaults() throws {
    let section =
      "\nfailover: {cluster: a, endpoints: [https://e1, http://127.0.0.1:1/], ca_file: /c}"
    let settings = try #require(try mds(Minimal.mds + section))
    let failover = try #require(settings.failover)
    let urls = failover.endpoints.map { $0.description }
    #expect(urls == ["https://e1:2379", "http://127.0.0.1:1"])
    #expect(failover.leaseSeconds == 5)
    #expect(settings.leaseSeconds == 20)
  }

  @Test(
    "an unsafe or incomplete failover section is refused",
    arguments: [
      ("cluster: a, endpoints: [http://10.0.0.5:2379]", "an https:// URL"),
      ("cluster: a, endpoints: [http://127.example.org]", "an https:// URL"),
      ("cluster: a, endpoints: [https://e1]", "failover.ca_file"),
      ("cluster: a/b, endpoints: [http://localhost]", "failover.cluster"),
      ("cluster: a", "failover.endpoints"),
      ("cluster: a, endpoints: [http://localhost], cert_file: /c", "failover.key_file"),
    ])
  func refused(section: String, message: String) {
    let lines = problems(Minimal.mds + "\nfailover: {\(section)}")
    #expect(lines.joined().contains(message), "\(lines)")
  }
}
