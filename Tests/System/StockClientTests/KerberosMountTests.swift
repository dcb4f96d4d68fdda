import Foundation
import Lab
import LabTraits
import Testing

extension StockClients {
  /// Linux silently reads from the MDS if it cannot authenticate to a data server, so these tests
  /// count the bytes at the peer.
  @Suite("Kerberos mounts", .timeLimit(.minutes(5)), .needsOtherUsers)
  struct KerberosMountTests {
    private let fileBytes = KerberosTestBed.fileBytes

    @Test("a plain mount finds each flavor, and each user reads through the peer with own rights")
    func flavors() async throws {
      try await KerberosTestBed.run { bed in
        for flavor in ["krb5", "krb5i", "krb5p"] {
          await #expect(throws: LabError.self) {
            try await bed.mount(flavor, options: "vers=4.2,sec=sys")
          }
          try await bed.mount(flavor, options: "nconnect=2")
          try await bed.guest.check("grep '/mnt/\(flavor) .*sec=\(flavor),' /proc/mounts")
          #expect(try await bed.read("\(flavor)/closed") == fileBytes)
          #expect(try await bed.read("\(flavor)/data") == fileBytes)
          // The second user of a delegated file sends only ACCESS.
          #expect(try await bed.read("\(flavor)/data", as: KerberosRealm.bob) == fileBytes)
          let impostor = Guest.User(uid: 1002, gid: KerberosRealm.staff)
          for user in [impostor, Guest.User(uid: 1003, gid: 1003), nil] {
            #expect(try await bed.guest.run("cat /mnt/\(flavor)/closed", as: user).status != 0)
          }
          try await bed.alice("cd /mnt/\(flavor); cp data \(flavor) && flock \(flavor) true")
          let copy = bed.cluster.exportPath + "/" + flavor
          try await bed.cluster.mds.node.run(["cmp", bed.cluster.exportPath + "/data", copy])
        }
        try await bed.alice(
          """
          python3 -Sc 'import os\nwhile os.copy_file_range(0, 1, 1 << 30): pass' \
          </mnt/krb5/data >/mnt/krb5p/across
          """)
        try await bed.cluster.mds.node.run(
          ["cmp", bed.cluster.exportPath + "/data", bed.cluster.exportPath + "/across"])
        // The groups that a client claims do not count.
        for (uid, gid, verdict) in [
          ("1001", "1001", "may read it"), ("1002", "2000", "may not read it"),
        ] {
          let why = try await bed.cluster.mds.command(
            "why", "/krb5p/closed", "--client", bed.cluster.nodes[0].address, "--user", uid,
            "--groups", gid)
          #expect(why.contains(verdict))
        }
        let status = try await bed.cluster.mds.command("status")
        #expect(status.contains("kerberos") && !status.contains("set serve.metadata"))
        // The data server's session, which uses krb5i, has to serve a mount of the peer too.
        try await bed.mount("sys")
        #expect(try await bed.guest.hasMounted("/mnt/sys", from: bed.cluster.nodes[0]))
        #expect(try await bed.read("sys/data", as: Guest.User(uid: 1003, gid: 1003)) == fileBytes)
        #expect(try await bed.read("krb5p/data") == fileBytes)
        try await bed.guest.check("umount /mnt/*")
        #expect(try await bed.problems() == [])
      }
    }

    @Test("owners are names, so the IDs may differ on the client")
    func owners() async throws {
      try await KerberosTestBed.run { cluster, _ in
        cluster.mds.configuration.exports = [cluster.mds.configuration.exports[2]]
        cluster.mds.configuration.exports[0].pseudo = "/"
        cluster.mds.configuration.exports[0].servesMetadata = false
      } _: { bed in
        try await bed.guest.check("echo \"$(sed s/:2000:/:3000:/ /etc/group)\" >/etc/group")
        try await bed.mount("")
        let seen = try await bed.alice(
          "cd /mnt; touch new; chgrp staff new && ls -ln | cut -d' ' -f3-")
        #expect(seen.contains(/1001 3000 .* new/) && seen.contains(/0 3000 .* closed/), "\(seen)")
        let path = bed.cluster.exportPath + "/new"
        #expect(try await bed.cluster.mds.node.run(["stat", "-c", "%u:%g", path]) == "1001:2000\n")
      }
    }

