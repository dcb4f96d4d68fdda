import Foundation
import Lab
import Testing

extension SharedCluster {
  /// Adds the export `/export-mds`, which clients do not mount from their peers. Both exports have
  /// the directory `coarse`, on a file system where changes within a tick share a timestamp.
  fileprivate static var withBothMounts: Self {
    let script = """
      for d in "$0" "$0-mds"; do mkdir -p "$d/coarse"; mount -t ramfs none "$d/coarse"; done
      exec "$@"
      """
    return SharedCluster(
      fileCount: 20, byteCount: 100_000, isWritable: true, squash: .none, nodeCount: 1,
      mountsPeers: true,
      prepare: {
        $0.mds.prefix = ["unshare", "--mount", "sh", "-ec", script, $0.exportPath]
        $0.mds.configuration.exports.append(
          Export(
            path: $0.exportPath + "-mds", pseudo: "/export-mds", isWritable: true, squash: .none))
      })
  }
}

extension StockClients {
  /// A client keeps the names of a directory across its own changes, but not across other ones.
  @Suite("Cached names", .serialized, .timeLimit(.minutes(4)), SharedCluster.withBothMounts)
  struct CachedNameTests {
    /// No cached attribute expires, so the results do not depend on the speed of the machine.
    private static let options = "actimeo=600"
    /// What the paths of the exports and of their mount points end with.
    private static let suffixes = ["", "-mds"]

    private static let files = """
      mkdir -p jobs/neighbours jobs/tree/src/{1..25}
      echo text | tee jobs/neighbours/{1..100} jobs/tree/src/{1..25}/{1..20} > /dev/null
      """
    private static let repository = """
      set -e; git init -q /tmp/source; cd /tmp/source; mkdir $(seq 10)
      for n in $(seq 150); do echo $n > $((n % 10 + 1))/$n; done
      git add .; git -c user.name=a -c user.email=a@example.org commit -qm first; git repack -adq
      """
    private static let jobs = [
      "cd neighbours; for n in $(seq 20); do : > new$n; stat -c %s $(seq 100); done",
      "rm -r tree", "git clone -q /tmp/source",
    ]

    private func client() async throws -> Guest {
      let cluster = try SharedCluster.get()
      let options = "vers=4.2," + Self.options
      let guest = try await cluster.client(0, options: options)
      if try await !guest.hasMounted(mountPoint + "-mds", from: cluster.mds.node) {
        try await cluster.base.mount(
          on: guest, path: "/export-mds", at: mountPoint + "-mds", options: options)
      }
      return guest
    }

    /// Runs a program on the server, in the root of an export.
    private func onServer(_ suffix: String, _ command: [String]) async throws {
      let cluster = try SharedCluster.get()
      let path = "/proc/\(try cluster.mds.daemon.pid)/root" + cluster.exportPath + suffix
      try await cluster.mds.node.run(["env", "-C", path] + command, within: .seconds(120))
    }

    @Test(
      "jobs that change names send at most a tenth more requests than to the kernel's server")
    func requests() async throws {
      for suffix in Self.suffixes { try await onServer(suffix, ["bash", "-ec", Self.files]) }
      let control = try await Filer(on: SharedCluster.get().network.node("control"))
      try await control.addDisk("disk")
      try await control.export("disk", options: "rw,async,no_root_squash")
      try await control.guest.check("cd /mnt/disk && bash -ec '\(Self.files)'")
      let guest = try await client()
      try await guest.check(Self.repository)

      func requests(_ job: String, _ suffix: String) async throws -> [String: Int] {
        let before = try await guest.operationCounts(at: mountPoint + suffix)
        try await guest.check(
          "set -e; cd \(mountPoint + suffix)/jobs; " + job, within: .seconds(120))
        // This returns the delegations, with which a server only postpones requests.
        try await guest.dropCaches()
        return try await guest.operationCounts(at: mountPoint + suffix)
          .merging(before, uniquingKeysWith: -).filter { $0.value != 0 }
      }
      try await control.mount(
        "disk", on: guest, at: mountPoint + "-control", version: .v4, options: Self.options)
      for job in Self.jobs {
        let expected = try await requests(job, "-control")
        for suffix in Self.suffixes {
          let sent = try await requests(job, suffix)
          // Linux forgets `mdsthreshold` in the SETATTR that completes an exclusive create, and
          // then asks for a layout.
          let forgotten = min(sent["LAYOUTGET"] ?? 0, sent["SETATTR"] ?? 0)
          let total = sent.values.reduce(0, +) - forgotten
          #expect(total > 0)
          #expect(
            total <= expected.values.reduce(0, +) * 11 / 10,
            "[cost] /export\(suffix): \(job): \(sent), not \(expected)")
        }
      }
      try await guest.unmount(mountPoint + "-control")
      await control.guest.powerOff()
    }

