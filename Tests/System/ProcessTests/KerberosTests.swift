import ClusterWire
import Foundation
import Lab
import LabTraits
import NFSv4
import NIOCore
import ONCRPC
import RPC
import RawNFS
import Support
import Testing
import XDR

/// An MDS and a peer in a realm. The sample files are exported as /krb5p and, for krb5 and krb5i,
/// as /weaker. Every user may read them, except `small`, which belongs to alice.
private struct RealmTestBed: Sendable {
  let cluster: Cluster
  let realm: KerberosRealm
  let alice: String
  let bob: String

  var mds: String { cluster.mdsNode.address }

  init(prepare: (KerberosRealm) async throws -> Void = { _ in }) async throws {
    cluster = try await Cluster.create()
    realm = try await KerberosRealm(on: cluster.network)
    try await realm.join(cluster)
    try await prepare(realm)
    chown(cluster.exportPath + "/small", KerberosRealm.alice.uid, 0)
    chmod(cluster.exportPath + "/small", 0o600)
    alice = try await realm.tickets(of: "alice", for: ["mds", "node1"])
    bob = try await realm.tickets(of: "bob", for: ["mds", "node1"])
    try await cluster.mds.start {
      $0.export.pseudo = "/krb5p"
      $0.export.flavors = ["krb5p"]
      $0.export.servesPrivate = true
      $0.exports.append($0.export)
      $0.exports[1].pseudo = "/weaker"
      $0.exports[1].flavors = ["krb5i", "krb5"]
    }
    try await cluster.peer.start()
  }

  /// Connects from an ordinary port, which `secure` allows with Kerberos.
  func connect(_ cache: String, _ flavor: SecurityFlavor = .krb5p, to node: Node? = nil) throws
    -> RawConnection
  {
    let node = node ?? cluster.mdsNode
    let connection = try RawConnection(to: node.address, fromReservedPort: false)
    try connection.authenticate(
      to: KerberosRealm.service(node.name), cache: cache, #require(flavor.service))
    return connection
  }

  func problems() async throws -> [String] { try await cluster.mds.status().problems.map(\.kind) }
}

extension ProcessTests {
  @Suite("Kerberos", .timeLimit(.minutes(3)), .needsOtherUsers)
  struct KerberosTests {
    @Test(
      "an export refuses other flavors, also in a session and with a filehandle of the right one")
    func downgrade() async throws {
      let bed = try await RealmTestBed()
      try await bed.cluster.stranger.inside {
        let client = try RawClient(bed.connect(bed.alice))
        let file = try client.open("krb5p/large")
        let directory = try client.lookup("krb5p")
        #expect(try Data(client.read(file.handle, count: 1 << 20)) == Cluster.large.prefix(1 << 20))
        let cached = client.session.request(slot: 1, cachethis: true) {
          $0.append(PUTFH.self, PUTFH4args(object: file.handle))
          $0.append(READ.self, READ4args(stateid: file.stateid, offset: 0, count: 8))
        }
        _ = try client.connection.results(of: client.call(cached))
        for flavor in [SecurityFlavor.krb5i, .krb5, .sys] {
          client.connection.kerberos =
            try flavor == .sys ? nil : bed.connect(bed.alice, flavor).kerberos
          #expect(try nfsStatus { try client.read(file.handle, file.stateid) } == .NFS4ERR_WRONGSEC)
          #expect(try nfsStatus { try client.lookup("krb5p") } == .NFS4ERR_WRONGSEC)
          for name in ["large", "absent"] {
            #expect(try nfsStatus { try client.lookup(name, in: directory) } == .NFS4ERR_WRONGSEC)
            let arguments = SECINFO4args(name: Array(name.utf8))
            #expect(try client.perform(SECINFO.self, arguments, on: directory) == .init([.krb5p]))
          }
          let restoring = client.session.request(slot: 0, cachethis: false) {
            $0.append(PUTFH.self, PUTFH4args(object: file.handle))
            $0.append(SAVEFH.self, Void4())
            $0.append(RESTOREFH.self, Void4())
            $0.append(READ.self, READ4args(stateid: file.stateid, offset: 0, count: 8))
          }
          let restored = try CompoundResults(client.connection.results(of: client.call(restoring)))
          #expect(restored.status == .NFS4ERR_WRONGSEC)
          let retry = try CompoundResults(client.connection.results(of: client.call(cached)))
          #expect(retry.status == .NFS4ERR_SEQ_FALSE_RETRY)
        }
        #expect(try nfsStatus { try client.close(file) } == .NFS4ERR_WRONGSEC)
        let weaker = SECINFO4args(name: Array("weaker".utf8))
        #expect(
          try client.perform(SECINFO.self, weaker, on: client.lookup("")) == .init([.krb5i, .krb5]))
      }
      #expect(try await bed.problems().contains("kerberos_flavor_refused"))
      try await bed.cluster.stranger.inside {
        _ = try RawClient(bed.connect(bed.alice), owner: "remounted").lookup("krb5p")
      }
      #expect(try await !bed.problems().contains("kerberos_flavor_refused"))
    }

