import Foundation
import Glibc
import Lab
import Testing

extension StockClients {
  /// Serves another NFS server that squashes root, as filers do.
  ///
  /// ```
  ///   cluster's MDS ◀──────── first client: runs a second MDS ◀──mount── second client
  ///   (the filer)              /filer, /local (a disk)
  /// ```
  @Suite(
    "Filer", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(fileCount: 40, byteCount: 2_000_000, isWritable: true))
  struct FilerTests {
    private static let mount = "/tmp/relay"

    /// Starts the second MDS and mounts it on the second client.
    private func relay(_ cluster: StockCluster) async throws -> (server: Guest.Job, client: Guest) {
      let (relay, client) = (try await cluster.client(0), try await cluster.client(1))
      try await relay.check("mkdir -p /tmp/local/below /tmp/below")
      let server = try await relay.startMDS(exporting: [
        "/filer": try await relay.source(of: mountPoint), "/local": "/tmp/local",
        "/local/below": "/tmp/below",
      ])
      try await client.mount(relay.address, at: Self.mount)
      return (server, client)
    }

    private func end(_ server: Guest.Job, _ client: Guest) async throws {
      // Unmount the submounts that the client created automatically at export boundaries.
      try await client.check(
        "grep -o '\(Self.mount)/[^ ]*' /proc/mounts | sort -ru | xargs -r umount")
      try await client.unmount(Self.mount)
      server.kill()
    }

    /// Tests a lock, acquires it, writes more than fits in one request, and syncs the file.
    private static let writer = """
      import fcntl, os, struct
      file = os.open("secret", os.O_RDWR | os.O_CREAT, 0o600)
      asked = fcntl.fcntl(file, fcntl.F_GETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
      assert struct.unpack("hhqqi4x", asked)[0] == fcntl.F_UNLCK
      fcntl.lockf(file, fcntl.LOCK_EX)
      os.write(file, b"0123456789abcdef" * 200000)
      os.fsync(file)
      fcntl.lockf(file, fcntl.LOCK_UN)
      """

    @Test("users can lock and write their own files on a filer that squashes root")
    func squashed() async throws {
      let cluster = try SharedCluster.get()
      #expect(chmod(try cluster.makeFolder("users").host, 0o1777) == 0)
      let (server, client) = try await relay(cluster)
      let script = try client.put(Array(Self.writer.utf8), as: "writer")
      let user = Guest.User(uid: 4321, gid: 4321)
      let seen = try await client.check(
        "cd \(Self.mount)/filer/users && python3 \(script) && md5sum < secret", as: user)
      let host = try await cluster.onHost(
        "stat -c '%u %a %s' secret && md5sum < secret", in: "users")
      #expect("4321 600 3200000\n" + seen == host)
      let counts = try await client.operationCounts(at: Self.mount + "/filer")
      for operation in ["LOCK", "LOCKT", "COMMIT"] { #expect(counts[operation, default: 0] > 0) }
      try await end(server, client)
    }

    @Test("an NFS mount is refused with the lines that replace it, and the other exports run")
    func mounted() async throws {
      let cluster = try SharedCluster.get()
      let (relay, client) = (try await cluster.client(0), try await cluster.client(1))
      _ = try cluster.makeFolder("old/sub")
      try await relay.check(
        """
        mkdir -p /tmp/bound /tmp/outer/below
        echo text > /tmp/outer/file
        busybox mount -o bind \(mountPoint)/old /tmp/bound
        busybox mount -o bind \(mountPoint)/old /tmp/outer/below
        """)
      let server = try await relay.startMDS(exporting: [
        "/whole": mountPoint, "/part": "/tmp/bound/sub", "/outer": "/tmp/outer",
      ])
      try await client.mount(relay.address, path: "/outer", at: Self.mount)
      #expect(try await client.check("cat \(Self.mount)/file") == "text\n")
      #expect(try await client.run("ls \(Self.mount)/below").error.contains("Permission denied"))
      try await client.unmount(Self.mount)
      try await relay.check("busybox umount /tmp/outer/below")
      let status = try await relay.run("\(relay.install("p2pnfs")) status --json").output
        .replacing("\\/", with: "/")
      let source = try await relay.source(of: mountPoint)
      for (below, pseudo) in [("", "/whole"), ("/old/sub", "/part"), ("/old", "/outer/below")] {
        let lines = "'filer: \(source)\(below)', 'filer_version: 4.2', 'pseudo: \(pseudo)'"
        #expect(status.contains(lines), "\(status)")
      }
      server.kill()
    }

    @Test("removing or renaming the directory at which another export begins fails with EBUSY")
    func covered() async throws {
      let (server, client) = try await relay(try SharedCluster.get())
      for command in ["rmdir below", "mv -T below moved", "mkdir new; mv -T new below"] {
        let result = try await client.run("cd \(Self.mount)/local && { \(command); }")
        #expect(result.error.contains("Device or resource busy"), "\(command): \(result.error)")
      }
      try await end(server, client)
    }
  }
}