    @Test("an open file outlasts its ticket, the KDC, a new key and restarts, and loses no write")
    func faults() async throws {
      try await KerberosTestBed.run { bed in
        try await bed.mount("krb5p")
        let program = """
          import errno, fcntl, os, time
          os.system("echo secret | kinit -l 10s >/dev/null")
          file, count = os.open("/mnt/krb5p/log", os.O_CREAT | os.O_WRONLY | os.O_DIRECT), 0
          fcntl.lockf(file, fcntl.LOCK_EX)
          while not os.path.exists("/tmp/stop"):
              try:
                  os.pwrite(file, b"%7d\\n" % count, 8 * count)
                  count += 1
                  open("/tmp/progress", "w").close()
              except OSError as error:
                  if error.errno not in (errno.EKEYEXPIRED, errno.EACCES): raise
                  open("/tmp/expired", "w").close()
              time.sleep(0.02)
          os.close(file)
          print(count, end="")
          """
        let path = try bed.guest.put(Array(program.utf8), as: "writer")
        let writer = try bed.guest.start("python3 \(path)", as: KerberosRealm.alice)
        func expectProgress() async throws {
          for _ in 0..<2 {
            try await bed.guest.check("rm -f /tmp/progress")
            try await bed.guest.wait(for: "/tmp/progress")
          }
        }
        try await bed.guest.wait(for: "/tmp/expired")
        // The restart below needs a cached ticket for the MDS. kvno stores one for certain, whereas
        // the writer's calls to rpc.gssd race with kinit.
        try await bed.alice("echo secret | kinit && kvno \(KerberosRealm.service("mds"))")
        try await expectProgress()
        #expect(try await bed.read("krb5p/data") == fileBytes)

        // The client has mounted with an aes-sha1 ticket. Linux 6.1, which also lacks TLS, supports
        // no later type.
        let type = Guest.supportsTLS ? "aes256-sha2" : "aes256-sha1"
        let service = KerberosRealm.service("mds")
        try await bed.realm.admin(
          "ktadd -k mds.keytab -e \(type) \(service)",
          "setstr \(service) session_enctypes \(type)")
        try await bed.guest.check("cat /mnt/krb5p/log", as: KerberosRealm.bob)
        #expect(try await bed.read("krb5p/data", as: KerberosRealm.bob) == fileBytes)

        await bed.realm.stopKDC()
        try await bed.guest.check("rm /tmp/expired")
        await bed.cluster.mds.kill()
        try await bed.cluster.mds.start()
        try await expectProgress()
        try await bed.cluster.peers[0].start()
        #expect(try await bed.read("krb5p/closed") == fileBytes)

        try await bed.guest.check("touch /tmp/stop && [ ! -e /tmp/expired ]")
        let count = try #require(Int(try await writer.check()))
        let log = try String(contentsOfFile: bed.cluster.exportPath + "/log", encoding: .utf8)
        #expect(log.split(whereSeparator: \.isWhitespace).map { Int($0) } == Array(0..<count))
      }
    }

    @Test("while the KDC is down, only users with a ticket for the peer are sent there")
    func withoutKDC() async throws {
      try await KerberosTestBed.run { bed in
        try await bed.mount("krb5i")
        try await bed.mount("krb5p")
        #expect(try await bed.read("krb5p/data") == fileBytes)
        try await bed.guest.check("ls /mnt/krb5i", as: KerberosRealm.bob)
        await bed.realm.stopKDC()
        try await bed.waitForWhy("the KDC has stopped replying")
        let layouts = try #require(await bed.cluster.mds.status().counters["layouts_granted"])
        #expect(try await bed.read("krb5i/data", as: KerberosRealm.bob) == 0)
        #expect(try await bed.cluster.mds.status().counters["layouts_granted"] == layouts)
        #expect(try await bed.read("krb5p/closed") == fileBytes)
        try await bed.realm.startKDC()
        try await eventually("the problem ends", within: .seconds(60)) {
          try await bed.problems() == []
        }
      }
    }

