import Foundation
import Lab
import TestHistory
import Testing

extension StockClients {
  /// Runs real programs on a mounted export while connections break.
  @Suite(
    "Work", .serialized, .timeLimit(.minutes(6)),
    SharedCluster(
      fileCount: 240, byteCount: 8_000_000, isWritable: true, squash: .none, breaks: 200))
  struct WorkTests {
    @Test("git commits, clones, packs and checks a repository of many objects")
    func git() async throws {
      let cluster = try SharedCluster.get()
      let inside = try cluster.makeProject("git").guest
      let peer = try await cluster.peer(0)
      let (first, second) = (try await cluster.user(0), try await cluster.user(1))
      let objectCount = TestLength.isLong ? 2000 : 400
      let identity = "-c user.name=lab -c user.email=lab@localhost -c gc.auto=0"
      try await first.check(
        """
        set -e; cd \(inside); git init -q origin; cd origin
        cp -a \(mountPoint)/tree/usr files; git add -A; git \(identity) commit -qm one
        for number in 1 2 3; do
          echo $number > files/number; git add -A; git \(identity) commit -qm $number
        done
        awk 'BEGIN {
          for (n = 1; n <= \(objectCount); n++) printf "blob\\nmark :%d\\ndata 5\\n%05d\\n", n, n
          print "commit refs/heads/objects\\ncommitter lab <lab@localhost> 0 +0000\\ndata 0"
          for (n = 1; n <= \(objectCount); n++) printf "M 100644 :%d %d/%d\\n", n, n % 20, n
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
      #expect(checked == "\(objectCount)\n3 2 1 one 3\n")
      let host = try await cluster.onHost(
        """
        cd git/clone; export SUDO_UID=\(UserShell.id)
        git fsck --full --strict 2>&1; git status --porcelain
        """)
      #expect(host == "")
      #expect(try await peer.readBytes() > 0)
    }

    @Test("tar extracts a tree with its owners and times, and a second client removes it all")
    func tar() async throws {
      let cluster = try SharedCluster.get()
      let inside = try cluster.makeFolder("tar").guest
      let (first, second) = (try await cluster.client(0), try await cluster.client(1))
      try await first.check(
        "set -e; cd \(mountPoint)/tree && tar --format=posix -cf /tmp/tree.tar usr && cd \(inside) "
          + "&& tar xpf /tmp/tree.tar && rm /tmp/tree.tar", within: .seconds(120))
      let look = "find . -printf '%P %y %m %U:%G %T@ %l\\n' | grep -v '^ ' | LC_ALL=C sort"
      let made = try await cluster.onHost("cd tar/usr && " + look)
      let original = try await cluster.onHost("cd tree/usr && " + look)
      #expect(difference(made, original) == nil)
      #expect(try await cluster.onHost("diff -r tar/usr tree/usr && echo same") == "same\n")
      try await second.check("rm -r \(inside)/usr", within: .seconds(120))
      #expect(try await cluster.onHost("ls -A tar") == "")
    }

    @Test("a database that two clients write concurrently loses no row and is not corrupted")
    func database() async throws {
      let cluster = try SharedCluster.get()
      let inside = try cluster.makeProject("database").guest
      let clients = [try await cluster.user(0), try await cluster.user(1)]
      try await clients[0].check(
        "sqlite3 \(inside)/db 'create table t (who int, number int, text text)'")
      let jobs = try clients.enumerated().map { index, client in
        try client.start(
          """
          set -e
          for number in $(seq 30); do
            sqlite3 -cmd '.timeout 60000' \(inside)/db \
              "insert into t values (\(index), $number, hex(randomblob(2000)))" > /dev/null
          done
          """)
      }
      for job in jobs { try await job.check(within: .seconds(180)) }
      let query = "pragma integrity_check; select who, count(distinct number) from t group by who"
      for client in clients {
        #expect(
          try await client.check("sqlite3 \(inside)/db '\(query)'") == "ok\n0|30\n1|30\n")
      }
      #expect(try await cluster.onHost("sqlite3 database/db '\(query)'") == "ok\n0|30\n1|30\n")
    }
  }
}
