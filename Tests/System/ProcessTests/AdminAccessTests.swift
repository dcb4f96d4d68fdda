import Foundation
import Lab
import LabTraits
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Access to the admin API", .timeLimit(.minutes(2)))
  struct AdminAccessTests {
    /// Runs a command as another user, who can still reach the build directory.
    private static let asUser = [
      "setpriv", "--reuid=4321", "--regid=4321", "--clear-groups", "--inh-caps=+dac_override",
      "--ambient-caps=+dac_override",
    ]

    /// Runs a command, and checks its exit status and that its output contains `text`.
    @discardableResult
    private func check(
      _ command: [String], on node: Node, _ status: Int32, _ text: String? = nil,
      at location: SourceLocation = #_sourceLocation
    ) async throws -> String {
      let ended = try await node.attempt(command)
      #expect(ended.status == status, "\(ended.text)", sourceLocation: location)
      if let text { #expect(ended.text.contains(text), sourceLocation: location) }
      return ended.text
    }

    private func p2pnfs(_ arguments: String) throws -> [String] {
      [try Daemon.program("p2pnfs")] + arguments.components(separatedBy: " ")
    }

    private func curl(_ url: String) -> [String] { ["curl", "-si", "--noproxy", "*", url] }

    @Test("root needs no token on a node, and other users learn and change nothing")
    func localUsers() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let peer = try await cluster.peer.start { $0.admin.listen = "0.0.0.0:9702" }
      let node = cluster.mdsNode
      let user = Self.asUser
      try await check(p2pnfs("map /large"), on: node, 0, "/large")
      let present = try await check(user + p2pnfs("map /large"), on: node, 1, "as root")
      let absent = try await check(user + p2pnfs("map /absent"), on: node, 1)
      #expect(present == absent)
      try await check(user + p2pnfs("status"), on: node, 1, "as root")
      for path in ["map?path=/large", "status", "settings", "clients", "events", "cluster"] {
        try await check(curl("127.0.0.1:9701/v1/\(path)"), on: node, 0, "HTTP/1.1 403")
      }
      #expect(mds.logCount("audit=admin_refused ", "caller=uid:4321 ", "/absent") == 1)

      let off = try p2pnfs("drain --persistent --admin \(peer.node.address):9702")
      try await check(user + off, on: peer.node, 1, "as root")
      try await check(off, on: cluster.stranger, 1, "as root")
      // The address of another machine does not select the local daemon with that port.
      try await check(p2pnfs("drain --persistent --admin \(node.address):9702"), on: peer.node, 2)
      #expect(peer.logCount("audit=admin_action ") == 0)
      try await check(off, on: peer.node, 0)
      #expect(peer.logCount("audit=admin_action ", "caller=uid:0 ", "POST /v1/", "status=200") == 1)
    }

    @Test(
      "root's command line sends nothing to a user who has taken the admin socket",
      .needs("python3"))
    func impostor() async throws {
      let cluster = try await Cluster.create()
      let script = """
        import os, socket
        s = socket.socket(socket.AF_UNIX)
        os.makedirs('/dev/shm/p2pnfs-admin-0', exist_ok=True)
        s.bind('/dev/shm/p2pnfs-admin-0/%d-127.0.0.1:9701' % os.stat('/proc/self/ns/net').st_ino)
        s.listen()
        print('ready role=impostor', flush=True)
        while True: print('received', len(s.accept()[0].recv(999)), flush=True)
        """
      // Both have the test's directory as their /dev/shm.
      let memory = cluster.directory + "/shm"
      try FileManager.default.createDirectory(atPath: memory, withIntermediateDirectories: false)
      let bound = [
        "unshare", "--mount", "sh", "-c", #"mount --bind $0 /dev/shm; exec "$@""#, memory,
      ]
      let impostor = try await Daemon.start(
        "impostor", on: cluster.mdsNode, command: bound + Self.asUser + ["python3", "-c", script])
      try await check(bound + p2pnfs("status"), on: cluster.mdsNode, 1, "belongs to uid 4321")
      try await eventually("the connection ends") { impostor.logTail.contains("received 0") }
    }

    @Test("root in a container with the host's network cannot use the admin socket")
    func container() async throws {
      let (cluster, _) = try await Cluster.startMDS()
      let script = #"mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm; exec "$@""#
      let hidden = ["unshare", "--mount", "sh", "-c", script, "sh"]
      try await check(hidden + p2pnfs("evict /large"), on: cluster.mdsNode, 1, "as root")
      let socket = "$(stat -Lc %i /proc/self/ns/net)-127.0.0.1:9701"
      let mode = "stat -c '%F %a' /run/p2pnfs*/\(socket) /dev/shm/p2pnfs*/\(socket) || true"
      try await check(["sh", "-c", mode], on: cluster.mdsNode, 0, "socket 600")
    }

    @Test("the metrics listener serves no API, and names neither paths nor clients")
    func metricsListener() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.mds.start {
        $0.merge("admin.metrics_listen: 0.0.0.0:9700")
        $0.export.pseudo = "/hidden"
      }
      let node = cluster.stranger
      let address = cluster.mdsNode.address
      try await node.inside {
        _ = try? RawClient(to: address, fromReservedPort: false).lookup("hidden")
      }
      let full = try await mds.text("/healthz")
      #expect(full.contains(node.address) && full.contains("/hidden"))
      for path in ["metrics", "healthz", "readyz"] {
        let text = try await check(curl("\(address):9700/\(path)"), on: node, 0, "noresvport")
        for secret in [node.address, "/hidden", cluster.directory] {
          #expect(!text.contains(secret))
        }
      }
      for path in ["", "v1/status", "v1/map?path=/hidden"] {
        try await check(curl("\(address):9700/\(path)"), on: node, 0, "HTTP/1.1 404")
      }
    }

    @Test("over TLS, each token has only its rights, and SIGHUP replaces tokens and certificate")
    func tokensAndTLS() async throws {
      let cluster = try await Cluster.create()
      let node = cluster.stranger
      let address = cluster.mdsNode.address
      let folder = cluster.directory
      func shell(_ script: String) async throws {
        try await check(["sh", "-ec", "cd \(folder); \(script)"], on: node, 0)
      }
      try await shell(
        """
        for n in old new; do
          openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$n \
            -addext subjectAltName=IP:\(address) -keyout $n.key -out $n.crt
        done
        umask 077; for n in write read next; do openssl rand -hex 16 > $n; done
        cp old.crt tls.crt; cp old.key tls.key; cp read first
        """)
      let mds = try await cluster.mds.start {
        $0.admin.listen = "0.0.0.0:9701"
        $0.admin.tokenFile = folder + "/write"
        $0.merge("admin.read_token_file: \(folder)/read")
        $0.merge("admin.tls: {cert_file: \(folder)/tls.crt, key_file: \(folder)/tls.key}")
      }
      func remote(_ command: String, _ token: String, ca: String = "old") throws -> [String] {
        try p2pnfs(
          "\(command) --admin \(address) --token-file \(folder)/\(token) "
            + "--admin-ca \(folder)/\(ca).crt")
      }
      try await check(remote("map /large", "first"), on: node, 0, "/large")
      try await check(remote("evict /large", "first"), on: node, 1, "read-only")
      // The request is authorized, and fails because there is no peer.
      try await check(remote("evict /large", "write"), on: node, 1, "peer")
      #expect(
        mds.logCount("audit=admin_action ", "caller=\(node.address) ", "evict", "/large") == 1)
      try await check(remote("status", "first", ca: "new"), on: node, 1, "TLS")
      try await check(p2pnfs("status --admin-ca \(folder)/old.crt"), on: mds.node, 1, "TLS")
      try await check(p2pnfs("status --admin \(address)"), on: node, 2, "--admin-ca")
      #expect(mds.logCount("audit=admin_refused ", "TLS handshake") >= 1)
      try await check(p2pnfs("status"), on: mds.node, 0)

      // The certificate does not match the key, so nothing is replaced.
      try await shell("cp new.crt tls.crt; cp next read")
      try await check(p2pnfs("config check \(folder)/mds.yml"), on: node, 78, "admin.tls")
      mds.reload()
      try await eventually("the reload fails") { mds.logTail.contains("admin.tls") }
      try await check(remote("status", "first"), on: node, 0)
      try await shell("cp new.key tls.key")
      mds.reload()
      let renewed = try remote("status", "next", ca: "new")
      try await eventually("the new files are used") { (try? await node.run(renewed)) != nil }
      try await check(remote("status", "first", ca: "new"), on: node, 1, "invalid token")
    }
  }
}