    @Test("a user waits only once for a KDC whose failure the MDS cannot see")
    func unnoticedKDCFailure() async throws {
      try await KerberosTestBed.run { cluster, _ in
        cluster.mds.prefix.append("KRB5_CONFIG=/dev/null")
      } _: { bed in
        try await bed.mount("krb5p")
        #expect(try await bed.read("krb5p/closed") == fileBytes)
        try await bed.guest.check("ls /mnt/krb5p", as: KerberosRealm.bob)
        try await bed.realm.withHangingKDC {
          _ = try await bed.read("krb5p/data", as: KerberosRealm.bob)
        }
        try await bed.waitForWhy("could not authenticate to a peer")
        // With the KDC back, a layout would bring these READs to the peer.
        try await bed.realm.startKDC()
        #expect(try await bed.read("krb5p/data", as: KerberosRealm.bob) == 0)
        #expect(try await bed.read("krb5p/closed") == fileBytes)
      }
    }

    @Test("a mount with sec=sys outlasts the end of Kerberos, which its client uses for the lease")
    func switchedOff() async throws {
      try await KerberosTestBed.run { cluster, _ in
        cluster.mds.configuration.exports[3].servesMetadata = false
      } _: { bed in
        try await bed.mount("sys", options: "sec=sys")
        try await bed.realm.shell("mv mds.keytab saved")
        try await bed.cluster.mds.start { $0.exports.removeFirst(3) }
        let writer = try bed.guest.start(
          "echo new >/mnt/sys/new", as: Guest.User(uid: 1003, gid: KerberosRealm.staff))
        try await eventually("the missing keytab is reported", within: .seconds(60)) {
          try await bed.cluster.mds.status().problems.contains {
            $0.kind == "kerberos_keytab_unusable" && $0.summary.contains("renew its lease")
          }
        }
        try await bed.realm.shell("mv saved mds.keytab")
        _ = try await writer.check(within: .seconds(120))
        #expect(try await bed.problems() == [])
      }
    }

    @Test("a failover keeps a lock and loses no change")
    func failover() async throws {
      var standby = Cluster.Server<MDSConfiguration>?.none
      var etcd = EtcdCluster?.none
      var address = ""
      defer { etcd?.stop() }
      try await KerberosTestBed.run { cluster, realm in
        let second = cluster.makeMDS("second", on: try await cluster.network.node("second"))
        standby = second
        etcd = try await EtcdCluster.start(on: [second.node])
        address = try cluster.network.reserveAddress()
        try await realm.add(host: "service", at: address)
        for mds in [cluster.mds, second] {
          mds.prefix = realm.prefix(host: "service")
          mds.configuration.exports = cluster.mds.configuration.exports
          mds.configuration.listen = "0.0.0.0:2049"
          mds.configuration.leaseSeconds = 20
          mds.configuration.merge(etcd?.failoverSection(leaseSeconds: 10) ?? "")
        }
        cluster.peers[0].configuration.mds = [cluster.mds.node.address, second.node.address]
      } _: { bed in
        let (first, second) = (bed.cluster.mds, try #require(standby))
        let service = [address + "/16", "dev", "eth0"]
        try await second.start()
        try await first.node.run(["ip", "address", "add"] + service)
        try await bed.mount("krb5p", server: "service")
        let script = """
          set -e; cd /mnt/krb5p; exec 3>log; flock 3; n=0
          until [ -e /tmp/stop ]; do
            mkdir d; echo $n >&3; rmdir d; n=$((n + 1)); touch /tmp/busy
          done
          echo $n >&3; sync log; seq 0 $n
          """
        let writer = try bed.guest.start(script, as: KerberosRealm.alice)
        try await bed.guest.wait(for: "/tmp/busy")
        await first.kill()
        try await first.node.run(["ip", "address", "delete"] + service)
        try await second.node.run(["ip", "address", "add"] + service)
        try await bed.cluster.nodes[0].run(["ip", "neighbour", "flush", "all"])
        try await bed.guest.check("touch /tmp/stop")
        let expected = try await writer.check(within: .seconds(120))
        #expect(
          try String(contentsOfFile: bed.cluster.exportPath + "/log", encoding: .utf8) == expected)
        try await eventually("the peer serves again", within: .seconds(60)) {
          try await bed.read("krb5p/data") == fileBytes
        }
      }
    }