    @Test("a call is refused if a byte is altered, its body is another's, or it is replayed")
    func tampering() async throws {
      let bed = try await RealmTestBed()
      for (node, flavor) in [
        (bed.cluster.mdsNode, SecurityFlavor.krb5i), (bed.cluster.peerNode, .krb5p),
      ] {
        try await bed.cluster.stranger.inside {
          let context = try #require(bed.connect(bed.alice, flavor, to: node).kerberos)
          func next(_ procedure: RpcGssCred.Procedure = .RPCSEC_GSS_DATA) throws -> RPCCall {
            var call = RPCCall(
              xid: 1, prog: NFS4.program, vers: 4, proc: 0, arguments: ByteBuffer(integer: 7))
            try context.protect(&call, as: procedure)
            return call
          }
          func status(_ record: ByteBuffer) throws -> RPCReplyStatus? {
            let connection = try RawConnection(to: node.address, fromReservedPort: false)
            connection.sendRecord(record)
            guard case .reply(let reply) = try connection.receiveRecord().map(RPCMessage.init)
            else { return nil }
            return reply.status
          }
          let captured = try next()
          #expect(try status(captured.record) == .success)
          #expect(try status(captured.record) == nil)
          var spliced = try next()
          spliced.arguments = captured.arguments
          #expect(try status(spliced.record) == .garbageArgs)
          for index in 0..<captured.record.readableBytes {
            var bytes = Array(buffer: try next().record)
            bytes[index] ^= 2
            #expect(try status(ByteBuffer(bytes: bytes)) != .success, "byte \(index)")
          }
          #expect(try status(next(.RPCSEC_GSS_DESTROY).record) == .success)
          #expect(try status(next().record) == .authError(.RPCSEC_GSS_CREDPROBLEM))
        }
      }
      #expect(try await bed.problems().contains("kerberos_call_refused"))
    }

    @Test("replaying the creation of a context evicts none of another user, and stays bounded")
    func flood() async throws {
      let bed = try await RealmTestBed()
      try await bed.cluster.stranger.inside {
        let client = try RawClient(bed.connect(bed.alice))
        let pending = try bed.connect(bed.alice)
        let attacker = try RawConnection(to: bed.mds)
        _ = try GSSClient(
          server: KerberosRealm.service("mds"), cache: bed.bob, service: .RPC_GSS_SVC_NONE
        ) {
          for _ in 0..<4200 { _ = try attacker.call(attacker.nullCall($1, as: $0)) }
          return try attacker.results(of: attacker.nullCall($1, as: $0))
        }
        try client.open("krb5p/small")
        _ = try pending.results(of: pending.nullCall())
      }
      #expect(try await bed.cluster.mds.daemon.entries("gss_contexts") == 2)
      #expect(try await bed.cluster.mds.daemon.entries("gss_pending_contexts") == 4095)
    }

