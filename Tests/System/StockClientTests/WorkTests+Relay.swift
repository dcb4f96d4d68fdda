import Lab
import Testing

extension WorkingClients.WorkTests {
  /// A second MDS re-exports a mount of the cluster's MDS, which stands in for an existing filer.
  @Test("an export that is itself an NFS mount is read and written like any other")
  func relay() async throws {
    let cluster = try SharedCluster.get()
    let (relay, client) = (try await cluster.client(0), try await cluster.client(1))
    let configuration = """
      role: mds
      state_dir: /tmp/relay-state
      exports: [{path: \(Self.mount), pseudo: /, access: rw, squash: none, clients: 0.0.0.0/0}]

      """
    let path = try relay.put(Array(configuration.utf8), as: "relay")
    let program = try relay.put(copyOf: try Daemon.program("p2pnfsd"), as: "p2pnfsd")
    let daemon = try relay.start("exec \(program) --config \(path) 2>&1")
    try await relay.check(
      "until busybox wget -q -O /dev/null http://127.0.0.1:9701/healthz; do sleep 0.1; done")
    #expect(!daemon.isDone)

    try await client.mount(relay.address, at: "/tmp/relay")
    let look = "find . -type f -print0 | sort -z | xargs -0 md5sum"
    let seen = try await client.check("export LC_ALL=C.UTF-8; cd /tmp/relay/tree/usr && \(look)")
    #expect(difference(seen, try await cluster.expected(look, in: "tree/usr")) == nil)

    _ = try folder("relay", cluster)
    let exerciser = try exerciser(in: client, for: "relay")
    let result = try await client.run(
      """
      mkdir /tmp/trusted
      exec \(exerciser) --seed 5 --operations 600 /tmp/relay/relay /tmp/trusted
      """, within: .seconds(120))
    #expect(result.status == 0, "\(result.output)\(result.error)")
    let trusted = try await client.check("export LC_ALL=C; cd /tmp/trusted && \(look)")
    let host = try await onHost("export LC_ALL=C; cd relay && \(look)", cluster)
    #expect(difference(host, trusted) == nil)
    try await client.unmount("/tmp/relay")
    daemon.kill()
  }
}
