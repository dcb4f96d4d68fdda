import Foundation
import Glibc
import Lab
import Testing

extension StockClients {
  /// Clients mount an export with `serve.metadata` and are referred to the peer on their node. The
  /// cluster's own export has the same directory and is writable.
  @Suite(
    "Metadata on peers", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 100, byteCount: 3_000_000, isWritable: true, squash: .none,
      files: [
        MadeFile(path: "tree/blocks", byteCount: 2_500_000),
        MadeFile(path: "private/secret", byteCount: 100, mode: 0o600),
        MadeFile(path: "private/closed/file", byteCount: 100),
      ], leaseSeconds: 10, sharesAddresses: true))
  struct PeerMetadataTests {
    private static let look = "\(Look.find); \(Look.list); \(Look.checksums); cat odd/link | md5sum"
    private let cluster: StockCluster

    /// Adds the export /env by a reload, and the files that the tests change. Each change has its
    /// own directory, which the peer has cached until then.
    init() async throws {
      cluster = try SharedCluster.get()
      if FileManager.default.fileExists(atPath: cluster.exportPath + "/changes") { return }
      try await cluster.onHost(
        """
        chmod 700 private/closed && mkdir changes && cd changes &&
        for name in create overwrite chmod rename swap remove local; do
          mkdir $name && echo old > $name/file
        done && echo new > swap/other && ln -s file swap/link
        """)
      let export = Export(
        path: cluster.exportPath, pseudo: "/env", squash: .none, servesMetadata: true)
      try await cluster.mds.apply { $0.exports.insert(export, at: 0) }
    }

    /// Returns a client that has /env mounted from the peer on its node.
    private func referred(
      _ index: Int, at directory: String = "/mnt/env",
      options: String = "vers=4.2"
    ) async throws -> Guest {
      try await cluster.peer(index)
      let guest = cluster.guests[index]
      if try await guest.hasMounted(directory, from: guest.node) { return guest }
      try await guest.mountFromPeer(
        cluster.mds.node.address, path: "/env", at: directory, options: options)
      return guest
    }

    private func walk(_ guest: Guest, at directory: String = "/mnt/env") async throws -> String {
      try await guest.check("export LC_ALL=C.UTF-8; cd \(directory)/tree && { \(Self.look); }")
    }

    private func forwardedCalls() async throws -> Int {
      try await cluster.peer(0).metric("p2pnfs_mount_forwarded_calls_total")
    }

    @Test("referred clients see the same tree, and a second node costs the MDS few requests")
    func sameTree() async throws {
      let expected = try await cluster.expected(Self.look)
      let (first, second) = (try await referred(0), try await referred(1))
      #expect(difference(try await walk(first), expected) == nil)
      let before = try await cluster.mds.daemon.metric("p2pnfs_compounds_total")
      #expect(difference(try await walk(second), expected) == nil)
      let cost = try await cluster.mds.daemon.metric("p2pnfs_compounds_total") - before
      // Without peers, each file costs at least an OPEN, a READ and a CLOSE.
      #expect(
        cost < cluster.tree.fileCount / 2, "[cost] \(cost) for \(cluster.tree.fileCount) files")
      #expect(try await first.run("cat /mnt/env/tree/missing").error.contains("No such file"))
    }

    @Test("private files and directories are open to their owner only")
    func privateFiles() async throws {
      let guest = try await referred(0)
      let read = "md5sum secret closed/file; ls closed"
      let expected = try await cluster.expected(read, in: "private")
      #expect(try await guest.check("cd /mnt/env/private; \(read)") == expected)
      let other = try await guest.run(
        "cd /mnt/env/private; \(read)", as: Guest.User(uid: 4321, gid: 4321))
      #expect(other.output.isEmpty)
      #expect(other.error.ranges(of: "Permission denied").count == 3, "\(other.error)")
    }

    @Test("the path below /.direct is not referred")
    func direct() async throws {
      let guest = try await referred(1)
      try await guest.mount(cluster.mds.node.address, path: "/.direct/env", at: "/mnt/direct")
      #expect(try await guest.hasMounted("/mnt/direct", from: cluster.mds.node))
      #expect(try await guest.check("cat /mnt/direct/changes/swap/other") == "new\n")
    }

    @Test("a change through another export is visible at once, and a local one eventually")
    func changes() async throws {
      let guest = try await referred(
        0, at: "/mnt/fresh", options: "vers=4.2,noac,lookupcache=none")
      try await cluster.client(0)
      let steps = [
        ("cat create/new; echo new > $W/create/new; cat create/new", "new\n"),
        ("cat overwrite/file; echo new > $W/overwrite/file; cat overwrite/file", "old\nnew\n"),
        ("chmod 604 $W/chmod/file; stat -c %a chmod/file", "604\n"),
        ("mv $W/rename/file $W/rename/moved; ls rename; cat rename/*", "moved\nold\n"),
        ("ln -s other $W/swap/next; mv -T $W/swap/next $W/swap/link; cat swap/link", "new\n"),
        ("exec 3< remove/file; rm $W/remove/file; ls remove; cat <&3", "old\n"),
      ]
      let start = "W=\(mountPoint)/changes; cd /mnt/fresh/changes; "
      try await guest.check(start + "ls -lR; cat swap/link")
      for (command, expected) in steps {
        let result = try await guest.run(start + command)
        #expect(result.output == expected, "\(command): \(result.error)")
      }
      #expect(try await guest.check(start + "cat local/*") == "old\n")
      try await cluster.onHost("echo new > file; echo added > more", in: "changes/local")
      try await eventually("the local change is visible", within: .seconds(30)) {
        try await guest.run(start + "cat local/*").output == "new\nadded\n"
      }
    }

    @Test("an open just after a change on the server reads one whole version")
    func unnoticedChanges() async throws {
      let guest = try await referred(0)
      let names = ["longer", "shorter", "emptied", "replaced"]
      try await cluster.onHost(
        """
        mkdir unnoticed && cd unnoticed && for name in \(names.joined(separator: " ")); do
          mkdir $name && echo 'VERSION = 1' > $name/file
        done && mkdir large && head -c 16M /dev/zero > large/file
        """)
      // The peer gets the directory objects, but of the contents only the start of the large file.
      let start = "cd /mnt/env/unnoticed; "
      try await cache("unnoticed", reading: "head -c 1 large/file", on: guest)
      try await cluster.onHost(
        """
        echo 'LIMIT = 1000000; VERSION = 2' > longer/file; echo V=2 > shorter/file; : > emptied/file
        echo 'VERSION = 22' > replaced/new && mv replaced/new replaced/file
        yes | head -c 16M 1<> large/file
        """, in: "unnoticed")
      let read = "cat " + names.map { "\($0)/file" }.joined(separator: " ")
      let small = try await guest.run(start + read)
      #expect(small.output == (try await cluster.expected(read, in: "unnoticed")), "\(small.error)")
      let sum = "md5sum < large/file"
      let large = try await guest.run(start + sum)
      let current = try await cluster.expected(sum, in: "unnoticed")
      #expect(large.output == current, "\(large.error)")
    }

    /// Waits until the peer has the directories in a folder, and fills its cache with a command. It
    /// does not look up the files, because the MDS would then keep them open for a while.
    private func cache(
      _ folder: String, reading command: String, on guest: Guest
    ) async throws {
      try await eventually("the peer has the directories", within: .seconds(30)) {
        let before = try await forwardedCalls()
        let look = try await guest.run(
          "echo 3 > /proc/sys/vm/drop_caches; cd /mnt/env/\(folder) && ls *")
        return try await forwardedCalls() == before && look.status == 0
      }
      try await guest.check("cd /mnt/env/\(folder) && \(command)")
      try await guest.dropCaches()
    }

    /// Makes a change on the server and starts a command before the MDS can report the change.
    private func start(
      _ command: String, on guest: Guest, racing change: String, in folder: String
    ) async throws -> Guest.Job {
      let mds = try cluster.mds.daemon
      mds.stop()
      defer { mds.resume() }
      try await cluster.onHost(change, in: folder)
      let job = try guest.start("cd /mnt/env/\(folder); \(command)")
      // The command may need the MDS, so the pause cannot last until it has ended.
      try await Task.sleep(for: .seconds(1))
      return job
    }

    @Test("a partly cached program starts after a change on the server that keeps its contents")
    func sameContents() async throws {
      let guest = try await referred(0)
      let changes = ["touch bash", "chmod 775 bash", "ln bash other", "ln bash ../elsewhere$$"]
      try await cluster.onHost(
        "for n in $(seq 0 \(2 * changes.count - 1)); do install -D /bin/bash same/$n/bash; done")
      try await cache("same", reading: "head -c 1 */bash", on: guest)
      for (number, change) in (changes + changes).enumerated() {
        let (command, folder) = ("./bash -c 'echo started'", "same/\(number)")
        let job: Guest.Job
        if number < changes.count {
          job = try await start(command, on: guest, racing: change, in: folder)
        } else {
          try await cluster.onHost(change, in: folder)
          job = try guest.start("cd /mnt/env/\(folder); \(command)")
        }
        let result = try await job.output()
        #expect(result.output == "started\n", "\(folder), \(change): \(result.error)")
      }
    }

    @Test("a large file that no node has read can be read right after an append on the server")
    func appended() async throws {
      let guest = try await referred(0)
      try await cluster.onHost(
        "mkdir -p appended/in && head -c 1000000 /dev/zero > appended/in/log")
      try await cache("appended", reading: "true", on: guest)
      let job = try await start(
        "cat log | wc -c", on: guest, racing: "echo new >> log", in: "appended/in")
      let result = try await job.output()
      #expect(["1000000\n", "1000004\n"].contains(result.output), "\(result.error)")
    }

    @Test("a file that is replaced on the server around its open is later read as one version")
    func replacedAroundOpen() async throws {
      let guest = try await referred(0)
      // Each file is large or small, cached or not, and replaced before or after the open.
      try await cluster.onHost(
        """
        mkdir replaced && cd replaced &&
        for name in $(bash -c 'echo {1000,2000000}-{cached,cold}-{before,after}'); do
          mkdir $name && for file in file next; do
            head -c ${name%%-*} /dev/urandom > $name/$file && md5sum < $name/$file >> ../$name.sums
          done
        done
        """)
      try await cache("replaced", reading: "md5sum *-cached-*/file", on: guest)
      func read(_ time: String) -> String {
        """
        for name in *-\(time); do
          { touch /tmp/open-$name; sleep 5; echo $name $(md5sum); } < $name/file &
        done; wait
        """
      }
      func replace(_ time: String) -> String { "for d in *-\(time); do mv $d/next $d/file; done" }
      let first = try guest.start("cd /mnt/env/replaced; " + read("after"))
      try await guest.check("until [ $(ls /tmp/open-* | wc -l) = 4 ]; do sleep 0.01; done")
      let second = try await start(
        read("before"), on: guest, racing: replace("after") + "; " + replace("before"),
        in: "replaced")
      for job in [first, second] {
        let lines = try await job.quietOutput(within: .seconds(60)).split(separator: "\n")
        #expect(lines.count == 4)
        for words in lines.map({ $0.split(separator: " ") }) {
          let sums = try await cluster.onHost("cat \(words[0]).sums")
          let allowed = words[0].hasSuffix("after") ? sums.prefix(32) : sums[...]
          #expect(allowed.contains(words[1]), "\(words[0])")
        }
      }
    }

    @Test("a file that is created on the server is found by the first lookup after its report")
    func createdOnServer() async throws {
      let guest = try await referred(0)
      _ = try await referred(
        0, at: "/mnt/fresh", options: "vers=4.2,noac,lookupcache=none")
      try await cluster.onHost("mkdir -p created/in && touch created/in/old")
      try await cache("created", reading: "true", on: guest)
      try await cluster.onHost("echo new > new; touch later", in: "created/in")
      // Linux remembers a failed lookup, so the wait uses another name and another mount.
      try await guest.wait(for: "/mnt/fresh/created/in/later")
      #expect(try await guest.check("cat /mnt/env/created/in/new") == "new\n")
    }

    /// Makes two versions of a package, as wheels and as trees, and three installations of the
    /// first. Its data file is too large for a bundle.
    private static let makePackages = """
      mkdir upgrade && cd upgrade && for v in 1 2; do
        i=v$v/app-$v.dist-info && mkdir -p v$v/app $i && echo $v > v$v/app/only$v &&
        head -c 1000000 /dev/urandom > v$v/app/data && touch -d "200$v-01-01" v$v/app/data &&
        printf 'Metadata-Version: 2.1\\nName: app\\nVersion: %s\\n' $v > $i/METADATA &&
        printf 'Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\n' > $i/WHEEL && touch $i/RECORD &&
        (cd v$v && python3 -m zipfile -c ../app-$v-py3-none-any.whl *)
      done && cp -a v1 pip && cp -a v1 rsync && cp -a v1 local && ln -s v1 link
      """

    @Test("running programs keep their files while pip, rsync and a symlink replace them")
    func upgrades() async throws {
      try await cluster.onHost(Self.makePackages)
      let guest = try await referred(
        0, at: "/mnt/fresh", options: "vers=4.2,noac,lookupcache=none")
      try await cluster.client(0)
      let old = try await cluster.expected("md5sum < data", in: "upgrade/v1/app")
      let new = try await cluster.expected("md5sum < data; ls", in: "upgrade/v2/app")
      let trees = ["pip", "rsync", "link", "local"]
      // They were created on the server, so the peer learns of them with a delay.
      try await eventually("the packages are visible") {
        try await guest.run("test -e /mnt/fresh/upgrade/link").status == 0
      }
      let job = try guest.start(
        """
        cd /mnt/fresh/upgrade; exec 3< pip/app/data 4< rsync/app/data 5< link/app/data \
          6< local/app/data; touch /tmp/running
        /run/wait-for /tmp/upgraded
        md5sum <&3; md5sum <&4; md5sum <&5; md5sum <&6
        """)
      try await guest.wait(for: "/tmp/running")
      try await guest.check(
        """
        cd \(mountPoint)/upgrade && rsync -a --delete v2/ rsync/ &&
        ln -s v2 next && mv -T next link &&
        HOME=/tmp /usr/bin/python3 -m pip install -q --no-index --no-compile --upgrade \
          --disable-pip-version-check --target pip app-2-py3-none-any.whl
        """)
      func look(_ tree: String) async throws -> String {
        try await guest.run("cd /mnt/fresh/upgrade/\(tree)/app && md5sum < data; ls").output
      }
      for tree in trees.dropLast() { #expect(try await look(tree) == new, "\(tree)") }
      try await cluster.onHost("rsync -a --delete v2/ local/", in: "upgrade")
      try await eventually("the change on the server is visible", within: .seconds(30)) {
        try await look("local") == new
      }
      try await guest.check("touch /tmp/upgraded")
      let result = try await job.output()
      #expect(result.output == String(repeating: old, count: trees.count), "\(result.error)")
    }

    @Test("a file that has just been opened survives its removal and the death of the peer")
    func pinned() async throws {
      let guest = try await referred(0)
      try await cluster.onHost("mkdir -p pinned/in && echo old > pinned/in/file")
      try await cache("pinned", reading: "cat in/file", on: guest)
      let job = try guest.start(
        """
        set -e; exec 3< /mnt/env/pinned/in/file; touch /tmp/pinned
        /run/wait-for /tmp/restarted
        stat -fc %T /proc/self/fd/3; flock -s 3; dd status=none <&3
        """)
      try await guest.wait(for: "/tmp/pinned")
      unlink(cluster.exportPath + "/pinned/in/file")
      #expect(kill(try await cluster.peer(0).pid, SIGKILL) == 0)
      try await guest.check("touch /tmp/restarted")
      let result = try await job.output()
      #expect(result.output == "nfs\nold\n", "\(result.error)")
    }

    @Test("a mount and its open files continue after the peer's process is killed")
    func killed() async throws {
      let guest = try await referred(0)
      let expected = try await cluster.expected("md5sum < blocks")
      try await guest.dropCaches()
      let job = try guest.start(
        "exec 3< /mnt/env/tree/blocks; touch /tmp/opened; "
          + "/run/wait-for /tmp/killed; md5sum <&3")
      try await guest.wait(for: "/tmp/opened")
      #expect(kill(try await cluster.peer(0).pid, SIGKILL) == 0)
      try await guest.check("touch /tmp/killed")
      let result = try await job.output()
      #expect(result.output == expected, "\(result.error)")
      #expect(difference(try await walk(guest), try await cluster.expected(Self.look)) == nil)
    }

    @Test(
      "a program that locks a file at each of ten opens costs the MDS no more than without peers")
    func locksToRead() async throws {
      try await cluster.onHost(
        "mkdir locked && cp tree/blocks locked/a.h5 && cp tree/blocks locked/b.h5")
      let guest = try await referred(1)
      let peer = try await cluster.peer(1)
      try await guest.mount(cluster.mds.node.address, path: "/.direct/env", at: "/mnt/control")
      try await eventually("the peer has the directory") {
        try await guest.dropCaches()
        let before = try await peer.metric("p2pnfs_mount_forwarded_calls_total")
        try await guest.check("ls -l /mnt/env/locked")
        return try await peer.metric("p2pnfs_mount_forwarded_calls_total") == before
      }
      func read(_ file: String, at mount: String) async throws -> [String: Int] {
        let before = try await guest.operationCounts(at: mount)
        try await guest.check(
          "for i in $(seq 10); do (flock -s 0 && cat > /dev/null) < \(mount)/locked/\(file); done")
        return try await guest.operationCounts(at: mount).merging(before, uniquingKeysWith: -)
      }
      func relayed() async throws -> Int {
        try await peer.metric("p2pnfs_mount_forwarded_calls_total")
          - peer.metric(#"p2pnfs_mount_relayed_calls_total{reason="renewal"}"#)
      }
      let before = try await relayed()
      #expect(try await read("a.h5", at: "/mnt/env")["LOCK"] == 0)
      let cost = try await relayed() - before
      #expect(try await read("b.h5", at: "/mnt/env")["LOCK"] == 0)
      #expect(try await cost <= read("a.h5", at: "/mnt/control").values.reduce(0, +), "[cost]")
    }

    @Test(
      "a read lock excludes writers until it is closed, across restarts of the MDS and the peer")
    func locks() async throws {
      let guest = try await referred(0)
      try await cluster.client(0)
      let (shared, writable) = ("/mnt/env/tree/blocks", "\(mountPoint)/tree/blocks")
      func mayWrite() async throws -> Bool {
        let result = try await guest.run("exec 9>> \(writable); flock -n -x 9")
        #expect(result.error.isEmpty)
        return result.status == 0
      }
      let refused = try await guest.run(
        "exec 9>> \(writable) 8< \(shared); flock -x 9 && flock -n -s 8 || echo refused")
      #expect(refused.output == "refused\n" && refused.error.isEmpty, "\(refused.error)")
      let reader = try guest.start(
        "exec 8< \(shared); flock -s 8 && touch /tmp/locked; "
          + "/run/wait-for /tmp/unlock; md5sum <&8")
      try await guest.wait(for: "/tmp/locked")
      #expect(try await !mayWrite())

      try await cluster.crashMDS()
      #expect(try await !mayWrite())

      #expect(kill(try await cluster.peer(0).pid, SIGKILL) == 0)
      try await guest.check("stat -f /mnt/env")
      #expect(try await cluster.mds.daemon.metric(#"entries{table="locks"}"#) == 1)
      #expect(try await !mayWrite())

      try await guest.dropCaches()
      try await guest.check("touch /tmp/unlock")
      let result = try await reader.output()
      #expect(result.output == (try await cluster.expected("md5sum < blocks")), "\(result.error)")
      try await eventually("the lock is released") { try await mayWrite() }
    }
  }
}
