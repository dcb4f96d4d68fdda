import Foundation
import Lab
import Testing

extension StockClients {
  /// Failover between two machines, each with its own kernel.
  @Suite("Filer failover", .serialized, .timeLimit(.minutes(6)))
  struct FilerFailoverTests {
    /// A guest that runs an MDS.
    private struct Server {
      let guest: Guest
      let service: String

      /// Boots the guest and installs `/tmp/p2pnfsd`.
      init(_ name: String, on node: Node, service: String, modules: [String] = []) async throws {
        guest = try await Guest.boot(
          name, on: node, userland: .whole, memoryMiB: 384, modules: modules)
        self.service = service
        try await guest.check("ln -s \(guest.install("p2pnfsd")) /tmp/p2pnfsd")
      }

      func configure(
        export: String, options: [String] = [], state: String, etcd: EtcdCluster? = nil,
        hasLocalLocks: Bool = false
      ) async throws {
        let exports = ["/data", "/again"].map {
          Export(path: export, pseudo: $0, isWritable: true, squash: .none, overrides: options)
        }
        var configuration = MDSConfiguration(exports: exports, stateDirectory: state)
        configuration.leaseSeconds = 20
        if let etcd { configuration.merge(etcd.failoverSection()) }
        if hasLocalLocks { configuration.merge("failover: {local_locks: true}") }
        var text = try configuration.yaml()
        let files: [String] = etcd.map { [$0.caFile, $0.certFile, $0.keyFile] } ?? []
        for (index, file) in files.enumerated() {
          text.replace(file, with: try guest.put(copyOf: file, as: "\(index)"))
        }
        try await guest.check("cp \(try guest.put(Array(text.utf8), as: "mds")) /tmp/mds.yml")
      }

      func start() throws -> Guest.Job {
        try guest.start("echo $$ >/tmp/pid; exec /tmp/p2pnfsd --config /tmp/mds.yml >/tmp/log 2>&1")
      }

      func wait(forRole role: String) async throws {
        try await guest.check(
          """
          for try in $(seq 200); do grep -qs 'ready role=\(role)' /tmp/log && exit; sleep 0.3; done
          cat /tmp/log >&2; exit 1
          """, within: .seconds(180))
      }

      /// Waits until the MDS serves, and then takes the service address.
      func lead() async throws {
        try await wait(forRole: "mds")
        try await guest.check("busybox ip addr add \(service)/32 dev vec0")
        _ = try guest.start("busybox arping -q -U -c 3 -I vec0 -s \(service) \(service)")
      }

      /// Gives up the service address, and then stops the MDS that `job` runs.
      func resign(_ job: Guest.Job) async throws {
        try await guest.check("busybox ip addr del \(service)/32 dev vec0; kill $(cat /tmp/pid)")
        _ = try await job.output()
        let remnants = try await guest.check(
          "busybox netstat -tn | busybox awk '$4 == \"\(service):2049\"'")
        #expect(remnants == "")
      }
    }

    private static let populate = """
      mkdir -p a/b many; echo kept > a/b/kept; echo old > changed; echo gone > removed; \
      touch locked deleted; (cd many; seq 1000 1299 | xargs touch)
      """

    /// Holds open files, a lock and a position in a directory, and uses them for each line that it
    /// receives. Linux fails the write if it has lost the lock.
    private static let holder = """
      import ctypes, fcntl, os, traceback
      os.chdir("/mnt/nfs")
      kept, removed, many = (os.open(name, os.O_RDONLY) for name in ("a/b/kept", "removed", "many"))
      locked = os.open("locked", os.O_RDWR | os.O_SYNC)
      fcntl.lockf(locked, fcntl.LOCK_EX)
      os.chdir("a/b")
      libc, buffer = ctypes.CDLL(None), ctypes.create_string_buffer(4096)
      def page():
          count = libc.getdents64(many, buffer, 4096)
          assert count > 0
          return [buffer[start + 19:start + 23] for start in range(0, count, 24)]
      page()
      cookie = os.lseek(many, 0, os.SEEK_CUR)
      rest, inode = page(), os.fstat(kept).st_ino
      def use():
          os.write(locked, b"x")
          assert os.stat("kept").st_ino == os.fstat(kept).st_ino == inode
          for file in (removed, many): os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
          assert os.pread(removed, 9, 0) == b"gone\\n"
          os.lseek(many, cookie, os.SEEK_SET)
          assert page() == rest
          return str(os.fstat(locked).st_size)
      while True:
          with open("/tmp/request") as request: request.read()
          try: result = use()
          except Exception: result = traceback.format_exc()
          with open("/tmp/reply", "w") as reply: reply.write(result)
      """

