import Foundation
import Lab
import TestHistory
import Testing

/// Filers that share no code with the kernel's server, beside a direct mount as the control, and
/// filers with TLS or Kerberos.
@Suite(.serialized, .needsGuests, .explainsFailures, .timeLimit(.minutes(10)))
struct OtherFilerTests {
  /// Makes /tmp/tree.tar, with the kinds of entry that all these servers can store.
  private static let archive = """
    mkdir -p /tmp/tree/a/b /tmp/tree/empty; cd /tmp/tree
    for n in $(seq 30); do seq $((n * n * 7)) > a/$n; done
    seq 400000 > a/b/large; : > a/b/none
    touch -d 2020-02-02 a/b/*
    """
  /// Describes the tree in the current directory.
  private static let summary = """
    { find . -type f -printf '%p %s\\n'; find . -type d; find a/b -type f -printf '%Ts\\n'
      find . -type f -exec cksum {} +; } | sort | cksum
    """
  /// Prints 0 if it gets a lock, and 9 if another process has it.
  private static let lock = "exec 8>> lock; flock -n -E 9 8; echo $?"

  @Test(
    "nfs-ganesha gives the results of a direct mount", .needs("ganesha.nfsd"),
    arguments: TestLength.isLong ? ["4.2", "4.1", "3"] : ["4.2"])
  func ganesha(version: String) async throws {
    let server = """
      for share in /mnt/fine/v*; do
        cd $share; seq 100000 | tee open > private; chown 4201 *; chmod 600 private
      done
      mkdir /var/lib/nfs/ganesha
      echo 'NFS_CORE_PARAM { Enable_RQUOTA = false; }
        NFSV4 { Graceless = true; Only_Numeric_Owners = true; }
        EXPORT { Export_Id = 1; Path = /mnt/fine; Pseudo = /fine; Access_Type = RW; SecType = sys;
          Protocols = 3, 4; FSAL { Name = VFS; } }' > /tmp/ganesha.conf
      ganesha.nfsd -f /tmp/ganesha.conf -L /tmp/server.log -p /tmp/ganesha.pid
      until grep -q 'NFS SERVER INITIALIZED' /tmp/server.log; do sleep 0.2; done
      """
    try await withBed(version: version, server: server) { bed, share, folder in
      try await compareLocks(bed, share, folder)
      // A false hole would make cp and tar skip data.
      let seek = """
        python3 -Sc 'import os; file = os.open("\(folder)/moved/b/large", os.O_RDONLY)
        print([os.lseek(file, at, how) for how in (os.SEEK_DATA, os.SEEK_HOLE) for at in (0, 9)])'
        """
      #expect(try await bed.seen(seek, in: share) == "[0, 9, 2688895, 2688895]\n")
      try await compareRights(bed, share)
    }
  }

  @Test("rclone gives the results of a direct mount, and has no locks", .needs("rclone"))
  func rclone() async throws {
    let server = """
      /run/rclone/rclone serve nfs /mnt/fine --addr :2049 --vfs-cache-mode full --umask 0 \
        --cache-dir /tmp/cache --config /dev/null > /tmp/server.log 2>&1 &
      until grep -q 'NFS Server running' /tmp/server.log; do sleep 0.2; done
      """
    try await withBed(version: nil, server: server) {
      bed, share, folder in
      let output = try await bed.seen("cd \(folder); \(Self.lock)", in: share)
      #expect(!output.hasSuffix("0\n") && !output.hasSuffix("9\n"), "\(output)")
      #expect(try await bed.status().problems.contains { $0.kind == "filer_locks_refused" })
    }
  }

