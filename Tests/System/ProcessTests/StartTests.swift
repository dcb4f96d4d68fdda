import Foundation
import Lab
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Startup failures and retries", .timeLimit(.minutes(2)))
  struct StartTests {
    /// The command prefix that runs a program as an unprivileged user.
    private let unprivileged = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]

    @Test("a port in use causes exit status 1 and an error that names the port and the remedy")
    func port() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let second = try await cluster.mds.run { $0.stateDirectory += "2" }
      #expect(second.status == 1)
      #expect(second.text.contains("0.0.0.0:2049") && second.text.contains("in use"))
      #expect(second.text.contains("listen"), "\(second.text)")
      let admin = try await cluster.mds.run {
        $0.listen = "0.0.0.0:2050"
        $0.stateDirectory = cluster.directory + "/state3"
      }
      #expect(admin.status == 1)
      #expect(admin.text.contains("admin.listen") && admin.text.contains("127.0.0.1:9701"))
      let neighbor = cluster.makePeer(on: cluster.mdsNode)
      let peer = try await neighbor.run { $0 = cluster.peer.configuration }
      #expect(peer.status == 1)
      #expect(peer.text.contains("0.0.0.0:2049") && peer.text.contains("listen"))
      let peerAdmin = try await neighbor.run {
        $0 = cluster.peer.configuration
        $0.listen = "0.0.0.0:2051"
        $0.admin.listen = "127.0.0.1:9701"
      }
      #expect(peerAdmin.status == 1)
      #expect(peerAdmin.text.contains("admin.listen"), "\(peerAdmin.text)")
      #expect(mds.isRunning)
    }

    @Test("state files are private in public directories, and become so again at a restart")
    func privateFiles() async throws {
      let cluster = try await Cluster.create()
      let roots = [cluster.mds.configuration.stateDirectory, cluster.cachePath]
      func find(_ words: String...) async throws -> String {
        try await cluster.mdsNode.run(["find"] + roots + ["-mindepth", "1"] + words)
      }
      try await cluster.mdsNode.run(["install", "-d", "-m", "755"] + roots)
      cluster.mds.prefix = ["sh", "-c", "umask 0; exec \"$@\"", "sh"]
      cluster.peer.prefix = cluster.mds.prefix
      for owner in ["first", "second"] {
        try await cluster.mds.start { $0.leaseSeconds = 5 }
        try await cluster.peer.start()
        try await cluster.stranger.inside { try PeerReader(cluster, owner: owner).readWhole() }
        try await cluster.mds.command("pin", cluster.mds.configuration.export.pseudo + "/large")
        try await cluster.peer.stop()
        try await cluster.mds.stop()
        let (all, exposed) = (try await find(), try await find("-perm", "/077"))
        for name in ["sqlite-wal", "ca.pem", "manifests", ".segment", "identity", "pins"] {
          #expect(all.contains(name))
        }
        #expect(exposed == "", "after the \(owner) run")
        // The MDS refuses to start with an exposed filehandle key.
        _ = try await find("!", "-name", "filehandle.key", "-exec", "chmod", "go+rX", "{}", "+")
      }
    }

    @Test("a state or cache directory that cannot be made is reported")
    func directories() async throws {
      let cluster = try await Cluster.create()
      func expect(_ ended: CommandOutput, _ words: String...) {
        #expect(ended.status == 1)
        for word in words { #expect(ended.text.contains(word), "\(ended.text)") }
      }
      let file = cluster.exportPath + "/small"
      try await expect(
        cluster.mds.run { $0.stateDirectory = "/nowhere/x/y" }, "state_dir /nowhere/x/y", "create")
      try await expect(
        cluster.mds.run { $0.stateDirectory = file }, "state_dir \(file)", "directory")
      // A peer serves without its disk cache.
      for path in ["/nowhere/x/y", file] {
        let run = try await cluster.peer.run(until: "cache_directory_unusable") {
          $0.cache.path = path
        }
        #expect(run.text.contains(path) && run.text.contains("cache.path"), "\(run.text)")
      }
    }

    @Test("a cache that another peer has open causes exit status 1 and an error with its PID")
    func cacheInUse() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let second = try await cluster.strangerPeer.run { $0.cache.path = cluster.cachePath }
      #expect(second.status == 1)
      #expect(second.text.contains("process \(peer.pid)"), "\(second.text)")
      #expect(second.text.contains("cache.path"))
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("an unprivileged daemon reports the path or port that it cannot use, and the remedy")
    func unprivilegedPeer() async throws {
      let cluster = try await Cluster.create()
      chown(cluster.keyFile, 65534, 65534)
      cluster.peer.prefix = unprivileged
      let cache = cluster.cachePath
      try FileManager.default.createDirectory(atPath: cache, withIntermediateDirectories: false)
      let denied = try await cluster.peer.run(until: "cache_directory_unusable")
      #expect(denied.text.contains(cache) && denied.text.contains("uid 65534"))
      chown(cache, 65534, 65534)
      let low = try await cluster.peer.run { $0.listen = "0.0.0.0:111" }
      #expect(low.status == 1)
      #expect(low.text.contains("CAP_NET_BIND_SERVICE"), "\(low.text)")
    }

    @Test("an MDS without CAP_DAC_READ_SEARCH uses its own filehandle index and logs that")
    func unprivilegedMDS() async throws {
      let cluster = try await Cluster.create()
      let state = cluster.statePath
      try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: false)
      for path in [cluster.keyFile, state] { chown(path, 65534, 65534) }
      cluster.mds.prefix = unprivileged
      let mds = try await cluster.mds.start()
      #expect(mds.logTail.contains("index"), "\(mds.logTail)")
      #expect(mds.logTail.contains("CAP_DAC_READ_SEARCH"), "\(mds.logTail)")
      let handle = try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "a")
        let handle = try client.lookup("small")
        #expect(try client.read(handle) == Array("small".utf8))
        return handle
      }
      await mds.kill()
      let again = try await cluster.mds.start()
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "a")
        #expect(try client.read(handle) == Array("small".utf8))
      }
      #expect(again.isRunning)
    }

    @Test(
      "a peer whose MDS does not reply logs that, keeps retrying, and registers later")
    func noMDS() async throws {
      let cluster = try await Cluster.create()
      let ended = try await cluster.peer.run(until: "metadata server")
      #expect(ended.status == 0, "\(ended.text)")
      #expect(ended.text.contains("\(cluster.mdsNode.address):2049"), "\(ended.text)")
      #expect(!ended.text.contains("ready role="))
      // Start the same peer again, and the MDS after it.
      async let peer = cluster.peer.start()
      let log = "\(cluster.directory)/\(cluster.peer.name).log"
      try await eventually("the peer has failed to reach the MDS") {
        (try? String(contentsOfFile: log, encoding: .utf8))?.contains("metadata server") == true
      }
      let mds = try await cluster.mds.start()
      #expect(try await peer.peerDetail().registered)
      #expect(mds.isRunning)
    }

    @Test("a peer with another cluster's key does not register, and logs why")
    func wrongKey() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let key = try cluster.writeKeys(Cluster.otherKey, to: cluster.directory + "/wrong.key")
      let ended = try await cluster.peer.run(until: "cluster's key") { $0.gossip.keyFile = key }
      #expect(ended.status == 0, "\(ended.text)")
      #expect(ended.text.contains("warning"))
      #expect(!ended.text.contains("registered as a data server"))
      #expect(!ended.text.contains("ready role="))
      #expect(mds.isRunning)
    }

    @Test("a peer whose server does not support peers logs that and exits with status 1")
    func plainServer() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      // A data server speaks NFSv4.1 but supports none of the MDS's private operations.
      let ended = try await cluster.strangerPeer.run { $0.mds = [peer.node.address] }
      #expect(ended.status == 1)
      #expect(ended.text.contains("does not support peers"), "\(ended.text)")
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("a peer whose MDS has layouts disabled logs that and exits with status 1")
    func noLayouts() async throws {
      let (cluster, mds) = try await Cluster.startMDS { $0.grantsLayouts = false }
      let ended = try await cluster.peer.run()
      #expect(ended.status == 1)
      #expect(ended.text.contains("'layouts: none'"), "\(ended.text)")
      #expect(mds.isRunning)
    }
  }
}