    /// - Parameter removes: whether another client removes one of the open files, which only an
    ///   NFSv4 filer keeps.
    private func startHolder(on client: Guest, other: Guest, service: String, removes: Bool)
      async throws
    {
      try await client.mount(service, path: "/data", options: "vers=4.2,actimeo=0")
      try await client.check("mkfifo /tmp/request /tmp/reply")
      let script = try client.put(Array(Self.holder.utf8), as: "holder")
      _ = try client.start("python3 \(script) 2>/dev/console")
      try await useHeldFiles(client, count: 1)
      guard removes else { return }
      try await other.mount(service, at: "/tmp/other")
      try await other.check("rm /tmp/other/data/removed && busybox umount /tmp/other")
    }

    /// Checks that the holder can use all its files for the `count`th time.
    private func useHeldFiles(_ client: Guest, count: Int) async throws {
      let reply = try await client.check(
        "echo > /tmp/request; cat /tmp/reply", within: .seconds(120))
      #expect(reply == "\(count)")
    }

    /// Checks that another client cannot take the holder's lock through either export.
    private func expectLocked(for other: Guest, service: String) async throws {
      try await other.mount(service, at: "/tmp/other")
      for (name, status) in [("data/locked", 1), ("again/locked", 1), ("data/changed", 0)] {
        let result = try await other.run("flock --nonblock 3 3<>/tmp/other/\(name)")
        #expect(Int(result.status) == status, "\(name): \(result.error)")
      }
    }

    /// Reads the unchanged file, and returns whether its change attribute kept the cache valid.
    private func readsFromCache(_ client: Guest) async throws -> Bool {
      let before = try await client.operationCounts()
      #expect(try await client.check("cat /mnt/nfs/a/b/kept") == "kept\n")
      let after = try await client.operationCounts()
      return ["READ", "READ_PLUS"].allSatisfy { before[$0] == after[$0] }
    }

    @Test("a client keeps its files and cache, and its lock at the filer, when leadership moves")
    func filer() async throws {
      try await Network.temporary { try await failOverFiler($0, version: .v4) }
    }

    /// NLM ties a lock to its host.
    @Test(
      "at an NFSv3 filer, a local lock survives, and the loss of another is told",
      arguments: [true, false])
    func version3(hasLocalLocks: Bool) async throws {
      try await Network.temporary {
        try await failOverFiler($0, version: .v3, hasLocalLocks: hasLocalLocks)
      }
    }