  @Test(
    "the MDS reaches Linux with mutual TLS",
    .enabled(if: Guest.supportsTLS, "needs Tools/test --kernel newest"))
  func mutualTLS() async throws {
    try await Network.temporary { network in
      let cluster = try await Cluster(on: network, nodeCount: 0)
      let filer = try await Filer(on: network.node("site"), modules: Guest.tlsModules)
      let (guest, folder) = (filer.guest, network.directory + "/tls")
      let script = """
        mkdir $0; cd $0
        make() {
          name=$1; shift
          openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name \
            -keyout $name.key -out $name.crt "$@"
        }
        make ca
        leaf='-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false'
        make filer $leaf -addext subjectAltName=IP:\(guest.address)
        make mds $leaf
        """
      try await guest.node.run(["sh", "-ec", script, folder])
      let copy = try guest.put(copyOf: folder, as: "tls")
      try await guest.startTLSDaemon(
        configuration: """
          [authenticate.server]
          x509.truststore=\(copy)/ca.crt
          x509.certificate=\(copy)/filer.crt
          x509.private_key=\(copy)/filer.key
          """)
      let files = """
        {filer_ca_file: \(folder)/ca.crt, filer_cert_file: \(folder)/mds.crt,
          filer_key_file: \(folder)/mds.key}
        """
      cluster.mds.configuration.exports = exports(of: filer, "", files)
      try await cluster.mds.start()
      for version in Filer.Version.allCases {
        try await cluster.mount(on: guest, path: "/\(version)", at: "/tmp/\(version)")
        try await guest.check(
          """
          set -e; seq 400000 > /tmp/\(version)/\(version); echo 3 > /proc/sys/vm/drop_caches
          for copy in /mnt /tmp/\(version); do seq 400000 | cmp - $copy/\(version); done
          """)
      }
      try await guest.check("grep -E 'TlsCurrRxSw\\s+[2-9]' /proc/net/tls_stat")
    }
  }

  @Test("an export of Linux that requires Kerberos is refused with the reason")
  func kerberos() async throws {
    try await Network.temporary { network in
      let cluster = try await Cluster(on: network, nodeCount: 0)
      let filer = try await Filer(on: network.node("site"))
      try await filer.addDisk("fine")
      try await filer.export("fine", options: "rw,sec=krb5")
      cluster.mds.configuration.exports = exports(of: filer, "fine", "{}")
      try await cluster.mds.start()
      try await eventually("both exports have a problem that names Kerberos") {
        try await cluster.mds.status().problems.count { $0.detail.contains("Kerberos") } == 2
      }
    }
  }

  /// Returns an export of a directory below /mnt for each version of NFS.
  private func exports(of filer: Filer, _ name: String, _ keys: String) -> [Export] {
    Filer.Version.allCases.map {
      Export(
        path: "\(filer.guest.address):\($0 == .v3 ? "/mnt" : "")/\(name)", pseudo: "/\($0)",
        isWritable: true, squash: .none, overrides: ["filer_version: '\($0.rawValue)'", keys])
    }
  }

