import Foundation
import Glibc
import Lab
import NFSv4
import Testing

extension StockClients {
  /// A client's mount of its node's peer outlives that peer.
  @Suite(
    "Restarts of a mounted peer", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 10, byteCount: 100_000,
      files: [
        MadeFile(path: "blocks", byteCount: 2_500_000), MadeFile(path: "locked", byteCount: 1),
      ]
        + (0..<20).map { MadeFile(path: "small/\($0)", byteCount: 1000) },
      nodeCount: 1, leaseSeconds: 10, sharesAddresses: true,
      prepare: {
        let export = Export(path: $0.exportPath, pseudo: "/env", servesMetadata: true)
        $0.mds.configuration.exports.append(export)
      }))
  struct PeerRestartTests {
    /// Reads an open file and opens another in each round, past the client's caches, and logs the
    /// time of each round.
    private static let reader = """
      set -e; cp -r /mnt/env/blocks /mnt/env/small /tmp; exec 3< /mnt/env/blocks; n=0
      until [ -e /tmp/stop ]; do
        echo 3 > /proc/sys/vm/drop_caches
        dd bs=512 count=1 status=none <&3 >> /tmp/read
        cmp /mnt/env/small/$((n % 20)) /tmp/small/$((n % 20))
        n=$((n + 1)); cut -d ' ' -f 1 /proc/uptime >> /tmp/rounds; sleep 0.1
      done
      cmp -n $((n * 512)) /tmp/read /tmp/blocks
      """

    private func mountCount(from node: Node, on guest: Guest) async throws -> Int {
      try await guest.check("cat /proc/mounts").split { ", \n".contains($0) }
        .count { $0 == "addr=\(node.address)" }
    }

    @Test("a program reads on while the peer is killed, hangs, restarts and drains")
    func continues() async throws {
      let cluster = try SharedCluster.get()
      let guest = cluster.guests[0]
      let node = cluster.nodes[0]
      let peer = try await cluster.peer(0)
      // Later mounts of this version, and their referrals, inherit the number of connections.
      try await guest.mount(
        cluster.mds.node.address, path: "/export", at: "/mnt/other", options: "vers=4.2,nconnect=8")
      try await guest.mount(cluster.mds.node.address, path: "/env", at: "/mnt/env")
      // An idle mount with a client ID of its own.
      try await guest.mount(
        cluster.mds.node.address, path: "/env", at: "/mnt/idle", options: "vers=4.1")
      try #require(try await mountCount(from: node, on: guest) == 2)
      let job = try guest.start(Self.reader)
      @Sendable func rounds() async throws -> [Double] {
        try await guest.run("cat /tmp/rounds").output.split(separator: "\n")
          .compactMap { Double($0) }
      }
      func survive(_ name: String, _ event: () async throws -> Void) async throws {
        let first = max(0, try await rounds().count - 1)
        try await event()
        let count = try await rounds().count
        try await eventually("the program continues after \(name)", within: .seconds(60)) {
          try await rounds().count >= count + 3 || job.isDone
        }
        if job.isDone { throw LabError("after \(name): \(try await job.output().error)") }
        let times = try await rounds().dropFirst(first)
        print("longest round, \(name): \(zip(times.dropFirst(), times).map(-).max() ?? 0) s")
      }
      try await survive("the start") {}
      try await survive("SIGKILL") { #expect(kill(peer.pid, SIGKILL) == 0) }
      try await survive("SIGSTOP") { #expect(kill(peer.pid, SIGSTOP) == 0) }
      try await survive("a restart") {
        try await cluster.peers[0].stop()
        try await cluster.peer(0)
      }
      for prefix in [["env", "P2PNFS_PROTOCOL_VERSIONS=10-10"], []] {
        try await survive(prefix.isEmpty ? "a rollback" : "an incompatible MDS") {
          cluster.mds.prefix = prefix
          try await cluster.mds.start()
        }
      }
      #expect(try await mountCount(from: node, on: guest) == 2)
      let holder = try guest.start(
        "exec 3< /mnt/env/locked; flock -s 3 && touch /tmp/locked; "
          + "/run/wait-for /tmp/unlock; cat <&3 > /dev/null")
      try await guest.wait(for: "/tmp/locked")
      try await survive("drain") { try await cluster.peers[0].command("drain", "--wait") }
      // A client that has mounted the peer is still referred to it, because of `mount -a`.
      try await guest.mount(cluster.mds.node.address, path: "/env", at: "/mnt/later")
      #expect(try await mountCount(from: node, on: guest) == 3)
      try await guest.check("cmp /mnt/idle/locked /mnt/other/locked")
      try await survive("a restart of the MDS") { try await cluster.crashMDS() }
      try await guest.check(
        "touch /tmp/stop; cmp /mnt/idle/blocks /tmp/blocks && cmp /mnt/other/blocks /tmp/blocks")
      let result = try await job.output()
      #expect(result.status == 0 && result.error.isEmpty, "\(result.output)\(result.error)")
      try await guest.check("touch /tmp/unlock")
      try await holder.check()
      try await guest.check("umount /mnt/env /mnt/idle /mnt/later")
    }

    @Test("a cached program starts after the MDS has not responded for longer than a short lease")
    func mdsAway() async throws {
      let cluster = try SharedCluster.get()
      try await cluster.onHost("mkdir app && cp /bin/cat app && echo cached > app/data")
      try await cluster.peers[0].stop()
      try await cluster.mds.stop()
      try await cluster.mds.start { $0.leaseSeconds = 90 }
      let guest = cluster.guests[0]
      let peer = try await cluster.peer(0)
      try await guest.mountFromPeer(cluster.mds.node.address, path: "/env", at: "/mnt/app")
      let start = "echo 3 > /proc/sys/vm/drop_caches; cd /mnt/app/app && ./cat data missing"
      try await eventually("the peer has cached the program") {
        let before: Int = try await peer.metric("p2pnfs_mount_forwarded_calls_total")
        _ = try await guest.run(start)
        return try await peer.metric("p2pnfs_mount_forwarded_calls_total") == before
      }
      let mds = try cluster.mds.daemon
      mds.stop()
      defer { mds.resume() }
      let pause = PROXY_SYNC.shortLeaseSeconds
      let result = try await guest.run("sleep \(pause); timeout -s KILL 20 sh -c '\(start)'")
      #expect(result.output == "cached\n" && result.error.contains("No such"), "\(result.error)")
      mds.resume()
      try await guest.unmount("/mnt/app")
    }

    @Test("a peer whose port 2049 is taken says so, and its clients use layouts")
    func portTaken() async throws {
      let cluster = try SharedCluster.get()
      let guest = cluster.guests[0]
      let node = cluster.nodes[0]
      try await cluster.peers[0].stop()
      let other = try await node.inside {
        let other = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var address = sockaddr_in()
        var on = Int32(1)
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(2049).bigEndian
        setsockopt(other, SOL_SOCKET, SO_REUSEADDR, &on, 4)
        let result = withUnsafePointer(to: &address) {
          $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(other, $0, 16) }
        }
        guard result == 0, listen(other, 1) == 0 else { throw LabError("cannot take the port") }
        return other
      }
      defer { close(other) }
      let peer = try await cluster.base.makePeer("aside", on: node).start {
        $0.merge("listen: null")
      }
      #expect(try await peer.status().problems.contains { $0.kind == "mount_port_unavailable" })
      try await guest.mount(cluster.mds.node.address, path: "/env", at: "/mnt/plain")
      #expect(try await mountCount(from: node, on: guest) == 0)
      try await eventually("the client reads from the peer") {
        try await guest.check("echo 3 > /proc/sys/vm/drop_caches; md5sum /mnt/plain/blocks")
        return try await peer.readBytes() > 0
      }
      try await peer.terminate()
    }
  }
}