    private func failOverFiler(
      _ network: Network, version: Filer.Version, hasLocalLocks: Bool = false
    ) async throws {
      let node = try await network.node("bed")
      let service = try network.reserveAddress()
      let etcd = try await EtcdCluster.start(on: [node])
      defer { etcd.stop() }
      async let filerBoot = Filer(on: node, delegates: false)
      async let clientBoot = Guest.boot("client", on: node, userland: .whole)
      async let aBoot = Server("a", on: node, service: service)
      let b = try await Server("b", on: node, service: service)
      let a = try await aBoot
      let (nfsd, client) = try await (filerBoot, clientBoot)
      let filer = nfsd.guest
      defer { for guest in [filer, client, a.guest, b.guest] { guest.kill() } }
      // The version of a file that the filer has just written outlasts no MDS.
      try await nfsd.populate(
        "mkdir /mnt/data; cd /mnt/data; \(Self.populate); cp -a /mnt/data /mnt/copy")
      for server in [a, b] {
        try await nfsd.mount("data", on: server.guest, at: "/mnt/direct", version: version)
        try await server.configure(
          export: filer.address + (version == .v3 ? ":/mnt/data" : ":/data"),
          options: ["filer_version: '\(version.rawValue)'"], state: "/tmp/state", etcd: etcd,
          hasLocalLocks: hasLocalLocks)
      }
      let first = try a.start()
      try await a.lead()

      let copy = try await b.guest.run(
        "sed /filer:/s,/data,/copy, /tmp/mds.yml >/tmp/b.yml; /tmp/p2pnfsd --config /tmp/b.yml"
      )
      #expect(copy.status != 0)
      #expect(copy.error.contains("is not the directory that the leader served"))

      _ = try b.start()
      // By chance, one client in 359 connects to the second leader from the port that it used for
      // the first.
      try await client.check("cd /proc/sys/sunrpc && cat max_resvport >min_resvport")
      try await startHolder(on: client, other: b.guest, service: service, removes: version == .v4)
      let look = "cd /mnt/nfs; stat -c '%n %s' changed created deleted; ls -d [cd]*; cat changed"
      #expect(try await client.check(look) == "changed 4\ndeleted 0\nchanged\ndeleted\nold\n")
      #expect(try await readsFromCache(client) == false)
      try await b.wait(forRole: "standby")

      try await a.resign(first)
      try await b.lead()
      try await a.guest.check("rm /tmp/log")
      _ = try a.start()
      let direct = "flock --nonblock 3 3<>/mnt/direct/locked"
      guard version == .v4 || hasLocalLocks else {
        let reply = try await client.check(
          "echo > /tmp/request; cat /tmp/reply", within: .seconds(120))
        #expect(reply.contains("Input/output error"))
        #expect(try await b.guest.run(direct).status == 0)
        return
      }
      try await useHeldFiles(client, count: 2)
      #expect(try await readsFromCache(client))
      try await a.wait(forRole: "standby")
      try #require(try await a.guest.run(direct).status == (hasLocalLocks ? 0 : 1))
      try await client.check("cd /mnt/nfs && echo newer > changed && touch created && rm deleted")

      b.guest.kill()
      try await a.lead()
      try await useHeldFiles(client, count: 3)
      #expect(try await readsFromCache(client))
      try await client.dropCaches()
      #expect(try await client.check(look) == "changed 6\ncreated 0\nchanged\ncreated\nnewer\n")
      try await expectLocked(for: a.guest, service: service)
      #expect(try await a.guest.run(direct).status == (hasLocalLocks ? 0 : 1))
    }

    /// A lock's client ID outlasts every leader, so only its session's end can stop these writes.
    private static let writer = """
      import fcntl, os, signal
      file = os.open("/mnt/nfs/late", os.O_WRONLY | os.O_SYNC)
      fcntl.lockf(file, fcntl.LOCK_EX)
      open("/tmp/locked", "w").close()
      open("/tmp/go").read()
      for text in b"old", b"new": os.pwrite(file, text.ljust(4096), 0)
      open("/tmp/written", "w").close()
      signal.pause()
      """

    @Test("the filer refuses a WRITE that arrives after its leader has died")
    func lateWrite() async throws {
      try await Network.temporary { try await delayWrite($0) }
    }