    @Test("a client does not keep the name of a delegated file that is renamed on the server")
    func delegated() async throws {
      // A peer leaves the open of a large file to the MDS.
      let setUp = "for d in held1 held2; do mkdir $d; truncate -s 2M $d/old; done"
      for suffix in Self.suffixes { try await onServer(suffix, ["sh", "-ec", setUp]) }
      try await Task.sleep(for: Cluster.settlingTime)
      let guest = try await client()
      let reader = try guest.start(
        """
        set -e; echo 2 > /proc/sys/vm/drop_caches; cd \(mountPoint); m=\(mountPoint)-mds
        exec 3< held1/old 4< held2/old 5< $m/held1/old 6< $m/held2/old; touch /tmp/held
        for attempt in $(seq 400); do
          stat --cached=never held1 held2 $m/held1 $m/held2 > /dev/null; stale=
          for d in held1 held2 $m/held1 $m/held2; do [ ! -e $d/old ] || stale="$stale $d"; done
          [ -n "$stale" ] || break
          sleep 0.1
        done
        echo $stale
        """)
      try await guest.wait(for: "/tmp/held")
      let change = "mv held1/old held1/new; sleep 0.3; rm held2/old"
      for suffix in Self.suffixes { try await onServer(suffix, ["sh", "-ec", change]) }
      let stale = try await reader.check(within: .seconds(180))
      #expect(stale == "\n")
    }

    /// Renames `old` in each directory as soon as the client has made its change there.
    private static let racer = """
      import ctypes, os, struct, sys
      libc = ctypes.CDLL(None)
      events, IN_CREATE = libc.inotify_init(), 0x100
      paths = {libc.inotify_add_watch(events, p.encode(), IN_CREATE): p for p in sys.argv[1:]}
      open('race/ready', 'w').write('yes')
      while paths:
          path = paths.pop(struct.unpack_from('i', os.read(events, 32))[0])
          os.rename(path + '/old', path + '/new')
      """

    @Test("a client keeps no name that a program on the server changes at the same moment")
    func race() async throws {
      let paths = (1...40).flatMap { ["race/\($0)", "coarse/\($0)"] }
      let list = paths.joined(separator: " ")
      let setUp = "mkdir -p \(list); for d in \(list); do : > $d/old; done; : > race/ready"
      for suffix in Self.suffixes { try await onServer(suffix, ["sh", "-ec", setUp]) }
      try await Task.sleep(for: Cluster.settlingTime)
      let guest = try await client()
      try await guest.dropCaches()
      for suffix in Self.suffixes {
        async let raced: Void = onServer(suffix, ["python3", "-c", Self.racer] + paths)
        try await guest.check(
          """
          set -e; cd \(mountPoint + suffix); until grep -q yes race/ready; do sleep 0.1; done
          for d in \(list); do [ -e $d/old -a ! -e $d/new ]; : > $d/mine; done
          """, within: .seconds(120))
        try await raced
        // The stat does what the expiry of the attributes would. A peer learns of a change later.
        let stale = try await guest.check(
          """
          cd \(mountPoint + suffix)
          for attempt in $(seq \(suffix.isEmpty ? 50 : 1)); do
            stat --cached=never \(list) > /dev/null
            stale=$(for d in \(list); do [ ! -e $d/old -a -e $d/new ] || echo $d; done)
            [ -n "$stale" ] || break
            sleep 0.2
          done
          echo $stale
          """, within: .seconds(120))
        #expect(stale == "\n", "/export\(suffix)")
      }
    }
  }
}
