import Lab
import Testing

extension StockClients.WorkTests {
  /// A second MDS stands in front of the cluster's MDS, which plays an existing filer.
  @Test("an export of a filer is read and written like any other")
  func relay() async throws {
    let cluster = try SharedCluster.get()
    let (relay, client) = (try await cluster.client(0), try await cluster.client(1))
    let daemon = try await relay.startMDS(exporting: ["/": try await relay.source(of: mountPoint)])
    #expect(!daemon.isDone)

    try await client.mount(relay.address, at: "/tmp/relay")
    let look = "find . -type f -print0 | sort -z | xargs -0 md5sum"
    let seen = try await client.check("export LC_ALL=C.UTF-8; cd /tmp/relay/tree/usr && \(look)")
    #expect(difference(seen, try await cluster.expected(look, in: "tree/usr")) == nil)

    _ = try cluster.makeFolder("relay")
    let exerciser = try client.install("p2pnfs-exercise")
    let result = try await client.run(
      """
      mkdir /tmp/trusted
      exec \(exerciser) --seed 5 --operations 600 /tmp/relay/relay /tmp/trusted
      """, within: .seconds(120))
    #expect(result.status == 0, "\(result.output)\(result.error)")
    let trusted = try await client.check("export LC_ALL=C; cd /tmp/trusted && \(look)")
    let host = try await cluster.onHost("export LC_ALL=C; cd relay && \(look)")
    #expect(difference(host, trusted) == nil)
    try await client.unmount("/tmp/relay")
    daemon.kill()
  }
}