    private func delayWrite(_ network: Network) async throws {
      let node = try await network.node("bed")
      let service = try network.reserveAddress()
      let etcd = try await EtcdCluster.start(on: [node])
      defer { etcd.stop() }
      async let filerBoot = Filer(on: node, delegates: false)
      async let clientBoot = Guest.boot("client", on: node, userland: .whole)
      async let aBoot = Server("a", on: node, service: service)
      let b = try await Server("b", on: node, service: service)
      let a = try await aBoot
      let (nfsd, client) = try await (filerBoot, clientBoot)
      let filer = nfsd.guest
      defer { for guest in [filer, client, a.guest, b.guest] { guest.kill() } }
      try await nfsd.populate("mkdir /mnt/data; touch /mnt/data/late")
      for server in [a, b] {
        try await server.configure(
          export: filer.address + ":/data", options: ["filer_version: '4.2'"], state: "/tmp/state",
          etcd: etcd)
      }
      _ = try a.start()
      try await a.lead()
      _ = try b.start()
      try await b.wait(forRole: "standby")
      try await client.mount(service, path: "/data", options: "vers=4.2")
      try await client.check("mkfifo /tmp/locked /tmp/go /tmp/written")
      let script = try client.put(Array(Self.writer.utf8), as: "writer")
      _ = try client.start("python3 \(script) 2>/dev/console")
      func waitForUnsentBytes(_ condition: String) async throws {
        try await a.guest.check(
          """
          until busybox netstat -tn | busybox awk '$5 == "\(filer.address):2049" { sum += $3 }
            END { exit !(sum \(condition)) }'; do sleep 0.2; done
          """, within: .seconds(150))
      }

      // The first leader's kernel keeps sending the WRITE after the process has ended.
      try await client.check("cat /tmp/locked")
      try await a.guest.check("busybox arp -s \(filer.address) 02:00:00:00:00:02")
      try await client.check("echo >/tmp/go")
      try await waitForUnsentBytes("> 4096")
      let source = URL(filePath: #filePath + "/../../../Support/hold-connections.py").standardized
      let hold = try a.guest.put(copyOf: source.path, as: "hold")
      try await a.guest.check("python3 \(hold) \(filer.address) $(busybox pidof p2pnfsd)")
      try await a.guest.check(
        "busybox killall -KILL p2pnfsd; busybox ip addr del \(service)/32 dev vec0")
      try await b.lead()
      try await client.check("cat /tmp/written", within: .seconds(150))
      try await waitForUnsentBytes("> 4096")
      try await a.guest.check("busybox arp -d \(filer.address)")
      try await waitForUnsentBytes("== 0")
      #expect(try await filer.check("sleep 1; head -c 3 /mnt/data/late") == "new")
    }

    @Test("a client keeps its files and lock when a volume with state_dir moves to another machine")
    func volume() async throws {
      try await Network.temporary { network in try await moveVolume(network) }
    }

    private func moveVolume(_ network: Network) async throws {
      let node = try await network.node("bed")
      let service = try network.reserveAddress()
      async let clientBoot = Guest.boot("client", on: node, userland: .whole)
      async let aBoot = Server("a", on: node, service: service, modules: ["loop"])
      let b = try await Server("b", on: node, service: service, modules: ["loop"])
      let a = try await aBoot
      let client = try await clientBoot
      defer { for guest in [client, a.guest, b.guest] { guest.kill() } }
      func attach(as device: String) -> String {
        "busybox losetup \(device) /run/lab/file-volume && busybox mount -t ext4 \(device) /mnt"
      }
      let image = network.directory + "/guest-a/jobs/file-volume"
      try await node.run(["mkfs.ext4", "-q", "-I", "256", image, "16M"])
      try await a.guest.check(attach(as: "/dev/loop0"))
      try await a.guest.check("set -e; mkdir /mnt/data; cd /mnt/data; \(Self.populate); sync")
      for server in [a, b] { try await server.configure(export: "/mnt/data", state: "/mnt/state") }
      _ = try a.start()
      try await a.lead()
      try await startHolder(on: client, other: b.guest, service: service, removes: true)

      a.guest.kill()
      try await eventually("the first machine is off") { !a.guest.isRunning }
      _ = try b.guest.put(copyOf: image, as: "volume")
      try await b.guest.check(attach(as: "/dev/loop3"))
      let second = try b.start()
      try await b.lead()
      try await useHeldFiles(client, count: 2)
      try await expectLocked(for: b.guest, service: service)
      try await b.resign(second)
    }
  }
}
