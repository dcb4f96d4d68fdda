import Foundation
import Glibc
import Lab
import Testing

extension StockClients {
  /// Two servers share a service address through the shipped keepalived configuration. The lease is
  /// so long that an idle client stays away until the test makes it return.
  @Suite("Service address", .timeLimit(.minutes(4)))
  struct ServiceAddressTests {
    private struct Server {
      let daemon: Daemon
      let keepalived: Keepalived

      func counter(_ name: String) async throws -> Int {
        try await daemon.status().counters[name] ?? -1
      }

      func waitForAddress() async throws {
        try await eventually("\(daemon.name) has the address", within: .seconds(60)) {
          try await Task.sleep(for: .milliseconds(100))
          return try await keepalived.hasAddress()
        }
      }

      func handOver(to next: Server) async throws {
        try await eventually("there is a standby", within: .seconds(60)) {
          try await Task.sleep(for: .milliseconds(100))
          return try await daemon.status().failover?.standbys.isEmpty == false
        }
        try await daemon.node.run([Daemon.program("p2pnfs"), "failover"], within: .seconds(60))
        try await next.waitForAddress()
      }
    }

    /// Repeats operations that fail if they run twice, until /tmp/stop exists.
    private static let renamer = """
      cd /mnt/nfs && perl -e '
        until (-e "/tmp/stop") {
          mkdir "a$$" and rename "a$$", "b$$" and rmdir "b$$" or die $!;
          mkdir "/tmp/renaming";
        }'
      """

    /// Locks a file named after the guest, and writes under the lock after a line on /tmp/go.
    private func lock(in guest: Guest) async throws -> Guest.Job {
      let job = try guest.start(
        """
        exec 3>/mnt/nfs/\(guest.name) 4</mnt/nfs/delegated && flock 3 && mkfifo /tmp/go \
        && read line </tmp/go && echo kept >&3 && sync /mnt/nfs/\(guest.name)
        """)
      try await guest.wait(for: "/tmp/go")
      return job
    }

    /// Opens a connection that sends one NULL call and nothing more.
    private func silentConnection(from node: Node, to address: String) async throws -> Int32 {
      let descriptor = try await node.connect(to: address, port: 2049)
      let words: [UInt32] = [0x8000_0028, 1, 0, 2, 100_003, 4, 0, 0, 0, 0, 0]
      let count = try await node.inside { () -> Int in
        var buffer = words.map(\.bigEndian)
        _ = send(descriptor, buffer, 44, 0)
        return recv(descriptor, &buffer, 28, Int32(MSG_WAITALL))
      }
      #expect(count == 28)
      return descriptor
    }

    @Test("clients follow the address, and keep their state through two failovers in a row")
    func follow() async throws {
      try await Network.temporary { try await run(on: $0) }
    }

    private func run(on network: Network) async throws {
      let cluster = try await Cluster(on: network, nodeCount: 0)
      let export = cluster.exportPath
      for name in ["delegated", "first", "second"] {
        try name.write(toFile: "\(export)/\(name)", atomically: false, encoding: .utf8)
      }
      let node = try await network.node("clients")
      let etcd = try await EtcdCluster.start(on: [node])
      defer { etcd.stop() }
      let address = try network.reserveAddress()
      func start(_ name: String) async throws -> Server {
        let host = try await network.node(name)
        let daemon = try await cluster.makeMDS(name, on: host).start {
          $0.listen = "0.0.0.0:2049"
          $0.advertise = address
          $0.leaseSeconds = 600
          $0.exports = [Export(path: export, pseudo: "/", isWritable: true, squash: .none)]
          $0.gossip.keyFile = nil
          $0.merge(etcd.failoverSection())
        }
        return try await Server(
          daemon: daemon,
          keepalived: Keepalived.start(on: host, serviceAddress: address, admin: "127.0.0.1:9701"))
      }
      async let booting = Guest.boot("idle", on: node, userland: .whole)
      let one = try await start("one")
      let busy = try await Guest.boot("busy", on: node, userland: .whole)
      let idle = try await booting
      try await one.waitForAddress()
      let two = try await start("two")
      try await busy.mount(address)

      // A planned handover runs no operation twice.
      let renamer = try busy.start(Self.renamer)
      try await busy.wait(for: "/tmp/renaming")
      try await one.handOver(to: two)
      try await busy.check("touch /tmp/stop")
      try await renamer.check()

      try await idle.mount(address)
      let holders = [try await lock(in: busy), try await lock(in: idle)]
      let silent = try await silentConnection(from: node, to: address)
      defer { close(silent) }
      try await eventually("the connection is stored") {
        try await etcd.control(["get", "--prefix", "/"]).contains("\"\(node.address):")
      }

      // The next leader resets the connections to a host that is cut off.
      try await two.daemon.node.cut()
      try await one.waitForAddress()
      let error = try await node.inside { () -> Int32 in
        var byte: UInt8 = 0
        return recv(silent, &byte, 1, 0) < 0 ? errno : 0
      }
      #expect(error == ECONNRESET)

      // Readers do not wait for the idle lock holder, in this grace period or the next.
      #expect(try await busy.check("cat /mnt/nfs/first") == "first")
      #expect(try await one.counter("clients_to_reclaim") == 1)
      try await two.daemon.node.restore()
      try await one.handOver(to: two)
      #expect(try await busy.check("cat /mnt/nfs/second") == "second")
      #expect(try await two.counter("clients_to_reclaim") == 1)

      #expect(try await idle.run("flock -n -E 9 3 3>>/mnt/nfs/busy").status == 9)
      #expect(try await busy.run("flock -n -E 9 3 3>>/mnt/nfs/idle").status == 9)
      #expect(try await two.counter("clients_reclaimed") == 2)
      #expect(try await two.counter("delegations") == 2)
      for (guest, holder) in zip([busy, idle], holders) {
        try await guest.check("echo >/tmp/go")
        #expect(try await holder.output(within: .seconds(60)).status == 0)
        #expect(try String(contentsOfFile: "\(export)/\(guest.name)", encoding: .utf8) == "kept\n")
      }
      #expect(try await !one.keepalived.hasAddress())
      #expect(try await two.keepalived.hasAddress())
    }
  }
}