  /// Starts a server in place of the kernel's, and compares the work through a peer's mount and
  /// through layouts with a direct mount.
  /// - Parameters:
  ///   - version: nil for rclone, whose version the MDS must find itself.
  ///   - more: further checks in a share, in which the first node has filled a folder.
  private func withBed(
    version: String?, server: String,
    _ more: (FilerTestBed, FilerTestBed.Share, _ folder: String) async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let shares = [true, false].map {
        FilerTestBed.Share(version ?? "3" == "3" ? .v3 : .v4, mountsPeers: $0)
      }
      let bed = try await FilerTestBed(on: network, shares: shares, nodeCount: 2)
      bed.cluster.mds.configuration.leaseSeconds = 20
      let (filer, isRclone) = (bed.filer.guest, version == nil)
      let keys =
        version.map { "filer_version: '\($0)'" }
        ?? "{filer: '\(filer.address):/', filer_port: 2049, filer_version: null}"
      for index in shares.indices {
        bed.cluster.mds.configuration.exports[index].overrides.append(keys)
      }
      if isRclone {
        let folder = try await filer.node.run([
          "sh", "-c", #"printf %s "$(dirname "$(which rclone)")""#,
        ])
        try await filer.mount(hostDirectory: folder, at: "/run/rclone")
      }
      try await bed.filer.addDisk("fine")
      try await filer.check(
        """
        set -e; rpc.nfsd 0; kill $(busybox pidof rpc.mountd)
        cd /mnt; mkdir -m 777 \(shares.map(\.source).joined(separator: " "))
        \(server)
        """, within: .seconds(180))
      try await bed.start()
      for guest in [bed.login, bed.clients[0]] {
        try await guest.check(
          "set -e; \(Self.archive); tar cf /tmp/tree.tar .", as: FilerTestBed.user)
      }
      for share in shares {
        try await bed.filer.mount(
          share.source, on: bed.login, at: share.path, version: share.version,
          options: isRclone ? "port=2049,mountport=2049,mountproto=tcp,nolock,noacl" : "hard")
        let folder = "work-\(share)"
        try await compareWork(bed, share, folder)
        try await more(bed, share, folder)
      }
      let kinds = try await bed.status().problems.map(\.kind).filter { $0.hasPrefix("filer_") }
      #expect(Set(kinds) == (isRclone ? ["filer_locks_refused"] : []))
    }
  }

  private func compareWork(_ bed: FilerTestBed, _ share: FilerTestBed.Share, _ folder: String)
    async throws
  {
    let everyone = [bed.login] + bed.clients
    let expected = try await bed.login.check("cd /tmp/tree; \(Self.summary)")
    for (guest, name) in [(bed.login, folder + "-direct"), (bed.clients[0], folder)] {
      try await bed.run("mkdir \(name); tar xf /tmp/tree.tar -C \(name)", on: guest, in: share)
      try await converge("cd \(name); \(Self.summary)", to: expected, on: everyone, bed, share)
      try await bed.run(
        "cd \(name); mv a moved; mv moved/2 moved/1; rm moved/3; rmdir empty", on: guest, in: share)
      try await converge(
        "cd \(name); ls; ls moved | wc -l; tail -n 1 moved/1; wc -c < moved/b/large",
        to: "moved\n29\n28\n2688895\n", on: everyone, bed, share)
    }
    try await bed.readFromPeer("cat \(folder)/moved/b/large", in: share)
    // The size stays the same, and the peer has the old contents.
    try await bed.run(
      "cd \(folder); printf X | dd of=moved/b/large conv=notrunc status=none; echo new > new",
      on: bed.login, in: share)
    try await converge(
      "cd \(folder); head -c 3 moved/b/large; cat new", to: "X\n2new\n", on: everyone, bed, share)
  }

  /// Waits until a script has an output on every guest. Their own caches could hide it for longer.
  private func converge(
    _ script: String, to expected: String, on guests: [Guest], _ bed: FilerTestBed,
    _ share: FilerTestBed.Share
  ) async throws {
    for guest in guests {
      var output = ""
      try? await eventually("\(guest.name) sees the change", within: .seconds(30)) {
        try await guest.dropCaches()
        output = try await bed.run("set +e; (\(script)) 2>&1; true", on: guest, in: share)
        return output == expected
      }
      #expect(output == expected, "\(share), \(guest.name): \(script)")
    }
  }

  /// Expects that another user gets the results of a direct mount for files in the peer's cache.
  private func compareRights(_ bed: FilerTestBed, _ share: FilerTestBed.Share) async throws {
    for name in ["open", "private"] {
      try await bed.readFromPeer("cat \(name)", in: share)
      var results: [String] = []
      for guest in [bed.login, bed.clients[0]] {
        let result = try await guest.run(
          "cd \(share.path); wc -l \(name)", as: Guest.User(uid: 4300, gid: 4300))
        results.append(result.output + result.error)
      }
      #expect(results[0] == results[1])
      #expect(results[0].contains("Permission denied") == (name == "private"))
    }
  }

  /// Expects that a lock through the MDS excludes a direct mount and another node, also after a
  /// restart of the MDS, and the reverse.
  private func compareLocks(_ bed: FilerTestBed, _ share: FilerTestBed.Share, _ folder: String)
    async throws
  {
    let attempt = "cd \(folder); \(Self.lock)"
    let release = try await bed.hold(attempt, then: "echo data >&8; sync lock; echo $?", in: share)
    try await converge(attempt, to: "9\n", on: [bed.login, bed.clients[1]], bed, share)
    try await bed.restartMDS(signal: share.mountsPeers ? SIGKILL : SIGTERM) {}
    try await converge(attempt, to: "9\n", on: [bed.login, bed.clients[1]], bed, share)
    #expect(try await release() == "0\n0\n")
    try await converge(attempt, to: "0\n", on: [bed.login], bed, share)
    let direct = try bed.login.start(
      "cd \(share.path); \(attempt); touch /tmp/\(folder); /run/wait-for /tmp/\(folder).end",
      as: FilerTestBed.user)
    try await bed.login.wait(for: "/tmp/\(folder)")
    #expect(try await bed.seen(attempt, in: share) == "9\n")
    try await bed.login.check("touch /tmp/\(folder).end")
    #expect(try await direct.check() == "0\n")
    try await converge(attempt, to: "0\n", on: [bed.clients[0]], bed, share)
  }
}
