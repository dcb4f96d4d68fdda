import Foundation
import Lab
import Testing

extension StockClients {
  /// Tests a writable export with unmodified kernels.
  @Suite(
    "Writing", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 20, byteCount: 1_000_000, isWritable: true, squash: .none,
      files: [MadeFile(path: "source", byteCount: 3_000_000)]))
  struct WritingTests {
    @Test(
      "files that a client creates, writes, appends to and truncates match on the host",
      arguments: ["4.1", "4.2"])
    func content(version: String) async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeProject("content\(version)")
      let client = try await cluster.user(0, options: "vers=\(version)")
      let local = "/tmp/content\(version)"
      let seen = try await client.check(
        """
        set -e
        for folder in \(inside) \(local); do
          mkdir -p $folder; cd $folder
          cp \(mountPoint)/source copied
          cp copied appended; cat copied >> appended; echo end >> appended
          cp copied shorter; truncate -s 1234567 shorter
          cp copied longer; truncate -s 4000000 longer; echo behind >> longer
          dd if=copied of=holes bs=4096 seek=1000 count=3 status=none
          cp copied patched; echo patch | dd of=patched bs=1 seek=999999 conv=notrunc status=none
          : > empty; cp copied emptied; : > emptied
          mkdir -p sub/below; echo deep > sub/below/file; ln copied second; ln -s copied link
          mkfifo fifo; rm shorter; mv longer moved
        done
        cd \(local); find . -type f | sort | xargs md5sum; cd \(inside); ls -a | sort
        """, within: .seconds(120))
      let host = try await cluster.onHost(
        "cd \(outside); find . -type f | LC_ALL=C sort | xargs md5sum; ls -a | sort")
      let found = difference(sorted(host), sorted(seen))
      #expect(found == nil)
    }

    private func sorted(_ text: String) -> String {
      text.split(separator: "\n").sorted().joined(separator: "\n")
    }

    @Test("modes, owners and times that a client sets appear on the host")
    func attributes() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeFolder("attributes")
      let guest = try await cluster.client(0)
      let format = "--printf '%n %a %u:%g %s %.9Y %.9X\\n'"
      let seen = try await guest.check(
        """
        set -e; cd \(inside); umask 027
        echo one > one; mkdir folder
        echo two > two; chmod 4711 two; touch -d '2001-02-03 04:05:06.123456789 UTC' two
        echo three > three; touch -a -d '1999-12-31 23:59:59.5 UTC' three; chmod 0 three
        stat \(format) folder one two three
        """)
      #expect(seen.contains("folder 750 0:0"))
      #expect(seen.contains("one 640 0:0 4 "))
      #expect(seen.contains("two 4711 0:0 4 981173106.123456789 981173106.123456789"))
      #expect(seen.contains("three 0 0:0 6 "))
      let host = try await cluster.onHost("cd \(outside); stat \(format) folder one two three")
      #expect(seen == host)
      let refused = try await guest.run(
        "cat \(inside)/three", as: Guest.User(uid: 4321, gid: 4321))
      #expect(refused.error.contains("Permission denied"))
    }

    @Test("a file that is replaced or removed while open stays readable and writable")
    func open() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeProject("open")
      let client = try await cluster.user(0)
      let seen = try await client.check(
        """
        set -e; cd \(inside)
        echo old > replaced; echo new > newer; exec 3< replaced; mv newer replaced
        cat <&3; cat replaced; exec 3<&-
        echo gone > removed; exec 4<> removed; rm removed; echo more >&4
        exec 5< /proc/self/fd/4; cat <&5; exec 4>&- 5<&-
        ls -A
        """)
      #expect(seen == "old\nnew\nmore\nreplaced\n")
      #expect(try await cluster.onHost("cd \(outside); ls -A; cat replaced") == "replaced\nnew\n")
    }

    @Test("a client with a file open sees another client's replacement by name immediately")
    func replacedElsewhere() async throws {
      let cluster = try SharedCluster.get()
      let (inside, _) = try cluster.makeProject("elsewhere")
      let (reader, writer) = (try await cluster.user(0), try await cluster.user(1))
      try await writer.check("cd \(inside); echo old > file; sleep 2.5")
      let before = try await reader.check(
        """
        rm -f /tmp/go; cd \(inside)
        (/run/wait-for /tmp/go; cat) < file > /tmp/held 2>&1 &
        cat file
        """)
      #expect(before == "old\n")
      try await writer.check("cd \(inside); echo new > other; mv other file")
      let after = try await reader.check(
        """
        cat \(inside)/file; touch /tmp/go
        while [ ! -s /tmp/held ]; do sleep 0.1; done; cat /tmp/held
        """)
      #expect(after == "new\nold\n")
    }

    @Test("an open file stays readable after a local process on the server removes it")
    func removedLocally() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeFolder("removed")
      // Let the file age so that it is delegated. The client then handles the second open locally.
      try await cluster.onHost("echo old > \(outside)/file; sleep 2.5")
      let guest = try await cluster.client(0)
      let job = try guest.start(
        """
        set -e; cd \(inside); exec 3< file; exec 4< file; exec 3<&-
        touch opened; while [ ! -e removed ]; do sleep 0.1; done
        echo 3 > /proc/sys/vm/drop_caches; cat <&4; cat file
        """)
      try await cluster.onHost(
        """
        cd \(outside); while [ ! -e opened ]; do sleep 0.1; done
        echo new > newer; mv newer file; sleep 2; touch removed
        """)
      #expect(try await job.output(within: .seconds(30)).output == "old\nnew\n")
    }

    @Test("FIFOs and devices that a client has not looked up before are opened locally")
    func special() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeFolder("special")
      try await cluster.onHost(
        "cd \(outside); mkfifo read written; mknod null c 1 3; chmod 666 *")
      // The FIFOs have no process at the other end, so opening one blocks.
      let seen = try await cluster.client(0).run(
        """
        cd \(inside); cat null; echo null $?
        timeout 1 cat read; echo read $?; timeout 1 sh -c 'echo > written'; echo written $?
        """)
      #expect(seen.output == "null 0\nread 124\nwritten 124\n", "\(seen.error)")
    }

    @Test("extended attributes, holes, allocated space and copies match on the host")
    func minorTwo() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeProject("minortwo")
      let client = try await cluster.user(0, options: "vers=4.2")
      let before = try await client.guest.operationCounts()
      let seen = try await client.check(
        """
        set -e; cd \(inside)
        cp \(mountPoint)/source file
        setfattr -n user.kept -v one file; setfattr -n user.kept -v two file
        setfattr -n user.gone -v three file; setfattr -x user.gone file
        getfattr -d file
        # Linux 5.10 remembers the values that it has set, and asks the server only for this one.
        getfattr -n user.gone file 2>&1 | grep -q 'No such attribute'
        fallocate -l 100000 allocated
        cp file holes; fallocate -p -o 1048576 -l 1048576 holes
        cp --sparse=always holes copied; cp --reflink=auto holes again
        md5sum holes copied again; stat -c '%n %s' *
        """)
      let host = try await cluster.onHost(
        """
        cd \(outside); getfattr -d file; md5sum holes copied again; stat -c '%n %s' *
        """)
      #expect(seen == host)
      #expect(seen.contains("user.kept=\"two\"") && !seen.contains("user.gone"))
      let blocks = try await cluster.onHost("stat -c %b \(outside)/file \(outside)/holes")
        .split(separator: "\n").compactMap { Int($0) }
      try #require(blocks.count == 2)
      #expect(blocks[0] - blocks[1] >= 2048)
      let after = try await client.guest.operationCounts()
      let operations = [
        "SETXATTR", "GETXATTR", "LISTXATTRS", "REMOVEXATTR", "ALLOCATE", "DEALLOCATE", "COPY",
      ]
      for operation in operations {
        #expect(after[operation] ?? 0 > before[operation] ?? 0, "\(operation)")
      }
    }

    @Test("the server copies a large file with several short COPY operations")
    func longCopy() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeProject("long")
      let client = try await cluster.user(0)
      try await cluster.onHost("head -c 150000000 /dev/urandom > \(outside)/file")
      let before = try await client.guest.operationCounts()["COPY"] ?? 0
      try await client.check("cp \(inside)/file \(inside)/copy", within: .seconds(60))
      // A COPY is limited to 64 MiB, so this file needs three, or more on a slow disk.
      #expect(try await client.guest.operationCounts()["COPY", default: 0] >= before + 3)
      let same = "cmp \(outside)/file \(outside)/copy && rm -r \(outside) && echo same"
      #expect(try await cluster.onHost(same) == "same\n")
    }

    @Test("one client's lock blocks another client until it is released")
    func locks() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeProject("locks")
      let (first, second) = (try await cluster.user(0), try await cluster.user(1))
      let holder = try first.start(
        """
        exec 9>> \(inside)/lock; flock -x 9 && touch \(inside)/taken
        /run/wait-for /tmp/give
        """)
      try await eventually("the first client has the lock") {
        FileManager.default.fileExists(atPath: outside + "/taken")
      }
      let refused = try await second.run("exec 9>> \(inside)/lock; flock -n -x 9")
      #expect(refused.status == 1)
      let waiting = try second.start("exec 9>> \(inside)/lock; flock -x 9 && echo mine")
      #expect(!waiting.isDone)
      try await first.check("touch /tmp/give")
      #expect(try await holder.output(within: .seconds(60)).status == 0)
      // The server notifies the waiting client, which would otherwise poll only every 30 s.
      #expect(try await waiting.output(within: .seconds(20)).output == "mine\n")
    }

    /// Locks bytes 100 to 149 of a file, or a range at another given offset, and writes there once
    /// /tmp/give exists. Exits with status 3 if another process holds the lock.
    private static let locker = """
      use Fcntl qw(:DEFAULT :seek);
      sysopen(my $file, $ARGV[0], O_RDWR) or die "open: $!";
      my $first = $ARGV[1] // 100;
      fcntl($file, F_SETLK, pack("s s x4 q q i x4", F_WRLCK, SEEK_SET, $first, 50, 0)) or exit 3;
      open(my $taken, ">", "/tmp/taken") or die "taken: $!";
      select(undef, undef, undef, 0.05) until -e "/tmp/give";
      sysseek($file, $first, 0);
      syswrite($file, "mine") or die "write: $!";
      """

    @Test("a client reclaims its lock after the server is killed, and others cannot take it")
    func locksReclaimed() async throws {
      let cluster = try SharedCluster.get()
      let inside = try cluster.makeProject("reclaimed").guest
      let (first, second) = (try await cluster.user(0), try await cluster.user(1))
      try await first.check("head -c 1000 /dev/zero > \(inside)/file")
      for client in [first, second] { try await client.check("rm -f /tmp/give /tmp/taken") }
      let lock = "\(try first.guest.put(Array(Self.locker.utf8), as: "locker")) \(inside)/file"
      let same = "\(try second.guest.put(Array(Self.locker.utf8), as: "locker")) \(inside)/file"
      let holder = try first.start("perl \(lock)")
      try await first.guest.wait(for: "/tmp/taken")
      #expect(try await second.run("perl \(same)").status == 3)

      try await cluster.crashMDS()
      // The client notices the restart with its next request or lease renewal.
      try await first.check("stat -f \(inside)")
      try await second.check("touch /tmp/give")
      #expect(try await second.run("perl \(same)", within: .seconds(100)).status == 3)
      #expect(try await second.run("perl \(same) 200").status == 0)
      try await first.check("touch /tmp/give")
      // The write would fail if the client had lost its lock.
      let result = try await holder.output(within: .seconds(30))
      #expect(result.status == 0, "\(result.error)")
      #expect(try await second.run("perl \(same)").status == 0)
    }

    @Test("two clients that append to one file under a lock lose no line")
    func sharedAppend() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeProject("append")
      var jobs: [Guest.Job] = []
      for index in 0..<2 {
        let client = try await cluster.user(index)
        jobs.append(
          try client.start(
            """
            exec 9>> \(inside)/lock
            for number in $(seq 40); do
              flock -x 9; echo \(index) $number >> \(inside)/log; flock -u 9
            done
            """))
      }
      for job in jobs { #expect(try await job.output(within: .seconds(120)).status == 0) }
      let lines = try await cluster.onHost("cat \(outside)/log").split(separator: "\n")
      #expect(lines.count == 80)
      #expect(Set(lines).count == 80)
    }

    @Test("when two clients race to create the same files exclusively, exactly one wins each")
    func exclusiveCreate() async throws {
      let cluster = try SharedCluster.get()
      let (inside, outside) = try cluster.makeProject("exclusive")
      let clients = [try await cluster.user(0), try await cluster.user(1)]
      // Each client first caches that the names are missing, and waits for the other.
      let jobs = try clients.enumerated().map { index, client in
        try client.start(
          """
          cd \(inside); perl -MFcntl -e '-e $_ for 1..50; mkdir "ready\(index)";
            1 until grep(/ready/, glob "*") == 2;
            for (1..50) {
              sysopen(F, $_, O_WRONLY | O_CREAT | O_EXCL) or $!{EEXIST} ? next : die $!;
              print F \(index); print "$_:\(index)\\n";
            }'
          """)
      }
      var won = ""
      for job in jobs { won += try await job.check() }
      #expect(sorted(won) == sorted(try await cluster.onHost("cd \(outside); grep . $(seq 50)")))
      #expect(won.count(where: \.isNewline) == 50)
    }

    @Test("after fsync, another client reads the data of a file that is still open")
    func fsync() async throws {
      let cluster = try SharedCluster.get()
      let inside = try cluster.makeProject("fsync").guest
      let (writer, reader) = (try await cluster.user(0), try await cluster.user(1))
      let job = try writer.start(
        """
        perl -MIO::Handle -e 'open(F, ">", "\(inside)/file") or die $!;
          for (1..3) {
            syswrite(F, $_ x 1500000) and F->sync and mkdir "/tmp/synced$_" or die $!;
            select(undef, undef, undef, 0.05) while -e "/tmp/synced$_";
          }'
        """)
      for round in 1...3 {
        try await writer.guest.wait(for: "/tmp/synced\(round)")
        #expect(try await reader.check("tr -cd \(round) < \(inside)/file | wc -c") == "1500000\n")
        try await writer.check("rmdir /tmp/synced\(round)")
      }
      try await job.check()
    }

    /// Returns a command that prints the version on every line, so that a reader can detect mixed
    /// versions.
    private func versionCommand(_ number: Int) -> String {
      "yes 'version \(number)' | head -n 60000"
    }

    private func wholeVersion(_ number: Int) -> String { "60000 version \(number)" }

    @Test("a client that opens a file after a writer closed it reads the new data from its peer")
    func closeToOpen() async throws {
      let cluster = try SharedCluster.get()
      let (inside, _) = try cluster.makeProject("versions")
      let peer = try await cluster.peer(1)
      let (writer, reader) = (try await cluster.user(0), try await cluster.user(1))
      let look = "uniq -c \(inside)/file | sed 's/^ *//'"
      // Write in place, by truncation and by replacement, each after the peer has served the
      // previous version.
      let ways = [
        "> \(inside)/file", "1<> \(inside)/file",
        "> \(inside)/new; mv \(inside)/new \(inside)/file",
      ]
      for number in 10..<22 {
        try await writer.check(versionCommand(number) + " " + ways[number % ways.count])
        let seen = try await reader.check(look).trimmingCharacters(in: .newlines)
        #expect(seen == wholeVersion(number))
        guard number % 3 == 0 else { continue }
        // The MDS serves the file until it is old enough for peers to cache.
        try await eventually("the peer serves version \(number)") {
          let before = try await peer.readBytes()
          try await reader.guest.dropCaches()
          let seen = try await reader.check(look).trimmingCharacters(in: .newlines)
          #expect(seen == wholeVersion(number))
          return try await peer.readBytes() > before
        }
      }
    }

    @Test("a reader never goes back to an older version while another client replaces a file")
    func replacing() async throws {
      let cluster = try SharedCluster.get()
      let (inside, _) = try cluster.makeProject("replacing")
      let peer = try await cluster.peer(1)
      let (writer, reader) = (try await cluster.user(0), try await cluster.user(1))
      try await writer.check(versionCommand(1000) + " > \(inside)/file")
      try await eventually("the peer has the oldest version") {
        try await reader.guest.dropCaches()
        return try await peer.served { try await reader.check("md5sum \(inside)/file") } > 0
      }
      let writing = try writer.start(
        """
        set -e; cd \(inside)
        for number in $(seq 1001 1040); do
          yes "version $number" | head -n 60000 > new; mv new file
        done
        """)
      let reading = try reader.start(
        """
        set -e; cd \(inside)
        until [ "${line##* }" = 1040 ]; do line=$(uniq -c file); echo "$line"; done
        """)
      #expect(try await writing.output(within: .seconds(120)).status == 0)
      let result = try await reading.output(within: .seconds(60))
      #expect(result.status == 0)
      let lines = result.output.split(separator: "\n").map {
        $0.trimmingCharacters(in: .whitespaces)
      }
      let numbers = lines.compactMap { Int($0.split(separator: " ").last ?? "") }
      #expect(lines.allSatisfy { $0.hasPrefix("60000 version 1") })
      #expect(numbers.count == lines.count)
      #expect(numbers == numbers.sorted())
      #expect(numbers.last == 1040)
    }
  }
}
