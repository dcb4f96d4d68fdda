import Foundation
import Lab
import Testing

extension LongWritingTests {
  /// The peer runs in the guest, so it competes for memory with the pages that it has to relay.
  @Suite struct Memory {
    private static let guestMiB = 256

    /// Writes four times the guest's memory with write(2), and as much through a mapping. The
    /// mapping is dirtied with MADV_POPULATE_WRITE, because a guest's page faults are slow.
    private static let writer = """
      import mmap, os
      size, step = \(4 * guestMiB) << 20, 1 << 20
      with open('written', 'wb', 0) as file:
        for offset in range(0, size, step): file.write(b'x' * step)
        os.fsync(file.fileno())
      with open('mapped', 'w+b') as file:
        file.truncate(size)
        with mmap.mmap(file.fileno(), size) as pages:
          for offset in range(0, size, step):
            pages.madvise(23, offset, step)
            pages[offset:offset + 1] = b'x'
          pages.flush()
      """

    /// Starts a peer in the guest as an ordinary user, with the capabilities of its systemd unit
    /// or with none, and mounts it.
    private func withPeer(
      hasCapability: Bool, _ body: (Cluster, Guest) async throws -> Void
    ) async throws {
      try await Network.temporary { network in
        let cluster = try await Cluster(on: network, nodeCount: 1)
        try await cluster.mds.start {
          $0.exports = [
            Export(path: cluster.exportPath, isWritable: true, squash: .none, servesMetadata: true)
          ]
        }
        let guest = try await cluster.boot(
          "client", on: cluster.nodes[0], userland: .whole, memoryMiB: Self.guestMiB)
        var peer = cluster.peers[0].configuration
        peer.mds = [cluster.mds.node.address + ":2049"]
        peer.listen = "0.0.0.0:2049"
        peer.gossip.listen = guest.address + ":7946"
        peer.gossip.keyFile = "/tmp/key"
        peer.cache.path = "/tmp/cache"
        peer.cache.freeSpaceFloor = 1 << 20
        let capabilities = hasCapability ? "+sys_resource" : "-all"
        _ = try guest.start(
          """
          install -o 990 -m 600 \(guest.put(copyOf: cluster.keyFile, as: "key")) /tmp/key
          export P2PNFSD_PORT_PROTECTED=1
          exec setpriv --reuid 990 --regid 990 --clear-groups --no-new-privs \
            --inh-caps \(capabilities) --ambient-caps \(capabilities) \(guest.install("p2pnfsd")) \
            --config \(guest.put(Array(peer.yaml().utf8), as: "peer")) > /tmp/log 2>&1
          """)
        try await guest.check(
          "until grep -qs ^ready /tmp/log; do sleep 0.2; done", within: .seconds(120))
        try await guest.mount(cluster.mds.node.address, path: "/export")
        try await guest.check("grep addr=127.80 /proc/mounts")
        try await body(cluster, guest)
      }
    }

    @Test("a node writes four times its memory through its own peer")
    func fourTimes() async throws {
      try await withPeer(hasCapability: true) { cluster, guest in
        let capabilities = try await guest.check(
          "grep CapPrm /proc/$(pgrep -n -x p2pnfsd)/status")
        #expect(capabilities == "CapPrm:\t0000000000000000\n")
        try await guest.check(
          "until grep -E 'VmLck:.*[0-9]{5}' /proc/$(pgrep -n -x p2pnfsd)/status; do sleep 1; done")
        // With the default limits, the peer would rarely have to reclaim memory itself.
        try await guest.check(
          """
          echo 50 > /proc/sys/vm/dirty_ratio; echo 30 > /proc/sys/vm/dirty_background_ratio
          cd \(mountPoint); /usr/bin/python3 - <<'END'
          \(Self.writer)
          END
          """, within: .seconds(900))
        let log = try await guest.check("cat /tmp/log")
        #expect(!log.contains("mount_writes_may_hang") && !log.contains("restarting"), "\(log)")
        let counts = try await cluster.mds.node.run(
          [
            "sh", "-c", "cd $0; for name in written mapped; do tr -cd x < $name | wc -c; done",
            cluster.exportPath,
          ], within: .seconds(120))
        #expect(counts == "\(4 * Self.guestMiB << 20)\n\(4 * Self.guestMiB)\n")
      }
    }

    @Test("a peer without the capability reports a problem once its host writes")
    func withoutCapability() async throws {
      try await withPeer(hasCapability: false) { _, guest in
        let count = "grep -c mount_writes_may_hang /tmp/log"
        let seen = try await guest.run("\(count); echo x > \(mountPoint)/file; \(count)")
        #expect(seen.output == "0\n1\n")
      }
    }
  }
}
