import ClusterRPC
import Foundation
import Glibc
import Lab
import LabTraits
import LoadGenerator
import NFSv4
import NodeIdentity
import RawNFS
import Support
import TestPKI
import Testing

extension ProcessTests {
  @Suite("Addresses of a peer's mounts, starting and stopping", .timeLimit(.minutes(3)))
  struct MountAddressTests {
    /// The name of a Linux client on the peers' host.
    private static let owner = "Linux NFSv4.2 \(localHostName)"

    /// Returns the servers to which an MDS refers a client on the peer's node, without its own.
    private static func referral(from mds: Node, _ cluster: Cluster) async throws -> [String] {
      try await cluster.peerNode.inside {
        let client = try RawClient(to: mds.address, owner: owner)
        var results = try client.compound {
          $0.append(PUTROOTFH.self, Void4())
          $0.append(LOOKUP.self, LOOKUP4args(objname: Array("env".utf8)))
          $0.append(
            GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.FS_LOCATIONS])))
        }
        // A client may have only a few sessions.
        try client.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session.id))
        guard results.status == .NFS4_OK else { return [] }
        _ = (try results.next(PUTROOTFH.self), try results.next(LOOKUP.self))
        return try results.attributes().fsLocations?.locations.dropLast().flatMap(\.servers) ?? []
      }
    }

    private static func mountAddress(of mds: Node, _ cluster: Cluster) async throws -> String {
      try await eventually("the client is referred to a loopback address") {
        try await referral(from: mds, cluster).first?.hasPrefix("127.80.") == true
      }
      return try #require(try await referral(from: mds, cluster).first)
    }

    /// Mounts the peer at an address, and returns the filehandle of a file.
    @discardableResult
    private static func mount(_ address: String, _ cluster: Cluster) async throws -> NfsFh4 {
      try await cluster.peerNode.inside {
        let client = try RawClient(to: address, owner: owner)
        return try client.lookup("small", in: client.lookup("env"))
      }
    }

    private static func unmount(_ address: String, _ cluster: Cluster) async throws {
      try await cluster.peerNode.inside {
        let client = try RawClient(RawConnection(to: address), owner: owner, verifier: 2)
        try client.alone(
          DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session.id))
        try client.alone(DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: client.clientid))
      }
    }

    private static func problems(of daemon: Daemon) async throws -> [String] {
      try await daemon.status().problems.map(\.kind)
    }

    @Test(
      "peers of two clusters on one node keep their own mounts while either is replaced",
      arguments: ["0.0.0.0:2049", "0.0.0.0:2050"])
    func twoClusters(listen: String) async throws {
      let (cluster, _) = try await Cluster.startMDS { $0.serveMetadata() }
      let otherMDS = cluster.makeMDS("other", on: cluster.stranger)
      try await otherMDS.start { $0.serveMetadata() }
      try await cluster.peer.start { $0.listen = listen }
      let other = cluster.makePeer("other-peer", on: cluster.peerNode)
      try await other.start {
        $0.mds = [otherMDS.node.address]
        $0.listen = "0.0.0.0:2051"
        $0.gossip.listen = "0.0.0.0:7947"
      }
      var mounts: [(peer: Cluster.Server<PeerConfiguration>, address: String, file: NfsFh4)] = []
      for (peer, mds) in [(cluster.peer, cluster.mdsNode), (other, otherMDS.node)] {
        let address = try await Self.mountAddress(of: mds, cluster)
        mounts.append((peer, address, try await Self.mount(address, cluster)))
      }
      try #require(mounts[0].address != mounts[1].address && mounts[0].file != mounts[1].file)
      for replaced in mounts {
        try await replaced.peer.stop()
        await #expect(throws: (any Error).self, "the other cluster's peer must not reply") {
          try await Self.mount(replaced.address, cluster)
        }
        try await replaced.peer.start()
        for (_, address, file) in mounts { #expect(try await Self.mount(address, cluster) == file) }
      }
      let identity = try IdentityFile(cacheDirectory: cluster.cachePath)
      let certified = identity?.issued?.certificate.member?.addresses ?? []
      #expect(
        certified.map { $0.map(String.init).joined(separator: ".") }.contains(mounts[0].address))
    }

    @Test("a second peer of the same cluster does not share the mount address")
    func secondPeer() async throws {
      let (cluster, _, _) = try await Cluster.start { $0.serveMetadata() }
      _ = try await Self.mountAddress(of: cluster.mdsNode, cluster)
      let second = try await cluster.makePeer("second", on: cluster.peerNode).start {
        $0.locality.node = "second"
        $0.listen = "0.0.0.0:2051"
        $0.gossip.listen = "0.0.0.0:7947"
      }
      #expect(try await Self.problems(of: second).contains("mount_port_unavailable"))
    }

    /// Upgrades a peer, takes its ports, and keeps them while a file exists. To win the race, it
    /// stops the supervisor as soon as that has sent SIGINT to the old child.
    private static let squatter = """
      import os, signal, socket, sys, time
      flag, supervisor, child, held = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), []
      assert os.readlink('/proc/self/ns/net') == os.readlink(f'/proc/{child}/ns/net')
      def wait_for(text):
          while text not in open(f'/proc/{child}/status').read(): time.sleep(0.01)
      os.kill(child, signal.SIGSTOP)
      os.kill(supervisor, signal.SIGUSR2)
      wait_for('ShdPnd:\\t0000000000000002')
      os.kill(supervisor, signal.SIGSTOP)
      os.kill(child, signal.SIGCONT)
      wait_for('Threads:\\t1\\n')
      for kind, port in (word.split('/') for word in sys.argv[4:]):
          held.append(socket.socket() if kind == 'tcp' else socket.socket(type=socket.SOCK_DGRAM))
          held[-1].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == 'tcp')
          while True:
              try: held[-1].bind(('', int(port))); break
              except OSError: time.sleep(0.01)
          if kind == 'tcp': held[-1].listen()
      os.kill(supervisor, signal.SIGCONT)
      open(flag, 'w').close()
      while os.path.exists(flag): time.sleep(0.05)
      """

    @Test(
      "mounts continue if another program takes the peer's other ports during an upgrade",
      arguments: [["udp/2049"], ["udp/7946"], ["tcp/2050", "tcp/9702"]])
    func takenPorts(ports: [String]) async throws {
      let (cluster, _) = try await Cluster.startMDS { $0.serveMetadata() }
      let peer = try await cluster.peer.start {
        $0.listen = "0.0.0.0:2050"
        $0.gossip.listen = "0.0.0.0:7946"
        $0.admin.listen = "127.0.0.1:9702"
      }
      let address = try await Self.mountAddress(of: cluster.mdsNode, cluster)
      let file = try await Self.mount(address, cluster)
      let flag = cluster.directory + "/taken"
      let arguments = [Self.squatter, flag, "\(peer.supervisorPID)", "\(peer.pid)"] + ports
      async let squatting = cluster.peerNode.run(
        ["python3", "-c"] + arguments, within: .seconds(90))
      try await eventually("the ports are taken") { access(flag, F_OK) == 0 }
      #expect(try await Self.mount(address, cluster) == file)
      unlink(flag)
      _ = try await squatting
      try await eventually("the peer lists the ports that it lacks") {
        let problems = try? await Self.problems(of: peer)
        return problems?.contains("port_taken") == (ports != ["udp/2049"])
          && problems?.contains("configuration_rejected") == false
      }
    }

    /// Listens on port 2049 while a file exists. It must run on the node with the given address.
    private static let listener = """
      import os, socket, subprocess, sys, time
      flag, address = sys.argv[1:]
      assert f'inet {address}/' in subprocess.getoutput('ip address')
      held = socket.create_server((address, 2049))
      open(flag, 'w').close()
      while os.path.exists(flag): time.sleep(0.05)
      """

    @Test("a peer takes port 2049 of its node back for the clients that have mounted it there")
    func freedPort() async throws {
      let (cluster, _) = try await Cluster.startMDS { $0.serveMetadata() }
      let first = try await cluster.peer.start { $0.listen = "0.0.0.0:2050" }
      let address = cluster.peerNode.address
      let file = try await Self.mount(address, cluster)
      _ = try await first.terminate(with: SIGINT)
      let flag = cluster.directory + "/taken"
      async let listening = cluster.peerNode.run(
        ["python3", "-c", Self.listener, flag, address], within: .seconds(90))
      try await eventually("the port is taken") { access(flag, F_OK) == 0 }
      let peer = try await cluster.peer.start()
      #expect(try await Self.problems(of: peer).contains("mount_port_unavailable"))
      unlink(flag)
      _ = try await listening
      try await eventually("the mount works again", within: .seconds(60)) {
        (try? await Self.mount(address, cluster)) == file
      }
    }

    /// A client that threads use one after another.
    private struct Mount: @unchecked Sendable { let raw: RawClient }

    /// Starts a cluster whose peer has a runtime directory and a mount.
    private static func startMounted(_ prepare: (Cluster) async throws -> Void = { _ in })
      async throws -> (Cluster, address: String, client: Mount)
    {
      let (cluster, _) = try await Cluster.startMDS { $0.serveMetadata() }
      mkdir(cluster.directory + "/run", 0o700)
      cluster.peer.prefix = ["env", "RUNTIME_DIRECTORY=\(cluster.directory)/run"]
      try await prepare(cluster)
      try await cluster.peer.start()
      let address = try await mountAddress(of: cluster.mdsNode, cluster)
      let client = try await cluster.peerNode.inside {
        Mount(raw: try RawClient(to: address, owner: owner))
      }
      return (cluster, address, client)
    }

    /// Uses a mount's session on a new connection.
    @discardableResult
    private static func resume(_ old: Mount, at address: String, _ cluster: Cluster)
      async throws -> Mount
    {
      try await cluster.peerNode.inside {
        let client = RawClient(try RawConnection(to: address), sharing: old.raw)
        _ = try client.lookup("small", in: client.lookup("env"))
        return Mount(raw: client)
      }
    }

    @Test(
      "a peer that is started by hand keeps its mounts across a restart", arguments: [false, true])
    func withoutSystemd(hasSetting: Bool) async throws {
      let (cluster, address, client) = try await Self.startMounted { cluster in
        let run = cluster.directory + "/run"
        if hasSetting { cluster.peer.configuration.merge("runtime_dir: \(run)/own") }
        let script = #"mount --bind $0 /run && unset RUNTIME_DIRECTORY && exec "$@""#
        cluster.peer.prefix = ["unshare", "--mount", "sh", "-c", script, run]
      }
      await cluster.peer.kill()
      try await cluster.peer.start()
      try await Self.resume(client, at: address, cluster)
      let names = try FileManager.default.contentsOfDirectory(atPath: cluster.directory + "/run")
        .filter { $0 != "p2pnfs-admin" }
      #expect(names.count == 1 && (names == ["own"]) == hasSetting)
    }

    @Test("a mount keeps its lock if the cache is erased while the peer is stopped")
    func erasedCache() async throws {
      let (cluster, address, first) = try await Self.startMounted()
      let lock = try await cluster.peerNode.inside {
        try first.raw.lock(first.raw.open("env/small"), .READ_LT)
      }
      try await cluster.peer.stop()
      try FileManager.default.removeItem(atPath: cluster.cachePath)
      try await cluster.peer.start()
      let client = try await Self.resume(first, at: address, cluster)
      let status = try await cluster.peerNode.inside {
        try client.raw.compound { $0.append(FREE_STATEID.self, .init(stateid: lock)) }.status
      }
      #expect(status == .NFS4ERR_LOCKS_HELD)
    }

    @Test("a peer marks its runtime directory while another host has a mount")
    func remoteMark() async throws {
      let (cluster, _, _) = try await Self.startMounted()
      let mark = cluster.directory + "/run/remote-mounts"
      #expect(access(mark, F_OK) != 0)
      let address = cluster.peerNode.address
      _ = try await cluster.peerNode.inside {
        try RawClient(to: address, owner: "virtual machine").lookup("env")
      }
      try await eventually("the mark is made") { access(mark, F_OK) == 0 }
      _ = try await cluster.peer.daemon.terminate(with: SIGINT)
      #expect(access(mark, F_OK) == 0)
    }

    @Test("a peer forgets a mount that ends after the MDS has forgotten it")
    func expiredUnmount() async throws {
      let (cluster, _, _) = try await Self.startMounted()
      let address = cluster.peerNode.address
      let old = try await cluster.peerNode.inside {
        Mount(raw: try RawClient(to: address, owner: "virtual machine"))
      }
      try await cluster.mds.stop()
      try await cluster.mds.start()
      for isRoot in [false, true] {
        try await eventually("the MDS refuses the client ID") {
          let status = try? await cluster.peerNode.inside {
            let connection = try RawConnection(to: address, fromReservedPort: isRoot)
            let client = RawClient(connection, sharing: old.raw)
            return try nfsStatus {
              try client.alone(DESTROY_CLIENTID.self, .init(clientid: client.clientid))
            }
          }
          return status == .NFS4ERR_STALE_CLIENTID
        }
        #expect(
          try await cluster.peer.daemon.status().detail["has_remote_mounts"] == .bool(!isRoot))
      }
    }

    @Test("a wrong 'mds' neither blocks mounts nor becomes the fallback, even of a drained peer")
    func wrongMDS() async throws {
      let (cluster, address, client) = try await Self.startMounted()
      let saved = {
        try String(contentsOfFile: cluster.directory + "/run/peer.yml", encoding: .utf8)
      }
      let good = try saved()
      try await cluster.peer.command("drain", "--persistent")
      let peer = try await cluster.peer.start { $0.mds = [cluster.stranger.address] }
      #expect(try saved() == good)
      try await eventually("the peer uses the former address") {
        try await Self.problems(of: peer).contains("configuration_rejected")
      }
      // A drained peer is ready before it listens on the mount address.
      try await eventually("the mount continues") {
        (try? await Self.resume(client, at: address, cluster)) != nil
      }
      #expect(try saved() == good)
      try await cluster.peer.start { $0.mds = [cluster.mdsNode.address] }
      try await eventually("a configuration that works is saved") { try saved() != good }
    }

    @Test(
      "a peer falls back to what it has reloaded, also during an earlier fallback",
      arguments: [false, true])
    func reloadedFallback(isSecond: Bool) async throws {
      let (cluster, _, _) = try await Self.startMounted()
      func startWithMistake() async throws -> Daemon {
        let peer = try await cluster.peer.start { $0.merge("typo: 1") }
        try #require(try await Self.problems(of: peer).contains("configuration_rejected"))
        return peer
      }
      if isSecond { _ = try await startWithMistake() }
      let authority = cluster.directory + "/client-ca.crt"
      try cluster.write(TestPKI.shared.authority.certificate.pem, to: authority)
      // The new address waits for a restart, so this reload does not end a fallback.
      try await cluster.peer.apply {
        $0.merge("{typo: null, tls.client_ca_file: \(authority), gossip.listen: '0.0.0.0:7947'}")
      }
      let copy = cluster.directory + "/run/tls.client_ca_file"
      try await eventually("the file is copied") { access(copy, F_OK) == 0 }
      let settings = try await startWithMistake().get("/v1/settings")
      #expect(String(decoding: settings, as: UTF8.self).contains("tls.client_ca_file"))
    }

    @Test("a reload that names a malformed admin token does not spoil the fallback")
    func reloadedToken() async throws {
      let (cluster, address, client) = try await Self.startMounted {
        $0.peer.configuration.admin.tokenFile = $0.tokenFile
      }
      let copy = cluster.directory + "/run/admin.token_file"
      try await eventually("the token is copied") { access(copy, F_OK) == 0 }
      let malformed = cluster.directory + "/malformed-token"
      try cluster.write("x", to: malformed)
      try await cluster.peer.apply { $0.admin.tokenFile = malformed }
      let result = cluster.directory + "/run/reload"
      try await eventually("the reload has ended") { access(result, F_OK) == 0 }
      let peer = try await cluster.peer.start()
      #expect(try await Self.problems(of: peer).contains("configuration_rejected"))
      try await Self.resume(client, at: address, cluster)
    }

    /// Resolves ADDRESS.test. If HANG is set, only the first lookup of the MDS's name returns.
    private static let nameService = """
      #define _GNU_SOURCE
      #include <dlfcn.h>
      #include <stdlib.h>
      #include <string.h>
      #include <unistd.h>
      int getaddrinfo(const char *name, void *port, void *hints, void *found) {
        static _Atomic int count;
        const char *end = name ? strstr(name, ".test") : 0;
        if (end && getenv("HANG") && (*name == '0' || count++)) for (;;) pause();
        __typeof__(&getaddrinfo) next = dlsym(RTLD_NEXT, "getaddrinfo");
        return next(end ? strndupa(name, end - name) : name, port, hints, found);
      }
      """

    @Test(
      "a peer restarts although some lookups hang", .needs("gcc"),
      arguments: ["0.0.0.0", "0.0.0.0.test"])
    func hangingLookups(gossip: String) async throws {
      let (cluster, address, client) = try await Self.startMounted { cluster in
        let library = cluster.directory + "/names"
        try cluster.write(Self.nameService, to: library + ".c")
        try await cluster.stranger.run(["gcc", "-shared", "-fPIC", "-o", library, library + ".c"])
        cluster.peer.prefix += ["LD_PRELOAD=\(library)"]
        cluster.peer.configuration.mds = [cluster.mdsNode.address + ".test"]
        cluster.peer.configuration.merge("gossip.listen: \(gossip):7946")
      }
      cluster.peer.prefix += ["HANG=1"]
      let peer = try await cluster.peer.start()
      #expect(!peer.logTail.contains("Connect timeout"))
      try await Self.resume(client, at: address, cluster)
    }

    /// Gives a peer with a mount a cache disk that hangs, and checks that the mount continues.
    /// - Parameter replace: kills the peer, has it replaced, and returns whether the mount's
    ///   connection has ended.
    private static func survive(_ replace: (Cluster, Mount) async throws -> Bool) async throws {
      let (cluster, address, first) = try await Self.startMounted()
      try await cluster.peer.stop()
      let mounts = try await MountNamespace(cluster)
      let cache = cluster.cachePath
      try await mounts.shell(
        "mkfs.ext4 -qF disk 16M; mount -o loop disk \(cache); fsfreeze -f \(cache)")
      cluster.peer.prefix += mounts.prefix
      await #expect(throws: Never.self) {
        let peer = try await cluster.peer.start()
        let client = try await Self.resume(first, at: address, cluster)
        let dead = peer.pid
        let hasEnded = try await replace(cluster, client)
        #expect(hasEnded)
        try await Self.resume(client, at: address, cluster)
        #expect(kill(dead, 0) == 0, "the disk still holds the dead process")
      }
      // A cancelled test must not leave a process that cannot be killed.
      _ = try await Task { try await mounts.shell("fsfreeze -u \(cache)") }.value
    }

    @Test(
      "a mount continues if its peer dies while the cache disk hangs", .needsOtherUsers,
      .enabled(if: access("/dev/loop-control", W_OK) == 0, "needs loop devices"))
    func hungDisk() async throws {
      try await Self.survive { cluster, client in
        kill(try cluster.peer.daemon.pid, SIGKILL)
        return try await cluster.peerNode.inside { try client.raw.connection.isClosedByOtherSide() }
      }
    }

    @Test(
      "a mount continues if all processes of its peer are killed while the cache disk hangs",
      .needsOtherUsers, .enabled(if: access("/dev/loop-control", W_OK) == 0, "needs loop devices"))
    func hungDiskWithoutCloser() async throws {
      let script = URL(filePath: #filePath + "/../../../../Configs/systemd/close-sockets.sh")
      try await Self.survive { cluster, client in
        let peer = try cluster.peer.daemon
        let status = "/proc/\(peer.pid)/status"
        // A stopped closer cannot run between two of the signals.
        peer.stop()
        await peer.kill()
        try await eventually("the main thread has ended") {
          try String(contentsOfFile: status, encoding: .utf8).contains("zombie")
        }
        try await cluster.peerNode.run([script.standardized.path])
        try await cluster.peer.start()
        return try await cluster.peerNode.inside { try client.raw.connection.isClosedByOtherSide() }
      }
    }

    @Test("a mount continues if a user takes port 2049 while the peer is stopped", .needsOtherUsers)
    func sparePort() async throws {
      var (cluster, address, client) = try await Self.startMounted()
      let rules = URL(filePath: #filePath + "/../../../../Configs/mounts").standardized.path
      let load = #"sed 's/, "p2pnfs"//' $0/mount-port.nft | nft -f - && nft -f $0/spare-port.rules"#
      try await cluster.peerNode.run(["sh", "-c", load, rules])
      try await cluster.peer.stop()
      let script = """
        import os, signal, socket
        os.setuid(1000)
        held = socket.create_server(('', 2049))
        print('ready role=user', flush=True)
        signal.pause()
        """
      let user = try await Daemon.start(
        "user", on: cluster.peerNode, command: ["python3", "-c", script])
      for isTaken in [true, true, false] {
        if !isTaken { await user.kill() }
        let peer = try await cluster.peer.start()
        client = try await Self.resume(client, at: address, cluster)
        #expect(try await Self.problems(of: peer).contains("port_taken") == isTaken)
      }
    }

    @Test("after SIGTERM a peer serves until it is unmounted, and SIGINT does not wait")
    func terminate() async throws {
      let (cluster, _, first) = try await Cluster.start { $0.serveMetadata() }
      let address = try await Self.mountAddress(of: cluster.mdsNode, cluster)
      let file = try await Self.mount(address, cluster)
      #expect(try await first.terminate(with: SIGINT) == .code(0))
      let peer = try await cluster.peer.start()
      try await Self.mount(address, cluster)
      async let exit = peer.terminate(with: SIGTERM, within: .seconds(60))
      try await eventually("the peer waits") { peer.logTail.contains("until this node's mounts") }
      #expect(try await Self.mount(address, cluster) == file)
      try await Self.unmount(address, cluster)
      #expect(try await exit == .code(0))
    }

    @Test("a drained peer gets new mounts only from a client that has others")
    func drained() async throws {
      let (cluster, mds, _) = try await Cluster.start { $0.serveMetadata() }
      let address = try await Self.mountAddress(of: cluster.mdsNode, cluster)
      try await Self.mount(address, cluster)
      try await cluster.peer.command("drain", "--wait")
      #expect(try await Self.referral(from: cluster.mdsNode, cluster) == [address])
      try await Self.unmount(address, cluster)
      try await eventually("the mount stays at the MDS, which says so") {
        _ = try await Self.referral(from: cluster.mdsNode, cluster)
        return try await Self.problems(of: mds).contains("mount_not_referred")
      }
    }

    @Test("a restarted MDS delays a mount until the node's peer is back")
    func order() async throws {
      let (cluster, _, _) = try await Cluster.start { $0.serveMetadata() }
      try await cluster.peer.stop()
      try await cluster.mds.start()
      let status = try await cluster.peerNode.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "early")
        return try nfsStatus { _ = try client.lookup("env") }
      }
      #expect(status == .NFS4ERR_DELAY)
      try await cluster.peer.start()
      _ = try await Self.mountAddress(of: cluster.mdsNode, cluster)
    }

    @Test("a peer accepts mounts only while the packet filter keeps other users from its port")
    func protection() async throws {
      let cluster = try await Cluster.create()
      cluster.peer.prefix = ["env", "-u", "P2PNFSD_PORT_PROTECTED"]
      try await cluster.mds.start { $0.serveMetadata() }
      let peer = try await cluster.peer.start()
      try await eventually("the peer reports its port") {
        try await Self.problems(of: peer).contains("mount_port_unprotected")
      }
      // The MDS first waits for the peer. A referral would fail with NFS4ERR_MOVED.
      try await cluster.peerNode.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "early")
        while try nfsStatus(of: { _ = try client.lookup("env") }) == .NFS4ERR_DELAY {
          usleep(200_000)
        }
        _ = try client.lookup("env/small")
      }
      let file = URL(filePath: #filePath + "/../../../../Configs/mounts/mount-port.nft")
        .standardized
      let rules = try String(contentsOf: file, encoding: .utf8)
        .replacing(#"0, "p2pnfs""#, with: "0")
      try cluster.write(rules, to: cluster.directory + "/rules")
      try await cluster.peerNode.run(["nft", "-f", cluster.directory + "/rules"])
      try await eventually("the peer notices the rules") {
        try await !Self.problems(of: peer).contains("mount_port_unprotected")
      }
      let address = try await Self.mountAddress(of: cluster.mdsNode, cluster)
      try await Self.mount(address, cluster)
      // Without this owner, the peer is an ordinary user.
      try await cluster.peerNode.run(["nft", "delete element inet p2pnfs owners { 0 }"])
      let connect = "import socket; socket.create_connection(('\(address)', 2049), 1)"
      await #expect(throws: LabError.self) {
        try await cluster.peerNode.run(["python3", "-c", connect])
      }
    }
  }
}
