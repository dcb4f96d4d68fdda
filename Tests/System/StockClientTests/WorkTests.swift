import Foundation
import Lab
import Testing

extension WorkingClients {
  /// Runs real programs on a mounted export while connections break.
  @Suite(
    "Work", .serialized, .timeLimit(.minutes(6)),
    .cluster(fileCount: 240, byteCount: 8_000_000, access: "rw", squash: "none", breaks: 200))
  struct WorkTests {
    static let mount = Cluster.mountPoint

    /// Creates a directory in the export for one test, and returns its path on the clients.
    func folder(_ name: String, _ cluster: Cluster) throws -> String {
      try FileManager.default.createDirectory(
        atPath: cluster.exportPath + "/" + name, withIntermediateDirectories: true)
      return Self.mount + "/" + name
    }

    /// Runs a command in the exported directory on the host.
    func onHost(_ command: String, _ cluster: Cluster) async throws -> String {
      try await cluster.mdsNode.run(
        ["sh", "-c", "export HOME=/tmp; cd \(cluster.exportPath) && " + command],
        within: .seconds(120))
    }

    @Test("git commits, clones, packs and checks a repository of thousands of objects")
    func git() async throws {
      let cluster = try SharedCluster.get()
      let inside = try folder("git", cluster)
      try await cluster.peer(0)
      let (first, second) = (try await cluster.client(0), try await cluster.client(1))
      let identity = "-c user.name=lab -c user.email=lab@localhost -c gc.auto=0"
      try await first.check(
        """
        set -e; cd \(inside); git init -q origin; cd origin
        cp -a \(Self.mount)/tree/usr files; git add -A; git \(identity) commit -qm one
        for number in 1 2 3; do
          echo $number > files/number; git add -A; git \(identity) commit -qm $number
        done
        awk 'BEGIN {
          for (n = 1; n <= 2000; n++) printf "blob\\nmark :%d\\ndata 5\\n%05d\\n", n, n
          print "commit refs/heads/objects\\ncommitter lab <lab@localhost> 0 +0000\\ndata 0"
          for (n = 1; n <= 2000; n++) printf "M 100644 :%d %d/%d\\n", n, n % 20, n
        }' | git fast-import --quiet
        cd ..; git clone -q --no-hardlinks origin clone
        """, within: .seconds(240))
      // A second client verifies and repacks the repository that the first one created.
      let checked = try await second.check(
        """
        set -e; cd \(inside)/clone; git fsck --full --strict 2>&1; git gc -q
        git checkout -q --detach origin/objects; find . -name .git -prune -o -type f -print | wc -l
        git checkout -q -
        git fsck --full --strict 2>&1; git status --porcelain; git log --format=%s | tr '\\n' ' '
        diff -r files ../origin/files && cat files/number
        """, within: .seconds(240))
      #expect(checked == "2000\n3 2 1 one 3\n")
      let host = try await onHost(
        "cd git/clone && git fsck --full --strict 2>&1; git status --porcelain", cluster)
      #expect(host == "")
    }

    @Test("tar extracts a tree with its owners and times, and a second client removes it all")
    func tar() async throws {
      let cluster = try SharedCluster.get()
      let inside = try folder("tar", cluster)
      let (first, second) = (try await cluster.client(0), try await cluster.client(1))
      try await first.check(
        "set -e; cd \(Self.mount)/tree && tar --format=posix -cf /tmp/tree.tar usr && cd \(inside) "
          + "&& tar xpf /tmp/tree.tar && rm /tmp/tree.tar", within: .seconds(120))
      let look = "find . -printf '%P %y %m %U:%G %T@ %l\\n' | grep -v '^ ' | LC_ALL=C sort"
      let made = try await onHost("cd tar/usr && " + look, cluster)
      let original = try await onHost("cd tree/usr && " + look, cluster)
      #expect(difference(made, original) == nil)
      #expect(try await onHost("diff -r tar/usr tree/usr && echo same", cluster) == "same\n")
      try await second.check("rm -r \(inside)/usr", within: .seconds(120))
      #expect(try await onHost("ls -A tar", cluster) == "")
    }

    @Test("a database that two clients write concurrently loses no row and is not corrupted")
    func database() async throws {
      let cluster = try SharedCluster.get()
      let inside = try folder("database", cluster)
      let guests = [try await cluster.client(0), try await cluster.client(1)]
      try await guests[0].check(
        "sqlite3 \(inside)/db 'create table t (who int, number int, text text)'")
      var jobs: [Guest.Job] = []
      for (index, guest) in guests.enumerated() {
        jobs.append(
          try guest.start(
            """
            set -e
            for number in $(seq 30); do
              sqlite3 -cmd '.timeout 60000' \(inside)/db \
                "insert into t values (\(index), $number, hex(randomblob(2000)))" > /dev/null
            done
            """))
      }
      for job in jobs {
        let result = try await job.output(within: .seconds(180))
        #expect(result.status == 0, "\(result.error)")
      }
      let query = "pragma integrity_check; select who, count(distinct number) from t group by who"
      for guest in guests {
        #expect(
          try await guest.check("sqlite3 \(inside)/db '\(query)'") == "ok\n0|30\n1|30\n")
      }
      #expect(try await onHost("sqlite3 database/db '\(query)'", cluster) == "ok\n0|30\n1|30\n")
    }
  }
}
