import Lab
import Testing

extension StockClients.WorkTests {
  @Test("random operations have the same results on the mount as on a local file system")
  func exercised() async throws {
    let cluster = try SharedCluster.get()
    let inside = try cluster.makeFolder("exercised").guest
    let guests = [try await cluster.client(0), try await cluster.client(1)]
    let jobs = try guests.enumerated().map { index, guest in
      let program = try guest.install("p2pnfs-exercise")
      return try guest.start(
        """
        mkdir -p \(inside)/\(index) /tmp/local
        exec \(program) --seed \(index + 1) --operations 5000 \(inside)/\(index) /tmp/local
        """)
    }
    for job in jobs { try await job.check(within: .seconds(150)) }
  }

  @Test("every operation runs exactly once when connections break in the middle of messages")
  func broken() async throws {
    let cluster = try SharedCluster.get()
    let inside = try cluster.makeFolder("broken").guest
    let relay = try await TCPRelay.start(
      on: cluster.mds.node, port: 2051, target: 2049, breaks: 12)
    // Use a separate client, because a second mount of the same server would share the connection.
    let guest = try await Guest.boot("broken", on: cluster.nodes[0], userland: .whole)
    try await guest.mount(cluster.mds.node.address, path: "/export", port: 2051)
    let program = try guest.install("p2pnfs-exercise")
    let result = try await guest.run(
      """
      mkdir /tmp/local
      exec \(program) --seed 9 --operations 4000 --every 1000 \(inside) /tmp/local
      """, within: .seconds(150))
    #expect(result.status == 0, "\(result.output)\(result.error)")
    #expect(relay.breakCount >= 8)
    relay.close()
    await guest.powerOff()
  }
}