    @Test("only the machine's principal manages its sessions, and it may close its users' files")
    func machineCredential() async throws {
      let bed = try await RealmTestBed()
      try await bed.cluster.stranger.inside {
        let machine = try RawClient(bed.connect(bed.bob, .krb5i))
        let bind = BIND_CONN_TO_SESSION4args(
          sessid: machine.session.id, dir: .CDFC4_FORE, useConnInRdmaMode: false)
        let destroy = DESTROY_SESSION4args(sessionid: machine.session.id)
        for connection in try [
          bed.connect(bed.alice), bed.connect(bed.bob, .krb5), RawConnection(to: bed.mds),
        ] {
          let other = RawClient(connection, sharing: machine)
          #expect(try nfsStatus { try other.lookup("") } == .NFS4ERR_CONN_NOT_BOUND_TO_SESSION)
          #expect(
            try nfsStatus { try other.alone(BIND_CONN_TO_SESSION.self, bind) }
              == .NFS4ERR_WRONG_CRED)
          #expect(
            try nfsStatus { try other.alone(DESTROY_SESSION.self, destroy) } == .NFS4ERR_WRONG_CRED)
        }
        let context = machine.connection.kerberos
        machine.connection.kerberos = try bed.connect(bed.alice).kerberos
        let file = try machine.open("krb5p/small")
        machine.connection.kerberos = context
        try machine.close(file)
      }
    }

    @Test(
      "an unknown principal or a foreign realm is anonymous unless it is mapped",
      arguments: ["LAB.TEST", "OTHER.TEST"])
    func mapping(localRealm: String) async throws {
      let bed = try await RealmTestBed { realm in
        try await realm.admin("addprinc -pw secret mapped", "addprinc -pw secret unknown")
        try await realm.admin("addprinc -pw secret member")
        for name in ["LAB.TEST\\member", "OTHER.TEST\\unknown"] {
          try realm.append("\(name):x:1001:1001::/:", to: "passwd")
        }
        try realm.append(
          """
          [General]\nLocal-Realms = \(localRealm)
          [Translation]\nGSS-Methods = static, nsswitch
          [Static]\nmapped@LAB.TEST = alice
          """, to: "idmapd.conf")
      }
      for (user, isAlice) in [
        ("alice", localRealm == "LAB.TEST"), ("mapped", true), ("member", true), ("unknown", false),
      ] {
        let cache = try await bed.realm.tickets(of: user, for: ["mds"])
        try await bed.cluster.stranger.inside {
          let client = try RawClient(bed.connect(cache))
          try client.open("krb5p/large")
          #expect(
            try nfsStatus { try client.open("krb5p/small") }
              == (isAlice ? .NFS4_OK : .NFS4ERR_ACCESS))
        }
      }
      #expect(try await bed.problems().contains("kerberos_user_unknown"))
      try bed.cluster.mds.daemon.reload()
      try await eventually("a reload ends the problem") {
        try await !bed.problems().contains("kerberos_user_unknown")
      }
    }

    @Test("a user gets neither data nor a layout with the stateids of another user of the client")
    func otherUsersState() async throws {
      let bed = try await RealmTestBed()
      try await Task.sleep(for: Cluster.settlingTime)
      try await bed.cluster.peerNode.inside {
        let client = try RawClient(bed.connect(bed.alice))
        let handle = try client.lookup("krb5p/small")
        var open = client.opening("")
        open.shareAccess = OPEN4.SHARE_ACCESS_READ
        open.claim = .fh
        let opened = try client.perform(OPEN.self, open, on: handle)
        guard case .read(let delegation) = opened.delegation else {
          throw LabError("no delegation")
        }
        client.connection.kerberos = try bed.connect(bed.bob).kerberos
        try client.perform(ACCESS.self, ACCESS4args(access: .READ), on: handle)
        for stateid in [opened.stateid, delegation.stateid] {
          #expect(try nfsStatus { try client.read(handle, stateid) } == .NFS4ERR_ACCESS)
          #expect(try client.layout(of: (handle, stateid)) == nil)
          #expect(client.layoutRefusal == .NFS4ERR_LAYOUTUNAVAILABLE)
        }
        open.claim = .delegCurFh(delegation.stateid)
        #expect(
          try nfsStatus { try client.perform(OPEN.self, open, on: handle) } == .NFS4ERR_ACCESS)
      }
    }

    @Test("a ticket of 64 KiB is accepted, and a context ends with its ticket")
    func tickets() async throws {
      let bed = try await RealmTestBed()
      // A list of addresses takes the place of Active Directory's list of groups.
      let lines = (0..<4400).map { "extra_addresses = 127.1.\($0 / 256).\($0 % 256)" }
      try bed.realm.append(lines.joined(separator: "\n") + "\nclockskew = 5", to: "krb5.conf")
      let large = try await bed.realm.tickets(of: "alice", for: ["mds"], options: "-a")
      try await bed.cluster.mds.start()
      let brief = try await bed.realm.tickets(of: "alice", for: ["mds"], options: "-l 8s")
      try await bed.cluster.stranger.inside {
        let expiring = try bed.connect(brief)
        let connection = try RawConnection(to: bed.mds)
        connection.kerberos = try GSSClient(
          server: KerberosRealm.service("mds"), cache: large, service: .RPC_GSS_SVC_PRIVACY
        ) { credential, token in
          #expect(token.readableBytes > 64 << 10)
          return try connection.results(of: connection.nullCall(token, as: credential))
        }
        try RawClient(connection).open("krb5p/small")
        let error = #expect(throws: RawConnection.Failure.self) {
          for _ in 0..<300 where usleep(200_000) == 0 {
            _ = try expiring.results(of: expiring.nullCall())
          }
        }
        #expect(error?.description.contains("CTXPROBLEM") == true)
      }
    }

    @Test("a stale key is reported, and a new keytab takes effect without a restart")
    func rotation() async throws {
      let bed = try await RealmTestBed()
      try await bed.realm.admin("ktadd -k current \(KerberosRealm.service("mds"))")
      let cache = try await bed.realm.tickets(of: "alice", for: ["mds"])
      let doctor =
        try bed.cluster.mds.prefix + [
          Daemon.program("p2pnfs"), "doctor", "--config", bed.cluster.mds.writeConfiguration(),
        ]
      #expect(
        try await bed.cluster.mdsNode.attempt(doctor).text.contains("the KDC's current key"))
      await #expect(throws: (any Error).self) {
        try await bed.cluster.stranger.inside { _ = try bed.connect(cache) }
      }
      // Linux then tries AUTH_SYS, which is no fault of the client.
      try await bed.cluster.stranger.inside {
        let client = try RawClient(RawConnection(to: bed.mds))
        try client.perform(
          SECINFO.self, SECINFO4args(name: Array("krb5p".utf8)), on: client.lookup(""))
      }
      #expect(
        try await Set(bed.problems().filter { $0.hasPrefix("kerberos") }) == ["kerberos_key_stale"])
      try await bed.realm.shell("mv current mds.keytab")
      try await bed.cluster.stranger.inside {
        _ = try RawClient(bed.connect(cache)).open("krb5p/small")
      }
      let problems = try await bed.cluster.mds.status().problems
      #expect(!problems.contains { $0.subject.hasPrefix("client ") })
    }

    @Test("a peer gets Kerberos clients only while its address has a name")
    func reverseDNS() async throws {
      let bed = try await RealmTestBed {
        try await $0.shell("cp etc/hosts all; grep -v node1 all >etc/hosts")
      }
      let address = bed.cluster.peerNode.address
      for hasName in [false, true] {
        if hasName { try await bed.realm.shell("cat all >etc/hosts") }
        try await eventually("the choice follows the name", within: .seconds(45)) {
          try await Task.sleep(for: .milliseconds(500))
          let why = try await bed.cluster.mds.command("why", "/krb5p/large", "--client", address)
          return why.contains("from \(address):") == hasName
            && why.contains("add a PTR record") != hasName
        }
      }
    }

    @Test("a principal gets a local account only if both keytabs show a host outside a domain")
    func localAccounts() async throws {
      let bed = try await RealmTestBed()
      try await bed.realm.shell("cp mds.keytab service; cp mds.keytab machine")
      try await bed.realm.admin("addprinc -randkey 'MDS$'", "ktadd -k machine 'MDS$'")
      func isAlice(keytab: String, after script: String) async throws -> Bool {
        try await bed.realm.shell(script)
        try await bed.cluster.mds.start {
          $0.merge("kerberos.keytab: \(bed.realm.directory)/\(keytab)")
        }
        return try await bed.cluster.stranger.inside {
          let client = try RawClient(bed.connect(bed.alice))
          let access = try? client.perform(
            ACCESS.self, ACCESS4args(access: .READ), on: client.lookup("krb5p/small"))
          return access?.access == .READ
        }
      }
      // The default keytab is mds.keytab.
      #expect(try await isAlice(keytab: "service", after: "rm mds.keytab"))
      #expect(try await !isAlice(keytab: "machine", after: "true"))
      #expect(try await !isAlice(keytab: "service", after: "cp machine mds.keytab"))
      #expect(try await !isAlice(keytab: "service", after: "echo corrupt >mds.keytab"))
      #expect(try await bed.problems().contains("kerberos_keytab_unusable"))
    }

    @Test("a ticket for a discarded key gets the error after which rpc.gssd asks for a new one")
    func discardedKey() async throws {
      let bed = try await RealmTestBed()
      let server = KerberosRealm.service("mds")
      try await bed.realm.admin(
        "ktadd -k mds.keytab \(server)", "ktremove -k mds.keytab \(server) old")
      let reply = try await bed.cluster.stranger.inside {
        let connection = try RawConnection(to: bed.mds)
        var reply = ByteBuffer()
        _ = try? GSSClient(
          server: server, cache: bed.alice, service: #require(SecurityFlavor.krb5.service)
        ) {
          reply = try connection.results(of: connection.nullCall($1, as: $0))
          return reply
        }
        return reply
      }
      let result = try RpcGssInitRes(xdr: reply)
      let badIntegrity = UInt32(bitPattern: -1_765_328_353)
      #expect(result.major != 0 && result.minor == badIntegrity)
    }

    @Test("a peer cannot claim a user, or get a file that none of its clients has opened")
    func compromisedPeer() async throws {
      let bed = try await RealmTestBed()
      let cluster = bed.cluster
      let rogue = try await RogueMember.join(bed.cluster)
      let (stolen, handle, change) = try await cluster.peerNode.inside {
        let reader = try RawClient(bed.connect(bed.alice), owner: "reader")
        let opened = try reader.open("krb5p/large")
        let file = try #require(try reader.layout(of: opened)).file
        let atPeer = try RawClient(bed.connect(bed.alice, to: cluster.peerNode), owner: "reader")
        let offset = 256 << 10
        #expect(
          try Data(atPeer.read(file.handle, file.stateid, offset: UInt64(offset)))
            == Cluster.large[offset..<offset + 64])
        // The MDS has seen neither of these principals, and AUTH_SYS is only a claim.
        for (cache, flavor) in [(bed.bob, SecurityFlavor.krb5p), (bed.alice, .krb5), ("", .sys)] {
          atPeer.connection.kerberos =
            try flavor == .sys ? nil : bed.connect(cache, flavor, to: cluster.peerNode).kerberos
          #expect(
            try nfsStatus { try atPeer.read(file.handle, file.stateid) } == .NFS4ERR_PNFS_NO_LAYOUT)
        }
        let alice = KerberosPrincipal(
          name: Array("alice@LAB.TEST".utf8), service: .RPC_GSS_SVC_PRIVACY)
        reader.credential = .gss(alice.xdr)
        return (
          reader.proxyOpening(file.handle, file.stateid), opened.handle,
          try reader.change(of: opened.handle)
        )
      }
      await #expect(throws: LabError.self) { try await cluster.mds.command("warm", "/krb5p/large") }
      try await cluster.stranger.inside {
        let member = try rogue.client(of: bed.mds)
        try member.register(rogue.registration())
        _ = try member.connection.call(.KEEP, KEEP1args(rules: 0, files: []).xdr)
        #expect(
          try nfsStatus { try member.perform(PROXY_OPEN.self, stolen) } == .NFS4ERR_PNFS_NO_LAYOUT)
        for client in [member, try rogue.relayedClient(of: bed.mds, at: .unknown)] {
          #expect(try nfsStatus { try client.read(handle) } == .NFS4ERR_WRONGSEC)
          let claim = try client.connection.nullCall(as: stolen.credential())
          #expect(try client.connection.call(claim).status == .authError(.AUTH_REJECTEDCRED))
        }
        var fetch = RawClient.fetching(handle, change: change)
        fetch.file.size = UInt64(Cluster.largeBytes)
        for (node, rank) in [
          (cluster.mdsNode, 0), (cluster.peerNode, UInt32.max),
        ] {
          fetch.rank = rank
          let reply = try FETCH1res(
            xdr: rogue.connect(to: node.address).call(.FETCH, fetch.xdr).results)
          #expect(reply == .refused, "\(node.name)")
        }
      }
    }
  }
}