    @Test("four clients with krb5p get a file from the MDS once")
    func storm() async throws {
      try await KerberosTestBed.run(nodeCount: 4) { bed in
        for index in 0..<4 { try await bed.mount("krb5p", on: index) }
        let before = try await bed.cluster.mds.node.counters().sentBytes
        let served = try await (0..<4).concurrentMap { try await bed.read("krb5p/closed", on: $0) }
        for byteCount in served { #expect(byteCount == fileBytes) }
        let sent = try await bed.cluster.mds.node.counters().sentBytes - before
        let copies = Double(sent) / Double(fileBytes)
        print("copies from the MDS: \(copies)")
        #expect(copies < 2, "[cost]")
      }
    }

    @Test("doctor and why name each fault of the set-up, and reads go on at the MDS")
    func diagnosis() async throws {
      try await KerberosTestBed.run { _, realm in
        try await realm.shell("mv node1.keytab saved")
      } _: { bed in
        let doctor = try bed.guest.install("p2pnfs") + " doctor --server mds.lab.test"
        try await bed.mount("krb5p")
        try await bed.waitForWhy("the keytab is missing")
        #expect(try await bed.read("krb5p/data") == 0)
        #expect(try await bed.guest.operationCounts(at: "/mnt/krb5p")["GETDEVICEINFO"] == 0)
        try await bed.realm.shell("cp client1.keytab node1.keytab")
        try await bed.waitForWhy("no key for nfs/node1.lab.test")
        try await bed.realm.admin("ktadd -k current \(KerberosRealm.service("node1"))")
        try await bed.realm.shell("mv saved node1.keytab")
        try await bed.waitForWhy("different key versions")
        try await bed.realm.shell("mv current node1.keytab")
        try await bed.waitForWhy("from \(bed.cluster.nodes[0].address):")
        #expect(try await bed.read("krb5p/closed") == fileBytes)
        let healthy = try await bed.guest.run(doctor)
        #expect(
          healthy.status == 0 && healthy.output.contains("accepted by the KDC"), "\(healthy.output)"
        )
        #expect(healthy.output.ranges(of: "has the same ID domain").count == 1)

        try await bed.guest.check(
          """
          echo "$(sed s/lab.test/other.test/ /etc/idmapd.conf)" >/etc/idmapd.conf
          echo "$(grep -v node1 /etc/hosts)" >/etc/hosts
          """)
        try await bed.alice("cd /mnt/krb5p; touch new && ! chgrp staff new")
        try await bed.waitForWhy("it has other.test")
        try await bed.guest.check("kvno \(KerberosRealm.service("mds"))", as: KerberosRealm.bob)
        try await bed.guest.check("date -s '+20 minutes'")
        #expect(try await bed.guest.run("cat /mnt/krb5p/data", as: KerberosRealm.bob).status != 0)
        try await bed.waitForWhy("clock skew")
        // Users who have a context are not affected.
        #expect(try await bed.read("krb5p/closed") == fileBytes)
        try await bed.guest.check(
          "umount /mnt/krb5p && kill $(pidof rpc.gssd); rm /run/lab/file-keytab")
        await #expect(throws: LabError.self) { try await bed.mount("krb5p") }
        try await bed.waitForWhy("a client does not use it")
        let report = try await bed.guest.run(doctor).output
        for text in [
          "rpc.gssd is not running", "no reverse DNS", "this host: it has other.test",
          "its clock differs", "no machine principal",
        ] {
          #expect(report.contains(text))
        }
      }
    }

    @Test(
      "a client with Kerberos and TLS reads through its peer",
      .enabled(if: Guest.supportsTLS, "needs Tools/test --kernel newest"))
    func withTLS() async throws {
      try await KerberosTestBed.run { cluster, _ in
        cluster.mds.configuration.exports[0].overrides = ["xprtsec: [tls]"]
      } _: { bed in
        try await bed.cluster.startTLSDaemon(on: bed.guest)
        try await bed.guest.mount(
          bed.cluster.mds.node.address, path: "/krb5", options: "vers=4.2,xprtsec=tls")
        #expect(try await bed.read("nfs/closed") == fileBytes)
      }
    }
  }
}
