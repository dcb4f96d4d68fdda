import Lab
import Testing

extension WorkingClients.WorkTests {
  /// Copies the exerciser to a client and returns its path there.
  /// - Parameter test: a suffix for the name of the copy.
  func exerciser(in guest: Guest, for test: String) throws -> String {
    try guest.put(copyOf: try Daemon.program("p2pnfs-exercise"), as: "exercise" + test)
  }

  @Test("random operations have the same results on the mount as on a local file system")
  func exercised() async throws {
    let cluster = try SharedCluster.get()
    let inside = try folder("exercised", cluster)
    let jobs = try await [0, 1].asyncMap { index in
      let guest = try await cluster.client(index)
      let program = try exerciser(in: guest, for: "alone")
      return try guest.start(
        """
        mkdir -p \(inside)/\(index) /tmp/local
        exec \(program) --seed \(index + 1) --operations 5000 \(inside)/\(index) /tmp/local
        """)
    }
    for job in jobs {
      let result = try await job.output(within: .seconds(150))
      #expect(result.status == 0, "\(result.output)\(result.error)")
    }
  }

  @Test("every operation runs exactly once when connections break in the middle of messages")
  func broken() async throws {
    let cluster = try SharedCluster.get()
    let inside = try folder("broken", cluster)
    let relay = try await BreakingRelay.start(
      on: cluster.mdsNode, port: 2051, target: 2049, breaks: 12)
    // Use a separate client, because a second mount of the same server would share the connection.
    let guest = try await Guest.boot("broken", on: cluster.nodes[0], userland: .whole)
    try await guest.mount(cluster.mdsNode.address, path: Cluster.pseudoPath, port: 2051)
    let program = try exerciser(in: guest, for: "broken")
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

extension Sequence {
  /// Maps the elements sequentially.
  func asyncMap<Value>(_ body: (Element) async throws -> Value) async rethrows -> [Value] {
    var values: [Value] = []
    for element in self { values.append(try await body(element)) }
    return values
  }
}
